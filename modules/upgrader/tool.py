"""Runs Beehive's keadm as `python -m modules.upgrader.tool` where the command is not installed."""

import sys

from modules.upgrader.keadm import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
