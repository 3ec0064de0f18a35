"""Schedule the next reconcile. Delays use the event loop's clock; node deadlines use the wall clock, which may jump."""

import asyncio
from collections.abc import Callable

_DELAY_FACTOR = 5.0
"""The pause after a reconcile, as a multiple of its duration. This limits the share of time spent reconciling."""
_MAX_DELAY = 2.5
"""The longest pause, in seconds. A reconcile that would earn more was probably frozen rather than expensive."""
_CREDIT = 1.0
"""Seconds of pause that urgent reconciles may defer. The deferred pauses are taken afterwards."""
_BATCH_WINDOW = 0.05
_CLOCK_MARGIN = 2e-6
"""A margin in seconds that exceeds the wall clock's rounding error."""


class RequeueTimer:
    """A timer for the earliest requested reconcile, with a rate limit."""

    def __init__(self, wall: Callable[[], float]) -> None:
        self.plan_at: float | None = None
        """The wall-clock time at which the plan next changes through time alone."""
        self._wall = wall
        self._loop = asyncio.get_running_loop()
        self._reconcile_at: float | None = None
        """The earliest time for which a reconcile has been requested, on the event loop's clock."""
        self._not_before = 0.0
        """The earliest time at which one may begin. That is `_delay_ends_at`, or earlier after `hurry`."""
        self._delay_ends_at = 0.0
        """The time at which the pauses earned by all reconciles so far are over."""

    @property
    def now(self) -> float:
        """The time on the event loop's clock."""
        return self._loop.time()

    def soon(self, at: float | None = None) -> None:
        """Request a reconcile at the given time on the event loop's clock, or by default as soon as possible."""
        moment = self.now if at is None else at
        self._reconcile_at = moment if self._reconcile_at is None else min(self._reconcile_at, moment)

    def postpone_until(self, at: float) -> bool:
        """Request a reconcile at this time if it has not come yet. Return whether the caller must wait for that."""
        is_early = at > self.now
        if is_early:
            self.soon(at)
        return is_early

    def batch(self, not_before: float = 0.0) -> None:
        """Request a reconcile after a moment, so that the reports of one batch share a write."""
        self.soon(max(self.now + _BATCH_WINDOW, not_before))

    def hurry(self) -> None:
        """Request an urgent reconcile, because a write has finished and the next step is ready.

        It may begin up to `_CREDIT` seconds before the current pause ends. That time is added to a later pause.
        """
        self.soon()
        self._not_before = self._delay_ends_at - _CREDIT

    def began(self) -> float:
        """Record the start of a reconcile, which satisfies all requests so far. Return the start time."""
        self._reconcile_at = None
        return self.now

    def ended(self, began: float) -> None:
        """Record the end of a reconcile, and start the pause in which further changes are collected."""
        took = self.now - began
        pause = min(_MAX_DELAY, _DELAY_FACTOR * took)
        # An urgent reconcile may have begun before the last pause was over. The rest of that pause is added.
        self._delay_ends_at = max(self._delay_ends_at, began) + took + pause
        self._not_before = self._delay_ends_at

    def next(self) -> float | None:
        """Return the wall-clock time of the next reconcile, or None if none is requested."""
        left = self._left()
        if left is None:
            return None
        if left <= 0:
            return self._wall()
        return self._wall() + (left + _CLOCK_MARGIN)  # Without the margin, rounding could wake the loop too early.

    def is_due(self) -> bool:
        left = self._left()
        return left is not None and left <= 0

    def _left(self) -> float | None:
        """Return the seconds until the next reconcile. This runs twice for each message, so it must be cheap."""
        now = self._loop.time()
        left = None if self._reconcile_at is None else self._reconcile_at - now
        if self.plan_at is not None:
            planned = self.plan_at - self._wall()
            left = planned if left is None or planned < left else left
        return None if left is None else max(left, self._not_before - now)
