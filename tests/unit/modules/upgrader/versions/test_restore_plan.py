"""A restore is planned against the target's settings and the host's directories as they are at that time."""

import contextlib
import os
import sqlite3

import pytest

from beehive.errors import RejectedError
from modules.upgrader.host.files import Files
from modules.upgrader.keadm import dry_run
from tests.support.upgrader.broker import FIRST, SECOND, Broker, last_notes, put
from tests.support.upgrader.migrations import migrating

DATA, SPOOL, CONFIG = "/var/lib/broker", "/srv/spool", "/etc/broker/broker.conf"
ALL = {"database": DATA, "files": (f"{SPOOL}/*",), "config": CONFIG}


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)


class Paths:
    """A file in each place that `ALL` names."""

    def __init__(self, root):
        self.root = root
        self.files = {name: root / name[1:] for name in (f"{DATA}/queue", f"{DATA}/logs/1", f"{SPOOL}/1", CONFIG)}
        self.write("old")

    def write(self, content):
        for path in self.files.values():
            put(path, content)

    def restored(self):
        return {name for name, path in self.files.items() if path.read_text() == "old"}

    def move_spool(self):
        (self.root / SPOOL[1:]).rename(self.root / "srv/moved")
        (self.root / SPOOL[1:]).symlink_to("moved")


@pytest.fixture
def paths(tmp_path):
    return Paths(tmp_path)


@pytest.fixture
def upgraded(tmp_path, paths):
    host = Broker(tmp_path, **ALL)
    with migrating(lambda: paths.write("new")):
        assert host.upgrade().ok
    return host


@pytest.mark.usefixtures("upgraded")
@pytest.mark.parametrize(
    ("changed", "left", "named"),
    [
        ({"database": ""}, {f"{DATA}/queue", f"{DATA}/logs/1"}, DATA),
        ({"database": f"{DATA}/queue"}, {f"{DATA}/logs/1"}, DATA),
        ({"files": ()}, {f"{SPOOL}/1"}, f"{SPOOL}/1"),
        ({"config": ""}, {CONFIG}, CONFIG),
    ],
)
def test_path_that_the_target_no_longer_names_is_left(tmp_path, paths, changed, left, named):
    host = Broker(tmp_path, **ALL | changed)
    remark = f"no longer part of the target, so not restored: {named}"
    assert f"warning: {remark}" in dry_run.rollback(host, FIRST)
    assert host.roll_back().ok
    assert paths.restored() == paths.files.keys() - left
    assert remark in last_notes(host)


@pytest.mark.usefixtures("upgraded")
def test_path_that_another_setting_names_now_is_restored(tmp_path, paths):
    host = Broker(tmp_path, files=(DATA, SPOOL), config="/etc/broker")
    assert host.roll_back().ok
    assert paths.restored() == paths.files.keys()


def test_directory_above_a_path_that_is_still_named_returns_with_its_mode(tmp_path):
    log = put(tmp_path / DATA[1:] / "logs/1", "old")
    log.parent.chmod(0o751)
    assert Broker(tmp_path, database=DATA).upgrade().ok
    log.unlink()
    log.parent.rmdir()
    assert Broker(tmp_path, database=f"{DATA}/logs/1").roll_back().ok
    assert (log.read_text(), log.parent.stat().st_mode & 0o777) == ("old", 0o751)


def test_former_program_and_unit_of_the_target_are_left(tmp_path):
    unit = put(tmp_path / "etc/systemd/system/broker.service", "old")
    assert Broker(tmp_path).upgrade().ok
    former = put(tmp_path / "usr/bin/broker", "another program")
    put(unit, "another unit")
    put(tmp_path / "opt/broker", f"{SECOND} good")
    host = Broker(tmp_path, executable="/opt/broker", service="queue")
    assert host.roll_back().ok
    assert (host.memory.running, former.read_text(), unit.read_text()) == (FIRST, "another program", "another unit")


def test_file_to_which_the_program_has_been_linked_since_is_left(tmp_path):
    host = Broker(tmp_path)
    assert host.upgrade().ok
    other = host.layout.executable.rename(tmp_path / "usr/bin/broker-next")
    host.layout.executable.symlink_to(other.name)
    host = Broker(tmp_path)
    assert host.roll_back().ok
    assert (host.memory.running, other.read_text()) == (FIRST, f"{SECOND} good")
    assert sorted(os.listdir(other.parent)) == ["broker", "broker-next"]


def test_healthy_version_is_not_stopped_for_a_rollback_that_would_be_incomplete(upgraded, paths):
    paths.move_spool()
    with pytest.raises(RejectedError, match=f"{SPOOL} leads to /srv/moved"):
        dry_run.rollback(upgraded, FIRST)
    assert f"{SPOOL} leads to /srv/moved" in upgraded.roll_back().reason
    assert (upgraded.memory.starts, paths.restored()) == ([FIRST, SECOND], set())


@pytest.mark.parametrize("moment", ["while the release is down", "during the stop"])
def test_requested_rollback_restores_all_but_a_refused_path(upgraded, paths, moment):
    if moment == "during the stop":
        upgraded.memory.on_stop = paths.move_spool
    else:
        upgraded.memory.running = ""
        paths.move_spool()
        assert f"warning: the rollback will be incomplete: {SPOOL} leads to" in dry_run.rollback(upgraded, FIRST)[0]
    result = upgraded.roll_back()
    assert (result.code, upgraded.memory.running) == ("RollbackFailed", FIRST)
    assert f"{SPOOL} leads to /srv/moved" in result.reason
    assert paths.restored() == paths.files.keys() - {f"{SPOOL}/1"}


def test_moved_parent_does_not_stop_the_restore_of_the_other_paths(tmp_path, paths):
    host = Broker(tmp_path, **ALL)
    host.memory.on_crash = lambda: (paths.write("new"), paths.move_spool())
    assert host.upgrade(SECOND, "crash").code == "RollbackFailed"
    assert (host.memory.running, paths.restored()) == (FIRST, paths.files.keys() - {f"{SPOOL}/1"})


def test_parent_that_has_become_a_loop_does_not_stop_the_restore_of_the_other_paths(tmp_path, paths):
    def damage():
        paths.write("new")
        (tmp_path / SPOOL[1:]).rename(tmp_path / "srv/moved")
        (tmp_path / SPOOL[1:]).symlink_to("spool")

    host = Broker(tmp_path, **ALL)
    host.memory.on_crash = damage
    assert f"{SPOOL} cannot be reached" in host.upgrade(SECOND, "crash").reason
    assert (host.memory.running, paths.files[CONFIG].read_text()) == (FIRST, "old")


def test_moved_parent_of_a_path_that_is_no_longer_named_refuses_nothing(tmp_path, upgraded, paths):
    paths.move_spool()
    assert Broker(tmp_path, **ALL | {"files": ()}).roll_back().ok


def test_program_returns_to_a_directory_that_root_has_moved(tmp_path):
    assert Broker(tmp_path, executable="/opt/app/broker").upgrade().ok
    (tmp_path / "opt/app").rename(tmp_path / "opt/moved")
    (tmp_path / "opt/app").symlink_to("moved")
    host = Broker(tmp_path, executable="/opt/app/broker")
    assert (host.roll_back().ok, host.memory.running) == (True, FIRST)


def test_path_that_cannot_be_written_does_not_stop_the_others(tmp_path, paths):
    class FailingDisk(Files):
        def rename(self, source, target):
            if target.name == "broker.conf":
                raise OSError(5, "Input/output error", str(target))
            super().rename(source, target)

    host = Broker(tmp_path, **ALL)
    host.memory.on_crash = lambda: (paths.write("new"), setattr(host.files, "__class__", FailingDisk))
    result = host.upgrade(SECOND, "crash")
    assert (result.code, paths.restored()) == ("RollbackFailed", paths.files.keys() - {CONFIG})
    assert "Input/output error" in result.reason


def test_program_that_has_become_a_pipe_is_replaced(tmp_path):
    host = Broker(tmp_path)
    host.memory.on_crash = lambda: (host.layout.executable.unlink(), os.mkfifo(host.layout.executable))
    assert (host.upgrade(SECOND, "crash").code, host.memory.running) == ("RolledBack", FIRST)


@pytest.mark.parametrize(
    "schema",
    [
        "CREATE TABLE rows (name TEXT); CREATE INDEX by_name ON rows (name COLLATE own)",
        "CREATE TABLE rows (name TEXT PRIMARY KEY COLLATE own) WITHOUT ROWID",
        "CREATE TABLE rows (name TEXT); CREATE INDEX by_name ON rows (own(name))",
        "CREATE TABLE rows (name TEXT CHECK (own(name) != ''))",
    ],
)
def test_database_with_the_applications_own_functions_is_saved(tmp_path, schema):
    def run(script):
        with contextlib.closing(sqlite3.connect(tmp_path / "rows.db")) as database:
            database.create_collation("own", lambda first, second: (first < second) - (first > second))
            database.create_function("own", 1, str.upper, deterministic=True)
            database.executescript(script)
            return sorted(name for (name,) in database.execute("SELECT name FROM rows"))

    run(f"{schema}; INSERT INTO rows VALUES ('a'), ('b')")
    host = Broker(tmp_path, database="/rows.db")
    assert host.upgrade().step == "Upgrade"
    run("INSERT INTO rows VALUES ('c')")
    result = host.roll_back()
    assert (result.ok, result.reason, run("")) == (True, "", ["a", "b"])
    assert (host.layout.backup(SECOND) / "rows.db").exists()

    with (tmp_path / "rows.db").open("r+b") as file:
        file.seek(4096)
        file.write(b"\xff" * 64)
    assert "nothing was changed" in host.upgrade().reason, "a damaged page is still found"
