"""`ttlSecondsAfterFinished` deletes a job only once it has been finished for that long."""

import pytest

from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time


async def test_job_expires_across_a_leader_change(environment):
    cluster = ControllerHarness(environment)
    async with cluster.run_controller():
        cluster.apply("missing", ttl_seconds_after_finished=600)
        cluster.apply("missing", name="kept")
        await cluster.advance(300)
    async with cluster.run_controller():
        await cluster.advance(280)
        assert "north" in cluster.store.jobs
        await cluster.advance(40)
        assert list(cluster.store.jobs) == ["kept"]


async def test_retry_restarts_the_ttl(environment):
    cluster = ControllerHarness(environment)
    async with cluster.run_controller():
        cluster.apply("missing", ttl_seconds_after_finished=600)
        await cluster.advance(500)
        cluster.edit("north", retry=1)
        await cluster.advance(500)
        assert "north" in cluster.store.jobs
        await cluster.advance(200)
        assert not cluster.store.jobs


async def test_open_job_does_not_expire(environment):
    cluster = ControllerHarness(environment, "edge-a")
    async with cluster.run_controller():
        cluster.apply("edge-a", on_offline="Wait", ttl_seconds_after_finished=0)
        await cluster.advance(1000)
        assert cluster.status().phase == "InProgress"
