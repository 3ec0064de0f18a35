"""A further job is opened for slots that stay free, and not for those that pass from one open job to another."""

import pytest
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import JobStatus
from beehive.environment import rfc3339
from modules.rollout.plan.jobs import OwnedJob, next_job_at
from modules.taskmanager.cloud.rules.summary import counted
from tests.support.fakes.jobs import START, a_job, an_entry

CONCURRENCY, NOW = 10, START + 100


def open_job(running, *ended_ago, phase="Successful"):
    entries = [an_entry(phase="Pending")] * 20 + [an_entry()] * running
    entries += [an_entry(phase=phase, since=rfc3339(NOW - ago)) for ago in ended_ago]
    status = counted(JobStatus(phase="InProgress", start_time=rfc3339(START)), tuple(entries))
    return OwnedJob(replace(a_job(), status=status), 1, 1, 1, "rest", 0)


@pytest.mark.parametrize(
    ("jobs", "due"),
    [
        pytest.param([open_job(8, 1, 1)], NOW + 9, id="just freed"),
        pytest.param([open_job(8, 1, 1, phase="Failure")], NOW + 9, id="freed by failures"),
        pytest.param([open_job(4, 1), open_job(4, 3)], NOW + 7, id="freed by two jobs"),
        pytest.param([open_job(4, 1), open_job(4, 30)], NOW - 20, id="one has stayed free"),
        pytest.param([open_job(8, 1, 1, phase="Skipped")], START + 10, id="skipped nodes had no slot"),
        pytest.param([open_job(1, *range(10))], START + 10, id="quick nodes take turns in one slot"),
        pytest.param([open_job(10, 1)], None, id="none is free"),
    ],
)
def test_job_is_due_once_a_slot_has_been_free_for_ten_seconds(jobs, due):
    assert next_job_at(jobs, CONCURRENCY, NOW) == due
