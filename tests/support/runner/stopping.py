"""Lets a long run be stopped by SIGINT or SIGTERM, so that its tests clean up and it still prints its summary."""

import contextlib
import os
import signal
import subprocess
import threading
from collections.abc import Iterator, Sequence
from typing import Any

STOPPED = threading.Event()
_GROUPS: set[int] = set()


@contextlib.contextmanager
def stoppable() -> Iterator[None]:
    """On either signal, set ``STOPPED`` and interrupt the running commands as Ctrl-C would."""

    def stop(*_: object) -> None:
        STOPPED.set()
        for group in tuple(_GROUPS):
            _signal(group, signal.SIGINT)

    before = {number: signal.signal(number, stop) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    if before[signal.SIGHUP] == signal.SIG_IGN:  # under nohup
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def run(command: Sequence[str], timeout: float | None = None, **options: Any) -> int:
    """Run a command in its own process group, and kill what is left of the group. Return its exit code."""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, process_group=0, **options) as process:
        _GROUPS.add(process.pid)
        try:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(0 if STOPPED.is_set() else timeout)
        finally:
            _GROUPS.discard(process.pid)
            _signal(process.pid, signal.SIGKILL)
    return process.returncode


def _signal(group: int, number: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(group, number)
