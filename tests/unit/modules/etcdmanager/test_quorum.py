"""The quorum evaluation: whether a member may be added, which nodes are critical, and the messages."""

import pytest

from modules.etcdmanager.decide.members import Memory, Unresponsive
from modules.etcdmanager.decide.quorum import orphans
from modules.etcdmanager.probe.snapshot import BUSY, Alarm, ClusterSnapshot, Inspection, Probe, alarms, majority
from modules.etcdmanager.publish.report import may_go_down
from tests.support.etcd.members import DEAD, HUNG, NODES, THREE, WELL, answer, evaluated, member, observed

FIVE = tuple(member(number) for number in range(1, 6))
WELL_FIVE = {number: answer(number) for number in range(1, 6)}
NODES_FIVE = {f"server-{number}": f"m-{number}" for number in range(1, 6)}


@pytest.mark.parametrize(("voters", "needed"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)])
def test_majority(voters: int, needed: int) -> None:
    assert majority(voters) == needed


@pytest.mark.parametrize(
    ("look", "critical"),
    [
        pytest.param(observed(), (), id="three of three"),
        pytest.param(observed(probes={**WELL, 3: DEAD}), ("server-1", "server-2"), id="two of three"),
        pytest.param(observed(probes={**WELL, 3: HUNG}), ("server-1", "server-2"), id="a hung one counts as dead"),
        pytest.param(observed(THREE[:1], {1: answer(1)}), tuple(NODES), id="a single voter, as after a split"),
        pytest.param(observed(THREE[:2], {1: answer(1), 2: answer(2)}), tuple(NODES), id="two of two"),
        pytest.param(observed(FIVE, {**WELL_FIVE, 5: DEAD}, NODES_FIVE), (), id="four of five"),
        pytest.param(observed(FIVE, {**WELL_FIVE, 4: DEAD, 5: DEAD}, NODES_FIVE),
                     ("server-1", "server-2", "server-3"), id="three of five"),
        pytest.param(observed(probes={1: answer(1), 2: DEAD, 3: DEAD}), ("server-1", "server-2", "server-3"),
                     id="no quorum: nobody may touch anything"),
        pytest.param(observed((*THREE, member(4, learner=True)), {**WELL, 3: DEAD, 4: answer(4, learner=True)},
                          {**NODES, "server-4": "m-4"}), ("server-1", "server-2"), id="a learner may go"),
        pytest.param(observed(probes={**WELL, 3: answer(3, learner=True)}), ("server-1", "server-2"),
                     id="a listed voter that says it is a learner"),
        pytest.param(observed(probes={**WELL, 3: answer(3, leads=0)}), tuple(NODES),
                     id="a voter that is cut off from the leader"),
        pytest.param(observed(probes={**WELL, 3: answer(3, errors=("memberID:3 alarm:CORRUPT ",))}),
                     tuple(NODES), id="an alarm stops all writes"),
        pytest.param(observed(probes={**WELL, 3: Probe(problem="it is busy", state=BUSY)}), ("server-1", "server-2"),
                     id="a busy voter"),
        pytest.param(observed(nodes={**NODES, "copy": "m-3"}), ("server-1", "server-2"),
                     id="a voter that two Nodes claim"),
        pytest.param(observed((*THREE[:2], member(3, name="m-2"))), tuple(NODES),
                     id="two voters of one name"),
        pytest.param(observed(probes={**WELL, 1: answer(1), 2: DEAD}, nodes={**NODES, "server-3": ""}),
                     ("server-1", "server-3"), id="a Node without a member name may run the orphan"),
        pytest.param(observed(nodes={**NODES, "server-2": "m-3"}), tuple(NODES), id="a copied annotation"),
        pytest.param(observed(removals=frozenset({"server-3"})), ("server-1", "server-2"), id="a leaving voter"),
        pytest.param(observed(probes={**WELL, 3: answer(3, leads=3)}), tuple(NODES), id="another leader"),
        pytest.param(observed(fenced=False), tuple(NODES), id="no majority confirms the list"),
    ],
)  # fmt: skip
def test_critical_nodes(look: ClusterSnapshot, critical: tuple[str, ...]) -> None:
    assert evaluated(look).quorum.critical == critical


def test_reason_names_the_unresponsive_members() -> None:
    doubtful = evaluated(observed(probes={**WELL, 3: answer(3, learner=True)})).quorum
    assert "(not certainly healthy: m-3): losing another one would lose the quorum" in doubtful.reason
    assert evaluated(observed(probes={**WELL, 3: DEAD})).quorum.reason == (
        "2 of 3 voters respond, 2 are needed (unresponsive: m-3): losing another one would lose the quorum"
    )
    assert evaluated(observed(probes={1: answer(1), 2: DEAD, 3: DEAD})).quorum.reason == (
        "1 of 3 voters respond, 2 are needed (unresponsive: m-2, m-3); no majority of them agrees on a leader"
    )


@pytest.mark.parametrize(
    ("look", "memory", "why"),
    [
        (observed(), Memory(), ""),
        (observed((*THREE, member(4, learner=True)), {**WELL, 4: answer(4, learner=True)}), Memory(),
         "m-4 is still a learner; members join one at a time"),
        (observed(probes={**WELL, 3: DEAD}), Memory(),
         "m-3 failed one of the last two probes; repair or remove it first"),
        (observed(), Memory(silent={2: Unresponsive(1)}),
         "m-2 failed one of the last two probes; repair or remove it first"),
        (observed(FIVE, {**WELL_FIVE, 5: DEAD}, NODES_FIVE), Memory(),
         "m-5 failed one of the last two probes; repair or remove it first"),
        (observed(probes={**WELL, 1: answer(1, errors=("memberID:3 alarm:NOSPACE ",))}), Memory(),
         "alarm NOSPACE is raised"),
        (observed(probes={n: answer(n, leads=0) for n in (1, 2, 3)}), Memory(), "the cluster has no live majority"),
    ],
)  # fmt: skip
def test_when_a_member_may_be_added(look: ClusterSnapshot, memory: Memory, why: str) -> None:
    assert evaluated(look, memory).quorum.why_not_add == why


def test_orphans_are_members_that_no_node_claims() -> None:
    assert [one.name for one in orphans(observed(nodes={"server-1": "m-1"}))] == ["m-2", "m-3"]


def test_alarms_are_deduplicated_and_include_removed_members() -> None:
    texts = ("memberID:3 alarm:NOSPACE ", "memberID:77 alarm:NOSPACE", "alarm:CORRUPT ", "etcdserver: no leader")
    look = observed(probes={number: answer(number, errors=texts) for number in (1, 2, 3)})
    assert alarms(look) == (Alarm("CORRUPT", 0), Alarm("NOSPACE", 3), Alarm("NOSPACE", 77))


def test_of_five_voters_only_the_one_that_is_behind_waits():
    evaluation = evaluated(observed(FIVE, WELL_FIVE, NODES_FIVE, inspections={4: Inspection(behind="it lags")}))
    assert evaluation.quorum.critical == ("server-4",)
    assert may_go_down(evaluation).startswith("Yes, one that is certainly healthy: 5 of 5 voters respond")


@pytest.mark.parametrize(("of_third", "critical"), [({1, 2}, ()), ({1}, tuple(NODES))])
def test_link_is_broken_only_if_both_ends_say_so(of_third, critical):
    views = {1: {2, 3}, 2: {1}, 3: of_third}
    inspections = {one: Inspection(connected=frozenset(view)) for one, view in views.items()}
    assert evaluated(observed(inspections=inspections)).quorum.critical == critical
