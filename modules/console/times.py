"""Format times and counts for display."""

import re

from beehive.environment import from_rfc3339

_SINCE = re.compile(r"\bsince (\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)")
_UNITS = ((86400, "d"), (3600, "h"), (60, "m"), (1, "s"))


def spoken(seconds: float) -> str:
    """Format a duration as in `40s`, `4m30s` or `12h`. A second unit is added while the first is below ten."""
    rest = max(0, int(seconds))
    for index, (size, unit) in enumerate(_UNITS):
        if rest >= size:
            count, below = divmod(rest, size)
            small = below // _UNITS[index + 1][0] if count < 10 and index + 1 < len(_UNITS) else 0
            return f"{count}{unit}{small}{_UNITS[index + 1][1]}" if small else f"{count}{unit}"
    return "0s"


def moment(text: str | None) -> float | None:
    """Parse an RFC 3339 timestamp into seconds since the epoch. Return None if it is missing or invalid."""
    try:
        return from_rfc3339(text) if text else None
    except (ValueError, OverflowError):
        return None


def since(text: str | None, now: float) -> str:
    """Format the time elapsed since a timestamp, or `-` if the timestamp is missing or invalid."""
    at = moment(text)
    return "-" if at is None else spoken(now - at)


def until(at: float, now: float) -> str:
    """Format a time relative to `now`, as in `in 23h` or `2h ago`."""
    return f"in {spoken(at - now)}" if at > now else f"{spoken(now - at)} ago"


def relative(text: str, now: float) -> str:
    """Turn `not connected since 2026-11-30T10:00:00Z` into `not connected for 2m`.

    A status stores the timestamp because it stays the same between writes, but a duration is easier to read.
    """
    return _SINCE.sub(lambda found: f"for {since(found[1], now)}", text)


def nodes(count: int) -> str:
    """Format a node count, as in `1 node` or `4,212 nodes`."""
    return "1 node" if count == 1 else f"{count:,} nodes"
