"""Compare a host's failures with its own past, and with the hosts that lack the change.

A failure that was there before at about the same rate, or that hits the other hosts alike, is doubt and no evidence.
"""

import math
from collections.abc import Sequence

from beehive.api.inventory import CRASHES, FAILED_PROBES, MISSED_PROBES, ChangeCounts, Counts, Health
from beehive.api.proof import HOUR

FAULTS = {CRASHES: "crash", FAILED_PROBES: "failed probe"}
"""By field of `Counts`, what messages call the failures that can be compared."""
BEFORE = "SeenBefore"
SHARED = "SeenElsewhere"
EXCUSES = {BEFORE: "that also happened before the upgrade", SHARED: "that also happens on hosts without the release"}
_MIN_CHANCE = 0.01
_SAME_TIME = 60.0


def predict(kind: str, seconds: int, *periods: Counts) -> float:
    """Return how many failures these periods predict for so much running time. Minutes are not extrapolated."""
    count: int = sum(getattr(period, kind) for period in periods)
    return count * max(1, seconds) / max(HOUR, sum(period.detailed_seconds for period in periods))


def is_usual(count: int, predicted: float) -> bool:
    """Return whether so many failures fit the prediction.

    A rare fault has to fall into some soak, so the first one is always usual. The others must not be unlikely, even if
    the true rate is half as high again.
    """
    if not predicted:
        return not count
    mean = 1.5 * predicted
    if mean > 100 or count > 200:
        return count <= mean
    chance_of_fewer = sum(math.exp(n * math.log(mean) - mean - math.lgamma(n + 1)) for n in range(count - 1))
    return 1 - chance_of_fewer >= _MIN_CHANCE


def predict_from_others(kind: str, own: ChangeCounts, others: Sequence[Health]) -> float:
    """Return what at least half of the other hosts predict for this one, unless its own past contradicts them."""
    rates = sorted(predict(kind, 1, other.counts.past, other.counts.since) for other in others if other.counts)
    rate = rates[len(rates) // 2] if rates else 0.0
    is_steadier = rate * own.past.detailed_seconds > 3 * getattr(own.past, kind) - math.log(_MIN_CHANCE)
    return 0.0 if is_steadier else rate * max(1, own.since.seconds)


def list_times(health: Health, *kinds: str) -> list[float]:
    """Return when the last faults in an answer happened. Their ages are durations, so no host's clock matters."""
    recent = health.counts.recent if health.counts else ()
    return [health.asked_at - fault.age for fault in recent if fault.kind in kinds]


def count_shared(kind: str, number: int, health: Health, others: Sequence[Health]) -> int:
    """Count those of the host's last `number` failures that at least half of the others had at the same time."""
    if not others or number <= 0:
        return 0
    # A short outage may end before another host has tried its probe often enough to call that a failure.
    kinds = (kind, MISSED_PROBES) if kind == FAILED_PROBES else (kind,)
    times_of_others = [list_times(other, *kinds) for other in others]
    are_shared = [
        2 * sum(any(abs(time - own) <= _SAME_TIME for time in times) for times in times_of_others) >= len(others)
        for own in list_times(health, kind)[-number:]
    ]
    return sum(are_shared)


def is_excused(counts: ChangeCounts, health: Health, others: Sequence[Health]) -> bool:
    """Return whether each of these failures was shared with the others, or fits the host's past or theirs."""
    for kind in FAULTS:
        total = getattr(counts.since, kind)
        predicted = max(predict(kind, counts.since.seconds, counts.past), predict_from_others(kind, counts, others))
        if not is_usual(total - count_shared(kind, total, health, others), predicted):
            return False
    return True
