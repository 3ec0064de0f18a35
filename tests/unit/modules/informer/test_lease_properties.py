"""Leader election never yields two leaders, for any pauses, lost responses and clock offsets."""

import msgspec
from hypothesis import example, given, settings
from hypothesis import strategies as st

from beehive.api.objects.lease import Lease
from modules.informer.lease import (
    Acquire,
    ElectionSettings,
    ElectionState,
    Lost,
    Renew,
    acquired,
    decide,
    lost,
    observed,
    released,
)


class Store:
    """A Lease with compare-and-swap, as in the API server."""

    def __init__(self) -> None:
        self.lease: Lease | None = None
        self.version = 0

    def write(self, lease: Lease) -> Lease | None:
        """Store the Lease and return it, or return None on a conflict."""
        current = self.lease.metadata.resource_version if self.lease else ""
        if lease.metadata.resource_version != current:
            return None
        self.version += 1
        metadata = msgspec.structs.replace(lease.metadata, resource_version=str(self.version))
        self.lease = msgspec.structs.replace(lease, metadata=metadata)
        return self.lease


class Candidate:
    """A candidate process with its own clock offset. The test decides how long its calls take."""

    def __init__(self, number: int, offset: float, settings: ElectionSettings) -> None:
        self.offset = offset
        self.settings = msgspec.structs.replace(settings, identity=f"candidate-{number}")
        self.state = ElectionState()
        self.answer: tuple[float, Lease | None] | None = None
        self.ended = 0.0
        """The end of the last term that was announced, on the candidate's clock."""

    def leads(self, now: float) -> bool:
        return self.state.leader_until > now + self.offset

    def turn(self, store: Store, sent: float) -> None:
        """Read the Lease and act. The response is pending until `hear`, and the next write discards it."""
        if not self.state.leader_until:
            self.state = observed(self.state, store.lease, sent + self.offset)
        decision = decide(self.state, self.settings, sent + self.offset, sent)
        if isinstance(decision, Lost):
            self._lose()
        if not isinstance(decision, Acquire | Renew):
            return
        self.answer = sent, store.write(decision.lease)

    def hear(self, store: Store, received: float) -> None:
        """Deliver the response to the last write."""
        answer, self.answer = self.answer, None
        if answer is None:
            return
        sent, lease = answer
        if lease is None:
            self.state = observed(self.state, store.lease, received + self.offset)
            return
        state = acquired(self.state, lease, sent + self.offset, received + self.offset, self.settings)
        late = state.leader_until <= received + self.offset
        again, self.state = not self.state.leader_until, state
        if late:
            self._lose()
        elif again:
            assert received + self.offset >= self.ended, "who was told the former grant takes this one for the same"

    def _lose(self) -> None:
        self.ended = max(self.ended, self.state.leader_until)
        self.state = lost(self.state)

    def release(self, store: Store) -> None:
        lease, leading = self.state.lease, self.state.leader_until > 0
        self._lose()
        self.answer = None
        if leading and lease:
            store.write(released(lease, 0.0))


turns = st.tuples(
    st.sampled_from(["turn", "turn", "turn", "hear", "hear", "hear", "turn and hear", "release"]),
    st.integers(0, 2),
    st.sampled_from([0.0, 0.1, 1.0, 4.9, 5.1, 9.9, 10.1, 14.9, 15.1, 60.0]),
)


@example([("turn", 0, 0.0), ("turn", 1, 0.0), ("hear", 0, 9.9), ("turn and hear", 1, 5.1)], [0.0] * 3, 10.0)
@example([("turn and hear", 0, 0.0), ("release", 0, 1.0), ("turn and hear", 0, 0.1)], [0.0] * 3, 10.0)
@settings(max_examples=500, deadline=None)
@given(st.lists(turns, max_size=40), st.lists(st.floats(0, 1e6), min_size=3, max_size=3), st.floats(0.1, 14.9))
def test_never_two_leaders(happenings: list[tuple[str, int, float]], offsets: list[float], deadline: float) -> None:
    """Writes are applied when sent, and their responses arrive later or never. Other candidates act in between."""
    settings = ElectionSettings(
        name="l", namespace="n", identity="", duration=15, deadline=deadline, retry=deadline / 2
    )
    store, now = Store(), 0.0
    candidates = [Candidate(number, offset, settings) for number, offset in enumerate(offsets)]
    for what, which, pause in happenings:
        now += pause
        if what == "release":
            candidates[which].release(store)
        if "turn" in what:
            candidates[which].turn(store, now)
        if "hear" in what:
            candidates[which].hear(store, now)
        # The times are large numbers with offsets, so allow for floating-point error.
        leaders = [one for one in candidates if one.leads(now + 1e-6)]
        assert len(leaders) <= 1, f"{[one.settings.identity for one in leaders]} lead at {now}"


@given(st.integers(0, 2), st.floats(0, 1))
def test_new_leader_is_elected_after_a_crash(dead: int, phase: float) -> None:
    """A successor leads within the lease duration plus one retry period, whichever candidate died."""
    settings = ElectionSettings(name="l", namespace="n", identity="", duration=15, deadline=10, retry=2)
    store = Store()
    candidates = [Candidate(number, 0, settings) for number in range(3)]
    candidates[dead].turn(store, 0)
    candidates[dead].hear(store, 0)
    assert candidates[dead].leads(0)
    now, survivors = phase * settings.retry, [one for index, one in enumerate(candidates) if index != dead]
    while not any(one.leads(now) for one in survivors):
        for one in survivors:
            one.turn(store, now)
            one.hear(store, now)
        now += settings.retry
        assert now <= settings.duration + 2 * settings.retry + phase
    assert now >= settings.deadline


def test_released_lease_is_acquired_at_the_next_poll() -> None:
    settings = ElectionSettings(name="l", namespace="n", identity="")
    store = Store()
    first, second = Candidate(0, 0, settings), Candidate(1, 0, settings)
    first.turn(store, 0)
    first.hear(store, 0)
    second.turn(store, 1)
    second.hear(store, 1)
    assert not second.leads(1)
    first.release(store)
    assert not first.leads(1.5)
    second.turn(store, 2)
    second.hear(store, 2)
    assert second.leads(2)
