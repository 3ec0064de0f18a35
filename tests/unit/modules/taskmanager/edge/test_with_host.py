"""The edge task manager with the real upgrader and keadm on a host in a directory. The test acts as the cloud."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import anyio.to_thread
import msgspec
import pytest

from beehive.config import Duration
from beehive.environment import Environment
from beehive.journal import Journal
from beehive.message import Command
from beehive.messages.tasks import (
    CancelTask,
    LeaseRequest,
    RejectTask,
    ReportAck,
    RollBackTask,
    StartTask,
    TaskReport,
    TaskSpec,
)
from beehive.messages.uplink import CloudReached, Link, LinkState, SendToCloud
from beehive.module import Endpoint, Module
from modules.control.client import call
from modules.control.config import Config as ControlConfig
from modules.control.module import Control
from modules.control.requests import ControlRequest, ControlResponse, Decide, Status
from modules.taskmanager.config import EdgeConfig
from modules.taskmanager.edge.module import EdgeTaskManager
from modules.upgrader.host import process_supervisor
from modules.upgrader.module import Upgrader
from tests.support.fakes.edge_host import IMAGE, NEW, OLD, EdgeHost, program
from tests.support.fakes.simulation import SimulatedProcess
from tests.support.tools.waiting import wait_until

UID = "6b1f2c34-0000-4000-8000-000000000000"
CRASHING = program(NEW, suits="9")


class Cloud:
    """A replacement for edgehub that records the node's messages and sends the test's commands."""

    accepts = (SendToCloud, LinkState)
    sends = (StartTask, CancelTask, RejectTask, RollBackTask, ReportAck, CloudReached)
    asks = ()

    def __init__(self) -> None:
        self.reports: list[TaskReport] = []
        self.hellos = 0
        self._news = asyncio.Event()
        self._endpoint: Endpoint | None = None

    async def run(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        endpoint.ready()
        async for envelope in endpoint.messages():
            if isinstance(envelope.body, LinkState):
                endpoint.reply(envelope, Link(True, 0.0, "wss://cloud.example:10000", 0))
            elif isinstance(envelope.body.body, LeaseRequest):
                self.hellos += 1
            else:
                self.reports.append(envelope.body.body)
            self._news.set()

    async def send(self, command: Command) -> None:
        assert self._endpoint
        await self._endpoint.send(command)

    async def until(self, **wanted: object) -> TaskReport:
        """Wait for the first report with these values."""
        try:
            async with asyncio.timeout(60):
                while True:
                    for one in self.reports:
                        if all(getattr(one, key) == value for key, value in wanted.items()):
                            return one
                    self._news.clear()
                    await self._news.wait()
        except TimeoutError:
            raise AssertionError(f"no report says {wanted}; said: {self.reports}") from None


@pytest.fixture
def host(tmp_path: Path) -> Iterator[EdgeHost]:
    made = EdgeHost(tmp_path / "host")
    made.start()
    yield made
    made.end()


@asynccontextmanager
async def agent(host: EdgeHost) -> AsyncIterator[tuple[Cloud, SimulatedProcess]]:
    """Run the host's agent for the duration of the block, then kill it."""
    environment, cloud = Environment(), Cloud()
    modules: dict[str, Module] = {
        "upgrader": Upgrader(host.config, environment),
        "taskmanager": EdgeTaskManager(EdgeConfig(), environment, Journal(host.root / "agent" / "journal")),
        "edgehub": cloud,
        "control": Control(ControlConfig(), host.root / "control.sock"),
    }
    side = SimulatedProcess("edge", modules, environment, None)
    await side.start()
    try:
        yield cloud, side
    finally:
        await side.kill()


def order(attempt: int = 1, lease: float = 600.0, **spec: object) -> StartTask:
    wanted = {"version": NEW, "image": IMAGE} | spec
    task = TaskSpec(**wanted)  # type: ignore[arg-type]
    return StartTask(job="north", uid=UID, attempt=attempt, spec=task, lease_seconds=lease)


async def test_successful_upgrade(host: EdgeHost) -> None:
    host.offer(program(NEW))
    async with agent(host) as (cloud, _):
        await cloud.send(order())
        final_report = await cloud.until(final=True)
        assert (final_report.code, final_report.from_version, final_report.to_version) == ("", OLD, NEW)
        assert [(one.action, one.status) for one in final_report.results] == [
            ("Check", "True"), ("BackUp", "True"), ("Upgrade", "True"),
        ]  # fmt: skip
        assert [one.revision for one in cloud.reports] == [1, 2, 3, 4]
        await cloud.send(order())
        await cloud.send(order(attempt=2))
        again = await cloud.until(attempt=2, final=True)
        assert (again.code, again.to_version) == ("AlreadyAtVersion", NEW)
        assert cloud.reports.count(final_report) == 2
    assert host.runs() == NEW
    assert host.starts() == [OLD, NEW]


async def test_crashing_version_is_rolled_back(host: EdgeHost) -> None:
    host.offer(CRASHING)
    async with agent(host) as (cloud, _):
        await cloud.send(order())
        final_report = await cloud.until(final=True)
    assert (final_report.code, final_report.from_version, final_report.to_version) == ("RolledBack", OLD, OLD)
    assert '"cannot open database: schema 7"' in final_report.reason
    assert [(one.action, one.status) for one in final_report.results[-2:]] == [
        ("Upgrade", "False"),
        ("RollBack", "True"),
    ]
    assert host.runs() == OLD
    assert host.starts() == [OLD, NEW, OLD]


@pytest.mark.parametrize("new", [program(NEW), CRASHING], ids=["good", "crashing"])
async def test_agent_killed_during_upgrade_reports_after_restart(host: EdgeHost, new: bytes) -> None:
    host.offer(new)
    async with agent(host) as (cloud, _):
        await cloud.send(order())
        await cloud.until(action="Upgrade")
    async with agent(host) as (cloud, _):
        final_report = await cloud.until(final=True)
        assert final_report.code == ("" if new != CRASHING else "RolledBack")
        assert final_report.to_version == host.runs()
    assert host.starts() == ([OLD, NEW] if new != CRASHING else [OLD, NEW, OLD]), "nothing is done twice"


@pytest.mark.exhaustive
async def test_soak_is_repeated_when_agent_and_keadm_are_killed(host: EdgeHost) -> None:
    """The version that runs after the restart is unverified. Only a keadm that finishes the soak may accept it."""
    host.config = msgspec.structs.replace(host.config, soak=Duration(5))
    late = host.root / "crash-now"
    host.offer(program(NEW, manner=f"(while [ ! -e {late} ]; do sleep 0.05; done; kill -9 $$) &"))
    async with agent(host) as (cloud, _):
        await cloud.send(order())
        await cloud.until(action="Upgrade")
        await anyio.to_thread.run_sync(wait_until, lambda: host.starts() == [OLD, NEW], "the new version's start", 30)
        await anyio.to_thread.run_sync(kill_tool_and_keeper, host)
    async with agent(host) as (cloud, _):
        await cloud.until(action="Upgrade", reason="continuing after it was interrupted once")
        late.touch()
        final_report = await cloud.until(final=True)
    assert (final_report.code, final_report.to_version) == ("RolledBack", OLD)
    assert host.runs() == OLD


def kill_tool_and_keeper(host: EdgeHost) -> None:
    """Kill keadm and its process supervisor, so that nothing restarts keadm."""
    unit = host.host.tool_unit(UID, 1)
    pid = host.host.services.status(unit).pid
    keeper_of_it = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
    for one in (keeper_of_it, pid):
        os.kill(one, signal.SIGKILL)
    wait_until(lambda: process_supervisor.start_ticks(pid) == 0, "its end")


async def test_attempt_cancelled_during_confirmation_can_restart(
    host: EdgeHost,
) -> None:
    host.offer(program(NEW))
    async with agent(host) as (cloud, _):
        await cloud.send(order(require_confirmation=True))
        await cloud.until(code="WaitingConfirmation")
        await cloud.send(CancelTask(job="north", uid=UID, attempt=1))
        free = await cloud.until(action="", code="", final=False)
        assert host.starts() == [OLD]
        await cloud.send(order())
        final_report = await cloud.until(final=True)
        assert final_report.code == ""
        assert final_report.revision > free.revision
    assert host.runs() == NEW


async def ask(host: EdgeHost, question: ControlRequest) -> ControlResponse:
    """Send a request to the control socket, as the administrator's CLI does."""
    return await anyio.to_thread.run_sync(call, host.root / "control.sock", question)


async def test_administrator_can_confirm_after_a_restart(host: EdgeHost) -> None:
    host.offer(program(NEW))
    async with agent(host) as (cloud, _):
        await cloud.send(order(require_confirmation=True))
        await cloud.until(code="WaitingConfirmation")
    async with agent(host) as (cloud, _):
        await cloud.until(code="WaitingConfirmation")
        seen = await ask(host, Status())
        assert seen.node
        assert seen.node.waiting
        assert (seen.node.waiting.job, seen.node.waiting.version, seen.node.version) == ("north", NEW, OLD)
        assert seen.attempts
        assert seen.attempts.in_hand
        assert 3500 < seen.attempts.in_hand.owner_left <= 3600
        wrong = await ask(host, Decide(confirmed=True, job="south"))
        assert wrong.problem == "job south is not waiting on this host; job north is"
        assert host.starts() == [OLD]
        assert (await ask(host, Decide(confirmed=True, job="north"))).problem == ""
        assert (await cloud.until(final=True)).code == ""
        after = await ask(host, Status())
        assert after.node
        assert after.node.last
        assert (after.node.last.result, after.node.last.to_version, after.node.waiting) == (
            "upgrade_success",
            NEW,
            None,
        )
        assert (await ask(host, Decide(confirmed=False))).problem == "there are no valid upgrade tasks to execute"
    assert host.runs() == NEW


async def test_rejection_is_final_across_restarts(host: EdgeHost) -> None:
    host.offer(program(NEW))
    async with agent(host) as (cloud, _):
        await cloud.send(order(require_confirmation=True))
        await cloud.until(code="WaitingConfirmation")
        assert (await ask(host, Decide(confirmed=False, reason="the shift has begun"))).problem == ""
        final_report = await cloud.until(final=True)
        assert (final_report.code, final_report.reason) == ("Rejected", "the shift has begun")
    async with agent(host) as (cloud, _):
        await cloud.send(order(require_confirmation=True))
        assert await cloud.until(final=True) == final_report
        assert (await ask(host, Decide(confirmed=True))).problem == "there are no valid upgrade tasks to execute"
        await cloud.send(order(attempt=2, require_confirmation=True))
        await cloud.until(attempt=2, code="WaitingConfirmation")
        assert sorted(path.name for path in host.layout.confirmations.iterdir()) == ["waiting.json"], (
            "old words are forgotten"
        )
    assert host.starts() == [OLD]


async def test_no_upgrade_without_a_lease(host: EdgeHost) -> None:
    host.offer(program(NEW))
    async with agent(host) as (cloud, _):
        await cloud.send(order(lease=0.0))
        await cloud.until(action="Upgrade")
        assert cloud.hellos == 1
        assert host.starts() == [OLD]
    async with agent(host) as (cloud, _):
        await cloud.until(action="Upgrade")
        assert cloud.hellos == 1, "it asks again after a restart"
        assert host.starts() == [OLD]
        await cloud.send(order(lease=60.0))
        assert (await cloud.until(final=True)).code == ""
    assert host.runs() == NEW


async def test_missing_image_fails_the_check_with_a_reason(host: EdgeHost) -> None:
    host.offer(program("v1.99.0"), "v1.99.0")
    async with agent(host) as (cloud, _):
        await cloud.send(order())
        final_report = await cloud.until(final=True)
    assert (final_report.code, final_report.from_version, final_report.to_version) == ("CheckFailed", "", "")
    assert NEW in final_report.reason
    assert host.starts() == [OLD]
