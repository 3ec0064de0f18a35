"""Receives the supervisor's rare events, such as failures and restarts, and logs them.

Per-message information does not pass through here, because a callback would cost more than the message: tracers see
messages (`beehive.runtime.tracing`), and metrics are read from the inboxes at scrape time (`beehive.runtime.metrics`).
"""

import logging
from typing import Any, Protocol

from beehive.errors import BeehiveError
from beehive.message import Envelope, kind

_log = logging.getLogger("beehive.kernel")


class Observer(Protocol):
    """Is notified of supervision events. Its methods are called synchronously and must not raise."""

    def failed(self, module: str, error: BaseException, dropped: Envelope | None) -> None:
        """Report that a module raised. `dropped` is the message that it was handling, if any."""

    def restarting(self, module: str, after: float) -> None:
        """Report that a module restarts in `after` seconds."""

    def stuck(self, module: str, seconds: float) -> None:
        """Report that a module did not stop within its timeout and was cancelled."""

    def left_behind(self, module: str) -> None:
        """Report that a module ignored its cancellation, so the process exits without waiting for it."""

    def blocked(self, module: str, seconds: float, where: str) -> None:
        """Report that a module blocks the event loop at the source location `where`. Another thread may call this."""


class LogObserver:
    """Writes supervision events to the log. Tracebacks are logged only at debug level."""

    def failed(self, module: str, error: BaseException, dropped: Envelope | None) -> None:
        extra: dict[str, Any] = {"of": module, "reason": describe(error)}
        if dropped is not None:
            extra["dropped"] = kind(dropped.body)
        _log.error("module failed", extra=extra)
        _log.debug("traceback of the failure", exc_info=error)

    def restarting(self, module: str, after: float) -> None:
        _log.warning("restarting module", extra={"of": module, "after": f"{after:g}s"})

    def stuck(self, module: str, seconds: float) -> None:
        _log.error("module did not stop in time and was cancelled", extra={"of": module, "limit": f"{seconds:g}s"})

    def left_behind(self, module: str) -> None:
        _log.error("module did not stop when cancelled; exiting without it", extra={"of": module})

    def blocked(self, module: str, seconds: float, where: str) -> None:
        _log.error("event loop is blocked", extra={"by": module, "for": f"{seconds:.1f}s", "at": where})


def describe(error: BaseException) -> str:
    """Describe an error for the user: the message of an expected error, or the type and message of any other."""
    leaf = error
    while isinstance(leaf, BaseExceptionGroup):
        leaf = leaf.exceptions[0]
    text = str(leaf).strip() or "no message"
    return text if isinstance(leaf, BeehiveError) else f"{type(leaf).__name__}: {text}"
