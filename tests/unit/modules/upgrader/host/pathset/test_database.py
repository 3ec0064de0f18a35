"""Tests that data survives failures, whether the old version left it clean, in the WAL or in mid-transaction."""

from pathlib import Path

import pytest

from beehive.messages.host import AttemptResult
from modules.upgrader.host.files import Files
from modules.upgrader.host.lock import Holder, take_lock
from modules.upgrader.host.pathset.restore import TEMPORARY
from modules.upgrader.keadm.attempts import run_attempt
from tests.support.fakes.memory_host import NEW, OLD, MemoryHost
from tests.support.fakes.sqlite_data import OWNERS, leave, migrate, stored_value
from tests.support.upgrader.restoring import restore_data

LEFT = [("wal", False), ("delete", True), ("delete", False)]
NAMES = ["rows in the log only", "killed in a transaction", "at rest"]


@pytest.fixture(autouse=True)
def quiet(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("CRITICAL", logger="beehive.tool")


def full(*_: object) -> None:
    """Raise ENOSPC, as a full disk does."""
    raise OSError(28, "No space left on device")


def upgraded(host: MemoryHost) -> AttemptResult:
    host.files.directory(host.layout.etc)
    with take_lock(host.layout.lock, Holder()):
        return run_attempt(host, host.plan())


@pytest.mark.parametrize(("mode", "hot"), LEFT, ids=NAMES)
def test_failed_restore_leaves_the_database_intact(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mode: str, hot: bool
) -> None:
    host = MemoryHost(tmp_path)
    database = host.layout.database
    leave(database, "delete", False)
    migrate(database, "last year")
    host.back_up(OLD)
    leave(database, mode, hot)
    files = Files()
    monkeypatch.setattr(files, "copy", full)
    with pytest.raises(OSError, match="No space"):
        restore_data(files, host.layout, OLD)
    assert stored_value(database) == OWNERS


@pytest.mark.parametrize(("mode", "hot"), LEFT, ids=NAMES)
def test_upgrade_preserves_the_data(tmp_path: Path, mode: str, hot: bool) -> None:
    host = MemoryHost(tmp_path)
    assert host.layout.database
    leave(host.layout.database, mode, hot)
    result = upgraded(host)
    assert (result.step, host.memory.running) == ("Upgrade", NEW), result.reason
    assert stored_value(host.layout.database) == OWNERS


@pytest.mark.parametrize(("mode", "hot"), LEFT, ids=NAMES)
def test_failed_swap_keeps_the_old_version_and_its_data(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mode: str, hot: bool
) -> None:
    """The disk has no space for a copy of the binary or the data. No restore is needed, as nothing was started."""
    host = MemoryHost(tmp_path)
    assert host.layout.database
    leave(host.layout.database, mode, hot)
    copy = host.disk.copy

    def tight(source: Path, target: Path, like: Path | None = None) -> None:
        if target.name in (".edgecore.new", TEMPORARY):
            full()
        copy(source, target, like)

    monkeypatch.setattr(host.disk, "copy", tight)
    result = upgraded(host)
    assert (result.ok, result.code, host.memory.running) == (True, "RolledBack", OLD), result.reason
    assert "No space left on device" in result.reason
    assert stored_value(host.layout.database) == OWNERS
