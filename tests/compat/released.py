"""The list of releases, and how to run the source of one, taken from git, with the libraries of this environment."""

import json
import os
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any, NamedTuple

TOP = Path(__file__).resolve().parents[2]
MARK = "RUNS_RELEASED_SOURCE"
"""The environment variable that names the release in every process that runs a released source."""
_PARTS = ("beehive", "modules", "cmd", "configs", "pyproject.toml")


class Release(NamedTuple):
    """A released commit."""

    version: str
    commit: str

    @property
    def golden(self) -> Path:
        """The directory of what its code stored, sent and offered."""
        return Path(__file__).with_name("golden") / self.version

    def recorded(self, name: str) -> Any:
        """Return the content of one of its golden JSON files."""
        return json.loads((self.golden / name).read_bytes())

    def __str__(self) -> str:
        return self.version


RELEASES = (
    Release("0.1.0", "60e62f8"),
    Release("0.2.0", "98f43fa"),
    Release("0.3.0", "2d206f1d"),
    Release("0.4.0", "932e3ece"),
    Release("0.5.0", "a1d10a39"),
    Release("0.6.0", "2c1ac133"),
    Release("0.7.0", "515a5c73"),
    Release("0.8.0", "f83dc9e5"),
    Release("0.9.0", "300dd2f3"),
)
"""Oldest first. After adding a line, run `python -m tests.compat.generate`."""
FIRST, *LATER = RELEASES
"""The first release has no rollouts, targets, inventory, prefetches or deltas."""
*OLDER, PREVIOUS = LATER
"""The previous release reads all that today's code writes. The older ones read only the frozen part."""
WITH_KINDS = RELEASES[2:]
"""The releases with pulls, configuration updates, reboots, packages, hooks, kubeadm and separate hubs."""


def source_is_at_least(version: str) -> bool:
    """Return whether this process runs the source of that release or a later one."""
    versions = [*(one.version for one in RELEASES), version]  # It may be the next release.
    return os.environ.get(MARK) not in versions[: versions.index(version)]


class MissingCommitError(Exception):
    """The repository does not contain the released commit."""


class Released:
    """The source of a release, unpacked into `directory`."""

    def __init__(self, release: Release, directory: Path, repository: Path = TOP) -> None:
        self.release, self.directory, commit = release, directory, release.commit
        archive = subprocess.run(["git", "archive", commit, *_PARTS], cwd=repository, capture_output=True, check=False)
        if archive.returncode:
            raise MissingCommitError(
                f"The compatibility tests run the released commit {commit}, which git cannot read in {repository} "
                f"({archive.stderr.decode(errors='replace').strip()}). In a shallow clone, run `git fetch --unshallow`."
            )
        directory.mkdir(parents=True, exist_ok=True)
        subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)
        reported = tomllib.loads((directory / "pyproject.toml").read_text())["project"]["version"]
        metadata = directory / f"beehive-{reported}.dist-info/METADATA"  # or it would report the installed version
        metadata.parent.mkdir()
        metadata.write_text(f"Metadata-Version: 2.1\nName: beehive\nVersion: {reported}\n")
        # The archive has no tests, so `tests` still comes from this checkout.
        path = os.pathsep.join(map(str, (directory, directory / "cmd", TOP)))
        self.python = ("env", "-C", str(directory), f"PYTHONPATH={path}", f"{MARK}={release}", sys.executable)
        self.beehive = (*self.python, "-m", "beehive_cli")

    def run(self, module: str, *arguments: object) -> str:
        """The output of `python -m MODULE ARGUMENTS` on the released source, which must succeed."""
        command = (*self.python, "-m", module, *map(str, arguments))
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        assert done.returncode == 0, (
            f"{self.release}: {module} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
        )
        return done.stdout
