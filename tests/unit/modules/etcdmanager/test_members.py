"""The state that etcdmanager derives for each etcd member."""

import pytest

from modules.etcdmanager.decide.members import (
    LEADER_MISSING,
    LEARNER,
    NOT_A_MEMBER,
    UNSTARTED,
    VOTER,
    MemberState,
    Memory,
    Unresponsive,
    recall,
)
from modules.etcdmanager.probe.snapshot import BUSY, ClusterSnapshot, Member, Probe, Progress, leader
from tests.support.etcd.members import DEAD, HUNG, NODES, NOW, THREE, URL, WELL, answer, evaluated, member, observed


def standing(look: ClusterSnapshot, node: str, memory: Memory | None = None) -> MemberState:
    return evaluated(look, memory).states[node]


def test_three_healthy_voters_have_no_critical_node() -> None:
    evaluation = evaluated(observed())
    assert evaluation.states == {"server-1": VOTER, "server-2": VOTER, "server-3": VOTER}
    assert evaluation.quorum.critical == ()
    assert evaluation.quorum.reason == "3 of 3 voters respond, 2 are needed"
    assert evaluation.action is None


def test_learner_is_not_a_voter() -> None:
    look = observed((member(1), member(2, learner=True)), {1: answer(1), 2: answer(2, learner=True)})
    assert standing(look, "server-2") == LEARNER


def test_node_without_member_or_name_is_not_a_member() -> None:
    look = observed((member(1),), {1: answer(1)}, {"server-1": "m-1", "server-9": "m-9", "server-8": ""})
    assert standing(look, "server-9") == NOT_A_MEMBER
    assert standing(look, "server-8") == NOT_A_MEMBER


def test_unstarted_member_belongs_to_no_node() -> None:
    """K3s instead matches its empty name to the first Node without an annotation."""
    look = observed(
        (member(1), member(7, name="", urls=(), learner=True)), {1: answer(1)}, {"server-1": "m-1", "fresh": ""}
    )
    assert standing(look, "fresh") == NOT_A_MEMBER


def test_member_without_client_urls_is_unhealthy() -> None:
    assert standing(observed((*THREE[:2], member(3, urls=())), {1: answer(1), 2: answer(2)}), "server-3") == UNSTARTED


def test_member_is_unhealthy_after_two_failed_probes() -> None:
    look = observed(probes={**WELL, 3: DEAD})
    first = evaluated(look, Memory(states={"server-3": VOTER}, last_seen={3: NOW - 15}))
    assert first.states["server-3"] == VOTER
    assert first.memory.silent == {3: Unresponsive(1, NOW - 15)}
    second = evaluated(look, first.memory)
    assert second.states["server-3"] == MemberState("False", "Unhealthy", DEAD.problem)
    assert second.memory.silent == {3: Unresponsive(2, NOW - 15)}
    assert evaluated(observed(), second.memory).memory.silent == {}


def test_unknown_member_is_unhealthy_after_one_failed_probe() -> None:
    assert standing(observed(probes={**WELL, 3: DEAD}), "server-3").reason == "Unhealthy"


def test_new_process_keeps_the_stored_state_for_one_probe() -> None:
    memory = recall(Memory(), {"server-3": VOTER})
    assert standing(observed(probes={**WELL, 3: DEAD}), "server-3", memory) == VOTER


def test_busy_voter_stays_a_voter() -> None:
    busy = Probe(problem="it is busy", state=BUSY)
    memory = Memory(silent={3: Unresponsive(4)})
    found = standing(observed(probes={**WELL, 3: busy}), "server-3", memory)
    assert found == MemberState("True", VOTER.reason, f"{VOTER.message}; it is busy")


def test_starting_member_stays_a_learner_but_not_a_voter() -> None:
    look = observed((*THREE[:2], member(3, learner=True)), {**WELL, 3: HUNG})
    memory = Memory(silent={3: Unresponsive(4)})
    assert standing(look, "server-3", memory) == MemberState(
        "False", LEARNER.reason, f"{LEARNER.message}; {HUNG.problem}"
    )  # fmt: skip
    assert standing(observed(probes={**WELL, 3: HUNG}), "server-3", memory) == MemberState(
        "False", "Unhealthy", HUNG.problem
    )


def test_learner_receiving_a_snapshot_stays_a_learner() -> None:
    look = observed(
        (*THREE[:2], member(3, learner=True)), {**WELL, 3: DEAD}, progress=Progress({1: 9, 3: 0}, frozenset({3}))
    )
    message = f"{LEARNER.message}; {DEAD.problem}; it is being sent a snapshot"
    assert standing(look, "server-3") == MemberState("False", LEARNER.reason, message)


@pytest.mark.parametrize(
    ("probes", "leads"),
    [
        pytest.param(WELL, 1, id="all agree"),
        pytest.param({**WELL, 3: DEAD}, 1, id="two of three agree"),
        pytest.param({1: answer(1), 2: DEAD, 3: DEAD}, 0, id="one of three is no majority"),
        pytest.param({n: answer(n, leads=0) for n in (1, 2, 3)}, 0, id="nobody leads"),
        pytest.param({1: answer(1), 2: answer(2, leads=2, term=3), 3: answer(3, leads=2, term=3)}, 2,
                     id="an ex-leader still names itself at a lower term"),
        pytest.param({1: answer(1, term=3), 2: answer(2, leads=2), 3: answer(3, leads=2)}, 0,
                     id="only one has seen the newest term"),
        pytest.param({n: answer(n, leads=99) for n in (1, 2, 3)}, 0, id="a leader that is no member"),
    ],
)  # fmt: skip
def test_leader_needs_a_majority_at_the_highest_term(probes: dict[int, Probe], leads: int) -> None:
    look = observed(probes=probes)
    assert leader(look) == leads
    assert (standing(look, "server-1") == LEADER_MISSING) == (leads == 0)


def test_learner_does_not_count_towards_the_leader() -> None:
    members = (member(1), member(2), member(3, learner=True))
    assert leader(observed(members, {1: answer(1), 2: DEAD, 3: answer(3, learner=True)})) == 0


def test_response_from_another_member_is_a_failed_probe() -> None:
    """Since 2024, K3s' own probe has had the defect of always querying the local member."""
    found = standing(observed(probes={**WELL, 3: answer(1)}), "server-3", Memory(silent={3: Unresponsive(1)}))
    assert found == MemberState("False", "Unhealthy", "another member (1) responds at https://x:2379")


def test_response_from_another_cluster_is_a_failed_probe() -> None:
    stranger = Probe(member_id=3, cluster_id=0xAB, leader=1, term=2)
    look = observed(probes={**WELL, 3: stranger}, cluster_id=0xCD)
    assert standing(look, "server-3").message == "a member of another cluster (ab) responds at https://x:2379"


def test_list_and_member_that_disagree_are_unknown() -> None:
    look = observed(probes={**WELL, 3: answer(3, learner=True)})
    assert standing(look, "server-3") == MemberState(
        "Unknown", "MembershipMismatch", "the member list shows a voter, but the member reports that it is a learner"
    )


def test_members_with_the_same_name_are_unknown() -> None:
    look = observed((*THREE, member(4, name="m-3")), {**WELL, 4: answer(4)})
    assert standing(look, "server-3") == MemberState("Unknown", "MembershipMismatch", "2 members are named m-3")
    assert standing(look, "server-1") == VOTER


def test_two_nodes_claiming_one_member_are_unknown() -> None:
    """K3s accepts the first claim and reports the second node as not a member."""
    found = evaluated(observed(nodes={**NODES, "copy": "m-3"})).states
    assert found["copy"] == found["server-3"]
    assert found["copy"].message == "copy and server-3 both claim the member m-3"
    assert found["server-1"] == VOTER


@pytest.mark.parametrize("space", [" ", ""])
def test_alarm_affects_only_the_member_it_names(space: str) -> None:
    alarm = (f"memberID:3 alarm:NOSPACE{space}",)
    look = observed(probes={number: answer(number, errors=alarm) for number in (1, 2, 3)})
    assert standing(look, "server-1") == VOTER
    assert standing(look, "server-3") == MemberState(
        "False", "Unhealthy", "etcd member has status errors: alarm NOSPACE"
    )


def test_alarm_without_a_member_affects_no_state() -> None:
    """etcd 3.4 does not say which member's data is corrupt."""
    look = observed(probes={number: answer(number, errors=("alarm:CORRUPT ",)) for number in (1, 2, 3)})
    assert set(evaluated(look).states.values()) == {VOTER}


def test_lower_term_means_a_rebuilt_cluster() -> None:
    memory = Memory(term=9, silent={3: Unresponsive(7)}, states={"server-3": VOTER})
    evaluation = evaluated(observed(probes={**WELL, 3: DEAD}), memory)
    assert evaluation.rebuilt
    assert evaluation.memory.silent == {3: Unresponsive(1)}
    assert not evaluated(observed(), Memory(term=2)).rebuilt


def test_member_may_have_several_client_urls() -> None:
    both = Member(3, "m-3", (*URL, "https://[::1]:2379"))
    assert standing(observed((*THREE[:2], both)), "server-3") == VOTER
