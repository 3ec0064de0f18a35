"""Every order of events around etcd's turn, up to a number of faults. A failure prints the shortest way to it."""

import pytest
from msgspec.structs import replace

from modules.rules import etcd_turn
from tests.support.etcd.turn_search import explore
from tests.support.etcd.turn_world import Model, ViolationError, first_world

ONE_EACH = {"north": "a", "south": "b"}
ALL_SERVERS = {"north": "ab", "south": "c"}
LARGE = (pytest.mark.exhaustive, pytest.mark.timeout(1800))


@pytest.mark.parametrize(
    ("jobs", "old_agents", "faults"),
    [
        pytest.param(ONE_EACH, "a", 1, id="an older agent and a current one, one fault"),
        pytest.param(ALL_SERVERS, "", 0, id="three servers"),
        pytest.param(ONE_EACH, "", 1, id="current agents, one fault", marks=pytest.mark.slow),
        pytest.param(ALL_SERVERS, "b", 1, id="three servers, one fault", marks=LARGE),
        pytest.param(ONE_EACH, "ab", 2, id="older agents, two faults", marks=LARGE),
        pytest.param(ONE_EACH, "", 2, id="current agents, two faults", marks=LARGE),
    ],
)
def test_no_two_members_are_down_at_once_and_every_turn_ends(jobs, old_agents, faults, record_property):
    worlds = explore(Model(), first_world(jobs, old_agents, faults))

    record_property("states", len(worlds))
    assert any(all(entry.phase == "reported" for entry in world.entries) for world in worlds), "the jobs can finish"
    if faults:
        assert {world.state.phase for world in worlds} >= set(etcd_turn.Phase) - {
            etcd_turn.Phase.DAMAGED,
            etcd_turn.Phase.REMOVAL,
        }
        assert any(world.hosts[-1].member == "removed" for world in worlds)


def grants_on_an_old_probe(state, event):
    return etcd_turn.step(
        state, replace(event, asked_at=0.0) if isinstance(event, etcd_turn.PermissionRequested) else event
    )


def takes_a_timeout_for_a_result(state, event):
    if isinstance(event, etcd_turn.JobsObserved):
        event = replace(event, finished=tuple(attempt for attempt in state.may_stop if attempt not in event.assigned))
    return etcd_turn.step(state, event)


def removes_without_the_turn(state, event):
    following, actions = etcd_turn.step(state, event)
    if isinstance(event, etcd_turn.RemovalDue):
        actions = tuple(replace(swap, old=state.stored) for swap in actions)
    return following, actions


def never_asks_the_host(state, event):
    following, actions = etcd_turn.step(state, event)
    return following, tuple(action for action in actions if not isinstance(action, etcd_turn.AskHost))


def believes_a_response_that_crossed_a_start(state, event):
    if isinstance(event, etcd_turn.HostReported) and event.report is etcd_turn.Report.NOT_RUNNING:
        event = replace(event, report=etcd_turn.Report.FAILED)
    return etcd_turn.step(state, event)


@pytest.mark.parametrize(
    ("faulty_step", "old_agents", "violation"),
    [
        (grants_on_an_old_probe, "", "a stops while . is dead"),
        (removes_without_the_turn, "ab", "c is removed while a is stopped|a stops while c is removed"),
        pytest.param(takes_a_timeout_for_a_result, "ab", "stops while . is stopped", marks=pytest.mark.slow),
        pytest.param(
            believes_a_response_that_crossed_a_start, "ab", "stops while . is stopped", marks=pytest.mark.slow
        ),
        pytest.param(never_asks_the_host, "ab", "the turn never ends", marks=pytest.mark.slow),
    ],
)
def test_exploration_finds_a_fault_that_was_put_in(faulty_step, old_agents, violation):
    with pytest.raises(ViolationError, match=violation) as found:
        explore(Model(faulty_step), first_world(ONE_EACH, old_agents, 1))

    assert "a pass that assigns a" in str(found.value), "the way to it is printed"


A = etcd_turn.Attempt("north", "uid", "a", 1)


def taken_by_a():
    state, _ = etcd_turn.step(
        etcd_turn.TurnState(), etcd_turn.JobsObserved(now=1, probe=etcd_turn.Probe(), assigned=())
    )
    state, _ = etcd_turn.step(state, etcd_turn.JobsObserved(now=2, probe=etcd_turn.Probe(), assigned=(A,)))
    _, (swap,) = etcd_turn.step(state, etcd_turn.PassEnded(now=2))
    return etcd_turn.step(state, etcd_turn.RecordRead(now=2, stored=swap.new, wanted=swap.new))[0]


def test_record_is_marked_as_unassigned_before_it_is_deleted():
    """Otherwise a new assignment could be started while the deletion is on its way."""
    state, _ = etcd_turn.step(taken_by_a(), etcd_turn.JobsObserved(now=3, probe=etcd_turn.Probe(), assigned=()))

    _, (mark,) = etcd_turn.step(state, etcd_turn.PassEnded(now=3))
    state, _ = etcd_turn.step(state, etcd_turn.RecordRead(now=3, stored=mark.new, wanted=mark.new))
    _, (deletion,) = etcd_turn.step(state, etcd_turn.PassEnded(now=3))

    assert "unassigned" in mark.new
    assert deletion == etcd_turn.Swap(mark.new, "")


@pytest.mark.parametrize("has_found_record", [False, True])
def test_free_turn_is_read_again_only_if_an_observer_has_found_it_taken(has_found_record):
    state = etcd_turn.TurnState(problem=None, probe=etcd_turn.Probe(has_found_record=has_found_record))

    _, actions = etcd_turn.step(state, etcd_turn.PassEnded(now=1))

    assert actions == ((etcd_turn.Swap("", ""),) if has_found_record else ())


@pytest.mark.parametrize(
    ("can_ask", "phase"), [(False, etcd_turn.Phase.AWAITING_HOST), (True, etcd_turn.Phase.AWAITING_PROBE)]
)
def test_progress_takes_back_a_late_report_that_the_host_is_idle(can_ask, phase):
    state = taken_by_a()
    for event in (
        etcd_turn.CommandDue(attempt=A, can_ask=can_ask),
        etcd_turn.JobsObserved(now=3, probe=etcd_turn.Probe(), assigned=()),
        etcd_turn.HostReported(attempt=A, report=etcd_turn.Report.NOT_RUNNING),
        etcd_turn.HostReported(attempt=A, report=etcd_turn.Report.RUNNING),
    ):
        state, _ = etcd_turn.step(state, event)

    assert state.phase is phase
