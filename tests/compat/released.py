"""The source of the released commit, taken from git, and how to run it with the libraries of this environment."""

import os
import subprocess
import sys
from pathlib import Path

COMMIT = "60e62f8"
TOP = Path(__file__).resolve().parents[2]
GOLDEN = Path(__file__).with_name("golden")
MARK = "RUNS_RELEASED_SOURCE"
"""Environment variable that is set in every process that runs the released source."""
_PARTS = ("beehive", "modules", "cmd", "configs", "pyproject.toml")


class MissingCommitError(Exception):
    """The repository does not contain the released commit."""


class Released:
    """The released source, unpacked into `directory`."""

    def __init__(self, directory: Path, repository: Path = TOP) -> None:
        self.directory = directory
        archive = subprocess.run(["git", "archive", COMMIT, *_PARTS], cwd=repository, capture_output=True, check=False)
        if archive.returncode:
            raise MissingCommitError(
                f"The compatibility tests run the released commit {COMMIT}, which git cannot read in {repository} "
                f"({archive.stderr.decode(errors='replace').strip()}). In a shallow clone, run `git fetch --unshallow`."
            )
        directory.mkdir(parents=True, exist_ok=True)
        subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)
        # The archive has no tests, so `tests` still comes from this checkout.
        path = os.pathsep.join(map(str, (directory, directory / "cmd", TOP)))
        self.python = ("env", "-C", str(directory), f"PYTHONPATH={path}", f"{MARK}=1", sys.executable)
        self.beehive = (*self.python, "-m", "beehive_cli")

    def run(self, module: str, *arguments: object) -> str:
        """The output of `python -m MODULE ARGUMENTS` on the released source, which must succeed."""
        command = (*self.python, "-m", module, *map(str, arguments))
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{COMMIT}: {module} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
        return done.stdout
