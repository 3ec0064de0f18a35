"""The controller yields to the event loop during long work, and stops if it lost the lease meanwhile."""

import asyncio
import pkgutil
from collections.abc import Callable
from itertools import product
from typing import Any, cast

import pytest

from beehive.environment import Environment
from beehive.messages.fleet import NodeMessage, SendToNode
from beehive.messages.kubernetes import ListJobs, PatchJobStatus
from beehive.messages.tasks import ReportAck
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.dispatcher import Dispatcher
from modules.taskmanager.cloud.plan import Plan
from modules.taskmanager.cloud.reconciler import Reconciler
from modules.taskmanager.cloud.rules.commands import cancel_task
from modules.taskmanager.cloud.yielder import LeadershipLostError, Yielder
from tests.support.fakes.edges import names
from tests.support.fakes.jobs import a_report, rolled_back, success
from tests.support.fakes.virtual_time import VirtualLoop
from tests.support.taskmanager.controller import CONFIG, ControllerHarness

pytestmark = pytest.mark.virtual_time
NODES = names(600)
LONG: dict[str, Any] = {"concurrency": 600, "failure_tolerate": "100%", "timeout_seconds": 3600}
MINE: dict[str, Any] = {"uid": "uid-of-north"}


async def stopped_until_granted_anew(cluster: ControllerHarness, begun: Callable[[], object]) -> None:
    """Freeze the process for a minute, as SIGSTOP would, at its first yield after `begun` becomes true.

    Meanwhile the lease expires and the job is aborted. Afterwards this process acquires the lease again.
    """
    for _ in range(100_000):
        if begun():
            break
        await asyncio.sleep(0)
    else:
        raise AssertionError("it never began")
    loop = asyncio.get_running_loop()
    assert isinstance(loop, VirtualLoop)
    loop._leaping.now += 60
    cluster.edit("north", abort=True)
    await asyncio.sleep(1)
    cluster.lead()


async def test_lease_loss_stops_dispatching(environment: Environment) -> None:
    cluster = ControllerHarness(environment, *NODES)
    cluster.connect(*NODES)
    async with cluster.run_controller(inbox=10_000):
        cluster.apply(*NODES, **LONG)
        await cluster.until(lambda: len(cluster.started()) == 600, "all are told")
    cluster.sent_to_nodes.clear()
    async with cluster.run_controller(leads=False, inbox=10_000):
        cluster.lead(15)
        await stopped_until_granted_anew(cluster, cluster.started)
        await cluster.advance(30)
        assert 0 < len(cluster.started()) < 600, "who was not told before is not told to start what was aborted"
        assert len(cluster.cancelled()) == 600


async def test_lease_loss_stops_renewing_node_leases(environment: Environment) -> None:
    """An acknowledgement renews the node's lease, which lets it begin the upgrade without asking."""
    cluster = ControllerHarness(environment, *NODES)
    cluster.connect(*NODES)
    turns: list[asyncio.Task[None]] = []

    def stands(request: object) -> None:
        if isinstance(request, PatchJobStatus) and not turns:
            turns.append(asyncio.create_task(stopped_until_granted_anew(cluster, cluster.acknowledged)))

    async with cluster.run_controller(leads=False, inbox=10_000):
        cluster.lead(60)
        cluster.apply(*NODES, **LONG)
        await cluster.until(lambda: len(cluster.started()) == 600, "all are told")
        cluster.intercept = stands
        for node in NODES:
            await cluster.deliver(node, a_report(2, action="BackUp", **MINE))
        await cluster.until(lambda: turns and turns[0].done(), "others had their turn in the middle")
        await cluster.advance(30)
        cluster.collect_sent()
        renewed = [body for _, body in cluster.sent_to_nodes if isinstance(body, ReportAck) and body.lease_seconds]
        assert 0 < len(renewed) < 600


async def test_lease_loss_discards_the_planned_write(environment: Environment, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    turns: list[asyncio.Task[None]] = []
    plain = Reconciler._plan

    async def plan(self: Reconciler, updates) -> Plan:
        found = await plain(self, updates)
        if found.statuses and not turns:
            turns.append(asyncio.create_task(stopped_until_granted_anew(cluster, lambda: True)))
        return found

    async with cluster.run_controller(leads=False):
        cluster.lead(60)
        cluster.apply("a", timeout_seconds=3600)
        await cluster.until(cluster.started, "it is told")
        await cluster.advance(10)
        monkeypatch.setattr(Reconciler, "_plan", plan)
        await cluster.deliver("a", rolled_back(**MINE))
        sent_before = len(cluster.peers.sent)
        await cluster.until(lambda: turns and turns[0].done(), "others had their turn in the middle")
        await cluster.advance(30)
        assert cluster.peers.sent[sent_before] == ListJobs(fresh=True, all_kinds=True), "before anything else"


async def test_lease_loss_during_a_blocked_send_stops_the_next(environment: Environment) -> None:
    """A sender waits while the hub's inbox is full, and the lease can expire during that wait."""
    leads, notified_nodes = [True], []

    class Hub:
        async def send(self, tell: SendToNode) -> None:
            await asyncio.sleep(4)
            notified_nodes.append(tell.node)
            leads.clear()

    dispatcher = Dispatcher(
        cast(Endpoint, Hub()), ClusterCache(CONFIG), environment, ModuleMetrics(), Yielder(lambda: bool(leads)), set()
    )
    order = cancel_task("north", "uid-of-north", 1, "")
    assert await dispatcher.respond(NodeMessage(node="a", epoch=1, body=success()), order)
    with pytest.raises(LeadershipLostError):
        await dispatcher.respond(NodeMessage(node="b", epoch=1, body=success()), order)
    assert notified_nodes == ["a"]


async def test_controller_yields_between_merging_and_planning(
    environment: Environment, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With 5,000 nodes, both together blocked the loop for 100 ms. Only each node's newest report is merged."""
    done: list[str] = []

    def noted(rule: str) -> None:
        plain = pkgutil.resolve_name(rule)

        def call(*given: object) -> object:
            done.append(plain.__name__)
            asyncio.get_running_loop().call_soon(done.append, "turn")
            return plain(*given)

        monkeypatch.setattr(rule, call)

    cluster = ControllerHarness(environment, *NODES)
    cluster.connect(*NODES)
    async with cluster.run_controller(inbox=10_000):
        cluster.apply(*NODES, **LONG)
        await cluster.until(lambda: len(cluster.started()) == 600, "all are told")
        await cluster.advance(30)
        for node, revision in product(NODES, (1, 2, 3)):
            await cluster.deliver(node, a_report(revision, **MINE))
        await cluster.advance(0.01)
        noted("modules.taskmanager.cloud.plan.reports._in_flight")
        noted("modules.taskmanager.cloud.plan.planner.next_status")
        await cluster.until(lambda: cluster.acknowledged() == [f"{node}#1.3" for node in NODES], "all are acknowledged")
    assert done[:601] == ["_in_flight"] * 600 + ["turn"]
    assert "next_status" in done
