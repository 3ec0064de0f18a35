"""Leader election decisions, by example."""

from datetime import UTC, datetime

import pytest

from beehive.api.objects.lease import Lease, LeaseSpec
from beehive.api.objects.meta import ObjectMeta
from modules.informer.lease import (
    Acquire,
    ElectionSettings,
    ElectionState,
    Lost,
    Renew,
    Wait,
    acquired,
    decide,
    lost,
    micro_time,
    observed,
    released,
)

WALL = 1_767_225_600.25
TERMS = ElectionSettings(name="beehive", namespace="kubeedge", identity="me", duration=15, deadline=10, retry=2)


def held(by: str | None, version: str = "5", seconds: int | None = 15, transitions: int | None = 3) -> Lease:
    return Lease(
        metadata=ObjectMeta(name="beehive", namespace="kubeedge", resource_version=version, labels={"a": "b"}),
        spec=LeaseSpec(
            holder_identity=by,
            lease_duration_seconds=seconds,
            acquire_time="2026-01-01T00:00:00.000000Z",
            renew_time="2026-01-01T00:00:00.000000Z",
            lease_transitions=transitions,
        ),
    )


def test_missing_lease_is_created() -> None:
    decision = decide(ElectionState(), TERMS, 100, WALL)
    assert isinstance(decision, Acquire)
    assert decision.lease.metadata == ObjectMeta(name="beehive", namespace="kubeedge")
    assert decision.lease.spec == LeaseSpec(
        holder_identity="me",
        lease_duration_seconds=15,
        acquire_time="2026-01-01T00:00:00.250000Z",
        renew_time="2026-01-01T00:00:00.250000Z",
        lease_transitions=0,
    )


@pytest.mark.parametrize("nobody", [None, ""])
def test_released_lease_is_acquired_and_counted(nobody: str | None) -> None:
    decision = decide(ElectionState(held(nobody), since=100), TERMS, 100, WALL)
    assert isinstance(decision, Acquire)
    assert decision.lease.metadata == held(nobody).metadata  # the resourceVersion lets only one candidate win
    assert decision.lease.spec.lease_transitions == 4


def test_lease_is_acquired_only_after_it_expires() -> None:
    state = ElectionState(held("other"), since=100)
    assert decide(state, TERMS, 114.9, WALL) == Wait("other", 115)
    taken = decide(state, TERMS, 115, WALL)
    assert isinstance(taken, Acquire)
    assert (taken.lease.spec.holder_identity, taken.lease.spec.lease_transitions) == ("me", 4)


@pytest.mark.parametrize(("seconds", "ends"), [(60, 160), (1, 115), (None, 115), (0, 115)])
def test_longer_of_both_durations_applies(seconds: int | None, ends: float) -> None:
    assert decide(ElectionState(held("other", seconds=seconds), since=100), TERMS, 101, WALL) == Wait("other", ends)


def test_timestamps_in_the_lease_are_ignored() -> None:
    """The holder's clock may be years off, so only the local time of each observed change counts."""
    old = held("other")
    fresh = observed(ElectionState(old, since=0), old, now=100)
    assert fresh.since == 0
    moved = observed(fresh, held("other", version="6"), now=100)
    assert moved.since == 100
    assert isinstance(decide(moved, TERMS, 114, WALL), Wait)


def test_renewal_changes_only_the_renew_time() -> None:
    state = acquired(ElectionState(), held("me"), sent=98, now=99, settings=TERMS)
    assert state.leader_until == 108
    decision = decide(state, TERMS, 100, WALL)
    assert isinstance(decision, Renew)
    assert decision.lease.metadata == held("me").metadata
    assert decision.lease.spec.acquire_time == held("me").spec.acquire_time
    assert decision.lease.spec.renew_time == "2026-01-01T00:00:00.250000Z"
    assert decision.lease.spec.lease_transitions == 3


def test_leadership_ends_at_the_renew_deadline() -> None:
    state = acquired(ElectionState(), held("me"), sent=98, now=99, settings=TERMS)
    assert isinstance(decide(state, TERMS, 108, WALL), Lost)


@pytest.mark.parametrize("holder", ["other", ""])
def test_leader_that_sees_another_holder_has_lost(holder: str) -> None:
    state = observed(acquired(ElectionState(), held("me"), sent=98, now=99, settings=TERMS), held(holder, "9"), 100)
    assert isinstance(decide(state, TERMS, 100, WALL), Lost)


def test_deleted_lease_is_recreated() -> None:
    state = observed(acquired(ElectionState(), held("me"), sent=98, now=99, settings=TERMS), None, 100)
    decision = decide(state, TERMS, 100, WALL)
    assert isinstance(decision, Acquire)
    assert decision.lease.metadata.resource_version == ""


def test_own_lease_is_reacquired_without_a_transition() -> None:
    decision = decide(ElectionState(held("me"), since=100), TERMS, 100, WALL)
    assert isinstance(decision, Acquire)
    assert decision.lease.spec.lease_transitions == 3


def test_new_term_waits_for_the_end_of_the_lost_one() -> None:
    """The Lease is stolen and released at once. Modules told "until 108" must not see the next term as the same."""
    stolen = lost(
        observed(acquired(ElectionState(), held("me"), sent=98, now=99, settings=TERMS), held("thief", "6"), now=100)
    )
    assert (stolen.leader_until, stolen.announced_until) == (0.0, 108)
    back = observed(stolen, held("", "7"), now=101)
    assert decide(back, TERMS, 101, WALL) == Wait("", 108)
    assert decide(observed(back, None, now=102), TERMS, 102, WALL) == Wait("", 108)
    assert isinstance(decide(back, TERMS, 108, WALL), Acquire)


def test_release_clears_the_holder_and_shortens_the_lease() -> None:
    spec = released(held("me"), WALL).spec
    assert (spec.holder_identity, spec.lease_duration_seconds, spec.lease_transitions) == ("", 1, 3)


def test_lease_duration_is_rounded_up() -> None:
    settings = ElectionSettings(name="a", namespace="b", identity="me", duration=1.5, deadline=0.6, retry=0.2)
    decision = decide(ElectionState(), settings, 0, WALL)
    assert isinstance(decision, Acquire)
    assert decision.lease.spec.lease_duration_seconds == 2


def test_times_are_utc_with_microseconds() -> None:
    assert micro_time(WALL) == "2026-01-01T00:00:00.250000Z"
    assert datetime.fromisoformat(micro_time(WALL)) == datetime.fromtimestamp(WALL, UTC)
