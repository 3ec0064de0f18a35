"""Encode and decode the learner progress records that are stored in etcd.

K3s keeps a single record per cluster, which Beehive also reads and writes. That record cannot track two learners, so
Beehive additionally stores one record per learner under its own prefix. A corrupt record is treated as absent, so that
it does not block Beehive as it blocks K3s.
"""

from collections.abc import Mapping

import msgspec
from msgspec import UNSET, Struct, UnsetType

from beehive.environment import from_rfc3339, rfc3339
from modules.etcdmanager.decide.learners import LearnerClock

PREFIX = "beehive/etcd/learners/"


class K3sRecord(Struct, frozen=True, omit_defaults=True, rename="camel"):
    """K3s's record as Go encodes it: the ID is a JSON number even above 2**53, and the time is in seconds or `null`."""

    id: int = 0
    name: str = ""
    raft_applied_index: int = 0
    last_progress: str | UnsetType | None = UNSET


class OwnRecord(Struct, frozen=True, rename="camel"):
    """Beehive's progress record for one learner."""

    name: str
    match: int
    applied: int
    last_progress: str
    snapshot_since: str | None = None


_k3s = msgspec.json.Decoder(K3sRecord)
_own = msgspec.json.Decoder(OwnRecord)


def key(member_id: int) -> str:
    """Return the etcd key of a learner's progress record."""
    return f"{PREFIX}{member_id:016x}"


def write_k3s(member_id: int, clock: LearnerClock) -> bytes:
    """Encode K3s's record, with the trailing newline that Go's encoder writes."""
    record = K3sRecord(member_id, clock.name, clock.applied or clock.match, rfc3339(clock.since))
    return msgspec.json.encode(record) + b"\n"


def write_own(clock: LearnerClock) -> bytes:
    """Encode Beehive's record."""
    snapshot = rfc3339(clock.snapshot) if clock.snapshot else None
    return msgspec.json.encode(OwnRecord(clock.name, clock.match, clock.applied, rfc3339(clock.since), snapshot))


def read_k3s(text: bytes, now: float) -> tuple[dict[int, LearnerClock], str]:
    """Decode K3s's record into at most one Clock and an error message. A future time is clamped to `now`."""
    try:
        record = _k3s.decode(text)
        if not record.id:
            return {}, ""
        since = from_rfc3339(record.last_progress) if isinstance(record.last_progress, str) else now
    except (msgspec.MsgspecError, ValueError, RecursionError, OverflowError) as error:
        return {}, f"the progress record of K3s cannot be read and counts as absent: {error}"
    return {record.id: LearnerClock(record.name, 0, max(0, record.raft_applied_index), min(since, now))}, ""


def read_own(entries: Mapping[str, bytes], now: float) -> tuple[dict[int, LearnerClock], str]:
    """Decode Beehive's records. Return a Clock for each valid one, and the error of the last invalid one."""
    clocks = {}
    problem = ""
    for name, text in entries.items():
        try:
            record = _own.decode(text)
            snapshot = min(from_rfc3339(record.snapshot_since), now) if record.snapshot_since else 0.0
            since = min(from_rfc3339(record.last_progress), now)
            clocks[int(name.removeprefix(PREFIX), 16)] = LearnerClock(
                record.name, record.match, record.applied, since, snapshot
            )
        except (msgspec.MsgspecError, ValueError, RecursionError, OverflowError) as error:
            problem = f"the progress record {name} cannot be read and counts as absent: {error}"
    return clocks, problem


def merged(
    remembered: Mapping[int, LearnerClock], k3s: Mapping[int, LearnerClock], own: Mapping[int, LearnerClock]
) -> dict[int, LearnerClock]:
    """Merge the in-memory and stored progress. Prefer the in-memory indexes, but use the latest progress time."""
    best: dict[int, LearnerClock] = dict(remembered)
    for clocks in (own, k3s):
        for member_id, clock in clocks.items():
            known = best.get(member_id)
            if known is None:
                best[member_id] = clock
            elif known.name == clock.name and clock.since > known.since:
                best[member_id] = msgspec.structs.replace(known, since=clock.since)
    return best
