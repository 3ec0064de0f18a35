"""What the Events of a job say."""

import pytest

from beehive.api.objects.nodeupgradejob import JobStatus, Rollback
from modules.taskmanager.cloud.plan.events import events, log_lines
from tests.support.fakes.jobs import NEW, a_job, an_entry, nodes, with_status


def test_rollback_is_not_called_an_upgrade():
    before = JobStatus(phase="InProgress", total=1, node_status=(an_entry("a", "InProgress"),))
    after = JobStatus(phase="Completed", total=1, successful=1, node_status=(an_entry("a", "Successful"),))
    found = events(before, with_status(a_job("a", rollback=Rollback()), after), nodes("a"))
    assert [one.note for one in found[1:]] == ["1 rolled back, 0 failed, 0 skipped", f"job north: rolled back to {NEW}"]


@pytest.mark.parametrize(
    ("phase", "reason", "expected"),
    [
        ("InProgress", "", ("UpgradeStarted", f"job north: rollback to {NEW}")),
        ("Successful", "a probe was ignored", ("Upgraded", f"job north: rollback to {NEW}: a probe was ignored")),
        ("Failure", "no backup", ("UpgradeFailed", f"job north: rollback to {NEW}: no backup")),
    ],
)
def test_node_event_of_a_rollback_keeps_its_released_reason_and_names_the_rollback(phase, reason, expected):
    before = JobStatus(phase="InProgress", total=1, node_status=(an_entry("a", "Pending"),))
    after = JobStatus(phase="InProgress", total=1, node_status=(an_entry("a", phase, reason=reason),))
    job = with_status(a_job("a", rollback=Rollback()), after)
    assert [(one.reason, one.note) for one in events(before, job, nodes("a")) if one.kind == "Node"] == [expected]
    assert "node upgraded" not in [line.text for line in log_lines(before, job)]
