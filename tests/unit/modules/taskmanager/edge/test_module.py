"""The edge task manager on a real bus with a real journal, in virtual time."""

import asyncio
import errno
import logging
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from beehive.api.objects.nodeupgradejob import BACK_UP, CHECK, UPGRADE
from beehive.config import Duration
from beehive.environment import Environment
from beehive.errors import PeerFailedError
from beehive.journal import Journal
from beehive.log import TextFormatter
from beehive.message import Message
from beehive.messages.host import Inspect, ObservedState, RunStep, StopStep, WatchStep
from beehive.messages.tasks import LeaseRequest, ReportAck, TaskReport
from beehive.messages.uplink import CloudReached, SendToCloud
from modules.taskmanager.config import EdgeConfig
from modules.taskmanager.edge.module import RECORD, EdgeTaskManager
from modules.taskmanager.edge.state import Moment, Record
from tests.support.fakes.peers import Peers, alone
from tests.support.taskmanager.edge_logic import done, start, start_task_cancel

pytestmark = pytest.mark.virtual_time

OLD = ObservedState(installed="v1.22.0", healthy=True, complete=True, unit_runs=False)


class Clock:
    """A fake boot clock that follows the event loop's time. A test changes `boot` to simulate a reboot."""

    def __init__(self) -> None:
        self.boot = "boot-1"

    def __call__(self, wall: float) -> Moment:
        return Moment(wall, self.boot, asyncio.get_running_loop().time())


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def edge(tmp_path: Path, environment: Environment, clock: Clock) -> Callable[..., EdgeTaskManager]:
    """Return a factory for task managers that share one journal, so that each call simulates a restart."""

    def make(**settings: Duration) -> EdgeTaskManager:
        return EdgeTaskManager(EdgeConfig(**settings), environment, Journal(tmp_path / "journal"), clock)

    return make


def on_disk(tmp_path: Path) -> Record:
    record = Journal(tmp_path / "journal").load(RECORD, Record)
    assert record is not None
    return record


async def report(peers: Peers) -> TaskReport:
    """Wait for the next report to the cloud."""
    while True:
        body = (await peers.receive(SendToCloud)).body
        if isinstance(body, TaskReport):
            return body


async def to_upgrade(peers: Peers) -> None:
    """Start an attempt and complete the actions before Upgrade."""
    await peers.send(start())
    assert (await peers.receive(RunStep)).step == CHECK
    peers.publish(done(CHECK, from_version="v1.22.0"))
    assert (await peers.receive(RunStep)).step == BACK_UP
    peers.publish(done(BACK_UP))


async def test_upgrade_from_start_to_end(
    edge: Callable[..., EdgeTaskManager], environment: Environment, tmp_path: Path
) -> None:
    async with alone(edge(), environment=environment) as peers:
        await to_upgrade(peers)
        step = await peers.receive(RunStep)
        assert (step.step, step.uid, step.attempt, step.spec.version) == (UPGRADE, "u1", 1, "v1.23.0")
        peers.publish(done(UPGRADE, to_version="v1.23.0"))
        sent_reports = [await report(peers) for _ in range(4)]
        assert [one.revision for one in sent_reports] == [1, 2, 3, 4]
        assert sent_reports[-1].final
        await peers.send(ReportAck(job="job-u1", uid="u1", attempt=1, revision=4))
        peers.publish(CloudReached(url="x"))
        await peers.send(start())
        assert await report(peers) == sent_reports[-1], (
            "seen: not said again when the cloud is reached, but to a repeated task"
        )
    assert on_disk(tmp_path).finished[0].seen


async def test_restart_during_upgrade_watches_the_running_unit(
    edge: Callable[..., EdgeTaskManager], environment: Environment, tmp_path: Path
) -> None:
    async with alone(edge(), environment=environment) as peers:
        await to_upgrade(peers)
        await peers.receive(RunStep)
    async with alone(edge(), environment=environment, ready=False) as peers:
        peers.answer(Inspect, lambda _: msgspec.structs.replace(OLD, unit_runs=True))
        watched = await peers.receive(WatchStep)
        assert (watched.step, watched.attempt) == (UPGRADE, 1)
        assert peers.all_of(Inspect) == [Inspect(uid="u1", attempt=1, version="v1.23.0")]
        peers.publish(done("RollBack", code="RolledBack", reason="it crashed", to_version="v1.22.0"))
        assert not (await report(peers)).final
        assert (await report(peers)).code == "RolledBack"
        assert peers.all_of(RunStep) == []
    assert on_disk(tmp_path).attempt is None


async def test_reboot_expires_the_lease_and_requests_a_new_one(
    edge: Callable[..., EdgeTaskManager], environment: Environment, clock: Clock
) -> None:
    async with alone(edge(), environment=environment) as peers:
        await peers.send(start(lease=3600.0))
        peers.publish(done(CHECK))
        await peers.receive(RunStep)
    clock.boot = "boot-2"
    async with alone(edge(lease_retry_interval=Duration(30)), environment=environment, ready=False) as peers:
        peers.answer(Inspect, lambda _: OLD)
        assert (await peers.receive(RunStep)).step == BACK_UP
        peers.publish(done(BACK_UP))
        began = asyncio.get_running_loop().time()
        hellos = 0
        while hellos < 3:
            hellos += isinstance((await peers.receive(SendToCloud, timeout=100)).body, LeaseRequest)
        assert asyncio.get_running_loop().time() - began == pytest.approx(60, abs=1)
        assert len(peers.all_of(RunStep)) == 1, "the upgrade was not begun"
        await peers.send(start(lease=60.0))
        assert (await peers.receive(RunStep)).step == UPGRADE


async def test_lease_requests_survive_a_wall_clock_jump(
    edge: Callable[..., EdgeTaskManager], environment: Environment, tmp_path: Path, clock: Clock
) -> None:
    loop = asyncio.get_running_loop()
    jumping = Environment(
        now=lambda: 1.8e9 + loop.time() - (365 * 86400 if loop.time() > 50 else 0), new_id=environment.new_id
    )
    module = EdgeTaskManager(
        EdgeConfig(lease_retry_interval=Duration(30)), jumping, Journal(tmp_path / "journal"), clock
    )
    async with alone(module, environment=jumping) as peers:
        await peers.send(start(lease=0.0))
        peers.publish(done(CHECK))
        peers.publish(done(BACK_UP))
        hellos = 0
        while hellos < 5:
            hellos += isinstance((await peers.receive(SendToCloud, timeout=400)).body, LeaseRequest)
        assert loop.time() < 300


async def test_cancelled_action_is_stopped_until_it_ends(
    edge: Callable[..., EdgeTaskManager], environment: Environment
) -> None:
    async with alone(edge(stop_retry_interval=Duration(10)), environment=environment) as peers:
        await peers.send(start())
        await peers.send(start_task_cancel())
        for _ in range(3):
            await peers.receive(StopStep)
        peers.publish(done(CHECK, ok=False, reason="stopped"))
        sent_reports = [await report(peers) for _ in range(3)]
        assert (sent_reports[-1].action, sent_reports[-1].final) == ("", False)
        words = [type(one).__name__ for one in peers.sent if isinstance(one, RunStep | StopStep)]
        assert words == ["RunStep", "StopStep", "RunStep", "StopStep", "RunStep", "StopStep"]


async def test_missed_events_trigger_an_inspection(
    edge: Callable[..., EdgeTaskManager], environment: Environment
) -> None:
    async with alone(edge(), environment=environment, inbox=2) as peers:
        await peers.send(start())
        await peers.receive(RunStep)
        evidence: list[ObservedState] = [OLD]
        peers.answer(Inspect, lambda _: evidence[0])
        for _ in range(20):
            peers.publish(CloudReached(url="x"))
        await peers.receive(Inspect)
        again = await peers.receive(RunStep)
        assert again.step == CHECK
        peers.publish(done(CHECK, ok=False, reason="no"))
        while not (await report(peers)).final:
            pass


# ---- the journal -------------------------------------------------------------------------------------------------


class Full(Journal):
    """A journal whose first saves fail because the disk is full."""

    def __init__(self, directory: Path, refusals: int) -> None:
        super().__init__(directory)
        self.refusals = refusals

    def save(self, key: str, record: object) -> None:
        if self.refusals:
            self.refusals -= 1
            raise OSError(errno.ENOSPC, "No space left on device")
        super().save(key, record)


async def test_full_disk_fails_a_new_attempt_and_is_saved_later(tmp_path, environment, clock):
    module = EdgeTaskManager(EdgeConfig(), environment, journal := Full(tmp_path / "journal", 0), clock)
    async with alone(module, environment=environment) as peers:
        await asyncio.sleep(1)
        journal.refusals = 3
        await peers.send(start())
        failure = await report(peers)
        assert (failure.final, failure.code) == (True, "CheckFailed")
        assert "No space left on device" in failure.reason
        assert "No space left on device" in module.warning
        await asyncio.sleep(120)
        assert peers.all_of(RunStep) == []
        assert module.warning == ""
    assert on_disk(tmp_path).finished[0].report == failure


async def test_attempt_that_failed_for_a_full_disk_does_not_resume_after_a_restart(edge, tmp_path, environment, clock):
    journal = Full(tmp_path / "journal", 0)
    async with alone(EdgeTaskManager(EdgeConfig(), environment, journal, clock), environment=environment) as peers:
        await peers.send(start())
        peers.publish(done(CHECK))
        assert [(await report(peers)).action for _ in range(2)] == [CHECK, BACK_UP]
        journal.refusals = 100
        peers.publish(done(BACK_UP))
        assert (await report(peers)).code == "UpgradeFailed"
        assert UPGRADE not in [one.step for one in peers.all_of(RunStep)]
    async with alone(edge(), environment=environment) as peers:
        await asyncio.sleep(60)
        assert peers.sent == []


async def test_full_disk_does_not_delay_a_rollback_or_its_report(tmp_path, environment, clock):
    journal = Full(tmp_path / "journal", 0)
    async with alone(EdgeTaskManager(EdgeConfig(), environment, journal, clock), environment=environment) as peers:
        await to_upgrade(peers)
        await peers.receive(RunStep)
        journal.refusals = 100
        peers.publish(done(UPGRADE, ok=False, reason="No space left on device"))
        assert (await peers.receive(RunStep)).step == "RollBack"
        peers.publish(done("RollBack", code="RolledBack", to_version="v1.22.0"))
        ended = [await report(peers) for _ in range(5)][-1]
        assert (ended.code, ended.reason) == ("RolledBack", "No space left on device")


@pytest.mark.parametrize(
    "bad",
    [b"", b'{"attempt": {"job": "half a rec', b"\0" * 512, b'{"schema": 2, "attempt": null}', b'{"schema": "x"}'],
    ids=["empty", "half", "zeros", "newer schema", "another shape"],
)
async def test_unusable_record_is_quarantined_and_reported(
    edge: Callable[..., EdgeTaskManager],
    environment: Environment,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    bad: bytes,
) -> None:
    (tmp_path / "journal").mkdir()
    (tmp_path / "journal" / f"{RECORD}.json").write_bytes(bad)
    async with alone(edge(), environment=environment) as peers:
        await asyncio.sleep(1)
    async with alone(edge(), environment=environment) as peers:
        await peers.send(start())
        assert (await peers.receive(RunStep)).step == CHECK
        reason = (await report(peers)).reason
        peers.publish(done(CHECK, code="CheckFailed", ok=False))
        ended = await report(peers)
        assert ended.final
        assert "journal was damaged" in ended.reason
        assert ended.revision > 1000, "the cloud may have stored revisions from before the damage"
        await peers.send(start(attempt=2))
        assert "journal" not in (await report(peers)).reason, "told once"
    kept = tmp_path / "journal" / f"{RECORD}.bad"
    assert kept.read_bytes() == bad
    assert caplog.text.count(f"it is kept as {kept.name}") == 1
    assert reason.startswith("the agent's journal was damaged: ")
    assert f"{RECORD}.json" in reason


async def test_record_with_unknown_fields_is_read(
    edge: Callable[..., EdgeTaskManager], environment: Environment, tmp_path: Path
) -> None:
    async with alone(edge(), environment=environment) as peers:
        await peers.send(start())
        await peers.receive(RunStep)
    path = tmp_path / "journal" / f"{RECORD}.json"
    newer = msgspec.json.decode(path.read_bytes())
    newer["attempt"]["novelty"] = newer["novelty"] = {"a": 1}
    path.write_bytes(msgspec.json.encode(newer))
    async with alone(edge(), environment=environment, ready=False) as peers:
        peers.answer(Inspect, lambda _: OLD)
        assert (await peers.receive(RunStep)).step == CHECK


async def test_unchanged_record_is_not_rewritten(
    edge: Callable[..., EdgeTaskManager], environment: Environment, tmp_path: Path
) -> None:
    async with alone(edge(), environment=environment) as peers:
        await peers.send(start())
        await peers.receive(RunStep)
        before = (tmp_path / "journal" / f"{RECORD}.json").stat().st_ino
        for _ in range(10):
            peers.publish(CloudReached(url="x"))
        while len(peers.all_of(SendToCloud)) < 11:
            await report(peers)
        assert (tmp_path / "journal" / f"{RECORD}.json").stat().st_ino == before


async def test_attempt_start_and_end_are_logged(
    edge: Callable[..., EdgeTaskManager], environment: Environment, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    async with alone(edge(), environment=environment) as peers:
        await peers.send(start())
        peers.publish(done(CHECK, ok=False, reason="disk: 1.2 GB free"))
        while not (await report(peers)).final:
            pass
    lines = [TextFormatter().format(one) for one in caplog.records if one.name.startswith("modules.taskmanager")]
    assert [" ".join(line.split()[2:]) for line in lines] == [
        "taskmanager upgrade started job=job-u1 attempt=1 version=v1.23.0",
        'taskmanager upgrade ended job=job-u1 attempt=1 code=CheckFailed reason="disk: 1.2 GB free"',
    ]


async def test_failed_inspection_fails_the_module(
    edge: Callable[..., EdgeTaskManager], environment: Environment
) -> None:
    async with alone(edge(), environment=environment) as peers:
        await peers.send(start())
        await peers.receive(RunStep)

    def gone(_: Message) -> ObservedState:
        raise PeerFailedError("the upgrader failed")

    async def restart() -> None:
        async with alone(edge(), environment=environment, ready=False) as peers:
            peers.answer(Inspect, gone)
            await asyncio.sleep(100)

    with pytest.raises(ExceptionGroup) as failure:
        await restart()
    assert failure.group_contains(PeerFailedError)
