"""Runs Beehive's keadm as `python -m modules.upgrader.tool` where the command is not installed."""

import sys

from modules.upgrader.tool import main

sys.exit(main(sys.argv[1:]))
