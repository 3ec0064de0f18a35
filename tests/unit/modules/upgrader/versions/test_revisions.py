"""A rollback job is not skipped as done while the revision that it should remove is installed."""

from types import SimpleNamespace

import pytest

from beehive.errors import RejectedError
from modules.upgrader.attempt.record import all_records
from modules.upgrader.keadm import commands
from modules.upgrader.versions import planning, steps
from tests.support.upgrader.broker import FIRST, SECOND, Broker


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    host = Broker(tmp_path)
    monkeypatch.setattr(type(host.layout), "takes_revisions", True)
    for module in ("versions.planning", "keadm.commands", "host.backups.backup_writer"):
        builds = f"modules.upgrader.{module}.installed_builds"
        monkeypatch.setattr(builds, lambda _: {"broker": host.layout.executable.read_text()})
    return host


def test_rollback_without_a_version_takes_back_the_revision_first(host):
    host.upgrade(SECOND)
    host.upgrade(SECOND, "revised")
    assert planning.last_backup(host, SECOND) == SECOND

    host.roll_back(SECOND)
    assert planning.last_backup(host, SECOND) == FIRST


def test_result_names_the_revisions(host, monkeypatch):
    def printed(result):
        *_, record = all_records(host.layout).values()
        with monkeypatch.context() as patch:
            patch.setattr(host.layout, "packages", ("broker",))
            return commands._describe_change(result, host, record)

    assert printed(host.upgrade(FIRST, "revised")) == f"{FIRST} good → {FIRST} revised"
    assert printed(host.roll_back()) == f"{FIRST} revised → {FIRST} good"


def test_rollback_is_refused_once_the_backup_of_the_earlier_revision_is_gone(host):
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
