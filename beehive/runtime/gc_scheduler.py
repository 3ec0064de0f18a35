"""Schedules full garbage collections for times when the cloud process is idle.

A full collection pauses the process for about 0.3 µs per object, which is 0.1 to 0.3 s with 5,000 sessions. Python
triggers one by allocation count, which means under load. This scheduler runs it when the event loop is idle instead,
and freezes the survivors so that later collections scan little. The edge agent keeps Python's default.

Python 3.14.0 to 3.14.4 have an incremental collector, which collects nothing for a long time after the heap has grown.
With it, timers start the cloud's young collections too, and an occasional full one in the agent.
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
_IS_INCREMENTAL = gc.get_threshold()[2] == 0
"""The incremental collector has no third generation."""
_YOUNG_TICK = 0.1
_AGENT_EVERY = 300.0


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


def limit_agents_garbage(loop: asyncio.AbstractEventLoop) -> None:
    """With the incremental collector, run a full collection now and then, for as long as the loop runs."""

    def collect() -> None:
        gc.collect()
        limit_agents_garbage(loop)

    if _IS_INCREMENTAL:
        loop.call_later(_AGENT_EVERY, collect)


def _younger_collections() -> int:
    return int(gc.get_stats()[1]["collections"])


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
        self._counted = _younger_collections() - 1
        """How many younger collections there had been at the last full one. The start counts as one since then."""
        self._allocated = 0
        """How many objects the timer's young collections have examined since then."""
        self._young_timer: asyncio.TimerHandle | None = None
        if _IS_INCREMENTAL:
            gc.disable()
            self._collect_young()

    def close(self) -> None:
        """Restore Python's own scheduling."""
        self._timer.cancel()
        if self._young_timer:
            self._young_timer.cancel()
            gc.enable()
        gc.set_threshold(*self._before)
        gc.unfreeze()

    def _tick(self) -> None:
        now = self._clock()
        self._quiet_ticks = self._quiet_ticks + 1 if self._is_quiet() else 0
        collections = _younger_collections()
        younger = collections - self._counted + self._allocated // (2 * _YOUNG)
        if is_due(now - self._last, younger, rests=self._quiet_ticks >= _IDLE_TICKS):
            gc.unfreeze()
            gc.collect()
            gc.freeze()
            self._last = now
            self._counted = collections
            self._allocated = 0
        self._timer = self._loop.call_later(_TICK, self._tick)

    def _collect_young(self) -> None:
        if (allocated := gc.get_count()[0]) >= _YOUNG:
            self._allocated += allocated
            gc.collect(0)
        self._young_timer = self._loop.call_later(_YOUNG_TICK, self._collect_young)

    def _is_quiet(self) -> bool:
        """Return whether all inboxes are empty and few messages were handled since the last tick."""
        inboxes = self._bus.inboxes.values()
        dequeued = sum(inbox.dequeued for inbox in inboxes)
        before = self._dequeued
        self._dequeued = dequeued
        return dequeued - before <= _QUIET_MESSAGES and not any(inbox.queue for inbox in inboxes)
