"""A rollout stays right while operators interfere. The invariants are in `tests/support/rollouts/machine.py`."""

import json
import os

import pytest
from hypothesis import settings
from hypothesis.stateful import run_state_machine_as_test

from tests.compat.released import RELEASES, Released
from tests.support.rollouts.machine import FAULTS, Operator, find_violation

EXAMPLES = 500 if os.environ.get("TESTS_RANDOM_EXAMPLES") == "1" else 40


@pytest.mark.timeout(3600)
def test_invariants_hold_whatever_operators_do():
    run_state_machine_as_test(Operator, settings=settings(max_examples=EXAMPLES, stateful_step_count=30))


@pytest.mark.exhaustive
def test_invariants_hold_when_hosts_are_rolled_back_by_hand():
    """Among all operations, this one too rarely meets an upgraded host."""
    assert find_violation(None, FAULTS["rollback by hand"][1], examples=40) == ""


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("others", ["", "disconnect slow_host", "retry delete_or_register_node recreate_from_git"])
@pytest.mark.exhaustive
def test_invariants_hold_when_targets_crash_and_agents_are_lost(others):
    machine = type("Operator", (Operator,), {"OPERATIONS": f"crash approve {others}".split()})
    run_state_machine_as_test(machine, settings=settings(max_examples=EXAMPLES, stateful_step_count=8))


@pytest.mark.exhaustive
@pytest.mark.timeout(3600)
@pytest.mark.history
def test_machine_finds_each_fault_of_the_release_that_relied_on_its_jobs(tmp_path):
    (release,) = (one for one in RELEASES if one.version == "0.2.0")
    found = json.loads(Released(release, tmp_path).run("tests.support.rollouts.machine"))
    assert found == {fault: invariant for fault, (invariant, _) in FAULTS.items()}
