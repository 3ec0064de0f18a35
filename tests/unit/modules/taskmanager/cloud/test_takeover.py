"""The controller takes over a job that KubeEdge's controller left unfinished."""

from typing import Any

import msgspec
import pytest

from beehive.api.objects.nodeupgradejob import JobStatus, NodeUpgradeJobSpec
from beehive.environment import Environment
from beehive.messages.kubernetes import PatchNode
from tests.support.fakes.jobs import phases, success
from tests.support.taskmanager.controller import ControllerHarness
from tests.vectors import vector

pytestmark = pytest.mark.virtual_time


async def left(environment: Environment, **more: Any) -> ControllerHarness:
    """Build a cluster with a job left by KubeEdge, in which edge-a is InProgress and edge-b has failed."""
    cluster = ControllerHarness(environment, "edge-a", "edge-b")
    async with cluster.run_controller(leads=False):
        job = cluster.apply("edge-a", "edge-b", version="v1.23.1", failure_tolerate="0.5", timeout_seconds=600, **more)
        status = msgspec.convert(vector("cr_v1alpha2_nodeupgradejob_in_progress")["status"], JobStatus)
        cluster.store.jobs["north"] = msgspec.structs.replace(job, status=status)
    return cluster


async def test_adopted_node_is_started_once_with_an_attempt(environment: Environment) -> None:
    cluster = await left(environment)
    cluster.connect("edge-a", "edge-b")
    async with cluster.run_controller():
        await cluster.until(cluster.started, "it is told")
        await cluster.advance(300)
        assert cluster.started() == ["edge-a#1"]
        assert phases(cluster.status()) == {"edge-a": "InProgress", "edge-b": "Failure"}, "its time began again"
        await cluster.deliver("edge-a", success(uid="uid-of-north", to_version="v1.23.1"))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends")
        await cluster.advance(10)
        assert phases(cluster.status()) == {"edge-a": "Successful", "edge-b": "Failure"}
        assert cluster.started() == ["edge-a#1"], "what had ended is not started again"
        assert cluster.writes(PatchNode) == 2, "one cordon and its undoing"
        assert not cluster.is_cordoned("edge-a")


async def test_edgecore_assigned_during_our_term_is_not_restarted(environment: Environment) -> None:
    """KubeEdge's controller was stopped a moment too late, so its assignment appears while Beehive leads."""
    cluster = ControllerHarness(environment, "edge-a", "edge-b")
    cluster.connect("edge-a", legacy=True)
    async with cluster.run_controller():
        await cluster.advance(5)
        status = msgspec.convert(vector("cr_v1alpha2_nodeupgradejob_in_progress")["status"], JobStatus)
        spec = NodeUpgradeJobSpec(
            version="v1.23.1", node_names=("edge-a", "edge-b"), failure_tolerate="0.5", timeout_seconds=600
        )
        cluster._put(msgspec.structs.replace(cluster.store.add_job("north", spec), status=status))
        await cluster.until(lambda: cluster.entry("edge-a").attempt == 1, "it is taken over")
        await cluster.advance(300)
        assert cluster.started() == []


async def test_edgecore_started_by_cloudcore_is_not_restarted(environment: Environment) -> None:
    cluster = await left(environment)
    cluster.connect("edge-a", legacy=True)
    async with cluster.run_controller():
        await cluster.advance(300)
        assert cluster.started() == []
        assert cluster.entry("edge-a").attempt == 1
        await cluster.advance(310)
        assert phases(cluster.status()) == {"edge-a": "Unknown/TimedOut", "edge-b": "Failure"}
