"""keadm is killed before each change that it makes to the disk or the service, and then resumed."""

from pathlib import Path

import pytest

from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record, load_record
from modules.upgrader.keadm.attempts import executor_of
from tests.support.fakes.memory_host import NEW, OLD, Killed, MemoryHost

GOOD, CRASHING, MIGRATING = f"{NEW} good", f"{NEW} crash", f"{NEW} migrates"


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    """Disable fsync. Unlike a power cut, killing a process loses nothing that it has written."""
    monkeypatch.setattr("os.fsync", lambda _: None)
    caplog.set_level("CRITICAL", logger="beehive.tool")


def lives(host: MemoryHost, record: Record, kills: list[int], *, reboots: bool) -> AttemptResult:
    """Run one attempt to its end, killing keadm before each step in `kills`, counted from the start of its run."""
    host.disk.steps = []
    pending = list(kills)
    while True:
        host.disk.kill_before = len(host.disk.steps) + pending.pop(0) if pending else -1
        key = "6b1f-0"
        try:
            return executor_of(host, key, load_record(host.layout, key) or record).run()
        except Killed:
            if reboots:
                host.memory.running = ""
                host.memory.boot()


def steps_of(host: MemoryHost) -> int:
    lives(host, host.record(), [], reboots=False)
    return len(host.disk.steps)


def assert_good(host: MemoryHost, result: AttemptResult, new: str) -> None:
    """Check that a complete old or new version is running, and that the result says which."""
    layout = host.layout
    assert layout.config
    assert layout.database
    assert layout.config.read_text() == "kind: EdgeCore\n"
    assert layout.executable.stat().st_mode & 0o777 == 0o750, "the mode of the replaced program is kept"
    assert not list(layout.executable.parent.glob(".*.new")), "nothing half is left beside it"
    if result.step == "Upgrade":
        assert layout.executable.read_text() == new
        assert host.memory.running == NEW
        assert result.to_version == NEW
    else:
        assert (result.ok, result.code) == (True, "RolledBack"), result.reason
        assert layout.executable.read_text() == f"{OLD} good"
        assert host.memory.running == OLD
        assert layout.database.read_text() == "data of the owner"
        assert not layout.saved_database("6b1f-0").exists()


@pytest.mark.parametrize("reboots", [False, True], ids=["killed", "power cut"])
@pytest.mark.parametrize(("new", "ends"), [(GOOD, "Upgrade"), (MIGRATING, "Upgrade"), (CRASHING, "RollBack")])
def test_kill_before_any_step_is_recovered(tmp_path: Path, new: str, ends: str, reboots: bool) -> None:
    count = steps_of(MemoryHost(tmp_path / "measured", new))
    assert count > 30
    for point in range(count):
        host = MemoryHost(tmp_path / f"host-{point}", new)
        result = lives(host, host.record(), [point], reboots=reboots)
        assert result.step == ends, f"killed before step {point} ({host.disk.steps[point:]}): {result}"
        assert_good(host, result, new)
        swaps = host.disk.steps.count("rename edgecore")
        assert swaps == (1 if ends == "Upgrade" else 2), "swapped once, restored once, however it was interrupted"
        assert host.memory.starts.count(NEW) <= (2 if reboots else 1), "never started again but by the host's own boot"


def test_record_is_replaced_before_each_phase(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path)
    lives(host, host.record(), [], reboots=False)
    steps = host.disk.steps
    written = [number for number, step in enumerate(steps) if step == "rename 6b1f-0.json"]
    assert len(written) == 7, "prepare, stop, save, swap, start, verify, and the verdict"
    for after, what in ((1, "stop edgecore"), (3, "rename edgecore"), (4, "start edgecore")):
        assert written[after] < steps.index(what) < written[after + 1]


def test_third_kill_causes_a_rollback(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path)
    result = lives(host, host.record(), [25, 6, 6], reboots=False)
    assert result.code == "RolledBack"
    assert "interrupted 3 times" in result.reason
    assert_good(host, result, GOOD)


@pytest.mark.parametrize("first", [8, 25, 33])
@pytest.mark.parametrize("new", [GOOD, CRASHING])
@pytest.mark.exhaustive
def test_second_kill_during_recovery(tmp_path: Path, first: int, new: str) -> None:
    for second in range(0, 40, 2):
        host = MemoryHost(tmp_path / f"host-{second}", new)
        assert_good(host, lives(host, host.record(), [first, second], reboots=True), new)


def test_finished_attempt_is_never_run_again(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path)
    first = lives(host, host.record(), [], reboots=False)
    before = list(host.memory.starts)
    host.layout.executable.write_text("v9.9.9 somebody else's")
    assert lives(host, host.record(), [], reboots=False) == first
    assert host.memory.starts == before


def test_full_disk_during_the_upgrade_rolls_back(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The record cannot be written before `verify`, so the old version is restored without recording the phases."""
    host = MemoryHost(tmp_path)
    tool = executor_of(host, "6b1f-0", host.record())
    saved = tool.save

    def full() -> None:
        if tool.record.phase.value in ("verify", "undo-stop", "undo-restore", "undo-start", "undo-verify"):
            raise OSError(28, "No space left on device")
        saved()

    monkeypatch.setattr(tool, "save", full)
    result = tool.run()
    assert result.code == "RolledBack"
    assert "No space left on device" in result.reason
    assert_good(host, result, GOOD)


def test_damaged_backup_is_recreated_first(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path, CRASHING)
    lives(host, host.record(), [3], reboots=False)
    host = MemoryHost(tmp_path / "second", CRASHING)
    backup = host.layout.backup(OLD)
    backup.mkdir(parents=True)
    (backup / "manifest.json").write_text("{}")
    result = lives(host, host.record(), [], reboots=False)
    assert_good(host, result, CRASHING)


def test_binary_is_verified_again_before_the_swap(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path)
    record = host.record()
    host.layout.artefact(NEW).write_text(f"{NEW} somebody else's bytes")
    result = lives(host, record, [], reboots=False)
    assert result.code == "RolledBack"
    assert "is not the program that was checked" in result.reason
    assert host.memory.starts == [OLD], "the old version was not even stopped"
    assert host.layout.executable.read_text() == f"{OLD} good"


def test_rollback_removes_a_database_that_did_not_exist(tmp_path: Path) -> None:
    host = MemoryHost(tmp_path, CRASHING, database=None)
    result = lives(host, host.record(), [], reboots=False)
    assert result.code == "RolledBack"
    assert host.layout.database
    assert not host.layout.database.exists()
    assert (host.layout.aside / "rollback-1/var/lib/kubeedge/edgecore.db").exists(), (
        "what the new version wrote is kept for people"
    )


def test_failed_rollback_reports_state_and_remedy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    host = MemoryHost(tmp_path, CRASHING)
    tool = executor_of(host, "6b1f-0", host.record())

    def broken() -> None:
        raise OSError(5, "Input/output error")

    monkeypatch.setitem(tool.workflow.phases, Phase.UNDO_RESTORE, broken)
    result = tool.run()
    assert (result.step, result.ok, result.code) == ("RollBack", False, "RollbackFailed")
    assert "Input/output error" in result.reason
    assert f"on disk: {NEW}" in result.reason
    assert f"keadm rollback edge --historical-version {OLD}" in result.reason
    assert len(result.reason) <= 256
