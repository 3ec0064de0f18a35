"""A rollback that keeps the data returns the program, its unit and its configuration, and always has a way back."""

import contextlib
import itertools
import uuid

import pytest
from msgspec.structs import replace

from beehive.api.nodes.installed_release import Installation
from modules.upgrader.attempt.record import all_records
from modules.upgrader.attempt.request import read_request, request_of, write_request
from modules.upgrader.host.backups.backup import read_manifest
from modules.upgrader.host.names import unit_key
from modules.upgrader.keadm import dry_run
from modules.upgrader.keadm.attempts import run_attempt, run_request
from modules.upgrader.versions import planning, way_back
from tests.support.fakes.memory_host import KillableFiles, Killed
from tests.support.upgrader.broker import FIRST, SECOND, THIRD, Broker, last_notes, put
from tests.support.upgrader.migrations import migrating

DATA, SPOOL, CONFIG, UNIT = "/var/lib/broker", "/srv/spool", "/etc/broker.conf", "/etc/systemd/system/broker.service"
ALL = {"database": DATA, "files": (f"{SPOOL}/*",), "config": CONFIG}
ON_FAILURE = Installation(rollout="north", rollback=True)
OF_DATA, OF_RELEASE = (f"{DATA}/queue", f"{SPOOL}/1"), (CONFIG, UNIT)


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setattr("os.sync", lambda: None)


def write(root, names, content):
    for name in names:
        put(root / name[1:], content)


def contents(root, names):
    return {(root / name[1:]).read_text() for name in names}


def upgraded(root, disk=None, names=(*OF_DATA, *OF_RELEASE), **settings):
    write(root, names, "old")
    host = Broker(root, disk, **settings or ALL)
    with migrating(lambda: write(root, names, "new")):
        assert host.upgrade().step == "Upgrade"
    return host


def plan_keeping_data(host, version=FIRST):
    return replace(planning.rollback(host, uuid.uuid4().hex, host.installed(), version), keeps_data=True)


def roll_back(host, version=FIRST):
    return run_attempt(host, plan_keeping_data(host, version))


def test_program_unit_and_configuration_return_and_the_data_stays(tmp_path):
    host = upgraded(tmp_path)
    added = put(tmp_path / DATA[1:] / "added")
    steps = "\n".join(dry_run.rollback(host, FIRST, keeps_data=True))
    assert f"/usr/bin/broker, {CONFIG}, {UNIT}\nleave `database` and `files` as they are" in steps
    result = roll_back(host)
    assert (result.ok, result.reason, host.memory.running) == (True, "", FIRST)
    assert (contents(tmp_path, OF_RELEASE), contents(tmp_path, OF_DATA), added.exists()) == ({"old"}, {"new"}, True)
    assert [note for note in last_notes(host) if "replaced files" not in note] == [
        f"changed since the backup, and rewound as configuration: {CONFIG}"
    ]


@pytest.mark.parametrize(
    ("settings", "restored", "kept"),
    [
        ({"database": "/app", "config": "/app/conf"}, "/app/conf", "/app/queue"),
        ({"config": "/app", "files": ("/app/state",)}, "/app/conf", "/app/state/queue"),
        ({"config": "/app", "database": "/app/db"}, "/app/conf", "/app/db-wal"),
        ({"config": "/app/conf", "files": ("/app/*",)}, "/app/conf", "/app/queue"),
    ],
)
def test_nearest_setting_decides_for_paths_within_one_another(tmp_path, settings, restored, kept):
    host = upgraded(tmp_path, names=(restored, kept), **settings)
    assert roll_back(host).ok
    assert (contents(tmp_path, [restored]), contents(tmp_path, [kept])) == ({"old"}, {"new"})


def test_companions_return_with_their_program(tmp_path):
    library = put(tmp_path / "usr/lib/libbroker.so", "old")
    host = Broker(tmp_path, companions=("/usr/lib/libbroker.so",))
    host.back_up(FIRST)
    put(host.layout.executable, f"{SECOND} good")
    put(library, "new")
    host.memory.boot()
    assert (roll_back(host).ok, library.read_text()) == (True, "old")


def test_data_that_has_moved_prevents_only_an_ordinary_rollback(tmp_path):
    host = upgraded(tmp_path)
    (tmp_path / SPOOL[1:]).rename(tmp_path / "srv/moved")
    (tmp_path / SPOOL[1:]).symlink_to("moved")
    assert not host.roll_back().ok
    assert (roll_back(host).ok, host.memory.running) == (True, FIRST)


def fail_on_new_data(host, root):
    """Have the first version damage the data and exit."""
    boot = host.memory.boot

    def boot_or_fail():
        boot()
        if host.memory.running == FIRST:
            write(root, OF_DATA, "damaged")
            host.memory.running = ""

    host.memory.boot = boot_or_fail


def test_host_returns_to_its_version_and_data_if_the_old_version_does_not_run(tmp_path):
    host = upgraded(tmp_path)
    fail_on_new_data(host, tmp_path)
    result = roll_back(host)
    assert (result.to_version, host.memory.starts[-2:]) == (SECOND, [FIRST, SECOND])
    assert result.reason
    assert contents(tmp_path, (*OF_DATA, *OF_RELEASE)) == {"new"}
    assert read_manifest(host.layout.backup(FIRST)).is_rollback_point


def test_older_backup_is_never_restored_even_if_neither_version_runs(tmp_path):
    host = upgraded(tmp_path)
    assert host.upgrade(THIRD).ok
    write(tmp_path, OF_DATA, "newest")
    host.memory.running = ""
    host.memory.start = lambda _service: host.installed() == FIRST and host.memory.boot()
    assert roll_back(host, SECOND).code == "RollbackFailed"
    assert (host.installed(), contents(tmp_path, OF_DATA)) == (THIRD, {"newest"})


@pytest.mark.parametrize("obstacle", ["no space", "damaged database", "no version"])
def test_automatic_rollback_is_refused_before_the_stop_without_a_way_back(tmp_path, monkeypatch, obstacle):
    host = upgraded(tmp_path, database=f"{DATA}/queue", config=CONFIG)
    plan = replace(plan_keeping_data(host), origin=ON_FAILURE)
    if obstacle == "no space":
        monkeypatch.setattr(way_back, "disk_free", lambda _: 0)
    elif obstacle == "no version":
        monkeypatch.setattr(host, "installed_or_none", lambda: "")
    else:
        put(tmp_path / DATA[1:] / "queue", b"SQLite format 3\0" + b"\xff" * 500)
    result = run_attempt(host, plan)
    assert "Keeping the data needs" in all_records(host.layout)[f"{plan.uid}-0"].rollback_error
    assert (result.ok, host.memory.starts, host.memory.running) == (False, [FIRST, SECOND], SECOND)


def test_automatic_rollback_is_cancelled_if_the_data_cannot_be_saved_after_the_stop(tmp_path):
    host = upgraded(tmp_path, database=f"{DATA}/queue", config=CONFIG)
    damaged = b"SQLite format 3\0" + b"\xff" * 500
    host.memory.on_stop = lambda: [put(tmp_path / DATA[1:] / name, damaged) for name in ("queue", "queue-shm")]
    assert "Keeping the data needs a backup" in host.roll_back(keeps_data=True, origin=ON_FAILURE).reason
    assert (host.memory.starts, contents(tmp_path, [CONFIG])) == ([FIRST, SECOND, SECOND], {"new"})


def test_request_for_keadms_unit_keeps_the_data(tmp_path):
    host = upgraded(tmp_path)
    plan = plan_keeping_data(host)
    write_request(host.files, host.layout, request_of(plan, host.config))
    request, _ = read_request(host.layout.request(unit_key(plan.uid, plan.attempt)))
    assert run_request(host, request).ok
    assert (host.memory.running, contents(tmp_path, OF_DATA)) == (FIRST, {"new"})


@pytest.mark.parametrize("stride", [7, pytest.param(1, marks=pytest.mark.exhaustive)])
@pytest.mark.parametrize("old_version_runs", [True, False])
def test_data_survives_the_death_of_keadm_at_any_step(tmp_path, old_version_runs, stride):
    for step in itertools.count(0, stride):
        root = tmp_path / str(step)
        host = upgraded(root, KillableFiles())
        if not old_version_runs:
            fail_on_new_data(host, root)
        plan = plan_keeping_data(host)
        host.files.kill_before = len(host.files.steps) + step
        with contextlib.suppress(Killed):
            run_attempt(host, plan)
        if host.files.kill_before != -1:
            break
        run_attempt(host, plan)
        assert host.memory.running == (FIRST if old_version_runs else SECOND), step
        assert contents(root, OF_DATA) == {"new"}, step
        assert contents(root, OF_RELEASE) == {"old" if old_version_runs else "new"}, step
    assert step > 20
