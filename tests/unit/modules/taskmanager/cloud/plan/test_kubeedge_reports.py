"""An upstream EdgeCore sends no UID or attempt, so its report counts only if it is later than the dispatch."""

import pytest

from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from tests.support.fakes.jobs import START, a_job, a_report, nodes, phases, result, rolled_back
from tests.support.taskmanager.planning import begun, entry_changed, settled

NODES = nodes("a")
MARKED = begun(a_job("a"), NODES)
CHECKED = settled(MARKED, nodes=NODES, at=200, node_reports={"a": a_report(attempt=-1, results=(result("Check"),))})
STATES = {
    "marked": MARKED,
    "checked": CHECKED,
    "checked, in a job too large for the flow": entry_changed(CHECKED, "a", action_flow=None),
    "silent": settled(MARKED, nodes=NODES, at=300),
    "checked, then silent": settled(CHECKED, nodes=NODES, at=500),
}


def counts(job: NodeUpgradeJob, stamped: float) -> bool:
    report = rolled_back(attempt=-1, results=(result("RollBack", at=START + stamped),))
    return phases(settled(job, nodes=NODES, at=600, node_reports={"a": report}).status) == {"a": "Failure/RolledBack"}


@pytest.mark.parametrize("state", STATES)
def test_report_from_before_the_dispatch_is_ignored(state: str) -> None:
    assert not counts(STATES[state], -1)


@pytest.mark.parametrize("state", STATES)
def test_report_from_after_the_dispatch_counts_however_late(state: str) -> None:
    assert counts(STATES[state], 100)


def test_report_from_before_the_check_is_ignored() -> None:
    assert not counts(entry_changed(CHECKED, "a", action_flow=(result("Check", at=START + 150),)), 100)


def test_check_timestamp_in_the_future_loses_no_report() -> None:
    assert counts(entry_changed(CHECKED, "a", action_flow=(result("Check", at=START + 3600),)), 210)
