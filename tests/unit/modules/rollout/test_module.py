"""The rollout module on a real bus in virtual time: leadership, failed writes and the polling of checks."""

import asyncio
import threading
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from beehive.api.nodes.inventory import encoded
from beehive.config import Duration
from beehive.errors import UnavailableError
from beehive.messages.fleet import (
    InventoryReported,
    ListOnline,
    NodeOffline,
    NodeOnline,
    Online,
    PresenceChanged,
    SendToNode,
    Session,
)
from beehive.messages.images import Digests, LookUpDigests
from beehive.messages.kubernetes import (
    Conflict,
    JobChanged,
    Jobs,
    LeadershipChanged,
    ListJobs,
    ListNodes,
    NodeChanged,
    NodeGone,
    Nodes,
    Patched,
    PatchJob,
    Rejected,
    Unreachable,
)
from beehive.messages.rollouts import (
    AnnotateRollout,
    CreateJob,
    ListRollouts,
    PutRolloutStatus,
    Rollouts,
    RolloutsChanged,
)
from modules.rollout import metrics, reconciler
from modules.rollout.config import Config, Prometheus
from modules.rollout.module import RolloutModule
from tests.support.fakes.jobs import NEW
from tests.support.fakes.peers import alone
from tests.support.fakes.virtual_time import iterations, virtual_environment
from tests.support.rollouts.simulation import RolloutSimulation
from tests.support.samples.noderollouts import CANARY, REST

pytestmark = pytest.mark.virtual_time


class Harness:
    """The module, with the objects of a `RolloutSimulation` in place of the informer's."""

    def __init__(self, sim, peers, module):
        self.sim, self.peers, self.module = sim, peers, module
        peers.answer(ListRollouts, lambda _: Rollouts(tuple(sim.rollouts.values())))
        peers.answer(ListJobs, lambda _: Jobs(tuple(sim.jobs.values())))
        peers.answer(ListNodes, lambda _: Nodes(tuple(sim.nodes.values())))
        peers.answer(ListOnline, lambda _: Online(tuple(map(self.session, sim.online)), 1.0))
        peers.answer(PutRolloutStatus, self.store)
        peers.answer(AnnotateRollout, self.annotate)
        peers.answer(CreateJob, self.create)

    def session(self, name):
        return Session(name, 1, 0.0, inventory=encoded(self.sim.hosts[name].inventory()))

    async def answer_health(self):
        """Wait for the request at the end of a soak, and answer it as the host does."""
        while not (command := await self.peers.receive(SendToNode, 600)).body.needs_answer:
            pass
        self.sim.now = command.body.sent_at
        self.sim.hosts[command.node].answer()
        inventory = encoded(self.sim.hosts[command.node].inventory(command.body.sent_at))
        self.peers.publish(InventoryReported(node=command.node, epoch=1, inventory=inventory))

    def store(self, request):
        self.sim.rollouts[request.name] = replace(self.sim.rollouts[request.name], status=request.status)
        self.peers.publish(RolloutsChanged())
        return Patched()

    def annotate(self, request):
        self.sim.annotate({"metadata": {"annotations": request.annotations}})
        self.peers.publish(RolloutsChanged())
        return Patched()

    def create(self, request):
        self.sim.jobs[request.job.metadata.name] = request.job
        self.peers.publish(JobChanged(job=request.job))
        return Patched(request.job)

    async def lead(self, seconds=1e6):
        self.peers.publish(LeadershipChanged(until=asyncio.get_running_loop().time() + seconds))
        await asyncio.sleep(0.3)


@asynccontextmanager
async def running(query=None, read_channel=None, **spec):
    sim, environment = RolloutSimulation(2), virtual_environment()
    sim.apply(**spec)
    module = RolloutModule(Config(prometheus=Prometheus(interval=Duration(30))), environment, query, read_channel)
    async with alone(module, environment=environment) as peers:
        yield Harness(sim, peers, module)


async def test_nodes_wake_the_module_only_while_a_rollout_exists():
    async with running() as harness:
        peers, sim, inbox = harness.peers, harness.sim, harness.peers.module.inbox
        peers.answer(PatchJob, lambda _: Patched())
        rollouts, sim.rollouts = sim.rollouts, {}
        await harness.lead()
        node, taken = next(iter(sim.nodes.values())), inbox.taken
        peers.publish(NodeChanged(node=node))
        await asyncio.sleep(60)
        assert inbox.taken == taken

        sim.rollouts = rollouts
        peers.publish(RolloutsChanged())
        await peers.receive(CreateJob)
        await asyncio.sleep(60)
        peers.publish(NodeGone(name=node.metadata.name, uid=node.metadata.uid))
        await asyncio.sleep(60)
        assert len(harness.module._reconciler.fleet.nodes) == 1


async def test_only_the_leader_acts_and_each_term_begins_with_fresh_lists():
    async with running() as harness:
        peers = harness.peers
        peers.publish(RolloutsChanged())
        await asyncio.sleep(60)
        assert peers.sent == []
        await harness.lead(10)
        assert [one.fresh for one in peers.all_of(ListJobs)][:2] == [True, False]
        assert harness.module.metrics.numbers(metrics.ROLLOUTS)["Progressing",] == 1
        await asyncio.sleep(60)
        peers.sent.clear()
        peers.publish(RolloutsChanged())
        await asyncio.sleep(1)
        assert (peers.sent, harness.module.metrics.numbers(metrics.ROLLOUTS)["Progressing",]) == ([], 0)
        await harness.lead()
        assert [one.fresh for one in (*peers.all_of(ListRollouts), *peers.all_of(ListJobs))] == [True, True]


@pytest.mark.parametrize("result", [Conflict(), Unreachable("no response"), Rejected("forbidden")], ids=type)
async def test_no_job_is_created_before_its_status_is_stored(result):
    async with running() as harness:
        harness.peers.answer(PutRolloutStatus, lambda _: result)
        await harness.lead()
        await asyncio.sleep(120)
        assert harness.peers.all_of(CreateJob) == []
        harness.peers.answer(PutRolloutStatus, harness.store)
        await asyncio.sleep(60)
        assert (len(harness.sim.jobs), harness.module.warning) == (1, "")


async def test_nothing_is_done_while_the_rollouts_cannot_be_watched():
    async with running() as harness:
        harness.peers.answer(ListRollouts, lambda _: Rollouts((harness.sim.rollout,), "no permission to watch"))
        await harness.lead()
        await asyncio.sleep(60)
        assert (harness.sim.jobs, harness.module.warning) == ({}, "no permission to watch")


async def test_creation_with_an_unknown_outcome_is_followed_by_a_fresh_list():
    async with running() as harness:
        sim, peers = harness.sim, harness.peers
        cached = []

        def listed(request):
            if request.fresh:
                cached[:] = sim.jobs.values()
            return Jobs(tuple(cached))

        peers.answer(ListJobs, listed)
        peers.answer(CreateJob, lambda request: harness.create(request) and Unreachable("no response"))
        await harness.lead()
        await asyncio.sleep(60)
        assert (len(peers.all_of(CreateJob)), len(cached)) == (1, 1)


async def test_rejected_job_is_shown_in_the_status_and_tried_again_with_a_backoff():
    async with running() as harness:
        harness.peers.answer(CreateJob, lambda _: Rejected("set the chart value allowDrain"))
        await harness.lead()
        await asyncio.sleep(300)
        status = harness.sim.status
        assert (status.reason, "allowDrain" in status.waiting) == ("JobRejected", True)
        assert len(harness.peers.all_of(CreateJob)) < 20
        assert harness.module.metrics.numbers(metrics.OBSTRUCTED)["JobRejected",] == 1
        harness.peers.answer(CreateJob, harness.create)
        await asyncio.sleep(60)
        assert (len(harness.sim.jobs), harness.sim.status.reason) == (1, "Upgrading")


async def test_own_progress_causes_no_urgent_pass_but_an_edit_does():
    async with running() as harness:
        await harness.lead()
        await asyncio.sleep(5)
        peers, sim = harness.peers, harness.sim
        peers.sent.clear()
        sim.add_node("late")
        peers.publish(NodeChanged(node=sim.nodes["late"]))
        await asyncio.sleep(0.4)
        assert (sim.status.total, len(peers.all_of(ListJobs))) == (3, 1)
        sim.edit(history_limit=3)
        peers.publish(RolloutsChanged())
        await asyncio.sleep(0.06)
        assert len(peers.all_of(ListJobs)) == 2


async def test_fleet_is_followed_from_events_and_listed_only_after_some_were_missed():
    async with running() as harness:
        await harness.lead()
        peers, sim = harness.peers, harness.sim
        peers.answer(PatchJob, lambda _: Patched())

        async def lists_after(*events):
            peers.sent.clear()
            for event in events:
                peers.publish(event)
            await asyncio.sleep(5)
            fleet = harness.module._reconciler.fleet
            assert (fleet.nodes, fleet.online, sim.status.total) == (sim.nodes, sim.online, len(sim.nodes))
            return len(peers.all_of(ListNodes)), len(peers.all_of(ListOnline))

        sim.add_node("late")
        assert await lists_after(NodeChanged(node=sim.nodes["late"]), NodeOnline(node="late", epoch=1)) == (0, 0)
        sim.online.remove("late")
        gone = NodeGone(name="late", uid=sim.nodes.pop("late").metadata.uid)
        assert await lists_after(gone, NodeOffline(node="late", epoch=1)) == (0, 0)
        sim.online.remove("edge-00")
        assert await lists_after(PresenceChanged(open_since=1.0, relist=True)) == (0, 1)
        del sim.nodes["edge-00"]
        sim.add_node("missed")
        assert await lists_after(*[NodeOnline(node="edge-01", epoch=1)] * 5000) == (1, 1), "the inbox overflows"


async def test_many_node_events_cause_one_pass_and_none_without_rollouts():
    async with running() as harness:
        await harness.lead()
        await asyncio.sleep(5)
        for expected in (1, 0):
            harness.peers.sent.clear()
            for _ in range(100):
                harness.peers.publish(NodeChanged(node=harness.sim.nodes["edge-00"]))
                await asyncio.sleep(0.001)
            await asyncio.sleep(60)
            assert len(harness.peers.all_of(ListRollouts)) == expected
            harness.sim.rollouts.clear()
            harness.peers.publish(RolloutsChanged())
            await asyncio.sleep(1)


@pytest.mark.parametrize(("outage", "times"), [(0, [0, 30, 60, 70]), (80, [0, 30, 60, 70, 100])])
async def test_checks_run_at_their_interval_and_at_the_end_of_the_soak(outage, times):
    loop, asked = asyncio.get_running_loop(), []

    async def query(_):
        asked.append(loop.time())
        if asked[-1] - asked[0] < outage:
            raise UnavailableError("connection refused")
        return ()

    canary = {**CANARY, "soakSeconds": 70, "checks": [{"name": "errors", "query": "errors"}]}
    async with running(query, stages=[canary, REST]) as harness:
        harness.sim.add_node("done", NEW, canary="true")
        await harness.lead()
        await harness.answer_health()
        await asyncio.sleep(600)
        assert harness.sim.stage_phases() == ["Passed", "Upgrading"]
    assert [one - asked[0] for one in asked] == pytest.approx(times, abs=1.1)


@pytest.mark.parametrize("count", range(4))
async def test_status_that_is_stored_at_shutdown_leaves_no_check_running(count):
    query = AsyncMock(return_value=())
    canary = {**CANARY, "soakSeconds": 70, "checks": [{"name": "errors", "query": "errors"}]}
    async with running(query, stages=[canary, REST]) as harness:

        async def stop(_):
            harness.peers.module.inbox.close()
            await iterations(count)
            return Patched()

        harness.sim.add_node("done", NEW, canary="true")
        harness.peers.answer(PutRolloutStatus, stop)
        await harness.lead()
        await harness.peers.receive(PutRolloutStatus)
        query.reset_mock()
        await asyncio.sleep(600)
        query.assert_not_called()


async def test_lost_request_is_repeated_and_an_answer_ends_with_its_session():
    async with running(stages=[{**CANARY, "soakSeconds": 10}, REST]) as harness:
        harness.sim.add_node("done", NEW, canary="true")
        await harness.lead()
        await asyncio.sleep(30)
        sent = harness.peers.all_of(SendToNode)
        assert [command.body.needs_answer for command in sent if command.node == "done"] == [False, True, True]
        assert [command.body.needs_answer for command in sent if command.node != "done"] == [False, False]
        await harness.answer_health()
        harness.peers.publish(NodeOnline(node="done", epoch=2))
        await asyncio.sleep(600)
        assert harness.sim.status.reason == "HealthUnknown"


async def test_completed_job_causes_an_urgent_pass_only_if_no_other_has_nodes_left():
    async with running(template={"concurrency": 2}) as harness:
        await harness.lead()
        (job,) = harness.sim.jobs.values()

        async def passes_after(uid, phase, pending):
            await asyncio.sleep(5)
            harness.peers.sent.clear()
            status = replace(job.status, phase=phase, pending=pending)
            harness.peers.publish(JobChanged(job=replace(job, metadata=replace(job.metadata, uid=uid), status=status)))
            await asyncio.sleep(0.06)
            return len(harness.peers.all_of(ListJobs))

        own = job.metadata.uid
        steps = [(own, "InProgress", 1), ("next", "InProgress", 9), (own, "Completed", 0)]
        steps += [("next", "InProgress", 1), ("next", "Completed", 0)]
        assert [await passes_after(*step) for step in steps] == [1, 0, 0, 1, 1]


def test_event_loop_runs_while_a_large_fleet_is_planned(monkeypatch):
    """Otherwise a new leader's first pass could outlast its Lease, and so could that of every successor."""
    plain, responded = reconciler.decide, []

    async def run():
        loop = asyncio.get_running_loop()

        def decide(*arguments):
            ran = threading.Event()
            loop.call_soon_threadsafe(ran.set)
            responded.append(ran.wait(10))
            return plain(*arguments)

        monkeypatch.setattr(reconciler, "decide", decide)
        async with running() as harness:
            while not harness.sim.jobs:
                await harness.lead()

    monkeypatch.setattr(reconciler, "_LARGE_FLEET", 2)
    asyncio.run(run())
    assert set(responded) == {True}


@pytest.mark.parametrize("hubs_link", [True, False])
async def test_first_pass_over_a_large_fleet_waits_briefly_for_the_hubs(monkeypatch, hubs_link):
    monkeypatch.setattr(reconciler, "_LARGE_FLEET", 2)
    monkeypatch.setattr(
        asyncio, "to_thread", lambda plan: asyncio.sleep(0, plan())
    )  # Virtual time waits for no thread.
    async with running() as harness:
        harness.peers.answer(ListOnline, lambda _: Online((), 0.0))
        await harness.lead()
        await asyncio.sleep(3)
        assert not harness.sim.jobs
        if hubs_link:
            harness.peers.answer(ListOnline, lambda _: Online((), 1.0))
            harness.peers.publish(PresenceChanged(open_since=1.0))
        await asyncio.sleep(1 if hubs_link else 8)
        assert harness.sim.jobs


async def test_idle_rollout_that_follows_a_channel_over_10_000_nodes_writes_nothing():
    read_channel = AsyncMock(return_value=NEW)
    period = Config().follow_interval
    async with running(read_channel=read_channel, follow={"channel": "k3s/stable"}, stages=[REST]) as harness:
        sim = harness.sim
        peers = harness.peers
        for name in list(sim.nodes):
            sim.add_node(name, NEW)
        for number in range(10_000 - len(sim.nodes)):
            sim.add_node(f"done-{number}", NEW)
        await harness.lead()
        await asyncio.sleep(60)
        assert (sim.status.phase, sim.status.updated) == ("Completed", 10_000)

        peers.sent.clear()
        read_channel.reset_mock()
        for number in range(96):  # For a day, kubelets write their Nodes, and agents lose their connections.
            name = f"done-{number}"
            peers.publish(NodeChanged(node=replace(sim.nodes[name])))
            peers.publish(NodeOffline(node=name, epoch=1))
            await asyncio.sleep(period / 2)
            peers.publish(NodeOnline(node=name, epoch=2))
            await asyncio.sleep(period / 2)
        assert read_channel.await_count == 96
        assert {type(message) for message in peers.sent} == {ListRollouts, ListJobs}

        peers.answer(LookUpDigests, lambda _: Digests({"amd64": "sha256:" + "0" * 64}))
        read_channel.return_value = "v1.24.0"
        await asyncio.sleep(period + 60)
        assert sim.status.version == "v1.24.0"


@pytest.mark.parametrize(("retry_after", "requests"), [(None, 20), (0.0, 4), (7200.0, 1)])
async def test_source_that_limits_its_rate_is_not_asked_more_often(retry_after, requests):
    read_channel = AsyncMock(side_effect=UnavailableError("no", retry_after))
    async with running(read_channel=read_channel, follow={"channel": "k3s/stable"}) as harness:
        await harness.lead()
        await asyncio.sleep(3590)
    assert read_channel.await_count == requests
