"""The controller's cost for a large fleet: the number of reconciles, and the CPU time between yields."""

import asyncio
import gc
import logging
import statistics
import time
from collections import Counter
from typing import Any

import msgspec
import pytest

from beehive.api.objects.nodeupgradejob import DisruptionBudget
from beehive.environment import Environment
from beehive.messages.kubernetes import NodeGone, PatchJobStatus, PatchNode
from beehive.messages.tasks import StartTask
from modules.taskmanager.cloud.plan import planner
from modules.taskmanager.cloud.reconciler import Reconciler
from modules.taskmanager.cloud.rules.commands import lease, start_task
from tests.support.fakes.edges import names
from tests.support.fakes.jobs import OLD, a_report, phases, success
from tests.support.taskmanager.controller import ControllerHarness, Write

pytestmark = pytest.mark.virtual_time
_LONGEST = 100
"""The longest run without a yield, as a multiple of the time to copy 5,000 entries (about 1 ms of CPU)."""


@pytest.fixture
def looks(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Record the time of each reconcile."""
    found: list[float] = []
    plain = Reconciler.reconcile

    async def reconcile(self: Reconciler) -> None:
        found.append(asyncio.get_running_loop().time())
        await plain(self)

    monkeypatch.setattr(Reconciler, "reconcile", reconcile)
    return found


@pytest.fixture
def turns(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Record the CPU seconds that the controller's task uses between yields."""
    found: list[float] = []
    plain = asyncio.Handle._run

    def run(self: asyncio.Handle) -> None:
        begun = time.thread_time()
        plain(self)
        task = getattr(self._callback, "__self__", None)  # type: ignore[attr-defined]
        if isinstance(task, asyncio.Task) and "CloudTaskManager" in getattr(task.get_coro(), "__qualname__", ""):
            found.append(time.thread_time() - begun)

    monkeypatch.setattr(asyncio.Handle, "_run", run)
    return found


async def play(cluster: ControllerHarness, seconds: float, counted: list[float]) -> None:
    """Connect the whole fleet and run one job on it, with the final reports spread over `seconds`."""
    nodes = tuple(cluster.store.nodes)
    cluster.connect(*nodes)
    await cluster.advance(1)
    counted.clear()
    job = cluster.apply(*nodes, concurrency=len(nodes), failure_tolerate="100%", timeout_seconds=1800)
    await cluster.until(lambda: len(cluster.started()) == len(nodes), "all are told")
    assert sum(isinstance(body, StartTask) for _, body in cluster.sent_to_nodes) == len(nodes)
    for node in nodes:
        await cluster.deliver(node, success(uid=job.metadata.uid))
        await asyncio.sleep(seconds / len(nodes))
    await cluster.until(lambda: cluster.status().phase == "Completed", "the job has ended")
    await cluster.until(lambda: len(cluster.acknowledged()) == len(nodes), "every word is acknowledged")


async def test_reconciles_scale_with_writes_not_reports(environment: Environment, looks: list[float]) -> None:
    cluster = ControllerHarness(environment, *names(200))
    async with cluster.run_controller():
        await play(cluster, 20, looks)
    assert cluster.writes() <= 30, "a write a second"
    assert len(looks) <= 2 * cluster.writes() + 10, f"{len(looks)} looks, {cluster.writes()} writes"


@pytest.mark.parametrize(("count", "marked"), [(500, 500), (600, 75)])
async def test_dispatch_log_follows_cordons_and_survives_lease_loss(
    environment: Environment, caplog: pytest.LogCaptureFixture, count: int, marked: int
) -> None:
    caplog.set_level(logging.INFO)
    nodes, logged = names(count), list[int]()
    cluster = ControllerHarness(environment, *nodes)
    cluster.connect(*nodes)

    def deposed_at_the_first_cordon(request: Write) -> None:
        if isinstance(request, PatchNode):
            logged.append(caplog.messages.count("node dispatched"))
            cluster.lead(0)

    cluster.intercept = deposed_at_the_first_cordon
    async with cluster.run_controller():
        cluster.apply(*nodes, concurrency=len(nodes))
        await cluster.advance()
    assert logged[0] == 0
    assert caplog.messages.count("node dispatched") == marked


async def test_cordon_window_grows_up_to_the_limit(environment: Environment) -> None:
    nodes, begun = names(116), Counter[int]()
    cluster = ControllerHarness(environment, *nodes)
    cluster.connect(*nodes)

    async def takes_a_while(request: Write) -> None:
        if isinstance(request, PatchNode):
            begun[round(10 * environment.now())] += 1
            await asyncio.sleep(0.1)

    cluster.intercept = takes_a_while
    async with cluster.run_controller():
        cluster.apply(*nodes, concurrency=len(nodes))
        await cluster.until(lambda: len(cluster.started()) == len(nodes), "all are told")
    assert list(begun.values()) == [2, 4, 8, 14, 24, 32, 32]


async def test_batch_gets_identical_starts_with_rounded_down_lease(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
    job, entry = cluster.store.jobs["north"], cluster.entry("a")
    commands = {now: start_task(job, entry, now) for now in (environment.now() + nth / 1000 for nth in range(1000))}
    assert len(set(commands.values())) <= 11
    assert all(-1e-6 < lease(job, entry, now) - one.lease_seconds < 0.101 for now, one in commands.items())


async def test_status_write_volume_for_600_nodes(environment: Environment, looks: list[float]) -> None:
    """Count the exact bytes that are sent, and those that the API server stores again as a result."""
    cluster = ControllerHarness(environment, *names(600))
    sent = stored = 0

    def measure(request: Write) -> object:
        nonlocal sent, stored
        if not isinstance(request, PatchJobStatus):
            return None
        answer = cluster.commit(request)
        sent += len(msgspec.json.encode(request.operations))
        stored += len(msgspec.json.encode(cluster.store.jobs[request.name]))
        return answer

    cluster.intercept = measure
    async with cluster.run_controller(inbox=20_000):
        await play(cluster, 20, looks)
    assert sent <= 2_000 * 600, f"{sent / 600:.0f} bytes sent for each node"
    assert stored <= 20_000 * 600, f"{stored / 600:.0f} bytes rewritten for each node"


@pytest.mark.exhaustive
async def test_event_loop_is_not_blocked_with_5000_nodes(environment: Environment, turns: list[float]) -> None:
    """Take the best of three runs. The garbage collector is off, as its cost depends on what other tests left."""
    longest = []
    for _ in range(3):
        cluster = ControllerHarness(environment, *names(5000))
        gc.disable()
        try:
            async with cluster.run_controller(inbox=100_000):
                await play(cluster, 3, turns)
        finally:
            gc.enable()
        assert len(turns) > 100
        longest.append(max(turns) / yardstick(cluster))
        if longest[-1] <= _LONGEST:
            return
    raise AssertionError(f"the loop stood still for {longest} times as long as copying 5,000 entries")


def yardstick(cluster: ControllerHarness) -> float:
    """Return the CPU seconds that it takes to copy every entry of the job."""
    entries = cluster.status().node_status or ()
    assert len(entries) == 5000
    took = []
    for _ in range(5):
        begun = time.thread_time()
        assert len([msgspec.structs.replace(entry, revision=entry.revision + 1) for entry in entries]) == 5000
        took.append(time.thread_time() - begun)
    return statistics.median(took)


async def test_free_report_counts_while_waiting_job_is_written(
    environment: Environment,
) -> None:
    """The node signals only once that it is free, here by a final report for a deleted job. The waiting job is being
    written at that moment and must still learn of it.
    """
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    mine: dict[str, Any] = {"uid": "uid-of-north"}
    async with cluster.run_controller():
        cluster.apply("a", "b", concurrency=2, timeout_seconds=3600)
        await cluster.until(lambda: len(cluster.started()) == 2, "they are told")
        await cluster.deliver("a", a_report(1, code="Busy", reason="busy with job south, attempt 1", **mine))
        await cluster.until(lambda: phases(cluster.status())["a"] == "Pending/Busy", "it is set back")
        writing: list[PatchJobStatus] = []

        async def late(request: PatchJobStatus) -> object:
            writing.append(request)
            await asyncio.sleep(0.5)
            return cluster.commit(request)

        cluster.intercept = lambda request: late(request) if isinstance(request, PatchJobStatus) else None
        await cluster.deliver("b", a_report(2, action="BackUp", **mine))
        await cluster.until(lambda: writing, "the write with b's progress is under way")
        await cluster.deliver("a", success(job="south", uid="uid-of-south"))
        await cluster.until(lambda: cluster.started().count("a#1") == 2, "it is told again", limit=15)


@pytest.mark.virtual_time
async def test_disruption_budget_follows_nodes_without_a_scan_of_the_fleet(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b", "c")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.report_node("b", OLD, ready=False)
        cluster.change_node("c", unschedulable=True)
        cluster.apply("a", disruption_budget=DisruptionBudget(max_unavailable=1))
        await cluster.advance(5)
        assert "used by b (not Ready), c (cordoned)" in cluster.status().waiting
        cluster.report_node("b", OLD)
        cluster.peers.publish(NodeGone(name="c", uid=cluster.store.nodes.pop("c").metadata.uid))
        await cluster.until(cluster.started, "the budget is free")
        assert cluster.manager._term.cache.index.unavailable == {}


async def test_finished_job_is_not_planned_with_the_next_one(environment, monkeypatch):
    cluster, planned, plain = ControllerHarness(environment, "a"), [], planner.next_status
    cluster.connect("a")
    async with cluster.run_controller():
        await play(cluster, 1, [])
        await cluster.advance(5)
        monkeypatch.setattr(planner, "next_status", lambda job, context: planned.append(job) or plain(job, context))
        cluster.apply("a", name="south")
        await cluster.advance(5)
    assert {job.metadata.name for job in planned} == {"south"}


@pytest.mark.virtual_time
async def test_sessions_of_nodes_outside_the_open_jobs_cause_no_reconcile(environment, monkeypatch):
    cluster, planned, plain = ControllerHarness(environment, "a", "b"), [], planner.next_status
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "the first job starts")
        await cluster.deliver("a", success(uid="uid-of-north"))
        cluster.apply("b", name="south")
        await cluster.advance(30)
        monkeypatch.setattr(planner, "next_status", lambda *arguments: planned.append(1) or plain(*arguments))
        for node, expected in (("a", False), ("b", True)):
            cluster.disconnect(node)
            cluster.connect(node)
            await cluster.advance(1)
            assert bool(planned) == expected


@pytest.mark.parametrize(("node", "fewest", "most"), [("done", 4, 6), ("outside", 4, 6), ("pending", 50, 60)])
async def test_changes_of_nodes_that_no_job_waits_for_share_their_reconciles(environment, looks, node, fewest, most):
    cluster = ControllerHarness(environment, "done", "next", "pending", "outside")
    cluster.connect("done", "next", "pending")
    async with cluster.run_controller():
        cluster.apply("done", "next", "pending", concurrency=1)
        await cluster.until(cluster.started, "the first node starts")
        await cluster.deliver("done", success(uid="uid-of-north"))
        await cluster.advance(30)
        looks.clear()
        for patch in range(50):
            cluster.report_node(node, f"v1.22.{patch}")
            await cluster.advance(0.1)
        assert fewest <= len(looks) <= most
