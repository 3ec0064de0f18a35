"""Planning a job of 5,000 nodes never blocks the event loop for more than 100 ms of CPU.

An absolute limit would depend on the machine and its load, so the time is measured relative to a reference workload.
That takes 12 ms on a machine where planning takes 60 ms.
"""

import time
from typing import Any

import pytest

from beehive.api.nodeupgradejob import NodeUpgradeJob
from modules.taskmanager.cloud.plan import Plan
from tests.support.fakes.jobs import a_job, fleet, nodes, success
from tests.support.taskmanager.planning import planned, written
from tests.support.yardstick import yardstick

pytestmark = pytest.mark.exhaustive


NAMES = [f"edge-{number:04}" for number in range(5000)]
NODES = nodes(*NAMES)
ONLINE = fleet(*NAMES)
_LONGEST = 100 / 12
"""The limit, as a multiple of the reference workload."""


def looked_at(job: NodeUpgradeJob, at: float, **news: Any) -> NodeUpgradeJob:
    """Plan the job once, check that this was fast enough, and return the updated job."""
    plan, _ = timed(job, at, **news)
    assert min(timed(job, at, **news)[1] / yardstick() for _ in range(5)) <= _LONGEST
    return written(job, plan)


def timed(job: NodeUpgradeJob, at: float, **news: Any) -> tuple[Plan, float]:
    begun = time.process_time()
    plan = planned(job, nodes=NODES, online=ONLINE, at=at, **news)
    return plan, time.process_time() - begun


def test_planning_5000_nodes_is_fast() -> None:
    job = a_job(*NAMES, concurrency=len(NAMES), failure_tolerate="100%")
    for at in (0, 1, 2):
        job = looked_at(job, at)
    assert job.status.in_progress == len(NAMES)
    said = {name: (success(uid=job.metadata.uid),) for name in NAMES}
    job = looked_at(job, 3, reports={job.metadata.uid: said})
    assert (job.status.phase, job.status.successful) == ("Completed", len(NAMES))
