"""Stale objects and responses from an earlier term change nothing and cause no write loops."""

import asyncio
from typing import Any

import pytest

from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.environment import Environment
from beehive.messages.kubernetes import (
    Conflict,
    JobChanged,
    NodeChanged,
    NotFound,
    Patched,
    PatchJobStatus,
    PatchNode,
    Rejected,
)
from modules.taskmanager.cloud.requests import LookedUp, NodeWritten, StatusWritten
from tests.support.fakes.jobs import success
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time
MINE: dict[str, Any] = {"uid": "uid-of-north"}


async def test_responses_from_an_earlier_term_are_ignored(environment: Environment) -> None:
    """The responses were still in the inbox when the next term began and listed everything again."""
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=3600)
        await cluster.until(cluster.started, "the node is started")
        cluster.lead(0)
        cluster.lead()
        await cluster.advance(1)
        for answer in (Rejected("no"), NotFound(), Patched(None)):
            await cluster.peers.module.send(StatusWritten(term=1, uid="uid-of-north", answer=answer, took=9.0))
        await cluster.peers.module.send(NodeWritten(term=1, node="a", answer=NotFound()))
        await cluster.peers.module.send(LookedUp(term=1, ticket=1))
        await cluster.advance(1)
        assert cluster.events().count("StatusRefused") == 0
        assert cluster.cancelled() == [], "the job was not deleted"
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "the job goes on", limit=10)


async def test_older_object_from_the_watch_causes_no_write(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    seen: list[NodeUpgradeJob] = []
    async with cluster.run_controller():
        cluster.intercept = lambda request: seen.append(cluster.store.jobs["north"])
        cluster.apply("a", timeout_seconds=3600)
        await cluster.until(cluster.started, "it is told")
        await cluster.advance(3)
        asked = len(cluster.peers.all_of(PatchJobStatus))
        (older,) = [one for one in seen if one.status.phase == "Init"][:1]
        cluster.peers.publish(JobChanged(job=older))
        await cluster.advance(5)
        assert len(cluster.peers.all_of(PatchJobStatus)) == asked
        assert cluster.started() == ["a#1"]


async def test_node_conflict_without_a_change_backs_off(environment: Environment) -> None:
    """The API server reports a conflict, but returns the same version that the patch was computed from."""
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    tries: list[float] = []

    def stale(request: object) -> object:
        if not isinstance(request, PatchNode) or len(tries) >= 50:
            return None
        tries.append(environment.now())
        return Conflict(cluster.store.nodes["a"])

    cluster.intercept = stale
    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=3600)
        await cluster.until(lambda: tries, "it is tried")
        await cluster.advance(60)
        assert 4 <= len(tries) <= 10, f"{len(tries)} tries in a minute"
        cluster.intercept = None
        await cluster.until(lambda: cluster.started() == ["a#1"], "it stands at last", limit=40)


async def test_one_patch_at_a_time_per_node(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")

    async def slowly(request: PatchNode) -> object:
        await asyncio.sleep(5)
        return cluster.commit(request)

    cluster.intercept = lambda request: slowly(request) if isinstance(request, PatchNode) else None
    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=3600)
        await cluster.until(lambda: cluster.peers.all_of(PatchNode), "it is under way")
        for node in [cluster.store.nodes["a"]] * 3:
            cluster.peers.publish(NodeChanged(node=node))
        cluster.connect("a")  # It causes a reconcile.
        await cluster.advance(3)
        assert len(cluster.peers.all_of(PatchNode)) == 1
        await cluster.until(lambda: cluster.started() == ["a#1"], "it is told when that one stands")
