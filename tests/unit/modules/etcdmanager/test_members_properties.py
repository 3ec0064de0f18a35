"""Invariants of etcdmanager's `judge` for any sequence of cluster snapshots."""

from collections.abc import Sequence
from itertools import combinations_with_replacement, product
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from modules.etcdmanager.decide.members import Evaluation, Memory
from modules.etcdmanager.decide.next_change import Evict, MoveLeader, Promote, Remove
from modules.etcdmanager.probe.snapshot import (
    ANSWERED,
    BUSY,
    ClusterSnapshot,
    Handshake,
    Inspection,
    Member,
    Probe,
    Progress,
    facts,
    majority,
    state_of,
)
from modules.etcdmanager.publish.gate_input import verdict
from modules.etcdmanager.publish.report import ReportContext, report
from tests.support.etcd.members import DEAD, HUNG, NOW, answer, evaluated

EXAMPLES = settings(max_examples=150, deadline=None)
BUSY_PROBE = Probe(problem="busy", state=BUSY)
INSPECTIONS = {
    "peer port": Inspection(peer=Handshake("https://x:2", unreachable="connection refused")),
    "behind": Inspection(behind="it does not catch up"),
    "no vote": Inspection(is_learner=True),
    "reset": Inspection(forces_new_cluster=True),
}

FAULTS = (
    "dead", "hung", "busy", "alien", "unstarted", "disagrees", "no leader", "ex-leader", "lags", "alarm", "corrupt",
    "nameless", "namesake", "no node", "node of nothing", "two nodes", "wish", "wish", "snapshot", "told", "unfenced",
    "job", "job", "renamed", "left", "peer port", "behind", "reset", "split", "no vote",
)  # fmt: skip


@st.composite
def looks(draw: st.DrawFn) -> ClusterSnapshot:
    """Generate a cluster of up to five voters and two learners, with up to four faults."""
    voters = draw(st.integers(1, 5))
    numbers = range(1, voters + draw(st.integers(0, 2)) + 1)
    wrong = st.tuples(st.sampled_from(FAULTS), st.sampled_from(numbers))
    return with_faults(voters, len(numbers), draw(st.lists(wrong, max_size=4)))


def with_faults(voters: int, size: int, faults: Sequence[tuple[str, int]]) -> ClusterSnapshot:
    """Return a cluster in which the Node `s-N` runs the member N, and the members after `voters` are learners."""
    numbers = range(1, size + 1)
    members = {n: Member(n, f"m-{n}", ("https://x:1",), n > voters) for n in numbers}
    probes = {n: answer(n, learner=n > voters) for n in numbers}
    nodes = {f"s-{n}": f"m-{n}" for n in numbers}
    more: dict[str, Any] = {"fenced": True, "removals": frozenset(), "nodes_in_jobs": frozenset(), "inspections": {}}
    for fault, number in faults:
        spoil(fault, members[number], members, probes, nodes, more)
    members = {n: one for n, one in members.items() if n == 1 or ("left", n) not in faults}
    more["inspections"] = {n: one for n, one in more["inspections"].items() if n in members and n <= voters}
    kept = {one.id: probes[one.id] for one in members.values() if one.client_urls}
    return ClusterSnapshot(tuple(members.values()), kept, nodes, **more)


def spoil(
    fault: str, one: Member, members: dict[int, Member], probes: dict[int, Probe], nodes: dict[str, str],
    more: dict[str, Any],
) -> None:  # fmt: skip
    number, probe = one.id, probes[one.id]
    changed = {
        "dead": DEAD, "hung": HUNG, "busy": BUSY_PROBE, "alien": answer(99), "lags": replace(probe, applied=-5_000),
        "disagrees": replace(probe, is_learner=not probe.is_learner), "no leader": replace(probe, leader=0),
        "ex-leader": replace(probe, leader=number, term=1), "corrupt": replace(probe, errors=("alarm:CORRUPT ",)),
        "alarm": replace(probe, errors=(f"memberID:{number} alarm:NOSPACE ",)),
    }  # fmt: skip
    renamed = {
        "nameless": replace(one, name=""), "namesake": replace(one, name="m-1"),
        "unstarted": replace(one, name="", client_urls=()), "renamed": replace(one, name=f"other-{number}"),
    }  # fmt: skip
    probes[number] = changed.get(fault, probe)
    members[number] = renamed.get(fault, one)
    if fault == "no node":
        nodes.pop(f"s-{number}", None)
    elif fault in ("node of nothing", "two nodes"):
        nodes["more"] = "" if fault == "node of nothing" else f"m-{number}"
    elif fault == "wish":
        more["removals"] |= {f"s-{number}"}
    elif fault in ("snapshot", "told"):
        in_flight = frozenset({number}) if fault == "snapshot" else frozenset()
        more["progress"] = Progress(dict.fromkeys(members, 100), in_flight)
    elif fault == "job":
        more["nodes_in_jobs"] |= {f"s-{number}"}
    elif fault in INSPECTIONS:
        more["inspections"][number] = INSPECTIONS[fault]
    elif fault == "split":
        more.update(fenced=False, why_unconfirmed="the endpoints are in two clusters")
    elif fault == "unfenced":
        more["fenced"] = False


def passes(
    draws: list[tuple[ClusterSnapshot, float]], leaving: frozenset[int]
) -> list[tuple[ClusterSnapshot, Evaluation]]:
    memory, now, found = Memory(leaving=leaving), NOW, []
    for look, pause in draws:
        now += pause
        evaluation = evaluated(look, memory, now)
        assert evaluated(look, memory, now) == evaluation
        found.append((look, evaluation))
        memory = evaluation.memory
    return found


several = st.lists(st.tuples(looks(), st.sampled_from([15.0, 15.0, 301.0, -60.0])), min_size=1, max_size=3)


def check_every_node_has_one_standing_and_unknown_means_no_order(
    found: list[tuple[ClusterSnapshot, Evaluation]],
) -> None:
    for look, evaluation in found:
        assert evaluation.states.keys() == look.nodes.keys()
        leads = facts(look).leader
        for one in evaluation.states.values():
            assert (one.reason == "LeaderMissing") == (leads == 0)
            assert (one.status == "True") == (one.reason == "MemberNotLearner")
        if not leads:
            assert evaluation.action is None
            assert not evaluation.removals.fulfilled


def check_nobody_is_called_a_voter_who_is_not_one(found: list[tuple[ClusterSnapshot, Evaluation]]) -> None:
    """Check that only a listed voter is True, and only if it responds, is busy or has failed just one probe."""
    before: frozenset[int] = frozenset()
    for look, evaluation in found:
        if evaluation.rebuilt:
            before = frozenset()
        for node, standing in evaluation.states.items():
            if standing.status == "True":
                (member,) = (one for one in look.members if one.name == look.nodes[node])
                silent = state_of(member, look) not in (ANSWERED, BUSY)
                assert not (silent and member.id in before)
                assert silent or not member.is_learner
        before = frozenset(evaluation.memory.silent)


def check_orders_keep_a_live_majority(found: list[tuple[ClusterSnapshot, Evaluation]]) -> None:
    for look, evaluation in found:
        action = evaluation.action
        if action is None:
            continue
        known = facts(look)
        assert not evaluation.memory.leaving
        assert known.responding_voters >= known.needed
        member = next(one for one in look.members if one.id == action.id)
        if isinstance(action, Promote):
            assert member.is_learner
            assert state_of(member, look) == ANSWERED
            assert known.responding_voters + 1 >= majority(len(known.voters) + 1)
        elif isinstance(action, Evict):
            assert member.is_learner
        elif isinstance(action, Remove):
            rest = [one for one in known.voters if one.id != member.id]
            assert action.id != known.leader
            assert rest
            # The removal of a learner changes no majority, so it need not wait for a job.
            staying = [one for one in rest if member.is_learner or f"s-{one.id}" not in look.nodes_in_jobs]
            assert sum(one.id in known.alive for one in staying) >= majority(len(rest))
        else:
            assert isinstance(action, MoveLeader)
            assert state_of(member, look) == ANSWERED
            assert not member.is_learner


def check_whose_loss_would_break_the_quorum_is_critical(found: list[tuple[ClusterSnapshot, Evaluation]]) -> None:
    for look, evaluation in found:
        known = facts(look)
        for node, name in look.nodes.items():
            own = {one.id for one in known.voters if one.name == name and name and one.id in known.alive}
            breaks = known.has_quorum and bool(own) and known.responding_voters - 1 < known.needed
            assert not breaks or node in evaluation.quorum.critical


def check_a_node_goes_down_only_if_a_majority_of_the_others_is_not_unknown(
    found: list[tuple[ClusterSnapshot, Evaluation]],
) -> None:
    for look, evaluation in found:
        unknown = {look.nodes[node] for node, state in evaluation.states.items() if state.status == "Unknown"}
        for node in look.nodes.keys() - set(evaluation.quorum.critical):
            others = [
                one for one in evaluation.facts.voters if one.name and one.name not in {*unknown, look.nodes[node]}
            ]
            is_member = any(one.name and one.name == look.nodes[node] for one in look.members)
            assert not is_member or len(others) >= evaluation.facts.needed


CHECKS = (
    check_a_node_goes_down_only_if_a_majority_of_the_others_is_not_unknown,
    check_every_node_has_one_standing_and_unknown_means_no_order,
    check_nobody_is_called_a_voter_who_is_not_one,
    check_orders_keep_a_live_majority,
    check_whose_loss_would_break_the_quorum_is_critical,
)


@EXAMPLES
@given(several, st.frozensets(st.integers(1, 6), max_size=1))
def test_invariants_hold_over_successive_probes(
    draws: list[tuple[ClusterSnapshot, float]], leaving: frozenset[int]
) -> None:
    found = passes(draws, leaving)
    for check in CHECKS:
        check(found)


@EXAMPLES
@given(looks())
def test_unchanged_cluster_gives_a_stable_report(look: ClusterSnapshot) -> None:
    first = evaluated(look)
    second = evaluated(look, first.memory, NOW + 15)
    third = evaluated(look, second.memory, NOW + 30)
    assert second.states == third.states
    evaluation = first
    status_report = report(look, evaluation, ReportContext(NOW, "me"))
    assert {one.node for one in status_report.members} - {"-"} >= {
        node for node, name in look.nodes.items() if not name
    }
    assert sum(bool(one.id) for one in status_report.members) == len(look.members)
    assert not status_report.healthy or evaluation.facts.has_quorum


@EXAMPLES
@given(looks())
def test_a_listed_member_is_never_reported_as_removed(look: ClusterSnapshot) -> None:
    """Each Node `s-N` runs the member N, whatever that is called."""
    fulfilled = evaluated(replace(look, removals=frozenset(look.nodes))).removals.fulfilled
    assert not fulfilled.keys() & {f"s-{one.id}" for one in look.members}


@EXAMPLES
@given(looks())
def test_verdict_names_the_nodes_whose_member_is_silent(look: ClusterSnapshot) -> None:
    silent = verdict(report(look, evaluated(look), ReportContext(NOW, "me")), {}).silent_nodes
    for node, name in look.nodes.items():
        states = [state_of(one, look) for one in look.members if name and one.name == name]
        if states and list(look.nodes.values()).count(name) == 1:
            assert (node in silent) == (ANSWERED not in states)


@EXAMPLES
@given(looks())
def test_verdict_agrees_with_the_status_about_a_spare_without_reading_its_words(look: ClusterSnapshot) -> None:
    status = report(look, evaluated(look), ReportContext(NOW, "me"))
    assert verdict(replace(status, may_go_down=""), {}).spares_healthy_voter == status.may_go_down.startswith("Yes")
    assert "1 are" not in repr(status)


def commits(voters: set[int], down: set[int]) -> bool:
    return len(voters - down) > len(voters & down)


@pytest.mark.parametrize(("voters", "size"), [(1, 2), (2, 3), (3, 3), (3, 4), (4, 4), (5, 5), (5, 6)])
def test_every_pair_of_events_leaves_a_cluster_that_commits(voters: int, size: int) -> None:
    """The judge knows only what has happened to each member, and that a write needs more than half of the voters."""
    broken = ("dead", "unstarted", "behind", "peer port", "no vote")
    events = product((*broken, "job", "wish", "left"), range(max(2, size - 2), size + 1))
    for faults in combinations_with_replacement(events, 2):
        look = with_faults(voters, size, faults)
        evaluation = evaluated(look)
        result = verdict(report(look, evaluation, ReportContext(NOW, "me")), {})
        before = {one.id for one in look.members if not one.is_learner}
        down = {number for fault, number in faults if fault in broken and number in before}
        in_jobs = {number for fault, number in faults if fault == "job"}
        after = before
        if isinstance(evaluation.action, Promote):
            after = before | {evaluation.action.id}
        elif isinstance(evaluation.action, Remove):
            after = before - {evaluation.action.id}
        assert commits(after, down | in_jobs) or not commits(before, down | in_jobs), faults

        may_stop = {number for number in before - down if f"s-{number}" not in result.critical_nodes}
        for number in may_stop:
            assert commits(before, down | {number}), faults
            assert commits(after, down | {number}), faults
        if not down and not look.removals and len(before) >= 3:
            assert may_stop == before, faults

        gone = {number for fault, number in faults if fault == "left"}
        unverified = {int(name[2:]) for name in (*result.silent_nodes, *result.doubtful_nodes) if name in look.nodes}
        assert down | gone <= unverified or not commits(before, down), faults
        assert unverified <= {number for fault, number in faults if fault in (*broken, "left")}, faults
