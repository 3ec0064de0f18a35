"""Compare a host's failures with its own past, and with the hosts that lack the change.

A failure that was there before at about the same rate, or that hits the other hosts alike, is doubt and no evidence.
"""

import math
from collections.abc import Mapping, Sequence

from beehive.api.inventory import CRASHES, FAILED_PROBES, MISSED_PROBES, UNHEALTHY, ChangeCounts, Counts, Health
from beehive.api.proof import HOUR, count_allowed

FAULTS = {CRASHES: "crash", FAILED_PROBES: "failed probe"}
"""By field of `Counts`, what messages call the failures that can be compared."""
BEFORE = "SeenBefore"
SHARED = "SeenElsewhere"
NOT_COMPARED = "NotCompared"
EXCUSES = {
    BEFORE: "that also happened before the upgrade",
    SHARED: "that also happens on hosts without the release",
    NOT_COMPARED: "the hosts without the release were too busy to be compared",
}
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


def missing_seconds(counts: ChangeCounts, shared: Mapping[str, int], soak: int) -> int:
    """Return how much more running time ends the doubt about a host's excused failures.

    That is one clean soak. A failure that the host's past makes possible but does not predict may be the release's
    first, so it also costs one more soak in all, as such an interruption does. A single old failure shows no rate.
    """
    excess = 0
    for kind in FAULTS:
        earlier = getattr(counts.past, kind)
        predicted = predict(kind, counts.since.seconds, counts.past) * (earlier - 1) / earlier if earlier else 0.0
        excess += max(0, getattr(counts.since, kind) - shared.get(kind, 0) - count_allowed(predicted))
    return max(soak - counts.clean_seconds, soak * (1 + excess) - counts.since.seconds)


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
    """Count those of the host's last `number` failures that at least half of the hosts that could tell have had too."""
    times = list_times(health, kind)[-number:] if number > 0 else []
    answers = ([_has_shared(other, kind, time) for other in others] for time in times)
    return sum(True in said and said.count(True) >= said.count(False) for said in answers)


def _has_shared(other: Health, kind: str, time: float) -> bool | None:
    """Return whether this host had such a failure at that time, or None if it was down or was not being observed."""
    # A short outage may end before another host has tried its probe often enough to call that a failure.
    kinds = (kind, MISSED_PROBES) if kind == FAILED_PROBES else (kind,)
    if any(abs(own - time) <= _SAME_TIME for own in list_times(other, *kinds)):
        return True
    if _is_out_of_service(other):
        return True if kind == FAILED_PROBES and other.state == UNHEALTHY else None
    return None if other.steady_since > time else False


def _is_out_of_service(health: Health) -> bool:
    return health.is_broken and not health.is_back


def were_all_busy(kind: str, health: Health, others: Sequence[Health], *, has_unanswered: bool) -> bool:
    """Return whether no other host can speak of the last failure, although some will be able to of the next.

    An agent observes nothing while any of its targets is changed, and for a while after that or a boot.
    """
    times = list_times(health, kind)[-1:]
    if not times or any(_has_shared(other, kind, times[0]) is not None for other in others):
        return False
    return has_unanswered or not all(map(_is_out_of_service, others))


def is_excused(counts: ChangeCounts, health: Health, others: Sequence[Health]) -> bool:
    """Return whether each of these failures was shared with the others, or fits the host's past or theirs."""
    for kind in FAULTS:
        total = getattr(counts.since, kind)
        predicted = max(predict(kind, counts.since.seconds, counts.past), predict_from_others(kind, counts, others))
        if not is_usual(total - count_shared(kind, total, health, others), predicted):
            return False
    return True
