"""Tests which data survives a failed rollback and the repair command that follows it."""

import json
import shlex
from pathlib import Path

import pytest

from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.record import Plan
from modules.upgrader.host.backups.backup import load_backup
from modules.upgrader.host.lock import Holder, take_lock
from modules.upgrader.host.pathset.restore import TEMPORARY
from modules.upgrader.keadm.attempts import finish_interrupted, run_attempt
from modules.upgrader.versions import planning
from tests.support.fakes.memory_host import NEW, OLD, MemoryHost

TODAY = "data of today"
BACKUP = "data of the owner"


@pytest.fixture(autouse=True)
def quiet(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setattr("os.fsync", lambda _: None)
    caplog.set_level("CRITICAL", logger="beehive.tool")


@pytest.fixture
def host(tmp_path: Path) -> MemoryHost:
    """Return a host whose data changed after the job's backup, and whose new version crashes on start."""
    host = MemoryHost(tmp_path, f"{NEW} crash")
    host.files.directory(host.layout.etc)
    host.back_up(OLD)
    host.memory.database.write_text(TODAY)
    return host


def run(host: MemoryHost, plan: Plan) -> AttemptResult:
    with take_lock(host.layout.lock, Holder()):
        finish_interrupted(host)
        return run_attempt(host, plan)


def rolled_back(host: MemoryHost, uid: str = "by-hand") -> AttemptResult:
    return run(host, planning.rollback(host, uid, host.installed(), OLD))


def typed(host: MemoryHost, failed: AttemptResult) -> AttemptResult | None:
    """Run the suggested repair command. Return its result, or None if it was a plain service restart."""
    words = shlex.split(failed.reason.partition("to fix: ")[2])
    if words == ["systemctl", "restart", "edgecore"]:
        host.services.stop(host.service)
        host.services.start(host.service)
        return None
    assert words == ["beehive", "keadm", "rollback", "edge", "--historical-version", OLD, "--restore-data"]
    return rolled_back(host)


def no_room(*_: object, **__: object) -> None:
    raise OSError(28, "No space left on device")


def full(host: MemoryHost, patch: pytest.MonkeyPatch, at: str = TEMPORARY) -> None:
    """Make every later copy to a file with this name fail with ENOSPC."""
    copy = host.disk.copy

    def tight(source: Path, target: Path, like: Path | None = None) -> None:
        if target.name == at:
            no_room()
        copy(source, target, like)

    patch.setattr(host.disk, "copy", tight)


def left(host: MemoryHost, monkeypatch: pytest.MonkeyPatch) -> AttemptResult:
    """Run a failing upgrade whose database restore hits a full disk."""
    with monkeypatch.context() as patch:
        full(host, patch)
        result = run(host, host.plan())
    assert not host.layout.upgrade(NEW).exists(), "keadm has tried to free space"
    host.layout.upgrade(NEW).mkdir()
    host.layout.artefact(NEW).write_text(f"{NEW} crash")
    return result


def again(host: MemoryHost, uid: str) -> AttemptResult:
    """Retry the upgrade to the same version manually."""
    digest = host.program.digest_of(host.layout.artefact(NEW))
    return run(host, planning.manual_upgrade(host, uid, OLD, NEW, digest))


def data(host: MemoryHost) -> str:
    return host.memory.database.read_text()


@pytest.mark.parametrize("in_vain", [0, 1])
def test_next_rollback_restores_the_unrestored_copy(
    host: MemoryHost, monkeypatch: pytest.MonkeyPatch, in_vain: int
) -> None:
    """The copy taken when the service stopped is the only one with current data."""
    with monkeypatch.context() as patch:
        full(host, patch)
        failed = run(host, host.plan())
        assert (failed.code, host.memory.running, data(host)) == ("RollbackFailed", OLD, f"data of {NEW}")
        for again in range(in_vain):
            assert rolled_back(host, f"in-vain-{again}").reason
    repaired = typed(host, failed)
    assert repaired
    assert repaired.ok
    assert (host.memory.running, data(host)) == (OLD, TODAY)
    assert not list(host.layout.backups.rglob("*unrestored")), "it has done its duty"


def test_successful_upgrade_supersedes_the_unrestored_copy(host: MemoryHost, monkeypatch: pytest.MonkeyPatch) -> None:
    left(host, monkeypatch)
    host.layout.artefact(NEW).write_text(f"{NEW} good")
    host.memory.database.write_text("data of next month")
    assert again(host, "next").step == "Upgrade"
    assert rolled_back(host).ok
    assert (host.memory.running, data(host)) == (OLD, "data of next month")


def test_successful_rollback_supersedes_the_unrestored_copy(host: MemoryHost, monkeypatch: pytest.MonkeyPatch) -> None:
    left(host, monkeypatch)
    host.memory.database.write_text("data of June")
    assert (again(host, "june").code, data(host)) == ("RolledBack", "data of June")
    host.memory.database.write_text("data of July")
    host.back_up(OLD)
    host.memory.database.write_text("what the owner wants to be rid of")
    assert rolled_back(host).ok
    assert (host.memory.running, data(host)) == (OLD, "data of July")


@pytest.mark.parametrize("at", ["edgecore", ".edgecore.db.next", "the swap"])
def test_early_failure_keeps_the_unrestored_copy(host: MemoryHost, monkeypatch: pytest.MonkeyPatch, at: str) -> None:
    """The disk is still full, so the second attempt never starts the new version."""
    failed = left(host, monkeypatch)
    with monkeypatch.context() as patch:
        full(host, patch, at)
        stop = host.memory.stop
        patch.setattr(host.memory, "stop", lambda one: host.memory.database.write_text("last words") and stop(one))
        if at == "the swap":
            patch.setattr(host.program, "swap", no_room)
        result = again(host, "at-once")
        assert (result.code, result.reason.partition(";")[0]) == ("RolledBack", "No space left on device")
    assert typed(host, failed)
    assert (host.memory.running, data(host)) == (OLD, TODAY)


def test_failed_start_after_restore_suggests_a_restart(host: MemoryHost) -> None:
    """Another rollback would replace the current data with the backup's."""
    host.memory.in_vain = [OLD]
    failed = run(host, host.plan())
    assert (failed.code, host.memory.running) == ("RollbackFailed", "")
    assert failed.reason.endswith("to fix: systemctl restart edgecore")
    assert not list(host.layout.backups.rglob("*unrestored")), "it would be older than the next backup"
    assert typed(host, failed) is None
    assert (host.memory.running, data(host)) == (OLD, TODAY)


def healthy(root: Path, saved: str) -> MemoryHost:
    """Return a running host with a backup of the same version, in which the binary's content is `saved`."""
    host = MemoryHost(root)
    host.files.directory(host.layout.etc)
    host.layout.executable.write_text(saved)
    host.back_up(OLD)
    host.layout.executable.write_text(f"{OLD} good")
    host.memory.database.write_text(TODAY)
    return host


def test_rollback_to_the_same_version_saves_what_it_replaces(tmp_path: Path) -> None:
    host = healthy(tmp_path, f"{OLD} good")
    assert rolled_back(host).ok
    assert (host.memory.running, data(host)) == (OLD, BACKUP)
    kept = load_backup(host.layout, OLD, host.layout.replaced).file("database")
    assert kept
    assert (host.layout.replaced / kept.name).read_text() == TODAY
    assert planning.matches_latest_backup(host, OLD), "it is offered to nobody"


def test_failed_rollback_to_the_same_version_is_reverted(tmp_path: Path) -> None:
    host = healthy(tmp_path, f"{OLD} crash")
    result = rolled_back(host)
    assert (host.memory.running, data(host)) == (OLD, TODAY)
    assert host.layout.executable.read_text() == f"{OLD} good"
    assert (result.ok, result.code) == (True, "RolledBack")
    assert result.reason.startswith(f"{OLD} exited with code 1")
    assert not json.loads(host.layout.report.read_text())["success"]
