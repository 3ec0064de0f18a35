"""The bus: the inboxes, the routing table and the pending requests. Modules use it only through an `Endpoint`."""

import asyncio
import math
import time
from collections.abc import Iterable
from typing import Any

from beehive.bus.inbox import Inbox
from beehive.bus.router import Declaration, Routes, routes
from beehive.bus.trace import Tracer, Watch
from beehive.errors import RequestTimeoutError
from beehive.message import Envelope, Message, kind

_SCAN_INTERVAL = 2e-6
"""The minimum interval between timeout scans, in seconds per pending request: ten times what scanning one costs."""


class Bus:
    """Holds one inbox for each module and the table that routes message types to inboxes."""

    def __init__(self, declarations: Iterable[Declaration], capacities: dict[str, int]) -> None:
        self.declarations = {declaration.name: declaration for declaration in declarations}
        self.routes: Routes = routes(self.declarations.values())
        self.watch = Watch()
        self.inboxes = {name: Inbox(name, capacities[name], self.watch) for name in self.declarations}
        self.pending_requests = PendingRequests()

    def owner_of(self, message: type[Message]) -> Inbox | None:
        """Return the inbox of the owner of a command or request type, or None if that module is not in this process."""
        name = self.routes.owners.get(message)
        return self.inboxes[name] if name else None

    def subscribers_of(self, message: type[Message]) -> tuple[Inbox, ...]:
        """Return the inboxes of all subscribers of an event type."""
        return tuple(self.inboxes[name] for name in self.routes.subscribers.get(message, ()))

    def publishes(self, event: type[Message]) -> bool:
        """Return whether a module of this process publishes the event."""
        return any(event in declaration.sends for declaration in self.declarations.values())

    def trace(self, tracer: Tracer | None) -> None:
        """Attach a tracer, or detach it with None. This is safe at any time."""
        self.watch.attach(tracer)
        for inbox in self.inboxes.values():
            inbox.enable_fast_path()

    def broadcast(self, event: Message, source: str = "kernel") -> None:
        """Publish an event on behalf of the core, which needs no declaration."""
        for inbox in self.subscribers_of(type(event)):
            inbox.post(Envelope(source, event))


class PendingRequests:
    """All requests that await a response, with one timer for all their timeouts.

    Deadlines are not kept sorted. When the timer fires, one scan fails the expired requests and removes the cancelled
    ones. The timer is then set for the earliest remaining deadline, but late enough that scanning takes at most about a
    tenth of the time.
    """

    __slots__ = ("_timer", "clock", "due", "loop", "waiting")

    def __init__(self) -> None:
        self.loop: asyncio.AbstractEventLoop | None = None
        """The event loop of the first request, cached because looking it up costs a system call."""
        self.clock = time.monotonic
        """That loop's clock."""
        self.waiting: dict[asyncio.Future[Any], tuple[float, Envelope, str]] = {}
        """For each pending request: its deadline in loop time, its envelope, and the name of its owner."""
        self.due = math.inf
        """When the timer fires. A caller that adds an earlier deadline must call `arm`."""
        self._timer: asyncio.TimerHandle | None = None

    def __len__(self) -> int:
        return len(self.waiting)

    def begin(self) -> asyncio.AbstractEventLoop:
        """Bind to the running event loop and return it."""
        self.loop = loop = asyncio.get_running_loop()
        if getattr(type(loop), "time", None) is not asyncio.BaseEventLoop.time:  # the default only wraps time.monotonic
            self.clock = loop.time
        return loop

    def arm(self, loop: asyncio.AbstractEventLoop, due: float) -> None:
        """Schedule the next scan for expired requests at `due`, in loop time."""
        if self._timer:
            self._timer.cancel()
        self.due = due
        self._timer = loop.call_at(due, self._expire, loop)

    def _expire(self, loop: asyncio.AbstractEventLoop) -> None:
        """Fail the requests whose deadline has passed, forget the finished ones, and schedule the next scan."""
        self._timer = None
        self.due = math.inf
        now = loop.time()
        for future, (deadline, envelope, owner) in list(self.waiting.items()):
            if future.done():
                del self.waiting[future]
            elif deadline <= now:
                del self.waiting[future]
                future.set_exception(
                    RequestTimeoutError(
                        f"{owner} did not respond to {kind(envelope.body)} from {envelope.source} in time"
                    )
                )
                # Mark the exception as retrieved, so that asyncio does not log it if nobody awaits the future.
                future.exception()
        if self.waiting:
            earliest = min(deadline for deadline, _, _ in self.waiting.values())
            self.arm(loop, max(earliest, now + _SCAN_INTERVAL * len(self.waiting)))
