"""Reads from /proc which processes belong to a service, and which files they use. A process may end at any moment."""

import contextlib
import os
import re
import time
from collections.abc import Iterable, Iterator, Mapping, Set
from pathlib import Path

from msgspec import Struct

from beehive.files import MAX_LARGE_BYTES, read_bytes, read_text

_PROC = Path("/proc")
_HIERARCHIES = ("name=systemd", "")
"""The controllers field of the hierarchy in which systemd tracks units: with cgroup v1, and with v2."""
_DELETED = " (deleted)"
_STATE = 0
_PARENT = 1
_START_TICKS = 19
"""The positions of these fields of proc_pid_stat(5), counted from the one after the command's name."""


class Process(Struct, frozen=True):
    """A running process."""

    pid: int
    parent: int
    name: str
    started: float
    """When it started, in seconds since the boot. Together with `pid`, this identifies it."""

    def describe(self) -> str:
        """Name the process without its arguments, which can hold secrets."""
        name = re.sub(r"[^\w.:@+-]", "_", self.name)
        return f"{name} (pid {self.pid})"


def now() -> float:
    """Return the seconds since the boot, rounded down to a clock tick as `Process.started` is."""
    ticks = os.sysconf("SC_CLK_TCK")
    return int(time.clock_gettime(time.CLOCK_BOOTTIME) * ticks) / ticks


def read_process(pid: int) -> Process | None:
    """Return the process, or None if it has ended."""
    try:
        text = read_text(_PROC / str(pid) / "stat", errors="replace", limit=MAX_LARGE_BYTES)
    except OSError:
        return None
    head, _, tail = text.rpartition(")")
    fields = tail.split()
    if not fields or fields[_STATE] in "ZX":  # It is a zombie, or dead.
        return None
    started = int(fields[_START_TICKS]) / os.sysconf("SC_CLK_TCK")
    return Process(pid, parent=int(fields[_PARENT]), name=head.partition("(")[2], started=started)


def other_processes() -> list[Process]:
    """Return all processes but this one, in the order of their IDs."""
    pids = sorted(int(path.name) for path in _PROC.iterdir() if path.name.isdecimal())
    processes = (read_process(pid) for pid in pids if pid != os.getpid())
    return [process for process in processes if process]


def in_units(units: Set[str]) -> list[Process]:
    """Return the processes in these units of the host's systemd. A unit of a user or of a container never counts."""
    top = _control_group(1).removesuffix("/init.scope")
    return [process for process in other_processes() if unit_of(_control_group(process.pid), top) in units]


def unit_of(control_group: str, top: str) -> str | None:
    """Return the unit that a control group belongs to, if it is below systemd's own, which is `top`."""
    if not control_group.startswith(f"{top.rstrip('/')}/"):
        return None
    names = control_group.removeprefix(top).split("/")
    return next((name for name in names if name and not name.endswith(".slice")), None)


def with_variable(assignment: str) -> list[Process]:
    """Return the processes that were started with this `NAME=value` in their environment."""
    return [process for process in other_processes() if assignment in _read(process.pid, "environ").split("\0")]


def origin_of(process: Process, family: Mapping[int, Process]) -> Process:
    """Return the earliest ancestor of the process within `family`, which is keyed by ID, or the process itself."""
    for _ in family:  # A reused ID could otherwise lead in a circle.
        process = family.get(process.parent, process)
    return process


class FileSet:
    """The files at or below some paths. A file given to `add` is also recognised by its name and inode."""

    def __init__(self, paths: Iterable[Path]) -> None:
        self._paths = {spelling for path in paths for spelling in (str(path), os.path.realpath(path))}
        self._names: set[str] = set()
        self._inodes: set[tuple[int, int]] = set()

    def add(self, path: str, status: os.stat_result) -> None:
        """Add a file that exists now."""
        self._names.add(path.rpartition("/")[2])
        self._inodes.add((status.st_dev, status.st_ino))

    def is_held_by(self, pid: int) -> bool:
        """Return whether the process has one of the files open or mapped, under whatever name."""
        if any(map(self._is_link_to_member, _descriptors(pid))):
            return True
        return any(self._has(path, _PROC / str(pid) / "root" / path.lstrip("/")) for path in _mapped_files(pid))

    def is_used_by(self, pid: int) -> bool:
        """Return whether the process has one of the files open, runs it, works in it, or names it as an argument.

        That includes a file which has been replaced since. A worker may open its data only for each write.
        """
        directory = _PROC / str(pid)
        links = (directory / "exe", directory / "cwd", *_descriptors(pid))
        if self.is_held_by(pid) or any(map(self._is_link_to_member, links)):
            return True
        with contextlib.suppress(OSError):
            if not (directory / "root").samefile("/"):  # In a container, the same path is another file.
                return False
        paths = (*map(_link_text, links), *_named_paths(pid))
        return any(self._is_within(path) for path in paths)

    def _is_link_to_member(self, link: Path) -> bool:
        return self._has(_link_text(link), link)

    def _has(self, path: str, access: Path) -> bool:
        """Return whether the file that a process calls `path`, and that `access` leads to, is in the set."""
        # Only a file with a known name is examined, because that would hang on a dead network share.
        if path.rpartition("/")[2] not in self._names:
            return False
        try:
            status = access.stat()
        except OSError:
            return False
        return (status.st_dev, status.st_ino) in self._inodes

    def _is_within(self, path: str) -> bool:
        return any(path == top or path.startswith(f"{top}/") for top in self._paths)


def _descriptors(pid: int) -> list[Path]:
    """Return the links to the process's open files, without its sockets and pipes."""
    try:
        return [link for link in (_PROC / str(pid) / "fd").iterdir() if _link_text(link).startswith("/")]
    except OSError:
        return []


def _mapped_files(pid: int) -> set[str]:
    return {line[line.index("/") :] for line in _read(pid, "maps").splitlines() if "/" in line}


def _link_text(link: Path) -> str:
    try:
        return str(link.readlink()).removesuffix(_DELETED)
    except OSError:
        return ""


def _named_paths(pid: int) -> Iterator[str]:
    """Yield each word of the command line as a path, also from within `--data=PATH` or a shell's command."""
    directory = _link_text(_PROC / str(pid) / "cwd")
    arguments = _read(pid, "cmdline")
    for argument in {*arguments.split("\0"), *re.split(r"""[\0\s=<>;|&"'(),]""", arguments)}:
        if argument:
            yield os.path.normpath(Path(directory, argument))


def _control_group(pid: int) -> str:
    groups = {}
    for line in _read(pid, "cgroup").splitlines():
        _hierarchy_id, _, rest = line.partition(":")
        controllers, _, path = rest.partition(":")
        groups[controllers] = path
    return next((groups[name] for name in _HIERARCHIES if name in groups), "")


def _read(pid: int, name: str) -> str:
    try:
        return os.fsdecode(read_bytes(_PROC / str(pid) / name, limit=MAX_LARGE_BYTES))
    except OSError:
        return ""
