"""When a process with thousands of sessions looks for garbage in cycles.

A whole look stands still for some 0.3 µs an object: 0.1-0.3 s with 5,000 sessions, and Python begins one whenever
enough has been made, so in the middle of the work. Here it is begun when the loop is at rest, and what survives is set
aside, so that the looks in between have little to look at. At the edge Python does it by itself.
"""

import asyncio
import gc
import time
from collections.abc import Callable

from beehive.bus import Bus

_EVERY = 60.0
"""Seconds between two whole looks while the loop rests, where it has made enough."""
_YOUNG = 10_000
"""New objects after which Python looks at them. With its own 700 it looked at each call to the API server while that
was under way: 400 looks in a job of 1,000 nodes, which found 24 objects."""
_ENOUGH = 4
"""Looks at what is younger since the last whole one, each after some 20,000 objects that stayed."""
_SELDOM = 600.0
"""Seconds between two whole looks while the loop rests, where it has made less."""
_LATEST = 1200.0
"""Seconds after which one is due though the loop never rests."""
_MOST = 70
"""As `_ENOUGH`, though the loop never rests: memory is not to grow unseen."""
_NEVER = 1_000_000
_TICK = 1.0
_RESTS = 20
"""At most so many messages in a tick."""
_CALM = 30
"""Such ticks in a row are a rest. Fewer are a lull: a write is waited for, or a job's last Events are written."""


def is_due(age: float, younger: int, *, rests: bool) -> bool:
    """Is a whole look due? `age` in seconds since the last one; `younger` looks at younger objects since. Pure."""
    if rests:
        return younger > 0 and (age >= _SELDOM or (age >= _EVERY and younger >= _ENOUGH))
    return younger >= _MOST or (younger > 0 and age >= _LATEST)


class Cycles:
    """Takes over from Python until it is closed. Must be made on the loop's own thread."""

    def __init__(self, bus: Bus, loop: asyncio.AbstractEventLoop, clock: Callable[[], float] = time.monotonic) -> None:
        self._bus, self._loop, self._clock = bus, loop, clock
        self._before = gc.get_threshold()
        gc.set_threshold(_YOUNG, 0, _NEVER)
        self._last = clock() - _SELDOM
        self._gone, self._calm = 0, _CALM
        self._timer = loop.call_later(_TICK, self._tick)

    def close(self) -> None:
        """Give it back to Python."""
        self._timer.cancel()
        gc.set_threshold(*self._before)
        gc.unfreeze()

    def _tick(self) -> None:
        now = self._clock()
        self._calm = self._calm + 1 if self._is_calm() else 0
        if is_due(now - self._last, gc.get_count()[2], rests=self._calm >= _CALM):
            gc.unfreeze()
            gc.collect()
            gc.freeze()
            self._last = now
        self._timer = self._loop.call_later(_TICK, self._tick)

    def _is_calm(self) -> bool:
        """Nothing waits, and little has passed since the last look."""
        inboxes = self._bus.inboxes.values()
        gone, before = sum(one.gone for one in inboxes), self._gone
        self._gone = gone
        return gone - before <= _RESTS and not any(one.queue for one in inboxes)
