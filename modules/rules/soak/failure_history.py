"""Compare a host's failures with its own past, and with the hosts that lack the change.

A failure that fits a habit, or that hits the other hosts alike, is inconclusive. It is not rolled back, but it costs
time and is shown.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from beehive.api.nodes.inventory import (
    CRASHES,
    FAILED_PROBES,
    MAX_RECENT_FAULTS,
    MISSED_PROBES,
    UNHEALTHY,
    ChangeCounts,
    Counts,
    Health,
)
from modules.rules.soak.running_time import DAY, HOUR
from modules.rules.soak.usual_rate import CHANCE, count_excess

FAULTS = {CRASHES: "crash", FAILED_PROBES: "failed probe"}
"""By field of `Counts`, what messages call the failures that can be compared."""
OCCASIONS = {CRASHES: "crash_occasions", FAILED_PROBES: "probe_occasions"}
BEFORE = "SeenBefore"
SHARED = "SeenElsewhere"
NOT_COMPARED = "NotCompared"
OTHER_CAUSES = {
    BEFORE: "that also happened before the upgrade",
    SHARED: "that also happens on hosts without the release",
    NOT_COMPARED: "it could not be compared with a host without the release",
}
SAME_TIME = 60.0
"""Failures of two hosts that are at most so many seconds apart are one outage."""
_MAX_PER_OCCASION = 4


class History(NamedTuple):
    """The earlier failures of one kind on one host."""

    kind: str
    failures: int
    """Their number, to which a loop or an outage adds only a few."""
    occasions: int
    """It is 0 despite failures if an agent up to 0.8.0 has counted those."""
    seconds: int

    @classmethod
    def of(cls, kind: str, *periods: Counts) -> "History":
        failures: int = sum(getattr(period, kind) for period in periods)
        occasions: int = sum(getattr(period, OCCASIONS[kind]) for period in periods)
        seconds = max(DAY, sum(period.detailed_seconds for period in periods))  # Hours are not extrapolated.
        return cls(kind, min(failures, _MAX_PER_OCCASION * occasions or failures), occasions, seconds)

    @property
    def is_habit(self) -> bool:
        return self.occasions > 1

    def count_excess(self, since: Counts, shared: int = 0) -> int:
        """Return by how many the failures of a period exceed this history, or its occasions if that is more."""
        failures: int = getattr(since, self.kind) - shared
        occasions: int = min(failures, getattr(since, OCCASIONS[self.kind]))
        return max(
            count_excess(failures, since.seconds, self.failures, self.seconds),
            count_excess(occasions, since.seconds, self.occasions or self.failures, self.seconds),
        )

    def may_explain(self, since: Counts, shared: int) -> bool:
        """Return whether these failures may be chance. A single earlier occasion explains only the first."""
        if self.occasions == 1:
            return bool(getattr(since, self.kind) - shared <= 1)
        return self.failures > 0 and self.count_excess(since, shared) <= CHANCE


def list_histories(kind: str, own: ChangeCounts, others: Sequence[Health]) -> Iterator[tuple[str, History]]:
    """Yield the host's history and the one that at least half of the others reach, each with its cause."""
    yield BEFORE, History.of(kind, own.past)
    histories = []
    for other in others:
        if counts := other.counts:
            is_harmful = counts.is_harmful or (other.harm_repeats and other.harm in FAULTS.values())
            histories.append(History.of(kind, counts.past, Counts() if is_harmful else counts.since))
    if histories:
        yield SHARED, sorted(histories, key=lambda history: (history.occasions, history.failures))[len(histories) // 2]


def is_predicted(counts: ChangeCounts) -> bool:
    """Return whether the host's own habits account for all its failures."""
    histories = [History.of(kind, counts.past) for kind in FAULTS if getattr(counts.since, kind)]
    return bool(histories) and all(history.is_habit and not history.count_excess(counts.since) for history in histories)


def missing_seconds(counts: ChangeCounts, shared: Mapping[str, int], soak: int) -> int:
    """Return how much more running time a host needs after its inconclusive failures.

    That is one clean soak, or two after an outage of all hosts. Each other failure that is more than usual for this
    host also costs one more soak in all, as such an interruption does.
    """
    excess = sum(History.of(kind, counts.past).count_excess(counts.since, shared.get(kind, 0)) for kind in FAULTS)
    clean = 2 * soak if any(shared.values()) else soak
    return max(clean - counts.clean_seconds, soak * (1 + excess) - counts.since.seconds)


def list_times(health: Health, *kinds: str) -> list[float]:
    """Return when the last faults in an answer happened. Their ages are durations, so no host's clock matters."""
    recent = health.counts.recent if health.counts else ()
    return [health.asked_at - fault.age for fault in recent if fault.kind in kinds]


def count_shared(kind: str, number: int, health: Health, others: Sequence[Health]) -> int:
    """Count those of the host's last `number` failures that at least half of the hosts that could tell have had too."""
    times = list_times(health, kind)[-number:] if number > 0 else []
    if _has_dropped_times(health):  # Those failures are judged as the oldest one that is left.
        times = times[:1] * (number - len(times)) + times
    shared = {time: _is_shared(kind, time, health, others) for time in set(times)}
    return sum(shared[time] for time in times)


def _is_shared(kind: str, time: float, health: Health, others: Sequence[Health]) -> bool:
    said = [_has_shared(other, kind, time, health) for other in others]
    return True in said and said.count(True) >= said.count(False)


def _has_dropped_times(health: Health) -> bool:
    return health.counts is not None and len(health.counts.recent) >= MAX_RECENT_FAULTS


def _has_shared(other: Health, kind: str, time: float, health: Health) -> bool | None:
    """Return whether `other` had the failure that `health` had at that time, or None if it cannot tell."""
    # A short outage may end before another host has tried its probe often enough to call that a failure.
    times = list_times(other, *((kind, MISSED_PROBES) if kind == FAILED_PROBES else (kind,)))
    if any(abs(own - time) <= SAME_TIME for own in times):
        return True
    if times and _has_dropped_times(other) and time < times[0] <= time + HOUR:
        return True
    if _is_out_of_service(other):  # It shares the later failures of an outage from which it has not returned.
        fell_together = bool(times) and any(abs(own - times[-1]) <= SAME_TIME for own in list_times(health, kind))
        return True if fell_together or (kind == FAILED_PROBES and other.state == UNHEALTHY) else None
    return None if other.steady_since > time else False


def _was_cut_off(kind: str, health: Health) -> bool:
    """Return whether a probe has last failed before the end of a lost connection, as it may need that link too."""
    times = list_times(health, kind)
    has_lost_link = health.counts is not None and health.counts.since.lost_links > 0
    return kind == FAILED_PROBES and has_lost_link and bool(times) and times[-1] < health.steady_since


def _is_out_of_service(health: Health) -> bool:
    return health.is_broken and not health.is_back


def cannot_compare(kind: str, health: Health, others: Sequence[Health], *, has_unanswered: bool) -> bool:
    """Return whether no other host can speak of the last failure, although some will be able to of the next.

    An agent observes nothing while any of its targets is changed, and for a while after that or a boot. Nor can
    others speak of a probe that has failed while the host's own link was down.
    """
    if _was_cut_off(kind, health):
        return True
    times = list_times(health, kind)[-1:]
    if not times or any(_has_shared(other, kind, times[0], health) is not None for other in others):
        return False
    return has_unanswered or not all(map(_is_out_of_service, others))


def is_inconclusive(counts: ChangeCounts, health: Health, others: Sequence[Health]) -> bool:
    """Return whether each of these failures was shared with the others, or fits the host's habit or theirs."""
    for kind in FAULTS:
        total = getattr(counts.since, kind)
        shared = count_shared(kind, total, health, others)
        habits = (history for _, history in list_histories(kind, counts, others) if history.is_habit)
        if total > shared and not any(habit.may_explain(counts.since, shared) for habit in habits):
            return False
    return True
