"""The pure logic of leader election with a Lease.

Expiry is measured on the local monotonic clock from when this process saw the Lease change. The timestamps in the Lease
are only for users and other programs. Leadership ends `deadline` seconds after a renewal was *sent*, other candidates
wait `duration` seconds after they *saw* it, and deadline < duration. Two leader terms therefore never overlap, even if
both belong to the same process.

A deleted Lease is treated like one that is no longer renewed. Only a process that never saw the Lease cannot know that
there may still be a leader.
"""

import math
from datetime import UTC, datetime
from typing import TypeAlias

from msgspec import Struct

from beehive.api.lease import Lease, LeaseSpec
from beehive.api.meta import ObjectMeta


class Terms(Struct, frozen=True):
    """The election settings. Durations are in seconds, and retry < deadline < duration."""

    name: str
    namespace: str
    identity: str
    duration: float = 15.0
    deadline: float = 10.0
    retry: float = 2.0


class Standing(Struct, frozen=True):
    """This process's view of the election."""

    lease: Lease | None = None
    """The Lease as last seen, or None if there is none."""
    since: float = 0.0
    """When the Lease was first seen in this state."""
    grant: float = 0.0
    """When leadership expires, or 0.0 if this process is not the leader."""
    told: float = 0.0
    """The last expiry time that was announced to the other modules. No new term starts before it, because a module that
    still relies on it would mistake both terms for one and miss what happened between them.
    """
    vanished: bool = False
    """True if the Lease existed before `since` and has been deleted."""


class Acquire(Struct, frozen=True):
    """The decision to acquire the Lease: create it if it has no resource version, otherwise compare and swap."""

    lease: Lease


class Renew(Struct, frozen=True):
    """The decision to renew the Lease by compare-and-swap."""

    lease: Lease


class Wait(Struct, frozen=True):
    """The decision to wait. The Lease cannot be acquired before `until` unless its holder releases it."""

    holder: str
    until: float


class Lost(Struct, frozen=True):
    """The decision that this process has lost leadership."""

    why: str


Decision: TypeAlias = Acquire | Renew | Wait | Lost


def seen(standing: Standing, lease: Lease | None, now: float) -> Standing:
    """Record a read of the Lease at `now`. `since` advances only if the Lease has changed."""
    if lease == standing.lease:
        return standing
    return Standing(lease, now, standing.grant, standing.told, vanished=lease is None)


def granted(standing: Standing, lease: Lease, sent: float, now: float, terms: Terms) -> Standing:
    """Record that the write sent at `sent` succeeded and returned `lease`."""
    return Standing(lease, now, sent + terms.deadline, sent + terms.deadline)


def lost(standing: Standing) -> Standing:
    """Record the loss of leadership, which may happen before it expires."""
    return Standing(standing.lease, standing.since, 0.0, standing.told, standing.vanished)


def decide(standing: Standing, terms: Terms, now: float, wall: float) -> Decision:
    """Decide the next step. `now` is monotonic time, and `wall` is used only for the Lease's timestamps."""
    lease = standing.lease
    holder = (lease.spec.holder_identity or "") if lease else ""
    if standing.grant:
        if now >= standing.grant:
            return Lost(f"it could not be renewed for {terms.deadline:g} s")
        if lease is not None and holder != terms.identity:
            return Lost(f"{holder} has taken it" if holder else "it was released by somebody else")
        if lease is not None:
            return Renew(_renewed(lease, terms, wall))
    elif now < standing.told:
        return Wait(holder, standing.told)
    return _claim(standing, holder, terms, now, wall)


def _claim(standing: Standing, holder: str, terms: Terms, now: float, wall: float) -> Acquire | Wait:
    lease = standing.lease
    if standing.vanished and not standing.grant and now < standing.since + terms.duration:
        return Wait("", standing.since + terms.duration)
    if lease is None:
        return Acquire(_written(ObjectMeta(name=terms.name, namespace=terms.namespace), terms, wall, 0))
    ends = standing.since + max(terms.duration, float(lease.spec.lease_duration_seconds or 0))
    if holder and holder != terms.identity and now < ends:
        return Wait(holder, ends)
    transitions = (lease.spec.lease_transitions or 0) + (holder != terms.identity)
    return Acquire(_written(lease.metadata, terms, wall, transitions))


def released(lease: Lease, wall: float) -> Lease:
    """Return the Lease without a holder, so that the next candidate does not have to wait."""
    spec = LeaseSpec(
        holder_identity="",
        lease_duration_seconds=1,
        acquire_time=lease.spec.acquire_time,
        renew_time=micro_time(wall),
        lease_transitions=lease.spec.lease_transitions,
    )
    return Lease(metadata=lease.metadata, spec=spec)


def _renewed(lease: Lease, terms: Terms, wall: float) -> Lease:
    spec = LeaseSpec(
        holder_identity=terms.identity,
        lease_duration_seconds=math.ceil(terms.duration),
        acquire_time=lease.spec.acquire_time,
        renew_time=micro_time(wall),
        lease_transitions=lease.spec.lease_transitions,
    )
    return Lease(metadata=lease.metadata, spec=spec)


def _written(metadata: ObjectMeta, terms: Terms, wall: float, transitions: int) -> Lease:
    spec = LeaseSpec(
        holder_identity=terms.identity,
        lease_duration_seconds=math.ceil(terms.duration),
        acquire_time=micro_time(wall),
        renew_time=micro_time(wall),
        lease_transitions=transitions,
    )
    return Lease(metadata=metadata, spec=spec)


def micro_time(wall: float) -> str:
    """Format a time as metav1.MicroTime: RFC 3339 in UTC with six fractional digits."""
    return datetime.fromtimestamp(wall, UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
