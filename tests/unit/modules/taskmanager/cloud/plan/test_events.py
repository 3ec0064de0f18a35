"""What the Events of a job say."""

from beehive.api.nodeupgradejob import JobStatus, Rollback
from modules.taskmanager.cloud.plan.events import events
from tests.support.fakes.jobs import NEW, a_job, an_entry, nodes, with_status


def test_rollback_is_not_called_an_upgrade():
    before = JobStatus(phase="InProgress", total=1, node_status=(an_entry("a", "InProgress"),))
    after = JobStatus(phase="Completed", total=1, successful=1, node_status=(an_entry("a", "Successful"),))
    found = events(before, with_status(a_job("a", rollback=Rollback()), after), nodes("a"))
    assert [one.note for one in found[1:]] == ["1 rolled back, 0 failed, 0 skipped", f"job north: rolled back to {NEW}"]
