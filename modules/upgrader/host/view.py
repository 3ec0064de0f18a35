"""Reads paths as the host has them. The agent's unit hides the home directories, and has a /tmp of its own."""

import contextlib
import functools
import os
from pathlib import Path

from beehive.files import read_bytes
from modules.upgrader.host.pathset.disk import Disk

_INIT = Path("/proc/1")


@functools.cache
def is_confined() -> bool:
    """Return whether this process runs in the agent's unit, and can see the host's files through systemd's process."""
    with contextlib.suppress(OSError):
        is_agent = b"/beehive-edge.service" in read_bytes(Path("/proc/self/cgroup"))
        return is_agent and os.access(_INIT / "root", os.X_OK)
    return False


def real(path: Path) -> Path:
    """Return the path with the host's symlinks resolved, as far as they can be."""
    with contextlib.suppress(OSError):
        if is_confined():
            return Path(Disk(Path("/"), (), _INIT).real(str(path)))
    return Path(os.path.realpath(path))


def seen(path: Path, *, follow: bool = True) -> Path:
    """Return a path by which this process can read the host's file. Without `follow`, a symlink stands for itself."""
    if not is_confined() or path.is_relative_to("/proc"):
        return path
    resolved = real(path) if follow else real(path.parent) / path.name
    of_host = _INIT / "root" / resolved.relative_to("/")
    try:
        host_status = of_host.lstat()
    except OSError:
        return path
    with contextlib.suppress(OSError):
        if os.path.samestat(host_status, path.stat(follow_symlinks=follow)):
            return path
    return of_host
