"""Tests edgehub's heartbeats, timeouts, backoff and resending in virtual time over a scripted network."""

import asyncio
import itertools
import os
import random
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from beehive.config import Duration
from beehive.environment import Environment
from beehive.journal import Journal
from beehive.messages import wire
from beehive.messages.tasks import LeaseRequest, ReportAck, StartTask
from beehive.messages.uplink import CloudLost, CloudReached, LinkState, SendToCloud
from modules.edgehub import identity
from modules.edgehub.client import RefusedError, _phrase
from modules.edgehub.config import Config
from modules.edgehub.module import EdgeHub
from modules.edgehub.reconnect import dial_order
from tests import TOP
from tests.support.fakes.peers import alone
from tests.support.hub.loopback import TASK, UID, report
from tests.support.hub.memory_socket import ScriptedNetwork, Wire, hub_with

pytestmark = pytest.mark.virtual_time


async def test_keepalive_is_sent_at_once_and_every_15_seconds(tmp_path: Path, environment: Environment) -> None:
    link = Wire()
    async with alone(hub_with(tmp_path, environment, link), environment=environment) as host:
        await host.receive(CloudReached)
        await asyncio.sleep(61)
        times = [when for when, data in link.up if b'"keepalive"' in data]
        assert times == [0.0, 15.0, 30.0, 45.0, 60.0]


async def test_silent_cloud_is_detected_within_45_seconds(tmp_path: Path, environment: Environment) -> None:
    link, next_link = Wire(), Wire()
    async with alone(hub_with(tmp_path, environment, link, next_link), environment=environment) as host:
        await host.receive(CloudReached)
        await asyncio.sleep(20)
        link.answers_pings = False
        began = asyncio.get_running_loop().time()
        await host.receive(CloudLost, timeout=60)
        assert asyncio.get_running_loop().time() - began <= 45
        await host.receive(CloudReached)


@pytest.mark.parametrize(
    ("setting", "honoured", "interval", "warning"),
    [(300, 600, 300, ""), (3600, 600, 600, "longer than the hub allows"), (300, 0, 300, "ignores edgehub.heartbeat")],
)
async def test_slow_heartbeat_keeps_a_slow_link(tmp_path, environment, caplog, setting, honoured, interval, warning):
    link = Wire()
    link.takes, link.max_heartbeat = 5.0, honoured
    link.legacy = not honoured
    ScriptedNetwork.script = [link]
    module = EdgeHub(Config(heartbeat=Duration(setting)), environment, Journal(tmp_path), ScriptedNetwork)
    async with alone(module, environment=environment) as host:
        await asyncio.sleep(2 * interval + 10)
        assert [when for when, data in link.up if b'"keepalive"' in data] == [0, interval, 2 * interval]
        assert host.all_of(CloudLost) == []
        assert warning in caplog.text if warning else "edgehub.heartbeat" not in caplog.text
        link.answers_pings = False
        await host.receive(CloudLost, timeout=interval + 25)


async def test_refused_host_waits_for_minutes_unless_it_has_joined_again(tmp_path, environment):
    class Refusing(ScriptedNetwork):
        async def dial(self, server):
            self.dials.append(asyncio.get_running_loop().time())
            if identity.read_or_none(tmp_path).node:
                return Wire()
            raise RefusedError("403: its certificate was revoked")

    module = EdgeHub(Config(identity=str(tmp_path)), environment, Journal(tmp_path / "journal"), Refusing)
    async with alone(module, environment=environment) as host:
        for _ in range(60):
            await asyncio.sleep(60)
            module.nudge()  # A Pod's interface comes or goes.
        pauses = [later - earlier for earlier, later in itertools.pairwise(ScriptedNetwork.last.dials)]
        assert len(pauses) >= 5
        assert all(300 <= pause <= 600 for pause in pauses)
        assert "revoked" in (await host.ask(LinkState())).trouble
        (tmp_path / identity.ABOUT).write_text('{"node": "edge-a"}')
        await host.receive(CloudReached, timeout=6)


async def test_state_reports_the_last_ping_latency(tmp_path: Path, environment: Environment) -> None:
    link, next_link = Wire(), Wire()
    link.takes = 0.012
    async with alone(hub_with(tmp_path, environment, link, next_link), environment=environment) as host:
        await host.receive(CloudReached)
        assert (await host.ask(LinkState())).latency == 0.0, "none was answered yet"
        await asyncio.sleep(1)
        assert (await host.ask(LinkState())).latency == pytest.approx(0.012)
        link.takes = 0.5
        await asyncio.sleep(16)
        assert (await host.ask(LinkState())).latency == pytest.approx(0.5)
        link.answers_pings = False
        await asyncio.sleep(20)
        assert (await host.ask(LinkState())).latency == pytest.approx(0.5), "silence is no latency"
        next_link.answers_pings = False
        await host.receive(CloudLost, timeout=60)
        await host.receive(CloudReached)
        assert (await host.ask(LinkState())).latency == 0.0, "another link, another way"


async def test_backoff_grows_and_state_reports_the_error(tmp_path: Path, environment: Environment) -> None:
    link = Wire()
    async with alone(hub_with(tmp_path, environment, 6, link), environment=environment) as host:
        await asyncio.sleep(0.1)
        state = await host.ask(LinkState())
        assert not state.connected
        assert state.trouble == "the cloud cannot be reached: 127.0.0.1:10000: connection refused"
        assert "connection refused" in host.module.waits_for
        await host.receive(CloudReached, timeout=120)
        gaps = [round(later - earlier, 3) for earlier, later in itertools.pairwise(ScriptedNetwork.last.dials)]
        assert gaps == [0.25, 0.5, 1.0, 2.0, 4.0, 8.0]  # The test's random source returns 0.5.
        assert host.module.waits_for == ""


def test_first_server_is_preferred_and_the_others_share_its_nodes():
    draw = random.Random(1).random
    orders = ["".join(dial_order("abcd", draw)) for _ in range(3000)]
    assert all(order[0] == "a" and sorted(order) == list("abcd") for order in orders)
    assert Counter(order[1] for order in orders) == pytest.approx(dict.fromkeys("bcd", 1000), rel=0.1)


async def test_route_change_connects_immediately(tmp_path: Path, environment: Environment) -> None:
    hub = hub_with(tmp_path, environment, 6, Wire())
    async with alone(hub, environment=environment):
        await asyncio.sleep(5)  # The next attempt is due at 7.75 s.
        hub.nudge()
        await asyncio.sleep(0.01)
        assert ScriptedNetwork.last.dials[-1] == pytest.approx(5.0)


async def test_route_change_checks_the_connection(tmp_path: Path, environment: Environment) -> None:
    """The connection's route may be gone, so a dead peer must be detected after 5 s instead of 40 s."""
    alive, dead = Wire(), Wire()
    module = hub_with(tmp_path, environment, alive, dead, Wire())
    async with alone(module, name="edgehub", environment=environment) as host:
        await host.receive(CloudReached)
        await asyncio.sleep(1)
        module.nudge()
        await asyncio.sleep(1)
        assert alive.operations() == ["keepalive", "keepalive"]
        alive.deliver(None)
        await host.receive(CloudReached)
        await asyncio.sleep(1)
        dead.answers_pings = False
        began = asyncio.get_running_loop().time()
        module.nudge()
        await host.receive(CloudLost)
        await host.receive(CloudLost)
        assert asyncio.get_running_loop().time() - began == pytest.approx(5, abs=0.1)


async def test_route_change_shortens_a_pending_ping_timeout(tmp_path: Path, environment: Environment) -> None:
    link = Wire()
    module = hub_with(tmp_path, environment, link, Wire())
    async with alone(module, name="edgehub", environment=environment) as host:
        await host.receive(CloudReached)
        await asyncio.sleep(14)
        link.answers_pings = False
        await asyncio.sleep(2)  # The ping sent at 15 s would time out at 40 s.
        began = asyncio.get_running_loop().time()
        module.nudge()
        await asyncio.sleep(3)
        module.nudge()  # A second change must not extend the timeout.
        await host.receive(CloudLost, timeout=60)
        assert asyncio.get_running_loop().time() - began == pytest.approx(5, abs=0.1)


async def test_route_change_while_connected_keeps_the_reconnect_window(
    tmp_path: Path, environment: Environment
) -> None:
    first = Wire()
    module = hub_with(tmp_path, environment, first, Wire())
    async with alone(module, name="edgehub", environment=environment) as host:
        await host.receive(CloudReached)
        module.nudge()
        await asyncio.sleep(1)
        first.spread = 100.0
        began = asyncio.get_running_loop().time()
        first.deliver(None)
        await host.receive(CloudReached, timeout=200)
        assert ScriptedNetwork.last.dials[-1] - began == pytest.approx(100 * environment.random(), abs=0.1)


async def test_route_change_while_connecting_keeps_the_reconnect_window(
    tmp_path: Path, environment: Environment
) -> None:
    """This happens at every boot, when addresses come up during the first connection attempt."""
    first = Wire()
    first.opens_after = 0.5
    module = hub_with(tmp_path, environment, first, Wire())
    async with alone(module, name="edgehub", environment=environment) as host:
        await asyncio.sleep(0.2)
        module.nudge()
        await host.receive(CloudReached)
        await asyncio.sleep(3600)
        first.spread = 100.0
        first.deliver(None)
        await host.receive(CloudReached, timeout=200)
        assert ScriptedNetwork.last.dials == pytest.approx([0.0, 3600.5 + 100 * environment.random()])


async def test_reconnect_window_is_respected(tmp_path: Path, environment: Environment) -> None:
    link = Wire()
    link.spread = 40.0
    async with alone(hub_with(tmp_path, environment, link, Wire()), environment=environment) as host:
        await host.receive(CloudReached)
        link.deliver(None)
        await host.receive(CloudLost)
        await host.receive(CloudReached, timeout=60)
        assert ScriptedNetwork.last.dials == [0.0, 20.0]


async def test_report_is_resent_every_20_seconds_and_on_reconnect(tmp_path: Path, environment: Environment) -> None:
    first, second = Wire(), Wire()
    async with alone(hub_with(tmp_path, environment, first, second), environment=environment) as host:
        await host.receive(CloudReached)
        await asyncio.sleep(1)
        await host.send(SendToCloud(body=report(1)))
        await host.send(SendToCloud(body=report(2)))
        await asyncio.sleep(44)
        sent_reports = [wire.from_edge(data).body for data in first.reports()]
        assert sent_reports == [report(1), report(2), report(2), report(2)]
        first.deliver(None)
        await host.receive(CloudLost)
        await host.receive(CloudReached)
        await asyncio.sleep(0.1)
        assert [wire.from_edge(data).body for data in second.reports()] == [report(2)]
        seen = ReportAck(job="job-1", uid=UID, attempt=0, revision=2)
        second.deliver(wire.to_edge(seen, "edge-a", "m", 1.0))
        assert await host.receive(ReportAck) == seen
        await asyncio.sleep(100)
        assert len(second.reports()) == 1


async def test_report_is_sent_after_a_month_offline(tmp_path: Path, environment: Environment) -> None:
    """The agent restarts halfway through the month, and keeps retrying at the maximum backoff."""
    config = Config(max_backoff=Duration(3600))
    done = report(7, final=True)
    ScriptedNetwork.script = []
    async with alone(EdgeHub(config, environment, Journal(tmp_path), ScriptedNetwork), environment=environment) as host:
        await host.send(SendToCloud(body=done))
        await asyncio.sleep(15 * 86400)
        assert 15 * 24 < len(ScriptedNetwork.last.dials) < 15 * 24 * 4
        assert (await host.ask(LinkState())).waiting == 1
    link = Wire()
    ScriptedNetwork.script = [700, link]
    async with alone(EdgeHub(config, environment, Journal(tmp_path), ScriptedNetwork), environment=environment) as host:
        await host.receive(CloudReached, timeout=30 * 86400)
        assert asyncio.get_running_loop().time() > 25 * 86400
        await asyncio.sleep(1)
        assert [wire.from_edge(data).body for data in link.reports()] == [done]


async def test_lease_request_is_not_queued_or_resent(tmp_path: Path, environment: Environment) -> None:
    link = Wire()
    asking = LeaseRequest(job="job-1", uid=UID, attempt=0, action="Upgrade")
    async with alone(hub_with(tmp_path, environment, 1, link), environment=environment) as host:
        await host.send(SendToCloud(body=asking))
        await host.receive(CloudReached)
        await asyncio.sleep(60)
        assert "Hello" not in link.operations()
        await host.send(SendToCloud(body=asking))
        await asyncio.sleep(60)
        assert link.operations().count("Hello") == 1


@pytest.mark.parametrize("error", [ConnectionResetError(104, "Connection reset by peer"), BrokenPipeError(32, "x")])
def test_connection_reset_message_names_likely_causes(error: OSError) -> None:
    assert "not the leader, or a firewall" in _phrase(error)


async def test_report_is_sent_despite_a_journal_error(tmp_path: Path, environment: Environment) -> None:
    (tmp_path / "file").write_bytes(b"")
    link = Wire()
    ScriptedNetwork.script = [link]
    hub = EdgeHub(Config(), environment, Journal(tmp_path / "file" / "journal"), ScriptedNetwork)
    async with alone(hub, environment=environment) as host:
        await host.receive(CloudReached)
        await host.send(SendToCloud(body=report(1)))
        await asyncio.sleep(1)
        assert len(link.reports()) == 1
        assert hub.counters["journal_failures"] == 1


async def test_backpressure_pauses_reading_without_disconnecting(tmp_path: Path, environment: Environment) -> None:
    link = Wire()
    link.takes = 0.012
    async with alone(hub_with(tmp_path, environment, link), environment=environment) as host:
        await host.receive(CloudReached)
        await asyncio.sleep(1)
        inbox = host.endpoint.inbox
        capacity, inbox.capacity = inbox.capacity, 0
        inbox.enable_fast_path()
        for attempt in range(3):
            task = StartTask(job="job-1", uid=UID, attempt=attempt, spec=TASK.spec, lease_seconds=1.0)
            link.deliver(wire.to_edge(task, "edge-a", f"m-{attempt}", 1.0))
        link.answers_pings = False  # Pongs are not received while the socket is not read.
        await asyncio.sleep(120)
        assert host.all_of(CloudLost) == []
        assert (await host.ask(LinkState())).latency == pytest.approx(0.012), "that of the last answer, not of silence"
        link.answers_pings, link.closes_before_pong, link.takes = True, True, 3.0
        await asyncio.sleep(60)
        assert (await host.ask(LinkState())).latency == pytest.approx(0.012), "a close is not an answer"
        link.closes_before_pong = False
        inbox.capacity = capacity
        inbox._admit_waiters()
        assert [(await host.receive(StartTask)).attempt for _ in range(3)] == [0, 1, 2]


def test_import_loads_no_cloud_libraries() -> None:
    """The edge process must stay small. `cryptography` and `httpx` are loaded only to join or renew."""
    code = (
        "import sys; import modules.edgehub, modules.edgehub.module\n"
        "bad = ('starlette', 'uvicorn', 'kubernetes_asyncio', 'aiohttp', 'grpc', 'picows', 'cryptography', 'httpx',"
        " 'jwt')\n"
        "print([name for name in bad if name in sys.modules])"
    )
    variables = {**os.environ, "PYTHONPATH": str(TOP)}
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, env=variables, check=True)
    assert done.stdout.strip() == "[]"
