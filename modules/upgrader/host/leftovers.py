"""Finds and kills the processes left by a killed keadm, using an environment variable that they all inherit."""

import contextlib
import os
import signal
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from beehive.errors import RejectedError

_MARK = "BEEHIVE_ATTEMPT"
_PAUSE = 0.02


def mark(key: str) -> dict[str, str]:
    """Return the environment that marks an attempt's processes. `key` identifies both the host and the attempt."""
    return {_MARK: key}


def unmarked(environment: Mapping[str, str]) -> dict[str, str]:
    """Remove the marker for a process that must outlive the attempt, such as a service started by a provider."""
    return {name: value for name, value in environment.items() if name != _MARK}


def end_leftovers(key: str, patience: float = 5.0) -> int:
    """Kill all processes of the attempt, wait until they are gone, and return their number.

    All are stopped before any is killed, because a shell would otherwise continue with its next command. Raises
    RejectedError if one remains after `patience` seconds, since it is unsafe to continue while it runs.
    """
    stopped: set[int] = set()
    deadline = time.monotonic() + patience
    while found := set(_marked(key)):
        if time.monotonic() > deadline:
            some = ", ".join(map(str, sorted(found)))
            raise RejectedError(f"what an interrupted upgrade started still runs and does not end: pid {some}; end it")
        new = found - stopped
        for pid in new or found:
            _send(pid, key, signal.SIGSTOP if new else signal.SIGKILL)
        stopped |= new
        time.sleep(_PAUSE)
    return len(stopped)


def _marked(key: str) -> Iterator[int]:
    for place in Path("/proc").iterdir():
        if place.name.isdecimal() and int(place.name) != os.getpid() and _has_mark(place, key):
            yield int(place.name)


def _has_mark(place: Path, key: str) -> bool:
    """Return whether a process has the marker. Zombies (no environment) and containers (another root) never match."""
    try:
        if f"{_MARK}={key}".encode() not in (place / "environ").read_bytes().split(b"\0"):
            return False
        return os.path.samestat((place / "root").stat(), os.stat("/"))  # noqa: PTH116
    except OSError:
        return False


def _send(pid: int, key: str, what: signal.Signals) -> None:
    """Signal a marked process through a pidfd, so that a reused PID is never signalled."""
    with contextlib.suppress(ProcessLookupError):
        handle = os.pidfd_open(pid)
        try:
            if _has_mark(Path("/proc") / str(pid), key):
                signal.pidfd_send_signal(handle, what)
        finally:
            os.close(handle)
