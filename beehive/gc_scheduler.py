"""Schedules full garbage collections for times when the cloud process is idle.

A full collection pauses the process for about 0.3 µs per object, which is 0.1 to 0.3 s with 5,000 sessions. Python
triggers one by allocation count, which means under load. This scheduler runs it when the event loop is idle instead,
and freezes the survivors so that later collections scan little. The edge agent keeps Python's default.
"""

import asyncio
import gc
import time
from collections.abc import Callable

from beehive.bus import Bus

_EVERY = 60.0
"""Seconds between full collections of an idle process that has allocated much."""
_YOUNG = 10_000
"""The allocation threshold of the young generation. Python's default of 700 caused 400 collections in a job of 1,000
nodes, and they found only 24 objects.
"""
_ENOUGH = 4
"""How many younger collections, each after about 20,000 surviving objects, count as much allocation."""
_SELDOM = 600.0
"""Seconds between full collections of an idle process that has allocated little."""
_LATEST = 1200.0
"""Seconds after which a full collection runs even if the process is never idle."""
_MAX_YOUNGER = 70
"""The number of younger collections after which a full one runs even under load, to bound memory growth."""
_NEVER = 1_000_000
"""A threshold for the oldest generation that is so high that Python starts no full collection by itself."""
_TICK = 1.0
_QUIET_MESSAGES = 20
"""The maximum number of messages in a quiet tick."""
_IDLE_TICKS = 30
"""The number of consecutive quiet ticks that count as idle. Shorter gaps also occur in the middle of a job."""


def is_due(age: float, younger: int, *, rests: bool) -> bool:
    """Return whether a full collection is due.

    `age` is the time in seconds since the last one, `younger` the number of younger collections since then, and `rests`
    whether the process is idle.

    Nothing is due unless there has been a younger collection, because little can then have become garbage. An idle
    process collects after a minute if it has allocated much, and otherwise after ten. A busy one collects only once it
    has allocated very much, or after twenty minutes.
    """
    if rests:
        return younger > 0 and (age >= _SELDOM or (age >= _EVERY and younger >= _ENOUGH))
    return younger >= _MAX_YOUNGER or (younger > 0 and age >= _LATEST)


class GcScheduler:
    """Takes over the scheduling of full collections until it is closed. Create it on the event loop's thread."""

    def __init__(self, bus: Bus, loop: asyncio.AbstractEventLoop, clock: Callable[[], float] = time.monotonic) -> None:
        self._bus = bus
        self._loop = loop
        self._clock = clock
        self._before = gc.get_threshold()
        gc.set_threshold(_YOUNG, 0, _NEVER)
        # Begin as if the process had long been idle, so that the objects from its start are soon collected and
        # frozen.
        self._last = clock() - _SELDOM
        self._dequeued = 0
        """How many messages had left all inboxes by the last tick."""
        self._quiet_ticks = _IDLE_TICKS
        self._timer = loop.call_later(_TICK, self._tick)

    def close(self) -> None:
        """Restore Python's own scheduling."""
        self._timer.cancel()
        gc.set_threshold(*self._before)
        gc.unfreeze()

    def _tick(self) -> None:
        now = self._clock()
        self._quiet_ticks = self._quiet_ticks + 1 if self._is_quiet() else 0
        # The third count is the number of younger collections since the last full one.
        if is_due(now - self._last, gc.get_count()[2], rests=self._quiet_ticks >= _IDLE_TICKS):
            gc.unfreeze()
            gc.collect()
            gc.freeze()
            self._last = now
        self._timer = self._loop.call_later(_TICK, self._tick)

    def _is_quiet(self) -> bool:
        """Return whether all inboxes are empty and few messages were handled since the last tick."""
        inboxes = self._bus.inboxes.values()
        dequeued = sum(inbox.dequeued for inbox in inboxes)
        before = self._dequeued
        self._dequeued = dequeued
        return dequeued - before <= _QUIET_MESSAGES and not any(inbox.queue for inbox in inboxes)
