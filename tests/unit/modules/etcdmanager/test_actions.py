"""Promotion, eviction and removal of etcd members: when each is allowed, and especially when it is not."""

from typing import Any

import pytest

from modules.etcdmanager.decide.learners import MAX_SNAPSHOT_SECONDS
from modules.etcdmanager.decide.members import Memory
from modules.etcdmanager.decide.next_change import Evict, MoveLeader, Promote, Remove
from modules.etcdmanager.probe.snapshot import BUSY, ClusterSnapshot, Member, Probe, Progress
from tests.support.etcd.members import DEAD, HUNG, NODES, NOW, THREE, WELL, answer, evaluated, idle, member, observed

FOUR = (*THREE, member(4, learner=True))
LEARNING = {**WELL, 4: answer(4, learner=True)}
PROMOTE, EVICT = Promote(4, "m-4"), Evict(4, "m-4")


def learning(probe: Probe | None = None, *, progress: Any = None, **others: Any) -> ClusterSnapshot:
    probes = {**LEARNING, 4: probe or LEARNING[4], **{int(name[1:]): one for name, one in others.items()}}
    return observed(FOUR, probes, progress=progress)


class TestPromotion:
    def test_caught_up_learner_is_promoted(self) -> None:
        assert evaluated(learning()).action == PROMOTE

    @pytest.mark.parametrize(
        "look",
        [
            pytest.param(learning(DEAD), id="silent: etcd would do it, and lose its leader"),
            pytest.param(learning(HUNG), id="hung"),
            pytest.param(learning(Probe(problem="busy", state=BUSY)), id="busy"),
            pytest.param(learning(answer(3, learner=True)), id="another's voice"),
            pytest.param(learning(answer(4)), id="says that it votes"),
            pytest.param(learning(answer(4, learner=True, index=90), m1=answer(1, index=1_091)), id="1001 behind"),
            pytest.param(learning(progress=Progress({1: 5_000, 4: 3_999})), id="1001 behind by the leader's word"),
            pytest.param(learning(answer(4, learner=True, errors=("memberID:4 alarm:NOSPACE ",))), id="own alarm"),
            pytest.param(learning(m1=answer(1, errors=("alarm:CORRUPT ",))), id="somebody is corrupt"),
            pytest.param(learning(m2=DEAD, m3=HUNG), id="no live majority"),
            pytest.param(learning(m1=DEAD), id="the others still name a leader that is dead"),
            pytest.param(learning(**{f"m{n}": answer(n, leads=0) for n in (1, 2, 3)}), id="no leader"),
        ],
    )
    def test_no_promotion_when_unsafe(self, look: ClusterSnapshot) -> None:
        assert evaluated(look).action is None

    def test_promotion_proceeds_with_one_dead_voter(self) -> None:
        assert evaluated(learning(m3=DEAD)).action == PROMOTE

    def test_lag_exactly_at_the_limit_is_promoted(self) -> None:
        assert evaluated(learning(progress=Progress({1: 5_000, 4: 4_000}))).action == PROMOTE

    def test_one_promotion_at_a_time(self) -> None:
        two = observed((*FOUR, member(5, learner=True)), {**LEARNING, 5: answer(5, learner=True)})
        assert evaluated(two).action == PROMOTE

    def test_no_promotion_while_a_removal_is_unconfirmed(self) -> None:
        open_ = Memory(leaving=frozenset({3}))
        look = observed(FOUR, LEARNING, fenced=False)
        assert evaluated(look, open_).action is None
        assert evaluated(look, open_).memory.leaving == {3}

    def test_confirmed_member_list_settles_a_removal(self) -> None:
        evaluation = evaluated(learning(), Memory(leaving=frozenset({3})))
        assert evaluation.memory.leaving == frozenset()
        assert evaluation.action == PROMOTE


class TestEviction:
    def test_learner_is_evicted_after_five_idle_minutes(self) -> None:
        assert evaluated(learning(DEAD), idle(4, 300)).action is None
        assert evaluated(learning(DEAD), idle(4, 301)).action == EVICT

    def test_no_eviction_without_a_live_majority(self) -> None:
        assert evaluated(learning(DEAD, m2=DEAD, m3=HUNG), idle(4, 9_999)).action is None

    def test_hung_learner_is_evicted_by_leader_progress(self) -> None:
        still = Progress({1: 500, 4: 40})
        assert evaluated(learning(HUNG, progress=still), idle(4, 301, match=40)).action == EVICT

    def test_hung_learner_stays_without_leader_progress(self) -> None:
        assert evaluated(learning(HUNG), idle(4, 9_999)).action is None

    def test_no_eviction_while_the_learner_advances(self) -> None:
        evaluation = evaluated(learning(HUNG, progress=Progress({1: 500, 4: 41})), idle(4, 301, match=40))
        assert evaluation.action is None
        assert evaluation.memory.clocks[4].since == NOW

    def test_snapshot_delays_eviction_for_a_limited_time(self) -> None:
        look = learning(HUNG, progress=Progress({1: 500, 4: 0}, frozenset({4})))
        memory, now = Memory(), NOW
        while now < NOW + MAX_SNAPSHOT_SECONDS:
            evaluation = evaluated(look, memory, now)
            assert evaluation.action is None
            memory, now = evaluation.memory, now + 15
        assert evaluated(look, memory, now + 301).action == EVICT

    def test_busy_learner_is_not_evicted(self) -> None:
        assert evaluated(learning(Probe(problem="busy", state=BUSY)), idle(4, 301)).action is None

    def test_unstarted_learner_is_evicted(self) -> None:
        look = observed((*THREE, member(4, name="", urls=(), learner=True)), WELL)
        memory = evaluated(look).memory
        assert evaluated(look, memory, NOW + 300).action is None
        assert evaluated(look, memory, NOW + 301).action == Evict(4, "4 (never started)")

    def test_each_learner_has_its_own_clock(self) -> None:
        """K3s' single record alternates between two learners, so neither is ever evicted."""
        look = observed((*FOUR, member(5, learner=True)), {**WELL, 4: DEAD, 5: DEAD})
        memory, now = evaluated(look).memory, NOW
        while now < NOW + 300:
            now += 15
            memory = evaluated(look, memory, now).memory
        assert evaluated(look, memory, now + 15).action == EVICT

    def test_clock_set_back_does_not_evict(self) -> None:
        evaluation = evaluated(learning(DEAD), idle(4, -5_000))
        assert evaluation.action is None
        assert evaluation.memory.clocks[4].since == NOW

    def test_promoted_learner_loses_its_clock(self) -> None:
        look = observed((*THREE, member(4)), {**WELL, 4: answer(4)})
        assert evaluated(look, idle(4, 10)).memory.clocks == {}


def removal(node: str, members: tuple[Member, ...] = THREE, **probes: Probe) -> ClusterSnapshot:
    known = {one.id: answer(one.id, learner=one.is_learner) for one in members}
    known |= {int(name[1:]): one for name, one in probes.items()}
    nodes = {f"server-{one.id}": one.name for one in members}
    return observed(members, known, nodes, removals=frozenset({node}))


class TestRemoval:
    def test_follower_of_three_is_removed(self) -> None:
        assert evaluated(removal("server-3")).action == Remove(3, "m-3", "server-3")

    def test_dead_member_of_three_is_removed(self) -> None:
        assert evaluated(removal("server-3", m3=DEAD)).action == Remove(3, "m-3", "server-3")

    def test_leader_first_hands_over_to_the_best_follower(self) -> None:
        look = removal("server-1", m2=answer(2, index=100), m3=answer(3, index=101))
        assert evaluated(look).action == MoveLeader(3, "m-3")
        assert evaluated(removal("server-1", m3=Probe(problem="busy", state=BUSY))).action == MoveLeader(2, "m-2")

    @pytest.mark.parametrize(
        ("look", "why"),
        [
            (removal("server-3", m2=DEAD), "1 of the 2 remaining voters would be healthy, and 2 are needed"),
            (removal("server-3", m2=HUNG), "1 of the 2 remaining voters would be healthy, and 2 are needed"),
            (removal("server-1", THREE[:1]), "it is the only voter"),
            (removal("server-2", m1=DEAD, m3=DEAD), "the cluster has no live majority"),
        ],
    )
    def test_unsafe_removal_is_refused_with_a_reason(self, look: ClusterSnapshot, why: str) -> None:
        evaluation = evaluated(look)
        assert evaluation.action is None
        assert evaluation.removals.refused == {next(iter(look.removals)): why}

    @pytest.mark.parametrize("node", ["server-1", "server-2"])
    def test_no_removal_with_one_of_two_voters_dead(self, node: str) -> None:
        """Removing the dead voter hangs, and takes effect when that voter comes back."""
        evaluation = evaluated(removal(node, THREE[:2], m2=DEAD))
        assert evaluation.action is None
        assert evaluation.removals.refused[node].startswith("one of two voters is dead: neither can be removed safely")

    def test_two_healthy_voters_can_become_one(self) -> None:
        assert evaluated(removal("server-2", THREE[:2])).action == Remove(2, "m-2", "server-2")

    def test_orphan_member_counts_as_unhealthy(self) -> None:
        look = observed(nodes={"server-1": "m-1", "server-3": "m-3"}, removals=frozenset({"server-3"}))
        assert evaluated(look).action is None
        assert "1 of the 2 remaining voters" in evaluated(look).removals.refused["server-3"]

    def test_removal_completes_only_with_a_confirmed_list(self) -> None:
        nodes = {**NODES, "server-9": "m-9"}
        assert evaluated(observed(nodes=nodes, removals=frozenset({"server-9"}))).removals.fulfilled == {
            "server-9": "m-9"
        }
        old = observed(nodes=nodes, removals=frozenset({"server-9"}), fenced=False)
        assert evaluated(old).removals.fulfilled == {}

    @pytest.mark.parametrize(
        ("nodes", "why"),
        [
            ({"a": ""}, "the Node has no annotation that names its member"),
            ({"a": "m-3", "b": "m-3"}, "the member name m-3 is ambiguous: a, b claim it"),
        ],
    )
    def test_ambiguous_removal_request_is_refused(self, nodes: dict[str, str], why: str) -> None:
        evaluation = evaluated(observed(nodes=nodes, removals=frozenset({"a"})))
        assert (evaluation.action, evaluation.removals.refused) == (None, {"a": why})

    def test_one_removal_at_a_time(self) -> None:
        look = removal("server-3", tuple(member(n) for n in range(1, 6)))
        both = observed(look.members, dict(look.probes), dict(look.nodes), removals=frozenset({"server-3", "server-4"}))
        assert evaluated(both).action == Remove(3, "m-3", "server-3")

    def test_learner_is_removed_despite_a_dead_voter(self) -> None:
        look = removal("server-4", FOUR, m3=DEAD)  # the learner is not promoted first
        assert evaluated(look).action == Remove(4, "m-4", "server-4")
