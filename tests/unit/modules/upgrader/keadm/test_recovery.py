"""Tests `keadm recover` on simulated hosts that lose power during an attempt or during recovery itself."""

import json
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from beehive.messages.host import AttemptResult
from modules.upgrader.attempt import executor
from modules.upgrader.attempt.executor import Executor
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record, load_record, open_records, save_record
from modules.upgrader.attempt.request import read_request
from modules.upgrader.attempt.service_workflow import ServiceWorkflow
from modules.upgrader.host.lock import Holder, take_lock
from modules.upgrader.host.services.service import Service
from modules.upgrader.keadm import main
from modules.upgrader.keadm.attempts import executor_of, finish
from modules.upgrader.keadm.recovery import Trigger, at_boot, trigger
from modules.upgrader.kinds.table import workflow_of
from modules.upgrader.versions import planning
from tests.support.fakes.edge_host import EdgeHost
from tests.support.fakes.memory_host import NEW, OLD, Killed, MemoryHost
from tests.support.upgrader.recovery import KEY, given_up, run

GOOD, CRASHING = f"{NEW} good", f"{NEW} crash"
UNIT = "beehive-tool@6b1f-0"


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    """Skip fsync and silence the log. The tests in `tests/e2e/hosts` cover the loss of unsynced data."""
    monkeypatch.setattr("os.fsync", lambda _: None)
    caplog.set_level("CRITICAL", logger="beehive.tool")


def cut(host: MemoryHost, step: int) -> bool:
    """Run keadm until a simulated power loss before this step. Return False if it finished first."""
    host.files.directory(host.layout.etc)
    host.disk.kill_before = len(host.disk.steps) + step
    try:
        finish(host, executor_of(host, KEY, load_record(host.layout, KEY) or host.record()))
    except Killed:
        return True
    return False


def boot(host: MemoryHost, cut_at: int = -1) -> None:
    """Run boot recovery and start the service. If recovery is interrupted at `cut_at`, boot again."""
    host.memory.running = ""
    host.disk.kill_before = len(host.disk.steps) + cut_at if cut_at >= 0 else -1
    try:
        at_boot(host)
    except Killed:
        boot(host)
        return
    host.disk.kill_before = -1
    host.memory.boot()


def run_to_end(host: MemoryHost) -> AttemptResult | None:
    """Run keadm if recovery queued it, and return the attempt's result, or None if there is no attempt."""
    record = load_record(host.layout, KEY)
    if record is None:
        return None
    if record.result is None:
        assert host.memory.launched[-1:] == [UNIT], "somebody is left to act"
        return finish(host, executor_of(host, KEY, record))
    return record.result


def assert_good(host: MemoryHost, result: AttemptResult | None, new: str) -> None:
    text = host.layout.executable.read_text()
    assert text == (new if result and result.step == "Upgrade" else f"{OLD} good")
    assert host.memory.running == text.split()[0]
    assert host.layout.database
    if not (result and result.step == "Upgrade"):
        assert host.layout.database.read_text() == "data of the owner"
    if result:
        assert result.ok, result
        assert json.loads(host.layout.report.read_text())["success"], "the report is there, whenever the power went"
    assert not open_records(host.layout)
    places = (host.layout.executable.parent, host.layout.records, host.layout.etc, host.layout.backups)
    assert not [left for place in places if place.is_dir() for left in place.glob(".*.new")]


@pytest.mark.parametrize("new", [GOOD, CRASHING])
def test_power_loss_at_any_step_ends_on_a_working_version(tmp_path: Path, new: str) -> None:
    step, went_on = 0, True
    while went_on:
        host = MemoryHost(tmp_path / f"host-{step}", new)
        went_on = cut(host, step)
        boot(host)
        assert_good(host, run_to_end(host), new)
        step += 3
    assert step > 60


@pytest.mark.parametrize("phase_at", [55, 85])
def test_power_loss_during_recovery_is_recovered(tmp_path: Path, phase_at: int) -> None:
    for again in range(0, 24, 4):
        host = MemoryHost(tmp_path / f"host-{again}", CRASHING)
        assert cut(host, phase_at)
        boot(host, cut_at=again)
        assert_good(host, run_to_end(host), CRASHING)


class Stopping(Executor):
    """An executor that simulates a power loss as soon as the record enters a given phase."""

    phase = Phase.SWAP

    def save(self) -> None:
        super().save()
        if self.record.phase is self.phase:
            raise Killed


def stopped_at(host: MemoryHost, phase: Phase, **more: object) -> Record:
    """Leave the host as after a power loss in this phase, and return the record."""
    host.files.directory(host.layout.etc)
    tool = Stopping(host, KEY, host.record(), workflow_of)
    tool.phase = phase
    with pytest.raises(Killed):
        tool.run()
    host.memory.running = ""
    record = msgspec.structs.replace(tool.record, **more)
    save_record(host.files, host.layout, KEY, record)
    return record


def test_boot_finishes_the_swap_without_starting_the_service(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path, GOOD)
    before = stopped_at(host, Phase.SWAP)
    host.memory.starts.clear()
    at_boot(host)
    record = load_record(host.layout, KEY)
    assert record
    assert (record.phase, record.boots, record.starts) == (Phase.START, 1, before.starts)
    assert host.layout.executable.read_text() == GOOD
    assert host.memory.starts == [], "starting it is its own boot's"
    assert host.memory.launched == [UNIT]


def test_third_boot_rolls_back_with_a_reason(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path, GOOD)
    stopped_at(host, Phase.VERIFY, boots=1)
    boot(host)
    record = load_record(host.layout, KEY)
    assert record
    assert record.phase is Phase.START, "a second boot still trusts the new version"
    boot(host)
    assert host.memory.running == OLD, "the old version is there before the target starts"
    result = run_to_end(host)
    assert result
    assert result.reason == "this host booted 3 times without a result, last in start"
    assert_good(host, result, GOOD)


def full(*_: object) -> None:
    raise OSError(28, "No space left on device")


def test_boot_restores_the_data_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The old binary is already restored, and would otherwise start on the new version's data."""
    host = MemoryHost(tmp_path, CRASHING)
    assert stopped_at(host, Phase.UNDO_RESTORE).starts == 1
    host.layout.executable.write_text(f"{OLD} good")
    assert host.memory.database.read_text() == f"data of {NEW}"
    with monkeypatch.context() as patch:
        patch.setattr(executor, "save_record", full)
        boot(host)
    assert (host.memory.running, host.memory.database.read_text()) == (OLD, "data of the owner")
    assert_good(host, run_to_end(host), CRASHING)


def test_error_in_one_attempt_does_not_block_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    host = MemoryHost(tmp_path, GOOD)
    before = stopped_at(host, Phase.SWAP)
    save_record(host.files, host.layout, "6a-0", msgspec.structs.replace(before, number=0))
    look = ServiceWorkflow._observe

    def broken(tool: ServiceWorkflow, **options):
        if tool.attempt.key == "6a-0":
            raise OSError(5, "Input/output error")
        return look(tool, **options)

    monkeypatch.setattr(ServiceWorkflow, "_observe", broken)
    assert at_boot(host) == 1
    assert "Input/output error; keadm will retry" in capsys.readouterr().err
    assert host.layout.executable.read_text() == GOOD


class Panic(BaseException):
    """A simulated crash of the whole host."""


@pytest.mark.parametrize("there", [NEW, OLD])
def test_third_boot_reverts_a_rollback_that_crashes_the_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, there: str
) -> None:
    host = MemoryHost(tmp_path)
    host.files.directory(host.layout.etc)
    host.layout.executable.write_text(f"{OLD} panics")
    host.back_up(OLD)
    host.layout.executable.write_text(f"{there} good")
    host.memory.database.write_text("three months of data")
    start = host.memory.boot

    def panic() -> None:
        if host.layout.executable.read_text().endswith("panics"):
            raise Panic
        start()

    monkeypatch.setattr(host.memory, "boot", panic)
    with pytest.raises(Panic):
        finish(host, executor_of(host, KEY, Record(plan=planning.rollback(host, "6b1f", there, OLD))))
    for _ in range(2):
        with pytest.raises(Panic):
            boot(host)
    boot(host)
    assert host.memory.running == there
    result = run_to_end(host)
    assert result
    assert (result.ok, result.to_version) == (True, there)
    assert result.reason == "this host booted 3 times without a result, last in undo-start"
    assert host.memory.database.read_text() == "three months of data"


def test_boot_removes_a_stale_lock_file(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path)
    host.files.directory(host.layout.etc)
    host.layout.lock.write_text("{}")
    assert at_boot(host) == 0
    assert not host.layout.lock.exists()
    assert host.memory.launched == []


def test_boot_writes_nothing_on_an_untouched_host(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path)
    host.disk.steps.clear()
    assert at_boot(host) == 0
    assert host.disk.steps == []


def test_boot_leaves_the_record_alone_while_the_host_is_locked(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    host = MemoryHost(tmp_path, GOOD)
    before = stopped_at(host, Phase.SWAP)
    with take_lock(host.layout.lock, Holder(job="north", step="Upgrade")):
        assert at_boot(host) == 1
    assert "Another operation is running on this host: job north" in capsys.readouterr().err
    assert load_record(host.layout, KEY) == before


def test_boot_writes_a_missing_request(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path, GOOD)
    stopped_at(host, Phase.SWAP)
    at_boot(host)
    request, config = read_request(host.layout.request("6b1f-0"))
    assert (request.uid, request.attempt, request.from_version, request.to_version) == ("6b1f", 0, OLD, NEW)
    assert config == host.config


@pytest.mark.parametrize(
    ("environment", "marked", "why"),
    [
        ({}, False, Trigger.MANUAL),
        ({}, True, Trigger.MANUAL),
        ({"RUNTIME_DIRECTORY": "here"}, False, Trigger.BOOT),
        ({"RUNTIME_DIRECTORY": "here"}, True, Trigger.TOOL_FAILED),
        ({"RUNTIME_DIRECTORY": "here", "MONITOR_UNIT": "beehive-tool@x-0.service"}, False, Trigger.TOOL_FAILED),
    ],
)
def test_occasion_is_detected_from_the_environment(
    tmp_path: Path, environment: dict[str, str], marked: bool, why: Trigger
) -> None:
    if "RUNTIME_DIRECTORY" in environment:
        environment = environment | {"RUNTIME_DIRECTORY": str(tmp_path)}
    if marked:
        (tmp_path / "recovered").touch()
    assert trigger(environment) is why


Make = Callable[..., EdgeHost]


def test_manual_recover_succeeds_on_an_idle_host(edge: Make) -> None:
    host = edge(soak=0.1)
    assert run(host) == 0
    assert host.runs() == OLD


@pytest.fixture
def called_by_systemd(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("RUNTIME_DIRECTORY", str(tmp_path))
    monkeypatch.setenv("MONITOR_UNIT", "beehive-tool@6b1f-0.service")


@pytest.mark.usefixtures("called_by_systemd")
def test_failed_keadm_unit_triggers_a_rollback(edge: Make, tmp_path: Path) -> None:
    host = edge(soak=0.1)
    given_up(host, tmp_path)
    assert run(host) == 0
    record = load_record(host.layout, KEY)
    assert record
    assert record.result
    assert record.result.reason == "keadm exited repeatedly without a result"
    assert host.runs() == OLD
    assert host.report()["success"]


def test_first_run_with_an_active_service_is_not_treated_as_boot(
    edge: Make, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Before version 251, systemd does not name the failed unit, and Beehive may have been installed after the boot."""
    monkeypatch.setenv("RUNTIME_DIRECTORY", str(tmp_path))
    host = edge(soak=0.1)
    given_up(host, tmp_path)
    assert run(host) == 0
    record = load_record(host.layout, KEY)
    assert record
    assert record.result
    assert host.runs() == OLD


@pytest.mark.usefixtures("called_by_systemd")
def test_no_rollback_while_systemd_restarts_keadm(edge: Make, tmp_path: Path) -> None:
    """From version 254 on, systemd triggers recovery after every failure. One kill must not cause a rollback."""
    host = edge(soak=0.1)
    plan = given_up(host, tmp_path)
    unit = host.host.tool_unit(plan.uid, plan.attempt)
    host.host.services.start(Service(unit.name, ("/bin/sleep", "60")))
    assert run(host) == 0
    record = load_record(host.layout, KEY)
    assert record
    assert (record.result, record.phase) == (None, Phase.VERIFY)


def test_invalid_settings_do_not_stop_recovery(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    host = edge()
    place = host.root / "edge.yaml"
    place.write_text("upgrader: [")
    assert main(["recover", "edge", "--settings", str(place), "--root", str(host.root)]) == 0
    assert "edge.yaml" in capsys.readouterr().err
    assert main(["backup", "edge", "--settings", str(place), "--root", str(host.root)]) == 78


def test_boot_recovery_leaves_the_temporary_files_of_a_running_keadm(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path)
    partial = host.layout.executable.with_name(".edgecore.new")
    partial.write_text("being written")
    with take_lock(host.layout.lock, Holder()):
        at_boot(host)
        assert partial.exists()
    at_boot(host)
    assert not partial.exists()
