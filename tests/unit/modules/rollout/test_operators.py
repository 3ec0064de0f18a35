"""A rollout stays right while operators interfere. The invariants are in `tests/support/rollouts/machine.py`."""

import os

import pytest
from hypothesis import settings
from hypothesis.stateful import run_state_machine_as_test

from beehive.api.objects import noderollout as api
from tests.support.rollouts.machine import Operator

EXAMPLES = 500 if os.environ.get("TESTS_RANDOM_EXAMPLES") == "1" else 40


@pytest.mark.timeout(3600)
def test_invariants_hold_whatever_operators_do():
    run_state_machine_as_test(Operator, settings=settings(max_examples=EXAMPLES, stateful_step_count=30))


@pytest.mark.parametrize(
    ("is_held", "loses_agent", "passes"), [(True, True, True), (True, False, False), (False, True, False)]
)
def test_hold_ends_the_wait_for_a_silent_canary_but_excuses_no_crash_that_is_seen(is_held, loses_agent, passes):
    operator = Operator()
    try:
        operator.create(program=None, on_failure=api.HALT, size=2, pause=None)
        if is_held:
            operator.hold(name="edge-0", pause=None)
        operator.crash(nth=0, restarts=False, loses_agent=loses_agent, pause=None)
        assert list(operator.crashed) == ["edge-0"]
        operator.approve(pause=None)
        assert (operator.sim.stage_phases()[0] == api.PASSED) == passes
    finally:
        operator.teardown()


@pytest.mark.exhaustive
def test_invariants_hold_when_hosts_are_rolled_back_by_hand():
    """Among all operations, this one too rarely meets an upgraded host."""
    machine = type("Operator", (Operator,), {"OPERATIONS": ["approve", "roll_back_on_host", "wait"]})
    run_state_machine_as_test(machine, settings=settings(max_examples=40, stateful_step_count=12))


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("others", ["", "disconnect slow_host", "retry delete_or_register_node recreate_from_git"])
@pytest.mark.exhaustive
def test_invariants_hold_when_targets_crash_and_agents_are_lost(others):
    machine = type("Operator", (Operator,), {"OPERATIONS": f"crash approve {others}".split()})
    run_state_machine_as_test(machine, settings=settings(max_examples=EXAMPLES, stateful_step_count=8))
