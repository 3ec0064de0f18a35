"""Runs a program in the sandbox at the path from which its service starts it, even if it is only staged.

A program finds its modules and libraries by that path. The staged files are therefore mounted over the installed ones,
in a mount namespace that no other process has. The agent may not do that, so it runs this module in a transient unit.
"""

import ctypes
import os
import shutil
import stat
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.errors import RejectedError
from modules.upgrader.host.program.version_probe import Launch, Printed, printed_by
from modules.upgrader.redaction import describe_error

VARIABLE = "BEEHIVE_TRIAL"
"""The variable in which this module gets its `Trial` as JSON."""
_CLONE_NEWNS = 0x20000
_MS_BIND = 0x1000
_MS_REC = 0x4000
_MS_PRIVATE = 0x40000
_SCRATCH = Path("/dev/shm")  # noqa: S108 - a private file system is mounted there
_READ_AND_RUN_BY_ALL = stat.S_IROTH | stat.S_IXOTH


class Trial(Struct, frozen=True):
    """One run of a program."""

    launch: Launch
    timeout: float
    sources: dict[str, str]
    """By the real path of the program and of each companion, what is to appear there. The program comes first."""


def run_in_place(trial: Trial) -> Printed | str:
    """Return what the program prints, or why it cannot be run. This needs root."""
    with ThreadPoolExecutor(1) as thread:  # A mount namespace belongs to one thread, and ends with it.
        try:
            return thread.submit(_run, trial).result()
        except (RejectedError, OSError) as error:
            return describe_error(error)


def _run(trial: Trial) -> Printed:
    """Mount the trial's files in a new mount namespace of this thread, and run the program there."""
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNS):
        raise RejectedError(f"no mount namespace can be made: {os.strerror(ctypes.get_errno())}")
    _mount("none", Path("/"), _MS_REC | _MS_PRIVATE)
    _mount("tmpfs", _SCRATCH)
    os.umask(0o022)  # The thread has its own by now.
    # A service that runs as root is tried with the sandbox's own user, who owns nothing.
    is_sandbox_user = trial.launch.user == Launch().user
    for number, (place, source) in enumerate(trial.sources.items()):
        usable = _usable(Path(source), _SCRATCH / str(number), is_sandbox_user=is_sandbox_user)
        if usable != Path(place):
            _mount(str(usable), Path(place), _MS_BIND)
    if is_sandbox_user:
        # That user must be able to reach the program. If the working directory is above the program, all of it is made
        # reachable, and otherwise only the program's own directory.
        program = Path(next(iter(trial.sources)))
        directory = Path(trial.launch.directory).resolve()
        own_parents = program.parents[:-2]  # This leaves out the root and a top directory such as /opt.
        _make_reachable(directory if directory in own_parents else program.parent)
    return printed_by(trial.launch, trial.timeout)


def _usable(source: Path, copy: Path, *, is_sandbox_user: bool) -> Path:
    """Return the file, or a copy of it if it was deleted or the sandbox's own user may not run it.

    The service's user gains no access through a copy, because that user may have chosen the file with a symlink.
    """
    is_forbidden = is_sandbox_user and source.stat().st_mode & _READ_AND_RUN_BY_ALL != _READ_AND_RUN_BY_ALL
    is_deleted = source.is_relative_to("/proc")  # Only the process that still runs it leads to it.
    needs_copy = source.is_file() and (is_forbidden or is_deleted)
    if not needs_copy:
        return source
    with source.open("rb") as reader, copy.open("wb") as writer:
        shutil.copyfileobj(reader, writer)
        status = os.fstat(reader.fileno())
    os.chown(copy, status.st_uid, status.st_gid)
    copy.chmod(0o755 if is_sandbox_user else status.st_mode & 0o777)
    return copy


def _make_reachable(directory: Path) -> None:
    """Let every user reach a directory below a private one, such as /root. The rest of the private one is hidden."""
    parents_from_top = reversed(directory.parents[:-1])
    private = next((parent for parent in parents_from_top if not parent.stat().st_mode & stat.S_IXOTH), None)
    if private:
        # The directory is mounted aside, an empty file system covers the private one, and the directory is mounted back
        # at its path.
        kept = _SCRATCH / "kept"
        kept.mkdir()
        _mount(str(directory), kept, _MS_BIND | _MS_REC)
        _mount("tmpfs", private)
        directory.mkdir(parents=True)
        _mount(str(kept), directory, _MS_BIND | _MS_REC)


def _mount(source: str, place: Path, flags: int = 0) -> None:
    mount = ctypes.CDLL(None, use_errno=True).mount
    if mount(os.fsencode(source), os.fsencode(place), b"tmpfs", ctypes.c_ulong(flags), b"mode=755"):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(place))


if __name__ == "__main__":
    sys.stdout.buffer.write(msgspec.json.encode(run_in_place(msgspec.json.decode(os.environ[VARIABLE], type=Trial))))
