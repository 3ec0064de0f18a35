"""Compute when a job's maintenance windows are open.

A window opens and closes at the first moment at which the local clock shows that time or a later one. A time that
daylight saving skips therefore means the moment of the change, and a time that occurs twice means its first occurrence.
"""

import bisect
import math
from collections.abc import Iterator, Mapping
from datetime import date, datetime, time, timedelta
from functools import lru_cache
from typing import NamedTuple
from zoneinfo import ZoneInfo

from beehive.api.objects.nodeupgradejob import Window
from beehive.api.values import window_spelling
from beehive.api.values.limits import DAYS, MAX_WINDOW_EXCEPTIONS
from beehive.api.values.window_spelling import zone_names

_DAY = timedelta(days=1)
_LOOKAHEAD_DAYS = 7 * (MAX_WINDOW_EXCEPTIONS + 2)
"""Enough days to find the next opening of a weekly window whose every exception is in use."""
_MAX_OPEN_SECONDS = 8 * 86400.0
"""Windows that follow each other without a gap for this long are treated as never closing."""


class WindowState(NamedTuple):
    """Whether a node is inside a window at some moment."""

    is_open: bool
    changes_at: float
    """When `is_open` next changes, in seconds since the epoch. It is infinity if no change is in sight."""
    problem: str = ""
    """Why the node is in no window and never will be."""


ALWAYS_OPEN = WindowState(True, math.inf)


def window_state(windows: tuple[Window, ...] | None, labels: Mapping[str, str] | None, now: float) -> WindowState:
    """Return the state of these valid windows for a node with these labels."""
    if not windows:
        return ALWAYS_OPEN
    values = tuple((labels or {}).get(window.time_zone_label) for window in windows)
    return _state(windows, values, int(now // 60 * 60))


@lru_cache(maxsize=1024)  # windows change on whole minutes, and a fleet has few zones
def _state(windows: tuple[Window, ...], label_values: tuple[str | None, ...], now: int) -> WindowState:
    """Return the state of the windows at `now`. `label_values` has the node's time zone label for each window."""
    zoned = [(window, _zone(window, value)) for window, value in zip(windows, label_values, strict=True)]
    usable = [(window, ZoneInfo(name)) for window, name in zoned if name in zone_names()]
    if not usable:
        label = windows[0].time_zone_label
        complaint = "is missing" if label_values[0] is None else "does not name a time zone"
        return WindowState(False, math.inf, f"its label {label} {complaint}; set it to a zone such as Europe.Berlin")
    state = _next_change(usable, now)
    if state is not None:
        return state
    if any(window.except_ for window in windows):  # An excepted date may still close them, so look again later.
        return WindowState(True, now + _MAX_OPEN_SECONDS)
    return ALWAYS_OPEN


def _next_change(windows: list[tuple[Window, ZoneInfo]], now: int) -> WindowState | None:
    """Return whether a window is open and when that changes, or None if they stay open for `_MAX_OPEN_SECONDS`.

    Periods that overlap or touch count as one, which ends at the first moment at which no window is open.

    The search begins at `now`, and jumps to the end of the open periods until it reaches a moment at which none is
    open. If it has not moved by then, the windows are closed now. Otherwise they are open until that moment.
    """
    never = (math.inf, math.inf)
    moment: float = now
    while moment < now + _MAX_OPEN_SECONDS:
        periods = [next(_periods(window, zone, moment), never) for window, zone in windows]
        ends_of_open_periods = [end for start, end in periods if start <= moment]
        if ends_of_open_periods:
            moment = max(ends_of_open_periods)
        elif moment > now:
            return WindowState(is_open=True, changes_at=moment)
        else:
            return WindowState(is_open=False, changes_at=min(start for start, _ in periods))
    return None


def _zone(window: Window, label_value: str | None) -> str:
    """Return the name of the window's zone for one node. It may be empty or invalid if it depends on a label."""
    if label_value is not None:
        return window_spelling.zone(label_value.replace(".", "/"))
    return window.time_zone or ("" if window.time_zone_label else "UTC")


def _periods(window: Window, zone: ZoneInfo, now: float) -> Iterator[tuple[float, float]]:
    """Yield the start and end of each period of the window that ends after `now`, in order."""
    # Begin a day early, because a window that opened yesterday may last beyond midnight.
    first = datetime.fromtimestamp(now, zone).date() - _DAY
    excepted = frozenset(window.except_ or ())
    for day in (first + offset * _DAY for offset in range(_LOOKAHEAD_DAYS)):
        if DAYS[day.weekday()] not in (window.days or DAYS) or day.isoformat() in excepted:
            continue
        start = _moment(day, window.start, zone)
        end = _moment(day + _DAY if window.end < window.start else day, window.end, zone)
        # A period is empty if daylight saving skips all of it.
        if start < end and now < end:
            yield start, end


def _moment(day: date, clock: str, zone: ZoneInfo) -> float:
    """Return the first moment at which the zone's clock shows this day and `HH:MM`, or a later time."""
    hours, _, minutes = clock.partition(":")
    local = datetime.combine(day, time()) + timedelta(hours=int(hours), minutes=int(minutes))
    # Near a change of daylight saving, `fold` selects the UTC offset from before or from after the change.
    before_change, after_change = (int(local.replace(tzinfo=zone, fold=fold).timestamp()) for fold in (0, 1))
    if before_change <= after_change:
        return before_change
    # Daylight saving skips this local time, so search for the second at which the clock jumps.
    gap = range(after_change, before_change + 1)
    return gap[bisect.bisect_left(gap, local, key=lambda at: datetime.fromtimestamp(at, zone).replace(tzinfo=None))]
