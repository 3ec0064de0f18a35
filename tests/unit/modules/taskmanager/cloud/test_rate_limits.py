"""Reconciles, patches and log lines are paced by their cost, without delaying urgent work for long."""

import asyncio

import pytest

from beehive.config import Duration
from beehive.environment import Environment
from beehive.messages.kubernetes import PatchJobStatus, Unreachable
from modules.taskmanager.cloud.plan import Plan
from modules.taskmanager.cloud.reconciler import Reconciler
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.config import CloudConfig
from tests.support.fakes.edges import names
from tests.support.fakes.jobs import NEW, OLD, a_report, success
from tests.support.fakes.virtual_time import VirtualLoop
from tests.support.taskmanager.controller import ControllerHarness, Write

pytestmark = pytest.mark.virtual_time
COST = 0.03
"""The simulated duration of each plan, in seconds."""


@pytest.fixture
def looks(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Make each plan take `COST` seconds, and return the list of their start times."""
    plain, began = Reconciler._plan, []

    async def plan(self: Reconciler, updates) -> Plan:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, VirtualLoop)
        began.append(loop.time())
        loop._leaping.now += COST
        return await plain(self, updates)

    monkeypatch.setattr(Reconciler, "_plan", plan)
    return began


async def test_first_node_starts_without_reconcile_pauses(environment: Environment, looks: list[float]) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        await cluster.advance()
        looks.clear()
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        assert asyncio.get_running_loop().time() - looks[0] < 5 * COST, "finalizer, Init, mark, and what follows"


async def test_busy_jobs_use_under_a_fifth_of_the_time(environment: Environment, looks: list[float]) -> None:
    nodes = names(40)
    cluster = ControllerHarness(environment, *nodes)
    cluster.connect(*nodes)
    cluster.intercept = lambda write: asyncio.sleep(0.02 * nodes.index(write.name))  # staggers the responses
    async with cluster.run_controller():
        uids = {node: cluster.apply(node, name=node).metadata.uid for node in nodes}
        await cluster.until(lambda: len(cluster.started()) == len(nodes), "all are told")
        looks.clear()
        for revision in range(1, 21):
            for node, uid in uids.items():
                await cluster.deliver(node, a_report(revision, action="Check", job=node, uid=uid))
            await cluster.advance(1)
        assert cluster.writes() > 10 * len(nodes)
        assert len(looks) * COST < (looks[-1] - looks[0]) / 5


async def test_pause_after_a_frozen_reconcile_is_capped(environment: Environment) -> None:
    alarm = RequeueTimer(environment.now)
    began = alarm.began()
    await asyncio.sleep(5)
    alarm.ended(began)
    alarm.soon()
    await asyncio.sleep(3)
    assert alarm.is_due()


@pytest.mark.parametrize("hanging", [slice(2), slice(100, 120)])
async def test_hanging_cordons_delay_others_only_briefly(environment: Environment, hanging: slice) -> None:
    nodes = names(300)
    cluster = ControllerHarness(environment, *nodes)
    cluster.connect(*nodes)
    cluster.intercept = lambda write: asyncio.sleep(10 if write.name in nodes[hanging] else 0.01)
    async with cluster.run_controller():
        cluster.apply(*nodes, concurrency=len(nodes))
        await cluster.advance(2)
        assert len(cluster.started()) == len(nodes) - len(nodes[hanging])


async def test_final_events_do_not_wait_for_the_log(environment: Environment) -> None:
    """The next leader would not emit them."""
    nodes = names(300)
    cluster = ControllerHarness(environment, *nodes)
    cluster.connect(*nodes)
    async with cluster.run_controller(inbox=10_000):
        uid = cluster.apply(*nodes, concurrency=len(nodes)).metadata.uid
        await cluster.advance()
        for node in nodes:
            await cluster.deliver(node, success(uid=uid))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends")
        await cluster.advance(0.001)
    assert (cluster.events()[-1], cluster.events("Node").count("Upgraded")) == ("Completed", len(nodes))


async def test_first_cordons_precede_node_events(environment: Environment) -> None:
    nodes = names(20)
    cluster = ControllerHarness(environment, *nodes)
    cluster.connect(*nodes)
    async with cluster.run_controller():
        cluster.apply(*nodes, concurrency=len(nodes))
        await cluster.until(cluster.started, "the first is told")
        assert not cluster.events("Node")
        await cluster.advance(0.1)
        assert len(cluster.events("Node")) == len(nodes)


@pytest.mark.parametrize(("concurrency", "writes"), [(500, [(0, 0), (0, 0)]), (560, [(0, 0), (0, 0), (70, 70)])])
async def test_an_eighth_of_a_large_batch_starts_first(
    environment: Environment, concurrency: int, writes: list[tuple[int, int]]
) -> None:
    """`writes` lists how many nodes were assigned and how many started when each status write began."""
    nodes, found = names(600), []
    cluster = ControllerHarness(environment, *nodes)
    cluster.connect(*nodes)

    def note(write: Write) -> None:
        if isinstance(write, PatchJobStatus):
            found.append((cluster.status().in_progress, len(cluster.started())))

    cluster.intercept = note
    async with cluster.run_controller(CloudConfig(), inbox=10_000):
        cluster.apply(*nodes, concurrency=concurrency)
        await cluster.advance(0.2)
        assert (found, len(cluster.started())) == (writes, concurrency)


async def test_queued_cordons_and_lease_renewals_cause_few_reconciles(environment, looks):
    nodes = names(400)
    cluster = ControllerHarness(environment, *nodes)
    cluster.connect(*nodes)
    cluster.intercept = lambda write: asyncio.sleep(0.9) if write.name in nodes else None
    async with cluster.run_controller():
        cluster.apply(*nodes, concurrency=len(nodes))
        await cluster.advance(2)
        looks.clear()
        for _ in range(10):
            cluster.lead()
            await cluster.advance(1)
        assert 100 < len(cluster.started()) < len(nodes)
        assert 1 <= len(looks) <= 3


async def test_responses_wait_for_space_in_the_inbox(environment):
    nodes = names(100)
    cluster = ControllerHarness(environment, *nodes)
    cluster.connect(*nodes)
    async with cluster.run_controller(inbox=4):
        cluster.apply(*nodes, concurrency=len(nodes))
        await cluster.until(lambda: len(cluster.started()) == len(nodes), "all are started", limit=20)


@pytest.mark.parametrize("conflicts", [False, True])
async def test_only_the_write_that_ends_a_job_is_ahead_of_the_rate_limit(environment, conflicts):
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller(CloudConfig(flush=Duration(60), burst=2)):
        cluster.report_node("b", OLD)
        uid = cluster.apply("a", "b", concurrency=2).metadata.uid
        await cluster.advance()
        for node in "ab":
            await cluster.deliver(node, success(uid=uid))
            await cluster.advance()
        assert (cluster.writes(), cluster.acknowledged()) == (2, []), "b does not show the new version yet"
        if conflicts:
            cluster.intercept = lambda write: cluster.edit("north") if isinstance(write, PatchJobStatus) else None
        cluster.report_node("b", NEW)
        await cluster.advance()
        assert len(cluster.peers.all_of(PatchJobStatus)) == 3
        assert cluster.status().phase == ("InProgress" if conflicts else "Completed")
        cluster.intercept = None
        await cluster.until(lambda: len(cluster.acknowledged()) == 2, "both reports are stored", limit=120)


async def test_slow_failure_does_not_lower_the_rate_limit(environment):
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller(CloudConfig(burst=1)):
        uid = cluster.apply("a").metadata.uid
        await cluster.advance()
        cluster.intercept = lambda _: asyncio.sleep(0.9, Unreachable("no response"))
        await cluster.deliver("a", a_report(action="Check", uid=uid))
        await cluster.advance(0.5)
        cluster.intercept = None
        await cluster.until(cluster.acknowledged, "the write is repeated after its backoff", limit=2)
