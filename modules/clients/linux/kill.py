"""Kills processes: a version probe's process group, and whatever a provider, a release or a killed keadm left running.

The first needs no CAP_KILL. Those of a provider are found by an environment variable that they all inherit.
"""

import contextlib
import errno
import os
import platform
import signal
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from beehive.errors import RejectedError
from beehive.files import read_bytes
from modules.clients.linux import syscalls
from modules.clients.linux.procfs import Process, other_processes, read_process

_SETRESUID = {
    "x86_64": 117,
    "aarch64": 147,
    "riscv64": 147,
    "loongarch64": 147,
    "ppc64le": 164,
    "s390x": 208,
}
"""System call numbers from Linux's uapi/asm/unistd.h. libc's `setresuid` is not used, as it affects all threads."""
_SETRESUID_32 = 208
"""The number for 32-bit ARM and x86 processes, whatever machine name the kernel reports."""


def kill_group(group: int, user: int | None) -> None:
    """Send SIGKILL to a process group if it still exists. `user` owns the processes; None means the current user.

    Raises PermissionError if this process can neither signal them nor switch to their user.
    """
    with contextlib.suppress(ProcessLookupError):
        try:
            os.killpg(group, signal.SIGKILL)
        except PermissionError:
            if user is None:
                raise
            _as_user(group, user)


def _as_user(group: int, user: int) -> None:
    """Kill the group with this thread's effective UID set to `user`.

    The real UID is unchanged, so that user's processes cannot signal this one in the meantime.
    """
    number = _SETRESUID_32 if sys.maxsize < 2**32 else _SETRESUID.get(platform.machine())
    if number is None:
        raise PermissionError(f"on {platform.machine()} killing processes of user {user} requires CAP_KILL")
    import ctypes  # noqa: PLC0415 - needed only under the hardened unit

    syscall = ctypes.CDLL(None, use_errno=True).syscall

    def set_effective_user(uid: int) -> int:
        unchanged = -1
        result: int = syscall(number, unchanged, uid, unchanged)
        return result

    before = os.geteuid()
    if set_effective_user(user) != 0:
        raise PermissionError(ctypes.get_errno(), f"cannot switch to user {user} to kill its processes")
    try:
        os.killpg(group, signal.SIGKILL)
    finally:
        set_effective_user(before)


_MARK = "BEEHIVE_ATTEMPT"
_RETRY_DELAY = 0.02


def mark(key: str) -> dict[str, str]:
    """Return the environment that marks an attempt's processes. `key` identifies both the host and the attempt."""
    return {_MARK: key}


def without_mark(environment: Mapping[str, str]) -> dict[str, str]:
    """Remove the marker for a process that must outlive the attempt, such as a service started by a provider."""
    return {name: value for name, value in environment.items() if name != _MARK}


def kill_leftovers(key: str, timeout: float = 5.0) -> int:
    """Kill all processes of the attempt, wait until they are gone, and return their number.

    Raises RejectedError if one remains after `timeout` seconds, since it is unsafe to continue while it runs.
    """

    def find_marked() -> list[Process]:
        return [process for process in other_processes() if _has_mark(Path(f"/proc/{process.pid}"), key)]

    killed = kill_processes(find_marked, timeout)
    if remaining := find_marked():
        pids = ", ".join(str(process.pid) for process in remaining)
        raise RejectedError(f"processes of an interrupted upgrade cannot be killed: pid {pids}; stop them")
    return len(killed)


def kill_processes(find: Callable[[], list[Process]], timeout: float = 5.0) -> list[Process]:
    """Kill what `find` returns until it returns nothing or `timeout` seconds have passed. Return those processes.

    All are stopped before any is killed, because a shell would otherwise continue with its next command.

    Each round sends SIGSTOP to the processes that are new. A round that finds no new one shows that none is left to
    start another, and only then is SIGKILL sent. At the deadline it is sent in any case.
    """
    stopped: dict[tuple[int, float], Process] = {}
    deadline = time.monotonic() + timeout
    while True:
        running = find()
        new = [process for process in running if (process.pid, process.started) not in stopped]
        for process in new:
            stopped[process.pid, process.started] = process
            _send(process, signal.SIGSTOP)
        is_late = time.monotonic() > deadline
        are_all_stopped = not new
        if is_late or are_all_stopped:
            for process in stopped.values():
                _send(process, signal.SIGKILL)
        if is_late:
            break
        if not running and not any(map(_is_running, stopped.values())):
            break
        time.sleep(_RETRY_DELAY)
    return list(stopped.values())


def _is_running(process: Process) -> bool:
    current = read_process(process.pid)
    return current is not None and current.started == process.started


def _has_mark(path: Path, key: str) -> bool:
    """Return whether a process has the marker. Zombies (no environment) and containers (another root) never match."""
    try:
        if f"{_MARK}={key}".encode() not in read_bytes(path / "environ").split(b"\0"):
            return False
        return os.path.samestat((path / "root").stat(), os.stat("/"))  # noqa: PTH116
    except OSError:
        return False


def _send(process: Process, signal_number: signal.Signals) -> None:
    """Signal a process through a pidfd, so that a reused PID is never signalled."""
    with contextlib.suppress(ProcessLookupError):
        try:
            handle = syscalls.open_process(process.pid)
        except OSError as error:
            if error.errno != errno.ENOSYS:
                raise
            if _is_running(process):  # Linux before 5.3 has no pidfd.
                os.kill(process.pid, signal_number)
            return
        try:
            if _is_running(process):
                syscalls.signal_process(handle, signal_number)
        finally:
            os.close(handle)


def signal_name(number: int) -> str:
    """Return a signal's name. Real-time signals have none and are shown by number."""
    try:
        return signal.Signals(number).name
    except ValueError:
        return f"signal {number}"
