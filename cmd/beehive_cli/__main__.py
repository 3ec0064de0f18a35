"""The entry point for `python -m beehive_cli`, for use where no script is installed."""

from beehive_cli import main

main()
