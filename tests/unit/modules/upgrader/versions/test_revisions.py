"""A rollback job is not skipped as done while the revision that it should remove is installed."""

from types import SimpleNamespace

import pytest

from beehive.errors import RejectedError
from modules.upgrader.versions import steps
from tests.support.upgrader.broker import FIRST, SECOND, Broker


def test_rollback_is_refused_once_the_backup_of_the_earlier_revision_is_gone(tmp_path, monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    host = Broker(tmp_path)
    monkeypatch.setattr(type(host.layout), "takes_revisions", True)
    for module in ("versions.steps", "host.backups.backup_writer"):
        builds = f"modules.upgrader.{module}.installed_builds"
        monkeypatch.setattr(builds, lambda _: {"broker": host.layout.executable.read_text()})
    task = SimpleNamespace(spec=SimpleNamespace(from_backup=True, origin=None))

    def has_work():
        return steps._changes_revision(None, SimpleNamespace(host=host, version=FIRST, task=task))

    host.upgrade(FIRST, "crash")
    assert not has_work()
    host.upgrade(FIRST, "revised")
    assert has_work()
    host.roll_back()
    assert not has_work()
    host.upgrade(FIRST, "revised")
    host.upgrade(SECOND, "crash")
    with pytest.raises(RejectedError, match="has no backup of an earlier revision"):
        has_work()
