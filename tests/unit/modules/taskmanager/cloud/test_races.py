"""Races: events that happen during a write, or so close together that they share one."""

import asyncio

import pytest

from beehive.environment import Environment
from beehive.messages.kubernetes import PatchJobStatus, PatchNode, StoreRestored
from modules.taskmanager.config import CloudConfig
from tests.support.fakes.jobs import NEW, OLD, a_report, phases, rolled_back, success
from tests.support.taskmanager.controller import ControllerHarness, Write, unreachable

pytestmark = pytest.mark.virtual_time
UID = "uid-of-north"


@pytest.fixture
async def cluster(environment: Environment) -> ControllerHarness:
    made = ControllerHarness(environment, "a", "b")
    made.connect("a", "b")
    return made


@pytest.mark.parametrize("how", ["abort", "delete"])
@pytest.mark.parametrize("gap", [0, 2])
async def test_no_start_after_abort_or_deletion(cluster: ControllerHarness, how: str, gap: float) -> None:
    """The cordon of `b` is applied `gap` seconds after the stop, while a status write hangs throughout.

    The job is stopped 2 s into the cordon of `b`. By then `a` has started, and its report at 1.5 s has called for a
    status write, which hangs for 8 s. The checks come at 5.5 s: after the cordon, and before that write returns.
    """

    def stop_job() -> None:
        if how == "abort":
            cluster.edit("north", abort=True)
        else:
            cluster.delete()

    async def stop_during_cordon_and_stall_status(write: Write) -> None:
        if isinstance(write, PatchNode) and write.name == "b" and not cluster.is_cordoned("b"):
            await asyncio.sleep(2)
            stop_job()
            await asyncio.sleep(gap)
        if isinstance(write, PatchJobStatus) and cluster.started():
            await asyncio.sleep(8)

    cluster.intercept = stop_during_cordon_and_stall_status
    async with cluster.run_controller():
        cluster.apply("a", "b", concurrency=2)
        await cluster.advance(1.5)
        await cluster.deliver("a", a_report(1, uid=UID))
        await cluster.advance(4)
        assert cluster.started() == ["a#1"]
        assert "a#1" in cluster.cancelled()


async def test_retry_ignores_a_node_that_fails_in_the_same_write(cluster: ControllerHarness) -> None:
    """The default `CloudConfig` collects changes for its `flush` interval of 1 s before it writes the status.

    The retry and the failure arrive together, 0.2 s after the first report, so one write stores both.
    """
    async with cluster.run_controller(CloudConfig()):
        cluster.apply("a", "b", failure_tolerate="0")
        await cluster.until(cluster.started, "it is told")
        await cluster.deliver("a", a_report(1, uid=UID))
        await cluster.advance(0.2)
        cluster.edit("north", retry=1)
        await cluster.deliver("a", rolled_back(uid=UID))
        await cluster.advance(20)
        assert cluster.started() == ["a#1"]
        assert phases(cluster.status()) == {"a": "Failure/RolledBack", "b": "Skipped/BudgetExceeded"}


@pytest.mark.parametrize("fate", ["answered", "first one lost", "answers lost"])
async def test_success_during_uncordon_is_recorded_once(cluster: ControllerHarness, fate: str) -> None:
    patches: list[Write] = []

    async def slow(write: Write) -> object:
        if not isinstance(write, PatchNode):
            return None
        patches.append(write)
        await asyncio.sleep(2)
        if fate == "first one lost" and len(patches) == 1:
            return unreachable(write)
        answer = cluster.commit(write)
        return unreachable(write) if fate == "answers lost" else answer

    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=10)
        await cluster.until(cluster.started, "it is told")
        cluster.intercept = slow
        await cluster.until(lambda: patches, "the deadline has passed")
        await cluster.deliver("a", success(uid=UID))
        await cluster.advance(120)
        assert cluster.history("a") == f"{OLD}->{NEW}"


async def test_administrator_cordon_after_manual_uncordon_stays(cluster: ControllerHarness) -> None:
    async with cluster.run_controller():
        cluster.apply("a")
        for flag in (False, True):
            await cluster.advance()
            cluster.change_node("a", unschedulable=flag)
    async with cluster.run_controller():
        await cluster.deliver("a", success(uid=UID))
        await cluster.advance()
        assert (cluster.is_cordoned("a"), cluster.holds_annotation("a")) == (True, False)


async def test_unnoticed_node_restore_causes_backoff(cluster: ControllerHarness) -> None:
    cluster.intercept = lambda _: asyncio.sleep(0.05)
    async with cluster.run_controller():
        backup = cluster.store.nodes["a"]
        cluster.change_node("a", annotations={"x": "y"})
        await cluster.advance()
        cluster.store.nodes["a"] = backup
        cluster.apply("a")
        await cluster.advance(20)
        assert len(cluster.peers.all_of(PatchNode)) < 20
        assert "restored" in cluster.manager.warning


async def test_unnoticed_job_restore_raises_a_warning(cluster: ControllerHarness) -> None:
    async with cluster.run_controller():
        backup = cluster.apply("a")
        await cluster.advance()
        cluster.store.jobs["north"] = backup
        await cluster.deliver("a", success(uid=UID))
        await cluster.advance(20)
        assert "restored" in cluster.manager.warning


@pytest.mark.parametrize("lapsed", [False, True])
async def test_etcd_restore_restarts_agents_but_not_edgecore(cluster: ControllerHarness, lapsed: bool) -> None:
    cluster.connect("b", legacy=True)
    async with cluster.run_controller():
        backup = cluster.apply("a", "b", concurrency=2)
        await cluster.advance()
        if lapsed:
            cluster.lead(0)
            await cluster.advance(20)
        cluster.store.jobs["north"] = backup
        cluster.peers.publish(StoreRestored())
        cluster.lead()
        await cluster.advance()
        assert (cluster.status().in_progress, cluster.started()) == (2, ["a#1", "b#1", "a#1"])
