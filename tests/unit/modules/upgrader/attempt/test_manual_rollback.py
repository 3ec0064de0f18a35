"""Tests requested rollbacks, which revert to the replaced version and its data if they fail."""

import errno
import os
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.manual_rollback import begin_revert
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record
from modules.upgrader.attempt.service_workflow import ServiceWorkflow
from modules.upgrader.attempt.stored import flatten
from modules.upgrader.config import Target
from modules.upgrader.host.backups.backup import load_backup
from modules.upgrader.host.lock import Holder, take_lock
from modules.upgrader.host.pathset.restore import TEMPORARY
from modules.upgrader.keadm.attempts import finish_interrupted, run_attempt
from modules.upgrader.versions import planning
from tests.support.fakes.edge_host import EdgeHost, program
from tests.support.fakes.memory_host import FILE, NEW, OLD, TREE, Killed, MemoryHost
from tests.support.upgrader.keadm import keadm

MONTHS = "three months of data"


@pytest.fixture(autouse=True)
def quiet(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("CRITICAL", logger="beehive.tool")


def upgraded(root: Path, old: str = f"{OLD} good") -> MemoryHost:
    """Return a host that was upgraded long ago. `old` is the backed-up binary, which may no longer start."""
    host = MemoryHost(root)
    host.files.directory(host.layout.etc)
    host.layout.executable.write_text(old)
    host.back_up(OLD)
    host.layout.executable.write_text(f"{NEW} good")
    host.memory.running = NEW
    host.memory.database.write_text(MONTHS)
    return host


def rolled_back(host: MemoryHost) -> AttemptResult:
    with take_lock(host.layout.lock, Holder()):
        finish_interrupted(host)
        return run_attempt(host, planning.rollback(host, "by-hand", NEW, OLD))


def there(host: MemoryHost) -> tuple[str, str, str]:
    """Return the running version, the installed version and the database content."""
    return host.memory.running, host.installed(), host.memory.database.read_text()


def test_rollback_to_a_crashing_version_is_reverted(tmp_path: Path) -> None:
    host = upgraded(tmp_path, f"{OLD} crash")
    result = rolled_back(host)
    assert there(host) == (NEW, NEW, MONTHS)
    assert (result.ok, result.code, result.to_version) == (True, "RolledBack", NEW)
    assert result.reason.startswith(f"{OLD} exited with code 1")


def test_rollback_restores_the_data_from_the_manual_upgrade(tmp_path: Path) -> None:
    """An older backup of the same version has the same binary and configuration, but stale data."""
    host = MemoryHost(tmp_path)
    host.files.directory(host.layout.etc)
    host.back_up(OLD)
    host.memory.database.write_text(MONTHS)
    digest = host.program.digest_of(host.layout.artefact(NEW))
    with take_lock(host.layout.lock, Holder()):
        assert run_attempt(host, planning.manual_upgrade(host, "up", OLD, NEW, digest)).step == "Upgrade"
    assert rolled_back(host).ok
    assert there(host) == (OLD, OLD, MONTHS)


def test_reverted_rollback_is_reported_to_the_user(
    edge: Callable[..., EdgeHost], capsys: pytest.CaptureFixture[str]
) -> None:
    host = edge(program(NEW, manner='echo 9 > "$database"'))
    host.host.services.stop(host.host.service)
    host.install(program(OLD, manner='if [ -e "$state/broken" ]; then echo no luck; exit 5; fi'))
    host.start()
    assert keadm(host, "upgrade", "edge", "--toVersion", NEW, "--force") == 0
    assert host.layout.database
    host.layout.database.with_name("broken").touch()
    assert keadm(host, "rollback", "edge") == 1
    stderr = capsys.readouterr().err
    assert f"edgecore {NEW} is running again. {OLD} exited with code 5" in stderr
    assert host.runs() == NEW
    assert host.layout.database.read_text() == "9\n"
    report = host.report()
    assert (report["event"], report["success"]) == ("Rollback", False)
    assert (report["fromVersion"], report["toVersion"]) == (NEW, OLD)


@pytest.mark.parametrize("target", [FILE, TREE])
def test_binary_is_saved_before_the_service_stops(tmp_path: Path, target: Target) -> None:
    """The binary is by far the largest file, so copying it would lengthen the downtime."""
    host = MemoryHost(tmp_path, target=target)
    host.files.directory(host.layout.etc)
    host.back_up(OLD)
    host.memory.database.write_text(MONTHS)
    host.disk.steps.clear()
    assert run_attempt(host, planning.rollback(host, "by-hand", OLD, OLD)).ok
    steps = host.disk.steps
    down = steps[steps.index("stop edgecore") : steps.index("start edgecore")]
    assert "copy edgecore" in steps
    assert [step for step in down if step.startswith("copy")] == [f"copy {TEMPORARY}"]
    assert load_backup(host.layout, OLD, host.layout.replaced).executable.size > 0
    assert not list(host.layout.backups.glob(".*.new"))


def test_same_version_rollback_prints_where_the_data_was_saved(
    edge: Callable[..., EdgeHost], capsys: pytest.CaptureFixture[str]
) -> None:
    host = edge()
    assert keadm(host, "backup", "edge") == 0
    assert host.layout.database
    host.layout.database.write_text("8")
    back = ("rollback", "edge", "--historical-version", OLD, "--restore-data")
    assert keadm(host, *back, "--dry-run") == 0
    assert f"save {OLD}: 0.0 MB to {host.layout.replaced}" in capsys.readouterr().out
    assert keadm(host, *back) == 0
    there = f"The replaced version and its data are saved in {host.layout.replaced}."
    assert f"edgecore is rolled back: {OLD} → {OLD}. {there}" in capsys.readouterr().out
    assert (host.layout.replaced / host.layout.database.name).read_text() == "8"
    assert host.layout.database.read_text() == "7"


def fail_copies(host, monkeypatch, name, code):
    copy = host.disk.copy

    def failing(source: Path, target: Path, like: Path | None = None) -> None:
        if target.name == name:
            raise OSError(code, os.strerror(code))
        copy(source, target, like)

    monkeypatch.setattr(host.disk, "copy", failing)


@pytest.mark.parametrize(
    ("name", "code"), [("edgecore", errno.EIO), (".edgecore.new", errno.ENOSPC), (TEMPORARY, errno.ENOSPC)]
)
def test_rollback_that_cannot_write_changes_nothing(tmp_path, monkeypatch, name, code) -> None:
    """The disk fails either while saving the current version or while restoring the backup."""
    host = upgraded(tmp_path)
    fail_copies(host, monkeypatch, name, code)
    result = rolled_back(host)
    assert there(host) == (NEW, NEW, MONTHS)
    assert os.strerror(code) in result.reason


def test_lack_of_space_for_the_replaced_version_cancels_a_restore_of_the_data(tmp_path, monkeypatch):
    host = upgraded(tmp_path)
    fail_copies(host, monkeypatch, "edgecore", errno.ENOSPC)
    assert "needs a backup of today's data, but the disk is full" in rolled_back(host).reason
    assert there(host) == (NEW, NEW, MONTHS)


@pytest.mark.parametrize("broken", ["", "v9.9.9 another's"])
def test_rollback_from_a_damaged_installation_succeeds(tmp_path: Path, broken: str) -> None:
    host = upgraded(tmp_path)
    host.layout.executable.write_text(broken or f"{NEW} good")
    if not broken:
        host.memory.database.write_bytes(b"SQLite format 3\0 and no more")
    result = rolled_back(host)
    assert (result.ok, result.reason) == (True, "")
    assert there(host) == (OLD, OLD, "data of the owner")


@pytest.mark.parametrize("there", [NEW, OLD])
@pytest.mark.parametrize("times", [1, 3])
def test_rollback_killed_during_prepare_is_resumed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, there: str, times: int
) -> None:
    host = upgraded(tmp_path)
    host.layout.executable.write_text(f"{there} good")
    host.memory.running = there
    plan = planning.rollback(host, "by-hand", there, OLD)

    def killed(_: ServiceWorkflow) -> None:
        raise Killed

    with monkeypatch.context() as patch:
        patch.setattr(ServiceWorkflow, "_prepare", killed)
        for _ in range(times):
            with pytest.raises(Killed):
                run_attempt(host, plan, undo=True)
    result = run_attempt(host, plan, undo=True)
    assert (result.ok, result.reason, result.to_version) == (True, "", OLD)
    assert (host.memory.running, host.memory.database.read_text()) == (OLD, "data of the owner")


def test_revert_recorded_by_an_older_release_is_resumed(tmp_path: Path) -> None:
    """An older record has no `turned` field, so only its versions show the revert."""
    host = upgraded(tmp_path, f"{OLD} crash")
    host.back_up(NEW)
    record = Record(plan=planning.rollback(host, "by-hand", NEW, OLD), kept=True, phase=Phase.UNDO_STOP)
    fields = flatten(begin_revert(record, f"{OLD} exited with code 1"))
    del fields["order"]["turned"]
    host.layout.executable.write_text(f"{OLD} crash")
    host.memory.database.write_text("touched by it")
    host.files.directory(host.layout.records)
    host.layout.record("by-hand-0").write_bytes(msgspec.json.encode(fields))
    with take_lock(host.layout.lock, Holder()):
        finish_interrupted(host)
    assert there(host) == (NEW, NEW, MONTHS)


def test_replaced_version_is_saved_but_not_a_default_target(tmp_path: Path) -> None:
    """A second rollback, or EdgeCore's own after a failed upgrade, must not move forward to that version."""
    host = upgraded(tmp_path)
    assert rolled_back(host).ok
    assert there(host) == (OLD, OLD, "data of the owner")
    assert planning.matches_latest_backup(host, OLD)
    with pytest.raises(Exception, match="no backup of another version"):
        planning.last_backup(host, OLD)
    database = load_backup(host.layout, NEW).file("database")
    assert database
    assert (host.layout.backup(NEW) / database.name).read_text() == MONTHS
