"""A rollback gives back what a target names, whatever its shape, or the check says why it could not."""

import os
import shutil
import socket
import time

import pytest
from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.upgrader.attempt.request import request_of
from modules.upgrader.host.backups import restorable
from modules.upgrader.host.pathset import save
from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.keadm import dry_run
from modules.upgrader.keadm.attempts import run_attempt, run_request
from tests.support.fakes.cut_disk import read
from tests.support.fakes.memory_host import KillableFiles
from tests.support.upgrader.broker import FIRST, SECOND, Broker, last_notes, put

DATA = "/var/lib/broker"
LINKED = {"link": "/opt/broker", "executable": "/opt/broker/broker"}


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)


@pytest.fixture
def data(tmp_path):
    return put(tmp_path / DATA[1:] / "queue", "messages").parent


@pytest.fixture
def tree(tmp_path):
    made = put(tmp_path / "opt/broker-1/broker", f"{FIRST} good").parent
    (tmp_path / "opt/broker").symlink_to("broker-1")
    return made


def notes(host):
    return last_notes(host)


def crash(host, damage):
    host.memory.on_crash = damage
    result = host.upgrade(SECOND, "crash")
    assert (result.code, host.memory.starts[-2:]) == ("RolledBack", [SECOND, FIRST]), result.reason


def refusal(host):
    result = host.upgrade()
    assert host.memory.starts == [FIRST], "the service was not stopped"
    return result.reason


def test_program_and_configuration_may_have_the_same_name(tmp_path):
    config = put(tmp_path / "etc/default/broker", "PORT=1")
    crash(Broker(tmp_path, config="/etc/default/broker"), lambda: put(config, "PORT=2"))
    assert config.read_text() == "PORT=1"


@pytest.mark.parametrize("setting", [{"database": DATA}, {"config": DATA}, {"files": (f"{DATA}/*",)}])
def test_what_the_service_wrote_as_it_stopped_returns_and_the_rest_is_kept(tmp_path, data, setting):
    host = Broker(tmp_path, **setting)
    host.memory.on_stop = lambda: put(data / "queue", "flushed")
    crash(host, lambda: (put(data / "queue", "migrated"), put(data / "v2/index", "added")))
    assert {path.name: path.read_text() for path in data.iterdir()} == {"queue": "flushed"}
    kept = tmp_path / notes(host)[0].removeprefix("replaced files are in /") / DATA[1:]
    assert [(kept / name).read_text() for name in ("queue", "v2/index")] == ["migrated", "added"]


def test_requested_rollback_also_returns_what_was_written_at_the_stop(tmp_path, data):
    host = Broker(tmp_path, database=f"{DATA}/queue")
    host.memory.on_stop = lambda: put(data / "queue", f"flushed by {host.memory.running}")
    assert host.upgrade().ok
    assert host.roll_back().ok
    assert (data / "queue").read_text() == f"flushed by {FIRST}"


def test_replaced_files_of_two_rollbacks_are_kept(tmp_path, data):
    host = Broker(tmp_path, database=DATA)
    put(host.layout.aside / "mine/note")
    for _ in range(3):
        crash(host, lambda: put(data / "queue", "migrated"))
    assert sorted(os.listdir(host.layout.aside)) == ["mine", "rollback-2", "rollback-3"]


def test_path_that_does_not_exist_is_named(tmp_path, data):
    host = Broker(tmp_path, database=f"{DATA}/later.db", files=("/etc/broker/*.conf", f"{DATA}/*"))
    warning = f"not found, so not backed up: {DATA}/later.db (database), /etc/broker/*.conf (files)"
    assert f"warning: {warning}" in dry_run.backup(host)
    crash(host, lambda: None)
    assert notes(host) == [warning]


@pytest.mark.parametrize("database", ["/var/lib/borker", "/var/lib/borker/queue.db"])
def test_mistyped_database_refuses_the_upgrade_of_a_running_service_only(tmp_path, data, database):
    host = Broker(tmp_path, database=database)

    assert f"{database} in upgrader.targets.broker.database does not exist" in host.upgrade().reason
    assert host.memory.starts == [FIRST]

    host.memory.running = ""
    assert host.upgrade().step == "Upgrade"


def test_path_that_was_named_after_the_backup_is_left_and_named(tmp_path, data):
    assert Broker(tmp_path).upgrade().ok
    host = Broker(tmp_path, database=DATA)
    assert host.roll_back().ok
    assert (notes(host), os.listdir(data)) == ([f"not in the backup, so not restored: {DATA}"], ["queue"])


def test_link_returns_to_its_directory_wherever_that_is(tmp_path):
    link = put(tmp_path / "opt/broker/releases/1/broker", f"{FIRST} good").parents[2] / "current"
    link.symlink_to("releases/1")
    host = Broker(tmp_path, link="/opt/broker/current", executable="/opt/broker/current/broker")
    assert host.upgrade().step == "Upgrade"
    assert host.roll_back().ok
    assert (os.readlink(link), host.memory.running) == ("releases/1", FIRST)


def test_other_installations_and_what_a_release_lacks_stay(tmp_path, tree):
    put(tree / "plugins/mine")
    put(tmp_path / "opt/broker-test/broker", f"{FIRST} good")
    before, host = read(tmp_path / "opt"), Broker(tmp_path, **LINKED)
    assert host.upgrade().step == "Upgrade"
    assert notes(host)[0] == "of unknown origin, and kept: plugins"
    assert (tmp_path / "opt/broker/plugins/mine").exists()
    assert [host.upgrade(f"v2.{minor}.0").step for minor in range(3)] == ["Upgrade"] * 3
    assert before.keys() <= read(tmp_path / "opt").keys()


def test_data_below_the_link_fails_the_check_even_if_it_is_not_named(tmp_path, tree, monkeypatch):
    put(tree / "data/queue")
    assert "is below /opt/broker" in refusal(Broker(tmp_path, database="/opt/broker/data", **LINKED))
    monkeypatch.setattr(Broker, "age", lambda *_: 3600)
    assert "data/queue is written while broker runs" in refusal(Broker(tmp_path, **LINKED))


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"database": f"{DATA}/pipe"}, "neither an ordinary file nor a directory"),
        ({"database": DATA}, f"{DATA}/wal leads to /srv/wal, which would not be restored"),
        ({"config": f"{DATA}/loop"}, f"{DATA}/loop cannot be saved"),
        ({"files": ("/var/lib/*",)}, "also holds other programs' files"),
        ({"database": DATA, "data_dir": DATA}, "never rewound"),
        ({"link": "/srv/wal", "executable": "/srv/wal/broker"}, "is not a symlink to a directory"),
    ],
)
def test_what_cannot_be_put_back_fails_the_check(tmp_path, data, settings, problem):
    os.mkfifo(data / "pipe")
    (data / "loop").symlink_to("loop")
    (data / "wal").symlink_to(put(tmp_path / "srv/wal/1").parent)
    assert problem in refusal(Broker(tmp_path, **settings))


def test_cluster_data_within_a_named_directory_is_never_rewound(tmp_path, data):
    put(
        tmp_path / "etc/kubernetes/manifests/etcd.yaml",
        f"spec: {{containers: [{{name: etcd, command: [etcd, --data-dir={DATA}/etcd]}}]}}",
    )
    places = [put(data / name / "file", "old") for name in ("cluster", "images", "etcd", "own")]
    host = Broker(tmp_path, files=(DATA,), data_dir=f"{DATA}/cluster", images_dir=f"{DATA}/images")
    crash(host, lambda: [put(place, "new") for place in places])
    assert [place.read_text() for place in places] == ["new", "new", "new", "old"]


def test_restore_never_follows_a_parent_that_has_become_a_symlink(tmp_path, data):
    other, host = put(tmp_path / "srv/other/file").parent, Broker(tmp_path, files=(f"{DATA}/*",))
    host.memory.on_crash = lambda: (data.rename(tmp_path / "moved"), data.symlink_to(other))
    result = host.upgrade(SECOND, "crash")
    assert (result.code, os.listdir(other)) == ("RollbackFailed", ["file"])
    assert f"rollback failed: {DATA} " in result.reason


def test_socket_among_the_data_is_left_to_its_listener(tmp_path, data, monkeypatch):
    monkeypatch.chdir(data)
    with socket.socket(socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as client:
        listener.bind("socket")
        listener.listen()
        crash(Broker(tmp_path, database=DATA), lambda: put(data / "queue"))
        client.connect("socket")


def test_damaged_copy_is_found_before_the_stop(tmp_path, data):
    host = Broker(tmp_path, database=DATA)
    assert host.upgrade().ok
    put(host.layout.backup(FIRST) / "copies/1", "massages")
    with pytest.raises(RejectedError, match=f"damaged: the copy of {DATA}/queue"):
        host.roll_back()


def test_only_changed_files_are_read_while_the_service_is_down(tmp_path, data, monkeypatch):
    monkeypatch.setattr(save, "SETTLED_NS", 20_000_000)
    monkeypatch.setattr(save, "MAX_INLINE", 10)
    monkeypatch.setattr(Disk, "file_system", lambda *_: "ext4")
    monkeypatch.setattr("os.fdatasync", lambda _: None)
    files = [put(data / str(number), "old") for number in range(40)]
    time.sleep(0.05)
    host, digest_of = Broker(tmp_path, KillableFiles(), database=DATA), save.digest_of
    steps = host.files.steps
    monkeypatch.setattr(save, "digest_of", lambda path: steps.append("read") or digest_of(path))
    host.memory.on_stop = lambda: (put(files[0], "new"), files.pop().unlink())
    assert restorable.needs_keadm(host)
    crash(host, lambda: [path.unlink() for path in files])
    assert steps[steps.index("stop broker") : steps.index("start broker")].count("read") == 1
    assert sorted(path.read_text() for path in data.iterdir()) == ["messages", "new", *["old"] * 38]
    assert len(os.listdir(host.layout.backup(FIRST) / "copies")) == 41, "the files and their index"


def test_backups_that_others_have_made_are_not_deleted(tmp_path):
    host = Broker(tmp_path)
    put(host.layout.backup(FIRST) / "notes", "without a manifest")
    assert host.upgrade().ok
    copy = shutil.copytree(host.layout.backup(FIRST), host.layout.backups / f"{FIRST}-keep")
    assert all(host.upgrade(f"v2.{minor}.0").ok for minor in range(3))
    assert (host.layout.backup(FIRST).exists(), copy.exists()) == (False, True)
    assert (host.layout.backups / f".{FIRST}.foreign/notes").exists()


def test_backup_after_a_reverted_success_is_not_outranked_by_the_earlier_one(tmp_path, data):
    host = Broker(tmp_path, database=DATA)
    plan = host.stage(SECOND)
    assert run_attempt(host, plan).ok
    assert run_request(host, replace(request_of(plan, host.config), undo=True, revert=True)).code == "RolledBack"
    put(data / "queue", "later")
    host.back_up(FIRST)
    assert host.roll_back().ok
    assert (data / "queue").read_text() == "later"
