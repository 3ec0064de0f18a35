"""When to look next. Pauses count on the loop's clock, deadlines of nodes on the wall clock, which may jump."""

import asyncio
from collections.abc import Callable

_GATHER = 5.0
"""A look takes at most one part in so many of the time: the next comes that many times its duration later."""
_LONGEST = 2.5
"""Seconds of one such pause at most: a look that took longer was frozen, not costly."""
_CREDIT = 1.0
"""Seconds of such pauses that may be put off for looks that somebody waits for; they are made up for afterwards."""
_TRIFLE = 2e-6
"""More than the wall clock's rounding, in seconds."""


class RequeueTimer:
    """The earliest of all moments at which something may have changed."""

    def __init__(self, wall: Callable[[], float]) -> None:
        self.plan_at: float | None = None
        """When time alone changes something, by the wall clock."""
        self._wall = wall
        self._loop = asyncio.get_running_loop()
        self._look_at: float | None = None
        self._not_before = 0.0
        self._rested_at = 0.0
        """When the pauses of all looks so far are over."""

    @property
    def now(self) -> float:
        """The loop's clock."""
        return self._loop.time()

    def soon(self, at: float | None = None) -> None:
        """Look at the latest then (loop's clock), or as soon as may be."""
        moment = self.now if at is None else at
        self._look_at = moment if self._look_at is None else min(self._look_at, moment)

    def hurry(self) -> None:
        """Look now, as far as the credit goes: a write was answered, and the next step waits for nothing else."""
        self.soon()
        self._not_before = self._rested_at - _CREDIT

    def began(self) -> float:
        """A look begins: it takes in all that was said so far."""
        self._look_at = None
        return self.now

    def ended(self, began: float) -> None:
        """It ended; what comes now is gathered for a while."""
        took = self.now - began
        self._not_before = self._rested_at = max(self._rested_at, began) + took + min(_LONGEST, _GATHER * took)

    def next(self) -> float | None:
        """By the wall clock; a trifle late, for at a moment before its time nothing would be due yet."""
        left = self._left()
        return None if left is None else self._wall() + (left + _TRIFLE if left > 0 else 0.0)

    def is_due(self) -> bool:
        left = self._left()
        return left is not None and left <= 0

    def _left(self) -> float | None:
        """Asked twice for each message."""
        now = self._loop.time()
        left = None if self._look_at is None else self._look_at - now
        if self.plan_at is not None:
            planned = self.plan_at - self._wall()
            left = planned if left is None or planned < left else left
        return None if left is None else max(left, self._not_before - now)
