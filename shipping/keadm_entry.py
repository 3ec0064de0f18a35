"""The entry point of the single-file `keadm`, which contains none of the cloud's code."""

import sys

from beehive_cli import started_as_python
from beehive_cli.keadm import run

if not started_as_python():
    sys.exit(run(sys.argv[1:]))
