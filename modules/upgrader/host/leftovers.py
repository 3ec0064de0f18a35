"""Processes that a killed tool left behind: found by a mark in their environment, which their children inherit."""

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
    """The environment by which processes of an attempt on a host are found again; `key` names both."""
    return {_MARK: key}


def unmarked(environment: Mapping[str, str]) -> dict[str, str]:
    """For what is to outlive the attempt: the target itself, when a provider starts it."""
    return {name: value for name, value in environment.items() if name != _MARK}


def end_leftovers(key: str, patience: float = 5.0) -> int:
    """SIGKILL for every process of the attempt; how many there were. Returns when none is left.

    All are stopped before the first is ended: a shell would go on with its next command when one has ended.
    Raises RejectedError when one does not end in `patience` seconds: nobody may work beside it.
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
    """One that has ended and was not waited for has no environment any more; one of a container has another root."""
    try:
        if f"{_MARK}={key}".encode() not in (place / "environ").read_bytes().split(b"\0"):
            return False
        return os.path.samestat((place / "root").stat(), os.stat("/"))  # noqa: PTH116
    except OSError:
        return False


def _send(pid: int, key: str, what: signal.Signals) -> None:
    """By a handle, so that a process that got the number meanwhile is not meant."""
    with contextlib.suppress(ProcessLookupError):
        handle = os.pidfd_open(pid)
        try:
            if _has_mark(Path("/proc") / str(pid), key):
                signal.pidfd_send_signal(handle, what)
        finally:
            os.close(handle)
