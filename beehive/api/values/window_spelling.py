"""Turn the days, times and zones of a maintenance window, as people write them, into their canonical form.

Whatever is not understood is returned as it is, so that validation can name it.
"""

import re
from collections.abc import Sequence
from functools import cache
from typing import Any

from beehive.api.values import limits

_NUMBERS = {name.lower(): number for number, name in enumerate(limits.DAYS)}


@cache
def zone_names() -> frozenset[str]:
    """Return the IANA time zone names. `localtime` is left out, because it differs between machines."""
    from zoneinfo import available_timezones  # noqa: PLC0415 - only a job with a time zone needs it

    return frozenset(available_timezones() - {"localtime"})


@cache
def _zones_in_lower_case() -> dict[str, str]:
    return {name.lower(): name for name in zone_names()}


def zone(text: str) -> str:
    """Correct the case of a time zone's name, such as `europe/berlin` to `Europe/Berlin`. Keep an unknown name."""
    return text and _zones_in_lower_case().get(text.lower(), text)


def clock(text: str) -> str:
    """Pad a time's hour to two digits, such as `9:00` to `09:00`."""
    return f"0{text}" if re.fullmatch(limits.SHORT_CLOCK, text) else text


def days(written: Sequence[str]) -> tuple[str, ...]:
    """Expand names and ranges of weekdays to single days, such as `friday, sat-mon` to `Fri, Sat, Sun, Mon`."""
    if all(day in limits.DAYS for day in written):
        return tuple(written)  # even with a day twice, because a rollout's revision hash depends on it
    return tuple(dict.fromkeys(day for day_range in written for day in _days_of(day_range)))


def _days_of(text: str) -> list[str]:
    """Expand a day, or a range of days that may wrap around the end of the week."""
    if not (text.isascii() and re.fullmatch(limits.DAY_RANGE, text)):
        return [text]
    numbers = [_NUMBERS[name.strip()[:3].lower()] for name in text.split("-")]
    first = numbers[0]
    last = numbers[-1]
    day_count = (last - first) % 7 + 1
    return [limits.DAYS[(first + offset) % 7] for offset in range(day_count)]


def in_spec(spec: dict[str, Any]) -> dict[str, Any]:
    """Return a job's spec with its windows in canonical form."""
    windows = spec.get("windows")
    if not isinstance(windows, list):
        return spec
    return spec | {"windows": [in_window(window) if isinstance(window, dict) else window for window in windows]}


def in_window(window: dict[str, Any]) -> dict[str, Any]:
    """Return a window in canonical form."""
    texts = {"start": clock, "end": clock, "timeZone": zone}
    written = window.get("days")
    result = window | {name: spell(window[name]) for name, spell in texts.items() if isinstance(window.get(name), str)}
    if isinstance(written, list) and all(isinstance(day, str) for day in written):
        result["days"] = list(days(written))
    return result
