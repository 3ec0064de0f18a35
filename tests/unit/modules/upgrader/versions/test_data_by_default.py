"""Only an upgrade that fails its own verification restores data unasked, and no rollback loses any for want of room."""

import uuid
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from beehive.api.nodes.installed_release import Installation
from beehive.errors import RejectedError
from modules.upgrader.attempt.request import request_of
from modules.upgrader.keadm import dry_run
from modules.upgrader.keadm.attempts import run_attempt, run_request
from modules.upgrader.presets import PRESETS
from modules.upgrader.versions import planning, way_back
from modules.upgrader.versions.restore import Restore
from tests.support.upgrader.broker import FIRST, SECOND, THIRD, Broker, last_notes, put

QUEUE, FLAGS = "var/lib/broker/queue", "var/lib/kubelet/kubeadm-flags.env"
BY_ROLLOUT = Installation(rollout="north", rollback=True)
LARGE = "new" * 1_000_000


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setattr("os.sync", lambda: None)


def upgraded(root, data="new", **settings):
    put(root / QUEUE, "old")
    host = Broker(root, database="/var/lib/broker", **settings)
    assert host.upgrade().step == "Upgrade"
    put(root / QUEUE, data)
    return host


def let_fail(host, *versions, damage=None):
    """Have these versions exit at their start, after they have written `damage`."""
    boot = host.memory.boot

    def boot_or_fail():
        boot()
        if host.memory.running in versions:
            if damage:
                put(host.memory.root / QUEUE, damage)
            host.memory.running = ""

    host.memory.boot = boot_or_fail


@pytest.fixture
def full_disk(monkeypatch):
    """Leave room for the program, but not for `LARGE`."""
    monkeypatch.setattr(way_back, "disk_free", lambda _: 1_000_000)


def test_fallback_runs_on_todays_data_and_not_on_what_the_failed_versions_have_left(tmp_path):
    host = upgraded(tmp_path)
    host.memory.running = ""
    let_fail(host, SECOND, THIRD, damage="damaged")

    result = host.upgrade(THIRD)

    assert (host.memory.running, (tmp_path / QUEUE).read_text()) == (FIRST, "new")
    assert result.reason.endswith(f"restored the last healthy backup, {FIRST}, and kept the data")
    assert planning.has_kept_data(host, FIRST)


def test_host_on_which_no_version_runs_names_the_command_for_the_older_data(tmp_path):
    host = upgraded(tmp_path)
    host.memory.running = ""
    let_fail(host, FIRST, SECOND, THIRD, damage="")

    result = host.upgrade(THIRD)

    assert result.reason.endswith(f"--historical-version {FIRST} --restore-data")
    assert (tmp_path / QUEUE).read_text() == "new"


def test_attempt_without_its_own_backup_keeps_the_data(tmp_path):
    host = upgraded(tmp_path)
    plan = replace(planning.manual_upgrade(host, uuid.uuid4().hex, FIRST, SECOND, host.program.digest()), job="late")

    result = run_request(host, replace(request_of(plan, host.config), undo=True, revert=True))

    assert (result.to_version, host.memory.running, (tmp_path / QUEUE).read_text()) == (FIRST, FIRST, "new")


@pytest.mark.parametrize(("job", "data"), [("", "old"), ("north", "new")], ids=["a person's command", "a job's undo"])
def test_request_without_a_record_restores_the_data_only_for_a_person(tmp_path, job, data):
    host = upgraded(tmp_path)
    plan = planning.rollback(host, uuid.uuid4().hex, SECOND, FIRST, job=job)

    assert run_request(host, request_of(plan, host.config)).ok

    assert (host.memory.running, (tmp_path / QUEUE).read_text()) == (FIRST, data)


def test_files_of_a_preset_are_settings_and_further_ones_are_data(tmp_path):
    put(tmp_path / FLAGS, "--old")
    put(tmp_path / "srv/state", "old")
    host = upgraded(tmp_path, preset="kubelet", files=(*PRESETS["kubelet"].target.files, "/srv/state"))
    put(tmp_path / FLAGS, "--new")
    put(tmp_path / "srv/state", "new")

    assert host.roll_back(keeps_data=True).ok

    assert [(tmp_path / path).read_text() for path in (FLAGS, "srv/state", QUEUE)] == ["--old", "new", "new"]


def test_backups_data_can_be_restored_once_after_a_rollback_that_has_kept_the_data(tmp_path):
    host = upgraded(tmp_path, data="damaged")
    assert not planning.has_kept_data(host, FIRST)
    assert host.roll_back(keeps_data=True).ok
    assert planning.has_kept_data(host, FIRST)

    assert host.roll_back().ok

    assert (tmp_path / QUEUE).read_text() == "old"
    assert not planning.has_kept_data(host, FIRST)


def test_restoring_the_data_is_refused_before_the_stop_without_room_for_todays(tmp_path, full_disk):
    host = upgraded(tmp_path, data=LARGE)

    with pytest.raises(RejectedError, match="needs 4 MB more free space"):
        dry_run.rollback(host, FIRST)
    result = host.roll_back()

    assert "needs 4 MB more free space" in result.reason
    assert (host.memory.starts, (tmp_path / QUEUE).read_text()) == ([FIRST, SECOND], LARGE)


def test_restoring_the_data_is_cancelled_if_the_disk_fills_up_during_the_stop(tmp_path, monkeypatch):
    host = upgraded(tmp_path, data=LARGE)
    free = iter([1 << 40])  # Only the check before the stop finds room.
    monkeypatch.setattr(way_back, "disk_free", lambda _: next(free, 0))

    result = host.roll_back()

    assert "Restoring the data needs a backup of today's data" in result.reason
    assert (host.memory.running, (tmp_path / QUEUE).read_text()) == (SECOND, LARGE)


@pytest.mark.parametrize(
    ("origin", "is_broken", "goes_back"),
    [
        (None, False, True),
        (replace(BY_ROLLOUT, undone=True), False, True),
        (BY_ROLLOUT, True, True),
        (BY_ROLLOUT, False, False),
    ],
    ids=["a command", "an undo", "onFailure on a broken host", "onFailure on a healthy host"],
)
def test_program_alone_goes_back_on_a_full_disk(tmp_path, full_disk, origin, is_broken, goes_back):
    host = upgraded(tmp_path, data=LARGE)
    if is_broken:
        host.memory.running = ""

    host.roll_back(keeps_data=True, origin=origin)

    assert (host.memory.running, (tmp_path / QUEUE).read_text()) == (FIRST if goes_back else SECOND, LARGE)
    assert ("no backup was made of the data: the disk is full" in last_notes(host)) == goes_back


def test_newer_program_returns_on_a_full_disk_if_the_old_one_does_not_run(tmp_path, full_disk):
    host = upgraded(tmp_path, data=LARGE)
    let_fail(host, FIRST)

    result = host.roll_back(keeps_data=True)

    assert (result.to_version, host.memory.running, (tmp_path / QUEUE).read_text()) == (SECOND, SECOND, LARGE)


def test_backup_without_data_never_removes_any(tmp_path, monkeypatch):
    host = upgraded(tmp_path, data=LARGE)
    with monkeypatch.context() as patch:
        patch.setattr(way_back, "disk_free", lambda _: 1_000_000)
        assert host.roll_back(keeps_data=True).ok

    result = host.roll_back(SECOND)

    assert "has no data; leave out --restore-data" in result.reason
    assert (tmp_path / QUEUE).read_text() == LARGE


def test_broken_program_goes_back_although_it_cannot_be_saved(tmp_path):
    host = upgraded(tmp_path)
    host.memory.running = ""
    plan = replace(planning.rollback(host, uuid.uuid4().hex, SECOND, FIRST), keeps_data=True)
    put(host.layout.executable, "garbage")

    assert run_attempt(host, plan).ok

    assert (host.memory.running, (tmp_path / QUEUE).read_text()) == (FIRST, "new")


def test_person_can_go_back_although_the_database_is_damaged(tmp_path):
    put(tmp_path / QUEUE, "old")
    host = Broker(tmp_path, database=f"/{QUEUE}")
    assert host.upgrade().ok
    damaged = put(tmp_path / QUEUE, b"SQLite format 3\0" + b"\xff" * 500).read_bytes()

    host.roll_back(keeps_data=True)

    assert (host.memory.running, (tmp_path / QUEUE).read_bytes()) == (FIRST, damaged)


def test_target_without_data_is_rolled_back_automatically_on_a_full_disk(tmp_path, full_disk):
    host = Broker(tmp_path)
    assert host.upgrade().ok

    host.roll_back(keeps_data=True, origin=BY_ROLLOUT)

    assert (host.memory.running, last_notes(host)) == (FIRST, [])


def test_backup_that_was_replaced_since_the_rollback_is_not_taken_for_the_earlier_data(tmp_path):
    host = upgraded(tmp_path, data="damaged")
    assert host.roll_back(keeps_data=True).ok
    assert planning.can_restore_kept_data(host, FIRST)

    host.back_up(FIRST)

    with pytest.raises(RejectedError, match="has replaced the backup"):
        planning.can_restore_kept_data(host, FIRST)


def test_attempt_without_its_own_backup_does_not_advise_that_backups_data(tmp_path, monkeypatch):
    host = upgraded(tmp_path)
    plan = replace(planning.manual_upgrade(host, uuid.uuid4().hex, FIRST, SECOND, host.program.digest()), job="late")
    monkeypatch.setattr(Restore, "_restore", Mock(side_effect=OSError(5, "Input/output error")))

    result = run_request(host, replace(request_of(plan, host.config), undo=True, revert=True))

    assert result.reason.endswith(f"--historical-version {FIRST}")
