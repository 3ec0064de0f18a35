"""The entry point of the frozen `beehive` executable."""

from beehive_cli import main

main()
