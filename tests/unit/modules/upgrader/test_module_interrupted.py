"""Tests the upgrader when the agent, keadm or its supervisor dies, and when steps wait or are cancelled."""

import os
import signal
from pathlib import Path

import anyio
import anyio.to_thread
import msgspec
import pytest

from beehive.errors import UnavailableError
from beehive.messages.host import ConfirmationGiven, StepDone, StopStep, WatchStep
from modules.upgrader.attempt import confirmation
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record, save_record
from modules.upgrader.host import process_supervisor
from modules.upgrader.host.lock import Holder, take_lock
from modules.upgrader.host.services.service import Service
from modules.upgrader.versions import planning
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost, program
from tests.support.fakes.peers import alone
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.driver import UID, Make, done, look, run_step, upgrader


async def test_restarted_agent_waits_for_the_running_keadm(edge: Make) -> None:
    host = edge(soak=1.5)
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "Check")).ok
        await peers.send(run_step("Upgrade"))
        await anyio.to_thread.run_sync(wait_until, lambda: host.starts() == [OLD, NEW], "the new version's start")
    async with alone(upgrader(host)) as peers:
        evidence = await look(peers)
        assert evidence.unit_runs
        assert evidence.verdict is None
        assert evidence.busy_with == "", "it is this attempt itself that holds the host"
        await peers.send(WatchStep(job="north", uid=UID, attempt=0, step="Upgrade", spec=run_step("Upgrade").spec))
        assert (await peers.receive(StepDone, 60)).ok
    assert host.starts() == [OLD, NEW]


async def test_agent_restarts_keadm_if_its_supervisor_died_too(edge: Make) -> None:
    host = edge(soak=1.5)
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "Check")).ok
        await peers.send(run_step("Upgrade"))
        await anyio.to_thread.run_sync(wait_until, lambda: host.starts() == [OLD, NEW], "the new version's start")
        unit = host.host.tool_unit(UID, 0)
        pid = host.host.services.status(unit).pid
        parent = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
        for one in (parent, pid):
            os.kill(one, signal.SIGKILL)
        assert (await peers.receive(StepDone, 60)).ok
    assert host.starts() == [OLD, NEW], "somebody is left to act, and nothing is doubled"


def kill_with_its_keeper(host: EdgeHost) -> None:
    """Kill the next keadm process together with the supervisor that would restart it."""
    unit = host.host.tool_unit(UID, 0)
    wait_until(lambda: host.host.services.status(unit).active, "the next tool", 30)
    pid = host.host.services.status(unit).pid
    parent = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
    for one in (parent, pid):
        os.kill(one, signal.SIGKILL)
    wait_until(lambda: not process_supervisor.start_ticks(pid), "its end")


async def test_repeatedly_killed_keadm_triggers_a_rollback(edge: Make) -> None:
    """A host must not be left on an unverified version."""
    host = edge(soak=4.0)
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "Check")).ok
        await peers.send(run_step("Upgrade"))
        await anyio.to_thread.run_sync(wait_until, lambda: host.starts() == [OLD, NEW], "the new version's start", 30)
        for _ in range(3):
            await anyio.to_thread.run_sync(kill_with_its_keeper, host)
        ended = await peers.receive(StepDone, 60)
        assert (ended.ok, ended.code, ended.to_version) == (False, "RolledBack", OLD)
    assert host.layout.executable.read_bytes() == program(OLD)
    assert host.runs() == OLD
    assert host.starts() == [OLD, NEW, OLD]


async def test_keadm_that_cannot_roll_back_suggests_recover(edge: Make, tmp_path: Path) -> None:
    """A shell command that always fails stands in for keadm, and the attempt already has a record."""
    host = edge()
    record = Record(plan=planning.manual_upgrade(host.host, UID, OLD, NEW, "0" * 64), phase=Phase.VERIFY)
    save_record(host.host.files, host.layout, f"{UID}-0", record)
    asked = tmp_path / "asked"
    tool = ("/bin/sh", "-c", f'cat "$5" >> {asked}; echo >> {asked}; exit 1', "tool")
    async with alone(upgrader(host, tool=tool)) as peers:
        await peers.send(run_step("Upgrade"))
        ended = await peers.receive(StepDone, 60)
    assert (ended.ok, ended.code) == (False, "RollbackFailed")
    assert "keadm exited with code 1" in ended.reason
    assert ended.reason.endswith(f"runs: {OLD}; on disk: {OLD}; to fix: beehive keadm recover edge")
    undone = [msgspec.json.decode(line)["undo"] for line in asked.read_text().splitlines()]
    assert undone == [False] * 3 + [True] * 3


async def test_agent_waits_for_recovery_of_the_same_attempt(edge: Make) -> None:
    """Recovery holds the host lock, so the agent's keadm exits as busy, but the step must not fail."""
    host = edge(soak=0.1)
    unit = host.host.tool_unit(UID, 0)
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "Check")).ok
        with take_lock(host.layout.lock, Holder(job="north", uid=UID, attempt=0, step="Recover")):
            await peers.send(run_step("Upgrade"))
            turned_away = lambda: host.host.services.status(unit).exit_code == 3  # noqa: E731
            await anyio.to_thread.run_sync(wait_until, turned_away, "the tool is turned away")
            with pytest.raises(AssertionError):
                await peers.receive(StepDone, 1.5)
        assert (await peers.receive(StepDone, 60)).ok
    assert host.starts() == [OLD, NEW]


async def test_keadm_that_cannot_run_changes_nothing(edge: Make) -> None:
    host = edge()
    async with alone(upgrader(host, tool=("/bin/false",))) as peers:
        assert (await done(peers, "Check")).ok
        failed = await done(peers, "Upgrade")
        assert (failed.ok, failed.code) == (False, "RolledBack")
        assert "keadm exited with code 1" in failed.reason
        assert (await done(peers, "RollBack")).reason == "nothing was changed"
    assert host.starts() == [OLD]


@pytest.mark.parametrize(("failures", "good"), [(2, True), (9, False)])
async def test_failed_unit_start_is_retried(
    edge: Make, failures: int, good: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = edge()
    module = upgrader(host)
    services, left = module._hosts.get().services, [failures]
    begin = services.start

    def start(service: Service) -> None:
        if left[0]:
            left[0] -= 1
            raise UnavailableError("its supervisor failed")
        begin(service)

    monkeypatch.setattr(services, "start", start)
    async with alone(module) as peers:
        assert (await done(peers, "Check")).ok
        ended = await done(peers, "Upgrade")
        assert ended.ok is good
        if not good:
            assert (ended.code, ended.reason) == ("RolledBack", "keadm could not be started: its supervisor failed")
    assert host.starts() == ([OLD, NEW] if good else [OLD])


async def test_rollback_without_a_record_restores_a_broken_binary(edge: Make) -> None:
    """The installed binary matches neither the old nor the new version, so the backup is restored."""
    host = edge()
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "BackUp")).ok
        host.host.services.stop(host.host.service)
        host.layout.executable.write_bytes(program(OLD)[:100])
        evidence = await look(peers)
        assert not evidence.complete
        assert not evidence.healthy
        back = await done(peers, "RollBack")
        assert (back.ok, back.code) == (True, "RolledBack")
    assert host.layout.executable.read_bytes() == program(OLD)
    assert host.runs() == OLD


async def test_upgrade_with_a_modified_staged_binary_changes_nothing(edge: Make) -> None:
    host = edge()
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "Check")).ok
        host.layout.artefact(NEW).write_bytes(b"tampered")
        failed = await done(peers, "Upgrade")
        assert (failed.ok, failed.code) == (False, "RolledBack")
        assert "the staged program is missing or damaged" in failed.reason
    assert host.starts() == [OLD]


# ---- Concurrency and cancellation -----------------------------------------------------------------------------------


async def test_one_step_runs_at_a_time_and_requests_are_answered(edge: Make) -> None:
    host = edge()
    async with alone(upgrader(host)) as peers:
        await peers.send(run_step("WaitingConfirmation", require_confirmation=True))
        await peers.send(run_step("WaitingConfirmation", require_confirmation=True))
        assert (await look(peers)).installed == OLD
        busy = await done(peers, "Check", uid="another")
        assert (busy.code, busy.reason) == ("Busy", "job north, attempt 0, step WaitingConfirmation")
        waiting = confirmation.load_waiting(host.layout)
        assert waiting
        confirmation.save_decision(host.host.files, host.layout, waiting, confirmed=True)
        assert (await peers.receive(ConfirmationGiven)).confirmed
        assert (await peers.receive(StepDone)).ok
        assert len(peers.all_of(StepDone)) == 2, "the same step said twice is one step"


async def test_rejection_is_final(edge: Make) -> None:
    host = edge()
    async with alone(upgrader(host)) as peers:
        await peers.send(run_step("WaitingConfirmation", require_confirmation=True))
        await look(peers)
        waiting = confirmation.load_waiting(host.layout)
        assert waiting
        confirmation.save_decision(
            host.host.files, host.layout, waiting, confirmed=False, reason="shift \x1b[31mhas begun"
        )
        confirmation.save_decision(host.host.files, host.layout, waiting, confirmed=True)
        given = await peers.receive(ConfirmationGiven)
        assert (given.confirmed, given.reason) == (False, "shift has begun")
        ended = await peers.receive(StepDone)
        assert (ended.ok, ended.code, ended.reason) == (False, "Rejected", "shift has begun")
    assert confirmation.load_waiting(host.layout) is None


async def test_confirmation_wait_survives_a_restart(edge: Make) -> None:
    host = edge()
    async with alone(upgrader(host)) as peers:
        await peers.send(run_step("WaitingConfirmation", require_confirmation=True))
        await look(peers)
    first = confirmation.load_waiting(host.layout)
    assert first
    assert peers.all_of(StepDone) == [], "an agent that ends has not decided for the owner"
    async with alone(upgrader(host)) as peers:
        await peers.send(run_step("WaitingConfirmation", require_confirmation=True))
        await look(peers)
        assert confirmation.load_waiting(host.layout) == first
        confirmation.save_decision(host.host.files, host.layout, first, confirmed=True)
        assert (await peers.receive(StepDone)).ok
    assert confirmation.load_waiting(host.layout) is None


async def test_stop_cancels_a_wait_but_not_an_upgrade(edge: Make) -> None:
    host = edge(soak=1.0)
    async with alone(upgrader(host)) as peers:
        await peers.send(run_step("WaitingConfirmation", require_confirmation=True))
        await peers.send(StopStep(uid="another", attempt=0))
        await look(peers)
        assert peers.all_of(StepDone) == [], "another attempt's cancel is not ours"
        await peers.send(StopStep(uid=UID, attempt=0))
        assert (await peers.receive(StepDone)).code == "Aborted"
        assert confirmation.load_waiting(host.layout) is None, "nobody is asked for a yes to what was called off"
        assert (await done(peers, "Check")).ok
        await peers.send(run_step("Upgrade"))
        await peers.send(StopStep(uid=UID, attempt=0))
        assert (await peers.receive(StepDone, 60)).ok
    assert host.starts() == [OLD, NEW]


async def test_rollback_waits_for_the_running_upgrade(edge: Make) -> None:
    host = edge(soak=1.0)
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "Check")).ok
        await peers.send(run_step("Upgrade"))
        await peers.send(run_step("RollBack"))
        first, second = await peers.receive(StepDone, 60), await peers.receive(StepDone, 60)
        assert (first.step, first.ok) == ("Upgrade", True)
        assert (second.step, second.ok, second.to_version) == ("RollBack", True, NEW), "what the tool said stands"
    assert host.starts() == [OLD, NEW]


async def test_started_upgrade_waits_for_the_lock(edge: Make) -> None:
    """Reporting Busy would wrongly imply that nothing was changed."""
    host = edge(soak=4.0)
    async with alone(upgrader(host)) as peers:
        assert (await done(peers, "Check")).ok
        await peers.send(run_step("Upgrade"))
        await anyio.to_thread.run_sync(wait_until, lambda: host.starts() == [OLD, NEW], "the new version's start", 30)
        await anyio.to_thread.run_sync(kill_with_its_keeper, host)
        with take_lock(host.layout.lock, Holder(step="Upgrade", pid=7)):
            turned_away = lambda: host.host.services.status(host.host.tool_unit(UID, 0)).exit_code == 3  # noqa: E731
            await anyio.to_thread.run_sync(wait_until, turned_away, "the tool is turned away", 30)
            with pytest.raises(AssertionError):
                await peers.receive(StepDone, 1.5)
        assert (await peers.receive(StepDone, 60)).ok
    assert host.starts() == [OLD, NEW]


async def test_rollback_waits_for_the_lock(edge: Make) -> None:
    host = edge()
    async with alone(upgrader(host)) as peers:
        with take_lock(host.layout.lock, Holder(job="", step="Upgrade")):
            await peers.send(run_step("RollBack"))
            await look(peers)
            assert peers.all_of(StepDone) == [], "busy is no failed rollback"
        back = await peers.receive(StepDone)
        assert (back.ok, back.code, back.reason) == (True, "RolledBack", "nothing was changed")
    assert host.starts() == [OLD]
