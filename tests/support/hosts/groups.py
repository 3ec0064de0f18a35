"""Gives each test host its own cgroup. Otherwise the units of different hosts would share cgroups."""

import contextlib
import os
from pathlib import Path

_TOP = Path("/sys/fs/cgroup")
ENTER = 'for group in $GROUPS_OF_HOST; do echo $$ > "$group/cgroup.procs"; done; exec "$@"'
"""A shell script that enters the groups named in the environment and then executes its arguments."""


def _parents() -> list[Path]:
    """Return this process's group in each hierarchy. Hosts go below them, so that its limits apply to them too."""
    if (_TOP / "cgroup.controllers").exists():
        return [_TOP]  # in cgroup v2 a group that holds processes cannot pass controllers on
    entries = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    found = [_TOP / (names.removeprefix("name=") or "unified") / path.lstrip("/") for _, names, path in entries]
    return [parent for parent in found if (parent / "cgroup.procs").exists()]


def make(name: str) -> list[Path]:
    """Create the host's group in each hierarchy."""
    groups = [parent / name for parent in _parents()]
    for group in groups:
        if group.exists():
            continue
        group.mkdir()
        if (group / "cpuset.effective_cpus").exists():  # a new cpuset of cgroup v1 is empty and takes no process
            for setting in ("cpuset.cpus", "cpuset.mems"):
                (group / setting).write_text((group.parent / setting).read_text())
    return groups


def remove(groups: list[Path]) -> None:
    """Remove the groups of a host that has stopped, innermost first."""
    for group in groups:
        for directory, _, _ in os.walk(group, topdown=False):
            with contextlib.suppress(OSError):
                Path(directory).rmdir()


def left(name: str) -> list[str]:
    """Return the groups whose name starts with `name`."""
    return [str(group) for parent in _parents() for group in parent.glob(f"{name}*")]
