"""Run tests again in a child process, with other versions of the programs; see `versions.py`."""

import os
import subprocess
import sys

from tests import TOP
from tests.tiers import EXHAUSTIVE


def run_again(directory, *arguments, python=sys.executable, inside=(), **variables):
    """Require that pytest passes with these arguments and variables. Its output is in `directory`."""
    environment = {name: value for name, value in os.environ.items() if name not in EXHAUSTIVE} | variables
    with (log := directory / "pytest.txt").open("w") as output:
        for words in (("tests.support.servers.build",), ("pytest", "-q", "--tb=short", *arguments)):
            command = [*inside, python, "-m", *words]
            done = subprocess.run(command, cwd=TOP, env=environment, stdout=output, stderr=output, check=False)
            assert done.returncode == 0, log.read_text()[-20_000:]
