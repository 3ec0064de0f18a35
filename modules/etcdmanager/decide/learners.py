"""Decide when a learner is promoted and when it is removed. No I/O is performed.

etcd promotes any learner that has 90% of the log, even a dead one, so Beehive requires more: the learner responded to
the current probe, its lag is within the limit, it has no alarm, and a majority is still alive when it is counted as a
voter.

A learner that makes no progress for `stall` seconds is removed. Progress means that its match index on the leader or
its applied index has grown, or that a snapshot is being sent to it (neither index changes during the transfer). Each
learner is timed separately.
"""

from collections.abc import Mapping

from msgspec import Struct

from modules.etcdmanager.probe.snapshot import (
    ANSWERED,
    BUSY,
    STARTING,
    ClusterSnapshot,
    Facts,
    Member,
    alarms,
    majority,
    state_of,
)

MAX_SNAPSHOT_SECONDS = 3600.0
"""Seconds for which a snapshot transfer counts as progress. A hung receiver can keep one open indefinitely."""


class LearnerLimits(Struct, frozen=True):
    """The limits on a learner's stall time and lag."""

    stall: float = 300.0
    """Seconds without progress after which a learner is removed."""
    lag: int = 1000
    """The number of log entries by which a learner may lag and still be promoted."""
    managed: bool = True
    """False if promoting and removing learners is left to another program."""


class LearnerClock(Struct, frozen=True):
    """A learner's replication progress and when it last advanced."""

    name: str
    match: int = 0
    applied: int = 0
    since: float = 0.0
    """The wall-clock time of the last progress."""
    snapshot: float = 0.0
    """When the current snapshot transfer was first seen, or 0.0 if there is none."""


def clocks(observed: ClusterSnapshot, before: Mapping[int, LearnerClock], now: float) -> dict[int, LearnerClock]:
    """Return the updated progress of each learner. Members that were promoted or removed are dropped."""
    return {
        member.id: _clock(member, observed, before.get(member.id), now)
        for member in observed.members
        if member.is_learner
    }


def _clock(member: Member, observed: ClusterSnapshot, old: LearnerClock | None, now: float) -> LearnerClock:
    """Return the learner's clock, which restarts if an index has grown or a snapshot is being sent to it."""
    probe = observed.probes.get(member.id)
    progress = observed.progress
    applied = probe.applied if probe and state_of(member, observed) == ANSWERED else 0
    match = progress.match.get(member.id, 0) if progress else 0
    is_being_sent_snapshot = progress is not None and member.id in progress.snapshot
    if old is None or old.name != member.name:
        return LearnerClock(member.name, match, applied, now, now if is_being_sent_snapshot else 0.0)
    transfer_began = (old.snapshot or now) if is_being_sent_snapshot else 0.0
    has_replicated = match > old.match or applied > old.applied
    is_receiving = is_being_sent_snapshot and now - transfer_began < MAX_SNAPSHOT_SECONDS
    # `min` keeps the time of the last progress out of the future if the wall clock was set back.
    since = now if has_replicated or is_receiving else min(old.since, now)
    return LearnerClock(member.name, max(match, old.match), max(applied, old.applied), since, transfer_began)


def lag(member: Member, observed: ClusterSnapshot, known: Facts) -> int | None:
    """Return the number of log entries by which the member lags, or None if that is unknown."""
    if observed.progress and member.id in observed.progress.match and known.leader in observed.progress.match:
        return max(0, observed.progress.match[known.leader] - observed.progress.match[member.id])
    if state_of(member, observed) == ANSWERED:
        return max(0, known.index - observed.probes[member.id].applied)
    return None


def why_not_promoted(member: Member, observed: ClusterSnapshot, known: Facts, limits: LearnerLimits) -> str | None:
    """Return why the learner cannot be promoted now, or None if it can."""
    if not known.has_quorum:
        return "the cluster has no live majority"
    if state_of(member, observed) != ANSWERED:
        return "it did not respond"
    if not observed.probes[member.id].is_learner:
        return "it reports that it is not a learner"
    if blocked := [alarm for alarm in alarms(observed) if alarm.kind == "CORRUPT" or alarm.member_id == member.id]:
        return f"alarm {blocked[0].kind}"
    behind = lag(member, observed, known)
    if behind is None or behind > limits.lag:
        return f"catching up, {behind:,} entries behind"
    if any(observed.nodes.get(node) == member.name for node in observed.nodes_in_jobs):
        return "its Node has the turn to go down"
    reliable_voters = known.responding_voters - len(known.doubtful & known.alive)
    if reliable_voters + 1 < majority(len(known.voters) + 1):  # The learner counts as a voter on both sides.
        return "promoting it would leave no live majority"
    return None


def why_not_evicted(
    member: Member, observed: ClusterSnapshot, known: Facts, clock: LearnerClock, now: float, limits: LearnerLimits
) -> str | None:
    """Return why the learner cannot be removed now, or None if it has stalled and can be."""
    idle = now - clock.since
    if idle <= limits.stall:
        return f"last made progress {idle:.0f} s ago"
    if not known.has_quorum:
        return "the cluster has no live majority"
    state = state_of(member, observed)
    if state == BUSY:
        return "it is busy"
    # A learner that receives a snapshot looks like a hung one, and only the leader's progress tells them apart.
    if state == STARTING and observed.progress is None:
        return "it does not respond, and the leader's /debug/vars does not show whether it is receiving a snapshot"
    return None
