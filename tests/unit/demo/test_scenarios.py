"""The demo checks each host's outcome against the scenario's expectations."""

from typing import Any

import pytest

from beehive.api.objects.nodeupgradejob import JobStatus, NodeEntry
from beehive_demo.hosts import SETTINGS
from beehive_demo.run import _next_scenarios
from beehive_demo.runner import Outcome
from beehive_demo.scenarios import NEW, OLD, SCENARIOS, Scenario
from tests.support.fakes.jobs import a_job, with_status


class Answering:
    def __init__(self, name: str, version: str, up: bool = True, settings: str = SETTINGS) -> None:
        self.name, self._version, self._up, self._settings = name, version, up, settings

    def configuration(self) -> str:
        return self._settings

    def reported_version(self) -> str:
        return self._version

    def runs(self) -> bool:
        return self._up


def played(scenario: Scenario, phase: str = "", hosts: dict[str, Any] | None = None, **ends: str) -> Outcome:
    outcomes = {plan.name: ends.get(plan.name.replace("-", "_"), plan.ends[0]) for plan in scenario.hosts}
    entries = tuple(
        NodeEntry(node_name=name, phase=end.partition("/")[0], reason_code=end.partition("/")[2])
        for name, end in outcomes.items()
    )
    found = {name: Answering(name, NEW if end == "Successful" else OLD) for name, end in outcomes.items()}
    job = with_status(a_job(), JobStatus(phase=phase or scenario.phase, node_status=entries))
    return Outcome(job, 1.0, tuple({**found, **(hosts or {})}.values()), scenario)


@pytest.mark.parametrize("name", list(SCENARIOS))
def test_expected_outcome_has_no_deviations(name: str) -> None:
    assert played(SCENARIOS[name]).deviations() == []


def test_each_deviation_is_reported() -> None:
    scenario = SCENARIOS["rollback"]
    assert played(scenario, phase="Failure").deviations() == ["the job is Failure, not Completed"]
    assert played(scenario, edge_2="Successful").deviations() == ["edge-2 is Successful, not Failure/RolledBack"]
    assert played(scenario, hosts={"edge-1": Answering("edge-1", OLD)}).deviations() == [
        "edge-1 should run v1.23.0 but reports v1.22.0"
    ]
    assert played(scenario, hosts={"edge-1": Answering("edge-1", NEW, up=False)}).deviations() != []
    assert played(scenario, hosts={"edge-1": Answering("edge-1", NEW, settings="")}).deviations() == [
        "edge-1 should have its first configuration"
    ]
    assert played(scenario, hosts={"edge-3": Answering("edge-3", "")}).deviations() == [
        "edge-3 should run v1.23.0 but reports nothing"
    ]


def test_suggestions_are_other_scenarios() -> None:
    assert all(name not in _next_scenarios(name) and len(set(_next_scenarios(name))) == 2 for name in SCENARIOS)
