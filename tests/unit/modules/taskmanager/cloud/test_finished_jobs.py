"""Ended jobs stay cached until they are deleted, so the controller keeps only one copy of each status."""

import gc
from typing import Any

import pytest

from beehive.api.objects.nodeupgradejob import JobStatus
from beehive.environment import Environment
from tests.support.fakes.jobs import success
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time
MINE: dict[str, Any] = {"uid": "uid-of-north"}


def phases_in_memory() -> list[str]:
    gc.collect()
    statuses = [one for one in gc.get_objects() if isinstance(one, JobStatus)]
    return [one.phase for one in statuses if any(it.node_name == "only-here" for it in one.node_status or ())]


async def test_only_the_latest_status_stays_in_memory(environment: Environment) -> None:
    """The previous status is just as large: 3 MB for 5,000 nodes."""
    cluster = ControllerHarness(environment, "only-here")
    cluster.connect("only-here")
    async with cluster.run_controller():
        cluster.apply("only-here")
        await cluster.until(cluster.started, "it is told")
        await cluster.advance()
        assert phases_in_memory() == ["InProgress"]
        await cluster.deliver("only-here", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends")
        await cluster.advance()
        assert phases_in_memory() == ["Completed"]
