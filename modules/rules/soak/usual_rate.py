"""The one answer to "Is this more than usual?", for every kind of event, for stages, reboot policies and warnings."""

CHANCE = 2
"""So many events beyond the usual ones may be chance. More are clearly unusual."""
_FACTOR = 2


def count_excess(count: int, seconds: float, earlier: int, earlier_seconds: float) -> int:
    """Return how many of `count` events are more than usual. Up to twice the earlier rate is usual, rounded."""
    return max(0, count - int(_FACTOR * earlier * seconds / max(1, earlier_seconds) + 0.5))
