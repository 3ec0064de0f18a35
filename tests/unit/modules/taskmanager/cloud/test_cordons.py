"""Cordons and deletion: every path restores a node's `unschedulable` flag, and a deletion never hangs."""

import asyncio
from typing import Any
from unittest.mock import ANY

import msgspec
import pytest

from beehive.api.nodes.last_change import LAST_CHANGE, last_change_on
from beehive.api.nodes.node import CORDON, HISTORY, KEEP_CORDONED
from beehive.environment import Environment
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.kubernetes import JobChanged, NodeGone, PatchJob, PatchNode, Rejected
from tests.support.fakes.jobs import NEW, OLD, phases, rolled_back, success
from tests.support.taskmanager.controller import ControllerHarness, Write, unreachable

pytestmark = pytest.mark.virtual_time
MINE: dict[str, Any] = {"uid": "uid-of-north"}


async def in_flight(cluster: ControllerHarness, *nodes: str, **spec: Any) -> None:
    cluster.connect(*nodes)
    cluster.apply(*nodes, concurrency=len(nodes), **{"timeout_seconds": 600, "failure_tolerate": "1", **spec})
    await cluster.until(lambda: len(cluster.started()) == len(nodes), "all are told")


# ---- the unschedulable flag -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("end", ["success", "failure", "timeout", "abort", "deletion"])
@pytest.mark.parametrize("was", [False, True])
async def test_unschedulable_is_restored(environment: Environment, end: str, was: bool) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        cluster.change_node("a", unschedulable=was)
        await in_flight(cluster, "a")
        assert cluster.is_cordoned("a")
        match end:
            case "success":
                await cluster.deliver("a", success(**MINE))
            case "failure":
                await cluster.deliver("a", rolled_back(**MINE))
            case "timeout":
                cluster.disconnect("a")
            case "abort":
                cluster.edit("north", abort=True)
            case "deletion":
                cluster.delete()
        await cluster.until(lambda: not cluster.holds_annotation("a"), "our annotation is off", limit=700)
        assert cluster.is_cordoned("a") is was
        assert bool(cluster.history("a")) is (end == "success")


@pytest.mark.parametrize("owner", ["left it", "had cordoned it before", "uncordons it during"])
@pytest.mark.parametrize("how", ["leader changes", "restarts", "job is gone", "job is made again"])
async def test_unschedulable_is_restored_after_controller_downtime(
    environment: Environment, how: str, owner: str
) -> None:
    cluster = ControllerHarness(environment, "a")
    was = owner == "had cordoned it before"
    async with cluster.run_controller():
        cluster.change_node("a", unschedulable=was)
        await in_flight(cluster, "a")
        if owner == "uncordons it during":
            cluster.change_node("a", unschedulable=False)
        if how == "leader changes":
            cluster.lead(0)
            await cluster.advance(5)
            cluster.lead()
            await end_of(cluster, was)
            return
    if how != "restarts":
        del cluster.store.jobs["north"]
    async with cluster.run_controller():
        if how == "job is made again":
            again = cluster.apply("a", suspend=True)
            cluster.store.jobs["north"] = msgspec.structs.replace(
                again, metadata=msgspec.structs.replace(again.metadata, uid="another")
            )
            cluster.peers.publish(JobChanged(job=cluster.store.jobs["north"]))
        await end_of(cluster, was, spoken=how == "restarts")


async def end_of(cluster: ControllerHarness, was: bool, spoken: bool = True) -> None:
    """Send the node's final report if `spoken`, then check that its flag is restored and stays so."""
    if spoken:
        await cluster.advance(5)
        assert cluster.holds_annotation("a"), "while it is in flight the annotation stays"
        await cluster.deliver("a", success(**MINE))
    await cluster.until(lambda: not cluster.holds_annotation("a"), "our annotation is off", limit=60)
    await cluster.advance(60)
    assert (cluster.is_cordoned("a"), cluster.holds_annotation("a")) == (was, False)
    assert bool(cluster.history("a")) is spoken


async def test_uncordon_when_job_vanished_during_downtime(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
    del cluster.store.jobs["north"]
    async with cluster.run_controller():
        await cluster.until(lambda: not cluster.holds_annotation("a"), "it is undone")
        assert not cluster.is_cordoned("a")


async def test_next_leader_finishes_uncordon_and_history(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        cluster.intercept = lambda request: unreachable(request) if isinstance(request, PatchNode) else None
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends")
    cluster.intercept = None
    async with cluster.run_controller():
        await cluster.until(lambda: not cluster.holds_annotation("a"), "it is undone")
        assert (cluster.is_cordoned("a"), cluster.history("a")) == (False, f"{OLD}->{NEW}")


async def test_uncordon_during_the_job_is_respected(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        cluster.change_node("a", unschedulable=False)
        await cluster.advance(60)
        assert not cluster.is_cordoned("a")
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: not cluster.holds_annotation("a"), "it ends")
        assert not cluster.is_cordoned("a")
        assert cluster.writes(PatchNode) == 3, "the cordon, the note that it was lifted, the end"


async def test_keep_cordoned_annotation_is_respected(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        notes = cluster.store.nodes["a"].metadata.annotations or {}
        cluster.change_node("a", annotations={**notes, KEEP_CORDONED: "yes"})
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: not cluster.holds_annotation("a"), "it ends")
        assert cluster.is_cordoned("a")


async def test_other_annotations_are_preserved(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        cluster.change_node("a", annotations={"theirs": "1", HISTORY: "v1.21.0->v1.22.0"})
        await in_flight(cluster, "a")
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: not cluster.holds_annotation("a"), "it ends")
        assert cluster.store.nodes["a"].metadata.annotations == {
            "theirs": "1",
            HISTORY: f"v1.21.0->v1.22.0;{OLD}->{NEW}",
            LAST_CHANGE: ANY,
        }
        assert last_change_on(cluster.store.nodes["a"]).uid == MINE["uid"]


async def test_invalid_cordon_annotation_is_removed(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.change_node("a", annotations={CORDON: "rubbish"}, unschedulable=True)
        await cluster.until(lambda: not cluster.holds_annotation("a"), "it is taken off")
        assert cluster.is_cordoned("a"), "nobody knows what it was before"


# ---- conflicts and rejections ---------------------------------------------------------------------------------------


async def test_cordon_is_recomputed_after_a_conflict(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    touched: list[object] = []

    def touch_first(request: Write) -> object:
        if isinstance(request, PatchNode) and len(touched) < 3:
            cluster.change_node(
                "a", labels={**(cluster.store.nodes["a"].metadata.labels or {}), "n": str(len(touched))}
            )
            touched.append(request)
        return None

    cluster.intercept = touch_first
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        assert len(touched) == 3
        assert cluster.writes(PatchNode) == 1
        assert (cluster.store.nodes["a"].metadata.labels or {})["n"] == "2"


async def test_rejected_cordon_fails_node_at_its_deadline(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    tries: list[float] = []

    def refuse(request: Write) -> object:
        if isinstance(request, PatchNode) and request.name == "a":
            tries.append(environment.now())
            return Rejected("admission webhook nodes.example.com denied the request")
        return None

    cluster.intercept = refuse
    async with cluster.run_controller():
        cluster.apply("a", "b", timeout_seconds=120, failure_tolerate="1")
        await cluster.until(lambda: cluster.started() == ["b#1"], "the next one goes on", limit=130)
        assert phases(cluster.status())["a"] == "Failure/CordonFailed"
        assert "nodes.example.com denied" in cluster.entry("a").reason
        assert 12 <= len(tries) <= 16
        await cluster.deliver("b", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "the job ends")


async def test_delayed_cordon_starts_the_node(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.intercept = lambda request: unreachable(request) if isinstance(request, PatchNode) else None
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=600)
        await cluster.advance(60)
        assert cluster.started() == []
        cluster.intercept = None
        await cluster.until(cluster.started, "it is told at last", limit=35)


async def test_rejected_uncordon_is_retried_after_job_ends(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        cluster.intercept = lambda request: Rejected("no") if isinstance(request, PatchNode) else None
        await cluster.deliver("a", success(**MINE))
        await cluster.advance(120)
        assert cluster.is_cordoned("a")
        cluster.intercept = None
        await cluster.until(lambda: not cluster.is_cordoned("a"), "it is undone when it can", limit=35)


async def test_upgrade_continues_when_node_is_deleted(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        node = cluster.store.nodes.pop("a")
        cluster.peers.publish(NodeGone(name="a", uid=node.metadata.uid))
        await cluster.advance(5)
        cluster.disconnect("a")
        cluster.connect("a")
        await cluster.until(lambda: len(cluster.started()) == 2, "it goes on by its session")
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends")
        await cluster.advance(60)
        assert len(cluster.peers.all_of(PatchNode)) == 1, "nothing is patched that is not there"


async def test_recreated_node_is_cordoned_again(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        old = cluster.store.nodes.pop("a")
        cluster.peers.publish(NodeGone(name="a", uid=old.metadata.uid))
        cluster.store.add_node("a", OLD)
        cluster.change_node("a", unschedulable=False)
        await cluster.until(lambda: cluster.is_cordoned("a"), "it is cordoned")
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: not cluster.is_cordoned("a"), "and uncordoned")


async def test_cordons_run_concurrently_up_to_the_limit(environment: Environment) -> None:
    names = [f"n{number}" for number in range(200)]
    cluster = ControllerHarness(environment, *names)
    now = most = 0

    async def slow(request: Write) -> object:
        nonlocal now, most
        if isinstance(request, PatchNode):
            now += 1
            most = max(most, now)
            await asyncio.sleep(0.1)
            now -= 1
        return cluster.commit(request)

    cluster.intercept = slow
    async with cluster.run_controller():
        begin = environment.now()
        await in_flight(cluster, *names)
        assert most == 32
        assert environment.now() - begin < 1.1, "ten round trips"


# ---- two jobs ----------------------------------------------------------------------------------------------------


async def test_node_passes_from_one_job_to_the_next(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        cluster.apply("a", name="south", version="v1.24.0")
        await cluster.advance(20)
        assert cluster.status("south").waiting == "a: in progress for job north"
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: len(cluster.started()) == 2, "the second job has it")
        second = {"job": "south", "uid": "uid-of-south", "to_version": "v1.24.0", "from_version": NEW}
        await cluster.deliver("a", success(4, **second))
        await cluster.until(lambda: not cluster.is_cordoned("a"), "it is free")
        assert cluster.history("a") == f"{OLD}->{NEW};{NEW}->v1.24.0"


async def test_quorum_critical_node_waits(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.peers.publish(QuorumEvaluated(critical_nodes=("a",)))
        cluster.apply("a")
        await cluster.advance(30)
        assert phases(cluster.status()) == {"a": "Pending/QuorumAtRisk"}
        cluster.peers.publish(QuorumEvaluated(critical_nodes=()))
        await cluster.until(cluster.started, "it may go")


# ---- deletion ----------------------------------------------------------------------------------------------------


async def test_deletion_cancels_and_uncordons_nodes(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    async with cluster.run_controller():
        await in_flight(cluster, "a", "b")
        cluster.delete()
        await cluster.until(lambda: "north" not in cluster.store.jobs, "it is gone", limit=5)
        assert sorted(cluster.cancelled()) == ["a#1", "b#1"]
        assert not cluster.is_cordoned("a")
        order = [one for one in cluster.store.writes if one.startswith(("PatchNode", "PatchJob "))]
        assert order[-1] == "PatchJob north", "the finalizer is last"
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: cluster.acknowledged() == ["a#1.4"], "a late report is acknowledged")


async def test_deletion_does_not_hang_on_a_failing_uncordon(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        cluster.intercept = lambda request: Rejected("no") if isinstance(request, PatchNode) else None
        cluster.delete()
        await cluster.until(lambda: "north" not in cluster.store.jobs, "it is gone all the same", limit=35)
        cluster.intercept = None
        await cluster.until(lambda: not cluster.is_cordoned("a"), "and the rule undoes it afterwards", limit=65)


async def test_deletion_answers_a_pending_post(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        await cluster.deliver("a", success(**MINE), "", ticket=3)
        cluster.delete()
        await cluster.until(lambda: "north" not in cluster.store.jobs, "it is gone", limit=35)
        await cluster.until(lambda: len(cluster.answers()) == 1, "who waits is answered")


async def test_finished_job_is_deleted_at_once(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends")
        await cluster.advance(5)
        cluster.delete()
        await cluster.until(lambda: "north" not in cluster.store.jobs, "it is gone", limit=1)


async def test_deletion_during_downtime_completes_after_restart(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        cluster.peers.sent.clear()
        cluster._read = 0
        job = cluster.store.jobs["north"]
    cluster.delete_quietly(job)
    async with cluster.run_controller():
        await cluster.until(lambda: "north" not in cluster.store.jobs, "it is gone", limit=10)
        assert not cluster.is_cordoned("a")
        assert cluster.cancelled() == ["a#1"]


async def test_rejected_finalizer_blocks_start_and_is_retried(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    cluster.intercept = lambda request: Rejected("no") if isinstance(request, PatchJob) else None
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.advance(60)
        assert cluster.status().phase == ""
        assert len(cluster.peers.all_of(PatchJob)) < 30
        cluster.intercept = None
        await cluster.until(cluster.started, "it starts when it can", limit=35)
