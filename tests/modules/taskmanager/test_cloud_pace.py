"""Looks, patches and lines of the log are spaced by what they cost, and nothing that matters waits long for that."""

import asyncio

import pytest

from beehive.environment import Environment
from beehive.messages.kubernetes import PatchJobStatus
from modules.taskmanager.cloud.plan import Plan
from modules.taskmanager.cloud.reconciler import Reconciler
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.config import CloudConfig
from tests.fakes.edges import names
from tests.fakes.jobs import a_report, success
from tests.fakes.virtual_time import VirtualLoop
from tests.modules.taskmanager.cluster import Cluster, Write

pytestmark = pytest.mark.virtual_time
COST = 0.03
"""Seconds of each plan."""


@pytest.fixture
def looks(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Plans take their time; when each began."""
    plain, began = Reconciler._plan, []

    async def plan(self: Reconciler) -> Plan:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, VirtualLoop)
        began.append(loop.time())
        loop._leaping.now += COST
        return await plain(self)

    monkeypatch.setattr(Reconciler, "_plan", plan)
    return began


async def test_first_node_waits_for_four_plans_and_no_pause(world: Environment, looks: list[float]) -> None:
    cluster = Cluster(world, "a")
    cluster.connect("a")
    async with cluster.planner():
        await cluster.rest()
        looks.clear()
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        assert asyncio.get_running_loop().time() - looks[0] < 5 * COST, "finalizer, Init, mark, and what follows"


async def test_many_jobs_that_write_all_the_time_leave_most_of_it_to_others(
    world: Environment, looks: list[float]
) -> None:
    nodes = names(40)
    cluster = Cluster(world, *nodes)
    cluster.connect(*nodes)
    cluster.tampers = lambda write: asyncio.sleep(0.02 * nodes.index(write.name))  # no two answers come together
    async with cluster.planner():
        uids = {node: cluster.apply(node, name=node).metadata.uid for node in nodes}
        await cluster.until(lambda: len(cluster.started()) == len(nodes), "all are told")
        looks.clear()
        for revision in range(1, 21):
            for node, uid in uids.items():
                await cluster.say(node, a_report(revision, action="Check", job=node, uid=uid))
            await cluster.rest(1)
        assert cluster.writes() > 10 * len(nodes)
        assert len(looks) * COST < (looks[-1] - looks[0]) / 5


async def test_a_freeze_within_a_look_is_not_paid_for_five_times(world: Environment) -> None:
    alarm = RequeueTimer(world.now)
    began = alarm.began()
    await asyncio.sleep(5)
    alarm.ended(began)
    alarm.soon()
    await asyncio.sleep(3)
    assert alarm.is_due()


@pytest.mark.parametrize("hanging", [slice(2), slice(100, 120)])
async def test_cordons_that_hang_hold_the_others_up_for_a_second(world: Environment, hanging: slice) -> None:
    nodes = names(300)
    cluster = Cluster(world, *nodes)
    cluster.connect(*nodes)
    cluster.tampers = lambda write: asyncio.sleep(10 if write.name in nodes[hanging] else 0.01)
    async with cluster.planner():
        cluster.apply(*nodes, concurrency=len(nodes))
        await cluster.rest(2)
        assert len(cluster.started()) == len(nodes) - len(nodes[hanging])


async def test_events_of_a_large_jobs_end_do_not_wait_for_its_log(world: Environment) -> None:
    """No successor would tell them."""
    nodes = names(300)
    cluster = Cluster(world, *nodes)
    cluster.connect(*nodes)
    async with cluster.planner(inbox=10_000):
        uid = cluster.apply(*nodes, concurrency=len(nodes)).metadata.uid
        await cluster.rest()
        for node in nodes:
            await cluster.say(node, success(uid=uid))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends")
        await cluster.rest(0.001)
    assert (cluster.events()[-1], cluster.events("Node").count("Upgraded")) == ("Completed", len(nodes))


async def test_events_leave_the_open_connections_to_the_first_cordons(world: Environment) -> None:
    nodes = names(20)
    cluster = Cluster(world, *nodes)
    cluster.connect(*nodes)
    async with cluster.planner():
        cluster.apply(*nodes, concurrency=len(nodes))
        await cluster.until(cluster.started, "the first is told")
        assert not cluster.events("Node")
        await cluster.rest(0.1)
        assert len(cluster.events("Node")) == len(nodes)


@pytest.mark.parametrize(("concurrency", "writes"), [(500, [(0, 0), (0, 0)]), (560, [(0, 0), (0, 0), (70, 70)])])
async def test_an_eighth_of_a_large_wave_is_told_before_the_rest_is_marked(
    world: Environment, concurrency: int, writes: list[tuple[int, int]]
) -> None:
    """`writes`: how many were marked, and how many told, when each write of the status began."""
    nodes, found = names(600), []
    cluster = Cluster(world, *nodes)
    cluster.connect(*nodes)

    def note(write: Write) -> None:
        if isinstance(write, PatchJobStatus):
            found.append((cluster.status().in_progress, len(cluster.started())))

    cluster.tampers = note
    async with cluster.planner(CloudConfig(), inbox=10_000):
        cluster.apply(*nodes, concurrency=concurrency)
        await cluster.rest(0.2)
        assert (found, len(cluster.started())) == (writes, concurrency)
