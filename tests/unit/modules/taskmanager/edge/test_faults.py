"""A bug in one message or one step fails its attempt; the agent stays up and no step is lost."""

import asyncio
from contextlib import asynccontextmanager

import msgspec
import pytest

from beehive.bus import Bus
from beehive.bus.router import Declaration
from beehive.config import Duration
from beehive.environment import Environment
from beehive.journal import Journal
from beehive.message import Envelope, ModuleFailed
from beehive.messages import wire
from beehive.messages.host import GetHostState, Inspect, ObservedState, RunStep, StopStep, WatchStep
from beehive.messages.tasks import CancelTask, RejectTask, ReportAck, RollBackTask, StartTask, TaskReport, TaskSpec
from beehive.messages.uplink import CloudReached, SendToCloud
from beehive.module import Endpoint
from beehive.runtime.supervisor import Supervisor
from modules.taskmanager.config import EdgeConfig
from modules.taskmanager.edge.module import EdgeTaskManager
from modules.upgrader.agent import status
from modules.upgrader.attempt import confirmation
from modules.upgrader.module import Upgrader
from tests.support.fakes.edge_host import IMAGE, NEW, EdgeHost, program
from tests.support.fakes.peers import alone
from tests.support.taskmanager.edge_logic import done, start

IDLE = ObservedState(installed="v1.22.0", healthy=True, complete=True, unit_runs=False)


class Unencodable(str):
    __slots__ = ()


def fail(peers, module):
    peers.module.inbox.post(Envelope("kernel", ModuleFailed(module=module, reason="a bug")))


async def report(peers, **wanted):
    """Wait for the next report with these values, and return it as the cloud decodes it from the wire."""
    while True:
        body = (await peers.receive(SendToCloud)).body
        body = wire.from_edge(wire.to_cloud(body, "edge-1", "id", 0.0)).body
        if isinstance(body, TaskReport) and all(getattr(body, key) == value for key, value in wanted.items()):
            return body


async def begin(peers, *finished, **spec):
    task = start()
    await peers.send(msgspec.structs.replace(task, spec=msgspec.structs.replace(task.spec, **spec)))
    await peers.receive(RunStep)
    for step in finished:
        peers.publish(done(step))
        await peers.receive(RunStep)
    return task


@pytest.fixture
def edge(tmp_path, environment):
    return EdgeTaskManager(EdgeConfig(confirmation_limit=Duration(90)), environment, Journal(tmp_path))


@pytest.mark.virtual_time
async def test_the_wait_for_confirmation_reaches_the_wire(edge, environment):
    async with alone(edge, environment=environment) as peers:
        await begin(peers, "Check", require_confirmation=True)
        assert (await report(peers, action="WaitingConfirmation")).wait_seconds == 90


@pytest.mark.virtual_time
@pytest.mark.parametrize("version", [Unencodable("v1"), "v1\udcff"], ids=["type", "surrogate"])
async def test_unencodable_value_fails_the_attempt(edge, environment, version):
    async with alone(edge, environment=environment) as peers:
        task = await begin(peers)
        peers.publish(msgspec.structs.replace(done("Check"), from_version=version))
        final = await report(peers, final=True)
        assert final.code == "CheckFailed"
        assert "cannot be encoded" in final.reason
        await peers.receive(StopStep)
        assert [one.step for one in peers.sent if isinstance(one, RunStep)] == ["Check"]
        await peers.send(msgspec.structs.replace(task, attempt=task.attempt + 1))
        assert (await peers.receive(RunStep)).attempt == task.attempt + 1


@pytest.mark.virtual_time
async def test_rollback_runs_despite_an_unencodable_report(edge, environment):
    async with alone(edge, environment=environment) as peers:
        await begin(peers, "Check", "BackUp")
        peers.publish(msgspec.structs.replace(done("Upgrade"), ok=False, to_version=Unencodable("v1")))
        assert (await peers.receive(RunStep)).step == "RollBack"
        peers.publish(msgspec.structs.replace(done("RollBack"), code="RolledBack", to_version="v1.22.0"))
        assert (await report(peers, final=True)).code == "RolledBack"


@pytest.mark.virtual_time
async def test_step_resumes_after_upgrader_restart_at_most_twice(edge, environment):
    async with alone(edge, environment=environment) as peers:
        peers.answer(Inspect, lambda _: IDLE)
        await begin(peers, "Check")
        fail(peers, "control")
        for _ in range(2):
            fail(peers, "upgrader")
            assert (await peers.receive(RunStep)).step == "BackUp"
        fail(peers, "upgrader")
        assert (await report(peers, final=True)).code == "Interrupted"


@pytest.mark.virtual_time
async def test_keadm_is_watched_again_after_upgrader_restart(edge, environment):
    async with alone(edge, environment=environment) as peers:
        peers.answer(Inspect, lambda _: msgspec.structs.replace(IDLE, unit_runs=True))
        await begin(peers, "Check", "BackUp")
        fail(peers, "upgrader")
        assert (await peers.receive(WatchStep)).step == "Upgrade"


@asynccontextmanager
async def supervised(host):
    """Run the real upgrader and task manager under the real supervisor. The test acts as the other modules."""
    environment = Environment()
    declared = [
        Declaration("upgrader", Upgrader.accepts, Upgrader.sends, Upgrader.asks),
        Declaration("taskmanager", EdgeTaskManager.accepts, EdgeTaskManager.sends, EdgeTaskManager.asks),
        Declaration(
            "test",
            (SendToCloud,),
            (StartTask, CancelTask, RejectTask, RollBackTask, ReportAck, CloudReached),
            (GetHostState,),
        ),
    ]
    bus = Bus(declared, {one.name: 64 for one in declared})
    supervisor, stop, ready = Supervisor(bus, environment), asyncio.Event(), asyncio.Event()
    supervisor.when_ready = ready.set
    supervisor.add("upgrader", lambda: Upgrader(host.config, environment))
    supervisor.add("taskmanager", lambda: EdgeTaskManager(EdgeConfig(), environment, Journal(host.root / "journal")))
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        group.create_task(supervisor.run(stop))
        await ready.wait()
        endpoint = Endpoint("test", bus, environment)
        spec = TaskSpec(version=NEW, image=IMAGE, require_confirmation=True)
        await endpoint.send(StartTask(job="north", uid="6b1f2c34", attempt=1, spec=spec, lease_seconds=600.0))
        yield endpoint, {keeper.name: keeper for keeper in supervisor.runners}
        stop.set()


async def until(endpoint, holds):
    while True:
        for envelope in endpoint.inbox.take():
            if holds(envelope.body.body):
                return envelope.body.body
        await asyncio.sleep(0.02)


@pytest.fixture
def host(tmp_path):
    made = EdgeHost(tmp_path / "host")
    made.offer(program(NEW))
    return made


def bug(*_, **__):
    raise ZeroDivisionError("a bug")


async def test_a_bug_in_a_step_fails_the_attempt_and_no_module(host, monkeypatch):
    monkeypatch.setattr(confirmation, "wait_for", bug)
    async with supervised(host) as (endpoint, runners):
        final = await until(endpoint, lambda report: report.final)
        assert final.code == "WaitingConfirmationFailed"
        assert "ZeroDivisionError" in final.reason
        assert [keeper.failed for keeper in runners.values()] == [0, 0]


async def test_confirmation_wait_survives_upgrader_restart(host, monkeypatch):
    monkeypatch.setattr(status, "host_state", bug)
    async with supervised(host) as (endpoint, runners):
        while not (waiting := confirmation.load_waiting(host.layout)):  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        asked = endpoint.ask(GetHostState())
        while not runners["upgrader"].restarts:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        asked.cancel()
        confirmation.save_decision(host.host.files, host.layout, waiting, confirmed=False)
        assert (await until(endpoint, lambda report: report.final)).code == "Rejected"
