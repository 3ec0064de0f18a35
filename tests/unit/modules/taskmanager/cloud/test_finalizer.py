"""The finalizer is on a job only while the controller may have something to undo for it."""

import pytest
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import FINALIZER
from beehive.environment import Environment
from beehive.messages.kubernetes import JobChanged, PatchJob, PatchNode, Rejected
from tests.support.fakes.jobs import rolled_back, success
from tests.support.taskmanager.controller import ControllerHarness, Write, unreachable

pytestmark = pytest.mark.virtual_time


def finalizers(cluster: ControllerHarness) -> tuple[str, ...]:
    return cluster.store.jobs["north"].metadata.finalizers or ()


def put_finalizers(cluster: ControllerHarness, *names: str) -> None:
    job = cluster.store.jobs["north"]
    metadata = replace(job.metadata, finalizers=names, resource_version=cluster.store.next())
    cluster.store.jobs["north"] = replace(job, metadata=metadata)


async def start(cluster: ControllerHarness, **spec) -> dict[str, str]:
    """Start a job on node a, and return the fields that identify the job in a report."""
    cluster.connect("a")
    job = cluster.apply("a", **spec)
    await cluster.until(cluster.started, "the node is started")
    return {"job": "north", "uid": job.metadata.uid}


async def test_released_after_the_last_cordon_is_undone(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        job = await start(cluster)
        cluster.intercept = lambda request: Rejected("no") if isinstance(request, PatchNode) else None
        await cluster.deliver("a", success(**job))
        await cluster.advance(120)
        assert (cluster.status().phase, cluster.is_cordoned("a")) == ("Completed", True)
        assert finalizers(cluster) == (FINALIZER,)
        cluster.intercept = None
        await cluster.until(lambda: not finalizers(cluster), "the finalizer is released", limit=30)
        assert not cluster.is_cordoned("a")


async def test_released_from_a_job_that_an_earlier_version_finished(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await cluster.deliver("a", success(**await start(cluster)))
        await cluster.advance()
    put_finalizers(cluster, "example.com/archive", FINALIZER)
    async with cluster.run_controller():
        await cluster.advance()
        assert finalizers(cluster) == ("example.com/archive",)


async def test_retry_restores_finalizer_before_the_job_reopens(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        job = await start(cluster)
        await cluster.deliver("a", rolled_back(**job))
        await cluster.advance()
        assert (cluster.status().phase, finalizers(cluster)) == ("Failure", ())
        cluster.intercept = lambda request: Rejected("no") if isinstance(request, PatchJob) else None
        cluster.edit("north", retry=1)
        await cluster.advance(60)
        assert (cluster.status().phase, cluster.is_cordoned("a")) == ("Failure", False)
        cluster.intercept = None
        await cluster.until(lambda: cluster.started() == ["a#1", "a#2"], "the node is started again")
        assert finalizers(cluster) == (FINALIZER,)
        await cluster.deliver("a", success(**job, attempt=2))
        await cluster.until(lambda: not finalizers(cluster), "it is released again", limit=30)


async def test_no_write_loop_if_another_controller_readds_it(environment: Environment) -> None:
    """KubeEdge's controller uses the same finalizer and adds it to every job that lacks it."""
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await cluster.deliver("a", success(**await start(cluster)))
        await cluster.until(lambda: not finalizers(cluster), "the finalizer is released", limit=30)
        await cluster.advance()
        put_finalizers(cluster, FINALIZER)
        cluster.peers.publish(JobChanged(job=cluster.store.jobs["north"]))
        await cluster.advance(60)
        assert finalizers(cluster) == (FINALIZER,)
        cluster.delete()
        await cluster.until(lambda: not cluster.store.jobs, "a deletion still completes", limit=5)


async def test_a_rejected_release_does_not_block_a_late_report(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        job = await start(cluster, timeout_seconds=10)
        cluster.intercept = lambda request: Rejected("no") if isinstance(request, PatchJob) else None
        await cluster.advance(60)
        assert cluster.entry("a").phase == "Unknown"
        await cluster.deliver("a", success(**job))
        await cluster.until(lambda: cluster.entry("a").phase == "Successful", "the report is stored", limit=30)


async def test_lost_release_response_leaves_no_warning(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")

    def lose_the_response(request: Write) -> object:
        return unreachable(cluster.commit(request)) if isinstance(request, PatchJob) else None

    async with cluster.run_controller():
        job = await start(cluster)
        cluster.intercept = lose_the_response
        await cluster.deliver("a", success(**job))
        await cluster.advance(30)
        assert (finalizers(cluster), cluster.manager.warning) == ((), "")
