"""No look at a job of 5,000 nodes holds the loop for more than 100 ms of CPU.

An absolute time would blame the planner for a neighbour on the machine, so it is measured beside a yardstick, which
takes 12 ms where a look takes 60.
"""

import time
from typing import Any

import msgspec

from beehive.api.nodeupgradejob import NodeUpgradeJob
from modules.taskmanager.cloud.plan import Plan
from tests.fakes.jobs import a_job, fleet, nodes, success
from tests.rules.planning import planned, written

NAMES = [f"edge-{number:04}" for number in range(5000)]
NODES = nodes(*NAMES)
ONLINE = fleet(*NAMES)
_LONGEST = 100 / 12
"""In yardsticks."""


def looked_at(job: NodeUpgradeJob, at: float, **news: Any) -> NodeUpgradeJob:
    """The job after one look, which was quick."""
    plan, _ = timed(job, at, **news)
    assert min(timed(job, at, **news)[1] / yardstick() for _ in range(5)) <= _LONGEST
    return written(job, plan)


def yardstick() -> float:
    """Seconds of CPU for 20,000 small things."""
    begun = time.process_time()
    for number in range(20_000):
        msgspec.json.decode(msgspec.json.encode({"a": number, "b": "as long as a name"}))
    return time.process_time() - begun


def timed(job: NodeUpgradeJob, at: float, **news: Any) -> tuple[Plan, float]:
    begun = time.process_time()
    plan = planned(job, nodes=NODES, online=ONLINE, at=at, **news)
    return plan, time.process_time() - begun


def test_no_look_at_5000_nodes_is_long() -> None:
    job = a_job(*NAMES, concurrency=len(NAMES), failure_tolerate="100%")
    for at in (0, 1, 2):
        job = looked_at(job, at)
    assert job.status.in_progress == len(NAMES)
    said = {name: (success(uid=job.metadata.uid),) for name in NAMES}
    job = looked_at(job, 3, reports={job.metadata.uid: said})
    assert (job.status.phase, job.status.successful) == ("Completed", len(NAMES))
