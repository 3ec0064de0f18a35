"""A pass with indexes decides like one that derives everything, and its work does not grow with the fleet."""

import os
import sys

import pytest
from hypothesis import settings
from hypothesis.stateful import run_state_machine_as_test

from tests.support.rollouts import simulation as rollout_simulation
from tests.support.rollouts.machine import Operator
from tests.support.rollouts.simulation import RolloutSimulation, job_size
from tests.support.samples.noderollouts import REST

EXAMPLES = int(os.environ.get("BEEHIVE_CASES", "8"))


@pytest.mark.timeout(3600)
def test_indexes_change_no_decision_whatever_operators_do(monkeypatch):
    monkeypatch.setattr(RolloutSimulation, "checks_cache", True)
    run_state_machine_as_test(Operator, settings=settings(max_examples=EXAMPLES, stateful_step_count=30))


def lines_for_some_upgrades(count, monkeypatch):
    """Count the lines of Python that the planner executes for the same few jobs in a fleet of this size."""
    sim, lines, plain = RolloutSimulation(), 0, rollout_simulation.decide
    sim.checks_cache = False
    for number in range(count):
        sim.add_node(f"edge-{number}", architecture=("amd64", "arm64")[number % 2], site=str(number % 5))
    budget = {"maxUnavailable": 10, "groupBy": ["site"]}
    sim.apply(stages=[{"name": "most", "size": "80%"}, REST], template={"concurrency": 10, "disruptionBudget": budget})

    def count_line(*_):
        nonlocal lines
        lines += 1
        return count_line

    def decide(*arguments):
        before = sys.gettrace()
        sys.settrace(count_line)
        try:
            return plain(*arguments)
        finally:
            sys.settrace(before)

    with job_size(10), monkeypatch.context() as patch:
        sim.turn()
        patch.setattr(rollout_simulation, "decide", decide)
        for _ in range(10):
            sim.turn()
    assert sim.status.updated >= 20
    return lines


def test_work_of_a_pass_does_not_grow_with_the_fleet(monkeypatch):
    assert lines_for_some_upgrades(1000, monkeypatch) < 1.03 * lines_for_some_upgrades(100, monkeypatch)
