"""Handles termination signals, and forces the process to exit when a task or thread does not stop."""

import asyncio
import contextlib
import logging
import os
import signal
import threading
from collections.abc import Sequence
from types import FrameType, TracebackType
from typing import Any, Self

from beehive.errors import EXIT_RUNTIME
from beehive.runtime.observe import describe

_log = logging.getLogger("beehive.runtime")

_SIGNALS = (signal.SIGTERM, signal.SIGINT)


class StopOnSignal:
    """A context in which SIGTERM and SIGINT set `stop`. A second signal exits at once with code 70.

    It uses Python's signal handlers rather than the event loop's, so that the second signal also works while a module
    blocks the loop.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, stop: asyncio.Event) -> None:
        self._loop = loop
        self._stop = stop
        self._signalled = False
        self._before: dict[int, Any] = {}

    def __enter__(self) -> Self:
        self._before = {number: signal.signal(number, self._on_signal) for number in _SIGNALS}
        return self

    def __exit__(self, *_: type[BaseException] | BaseException | TracebackType | None) -> None:
        for number, handler in self._before.items():
            signal.signal(number, handler)

    def _on_signal(self, _number: int, _frame: FrameType | None) -> None:
        if self._signalled:
            with contextlib.suppress(OSError):  # not logging: the signal may have interrupted a logging call
                os.write(2, b"Received a second stop signal: exiting at once.\n")
            os._exit(EXIT_RUNTIME)
        self._signalled = True
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._stop.set)


class ForcedExit:
    """Exits with code 70 if a task or thread is still running some time after the modules have stopped."""

    def __init__(self, timeout: float = 5.0) -> None:
        """Prepare a timer of `timeout` seconds."""
        self._timeout = timeout
        self._timer: threading.Timer | None = None

    def begin(self, error: BaseException | None, left_behind: Sequence[str]) -> None:
        """Start the timer. `error` is what ended the modules, and `left_behind` names those that did not stop."""
        self._timer = threading.Timer(self._timeout, self._end, (error, left_behind))
        self._timer.daemon = True
        self._timer.start()

    def cancel(self) -> None:
        """Cancel the timer, because everything has stopped."""
        if self._timer:
            self._timer.cancel()

    def _end(self, error: BaseException | None, left_behind: Sequence[str]) -> None:
        extra = {"waited": f"{self._timeout:g}s", "left": ",".join(left_behind) or "a thread"}
        if error is not None:
            extra["reason"] = describe(error)
        _log.error("a task or thread did not stop; exiting without it", extra=extra)
        os._exit(EXIT_RUNTIME)
