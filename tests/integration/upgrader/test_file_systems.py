"""Backups and rollbacks on real file systems, judged by rsync. `BEEHIVE_CASES` and `BEEHIVE_SEED` choose the hosts."""

import contextlib
import json
import mmap
import os
import shutil
import sys
import tempfile
import time
from pathlib import Path

import pytest

from beehive.errors import RejectedError
from modules.upgrader.host.backups import restorable
from modules.upgrader.host.pathset import save
from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.keadm import dry_run
from modules.upgrader.keadm.attempts import run_attempt
from tests import TOP
from tests.support.upgrader.application import Shop
from tests.support.upgrader.broker import FIRST, SECOND, Broker, last_notes, put
from tests.support.upgrader.generated_hosts import ACL, CAPABILITY, differences, run

DATA, MB = "/var/lib/broker", 1 << 20
NOBODY = 65534
pytestmark = [pytest.mark.root, pytest.mark.timeout(3600)]


def failed_cases(generator, directory, first, count):
    python = ("env", "-C", TOP, "unshare", "--mount", sys.executable)
    return run(*python, "-m", f"tests.support.upgrader.{generator}", directory, first, count)


@pytest.mark.parametrize("generator", ["generated_hosts", "changing_hosts", "generated_applications"])
@pytest.mark.parametrize(("first", "count"), [(0, 5), pytest.param(5, 295, marks=pytest.mark.exhaustive)])
def test_generated_hosts(tmp_path, generator, first, count):
    seeds = os.environ.get("BEEHIVE_SEED", str(first)), os.environ.get("BEEHIVE_CASES", str(count))
    assert failed_cases(generator, tmp_path, *seeds) == ""


def test_rollback_does_not_rewrite_a_file_on_a_new_volume_among_the_settings(tmp_path):
    assert failed_cases("changing_hosts", tmp_path, "192", "1") == ""


@pytest.fixture
def mount(tmp_path):
    """Return a function that mounts a new file system of some megabytes."""

    def make(path, kind, size):
        path.mkdir(parents=True, exist_ok=True)
        if kind == "tmpfs":
            run("mount", "-t", kind, "-o", f"size={size}m", "none", path)
        else:
            os.truncate(put(tmp_path / "disk"), size * MB)
            run(f"mkfs.{kind}", tmp_path / "disk")
            run("mount", "-o", "loop", tmp_path / "disk", path)
        mounts.callback(lambda: os.path.ismount(path) and run("umount", "--lazy", path))
        return path

    with contextlib.ExitStack() as mounts:
        yield make


def fill(path):
    with contextlib.suppress(OSError), path.open("ab", buffering=0) as file:
        while True:
            file.write(b"x" * 4096)


@pytest.mark.parametrize("single_flushes", [save.MAX_SINGLE_FLUSHES, 0], ids=["one by one", "in bulk"])
@pytest.mark.parametrize("kind", ["ext4", "xfs", "tmpfs"])
def test_write_to_a_mapped_page_is_saved(tmp_path, mount, monkeypatch, kind, single_flushes):
    monkeypatch.setattr(save, "MAX_SINGLE_FLUSHES", single_flushes)
    monkeypatch.setattr(save, "SETTLED_NS", 20_000_000)
    queue = put(mount(tmp_path / DATA[1:], kind, 600) / "queue", "....")
    host = Broker(tmp_path, database=DATA)
    with queue.open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        mapped.write(b"ab")
        time.sleep(0.05)
        host.memory.on_stop, host.memory.on_crash = lambda: mapped.write(b"cd"), queue.unlink
        assert host.upgrade(SECOND, "crash").code == "RolledBack"
    assert queue.read_text() == "abcd"


@pytest.mark.parametrize("kind", ["xfs", "ext4"])
def test_shared_blocks_and_holes_take_no_space(tmp_path, mount, kind):
    root = mount(tmp_path / "host", kind, 320)
    queue = put(root / DATA[1:] / "queue", b"x" * (30 * MB if kind == "xfs" else 1))
    os.truncate(queue, 60 * MB)
    host, used = Broker(root, database=DATA), shutil.disk_usage(root).used
    host.memory.on_crash = queue.unlink
    assert host.upgrade(SECOND, "crash").code == "RolledBack"
    assert queue.stat().st_size == 60 * MB
    assert shutil.disk_usage(root).used - used < 5 * MB


@pytest.mark.parametrize("filled", ["added", "2"])
@pytest.mark.parametrize("apart", [False, True], ids=["one disk", "data on its own disk"])
@pytest.mark.parametrize("requested", [False, True], ids=["automatic", "requested"])
def test_release_that_fills_the_disk_is_rolled_back(tmp_path, mount, filled, apart, requested):
    root = mount(tmp_path / "host", "tmpfs", 12)
    data = mount(root / DATA[1:], "tmpfs", 20) if apart else root / DATA[1:]
    for name in "012":
        put(data / name, name * MB)
    run("cp", "-a", data, tmp_path / "copy")
    host = Broker(root, database=DATA)
    host.memory.on_crash = lambda: (put(data / "0", "small"), (data / "1").unlink(), fill(data / filled))
    result = host.upgrade(SECOND, "good" if requested else "crash")
    if requested:
        space_for_records = put(root / "spare", "x" * 50_000)
        host.memory.on_crash()
        space_for_records.unlink()
        assert "MB more free space" in host.roll_back().reason, "today's data would be in no file"
        assert host.memory.starts == [FIRST, SECOND]
        result = host.roll_back(keeps_data=True)
        assert (result.code, host.memory.running, (data / "0").read_text()) == ("RolledBack", FIRST, "small")
        return
    assert (result.code, host.memory.running) == ("RolledBack", FIRST), result.reason
    assert differences(tmp_path / "copy", data) == ""
    assert shutil.disk_usage(root).free >= MB


def test_disk_that_fills_during_the_backup_leaves_the_old_version_with_its_data(tmp_path, mount):
    mount(tmp_path / "etc/kubeedge", "tmpfs", 2)
    queue, host = put(tmp_path / DATA[1:] / "queue"), Broker(tmp_path, database=DATA)
    host.memory.on_stop = lambda: put(queue, "x" * 3 * MB)
    assert "No space left" in host.upgrade().reason
    assert (host.memory.starts, queue.stat().st_size) == ([FIRST, FIRST], 3 * MB)


def test_rollback_needs_the_saved_volumes_and_leaves_new_ones_alone(tmp_path, mount):
    data = mount(tmp_path / DATA[1:], "tmpfs", 1)
    put(data / "queue")
    host = Broker(tmp_path, database=DATA)
    assert host.upgrade().ok
    run("umount", data)
    assert f"{DATA} was a mount point" in host.roll_back().reason
    assert host.memory.starts == [FIRST, SECOND]
    archive = put(mount(mount(data, "tmpfs", 1) / "new/archive", "tmpfs", 1) / "file")
    assert host.roll_back().ok
    assert (archive.exists(), (data / "queue").exists()) == (True, True)


@pytest.mark.parametrize("place", ["archive", "new/archive", "."], ids=["empty directory", "new path", "whole path"])
def test_volume_that_was_mounted_where_the_backup_has_nothing_is_left(tmp_path, mount, place):
    (tmp_path / DATA[1:] / ("archive" if place == "archive" else "")).mkdir(parents=True)
    host = Broker(tmp_path, database=DATA)
    assert host.upgrade().ok
    volume = mount(tmp_path / DATA[1:] / place, "tmpfs", 1)
    video = put(volume / "video", "recorded")
    remark = f"mounted since the backup, so left as it is: /{volume.relative_to(tmp_path)}"
    assert f"warning: {remark}" in dry_run.rollback(host, FIRST)
    assert host.roll_back().ok
    assert (video.read_text(), last_notes(host)[0]) == ("recorded", remark)


@pytest.mark.parametrize("before", ["no volume", "another volume", "no volume, saved by 0.5.0"])
@pytest.mark.parametrize("place", ["srv/broker/data", "srv/broker"])
def test_other_volume_that_hides_saved_files_is_refused(tmp_path, mount, before, place):
    if before == "another volume":
        mount(tmp_path / place, "ext4", 8)
    queue = put(tmp_path / "srv/broker/data/queue", "old")
    other = put(tmp_path / "etc/broker", "old")
    host = Broker(tmp_path, database="/srv/broker/data", files=("/etc/broker",))
    assert host.upgrade().ok
    if "0.5.0" in before:
        manifest = json.loads((host.layout.backup(FIRST) / "manifest.json").read_text())
        del manifest["paths"]["volumes"]
        put(host.layout.backup(FIRST) / "manifest.json", json.dumps(manifest))
    if before == "another volume":
        run("umount", tmp_path / place)
        (tmp_path / "disk").unlink()
    mount(tmp_path / place, "ext4", 8)
    video = put(queue.with_name("video"), "recorded")
    put(other, "new")
    with pytest.raises(RejectedError, match=f"/{place} is not the volume that was backed up"):
        dry_run.rollback(host, FIRST)
    assert not host.roll_back().ok
    assert host.memory.starts == [FIRST, SECOND]
    host.memory.running = ""
    assert host.roll_back().code == "RollbackFailed"
    assert (host.memory.running, other.read_text(), video.read_text()) == (FIRST, "old", "recorded")


def test_service_that_has_moved_to_another_volume_can_be_rolled_back_with_todays_data(tmp_path, mount):
    config = put(tmp_path / "srv/broker/config", "unchanged")
    queue = put(tmp_path / "srv/broker/queue", "old")
    host = Broker(tmp_path, database="/srv/broker/queue", config="/srv/broker/config")
    assert host.upgrade().ok
    mount(queue.parent, "ext4", 8)
    put(config, "unchanged")
    put(queue, "new")
    assert not host.roll_back().ok
    assert (host.roll_back(keeps_data=True).ok, host.memory.running, queue.read_text()) == (True, FIRST, "new")


def test_volume_that_was_mounted_again_is_restored(tmp_path, mount):
    queue = put(mount(tmp_path / DATA[1:], "ext4", 8) / "queue", "old")
    host = Broker(tmp_path, database=DATA)
    assert host.upgrade().ok
    put(queue, "new")
    run("umount", queue.parent)
    run("mount", "-o", "loop", tmp_path / "disk", queue.parent)
    assert (host.roll_back().ok, queue.read_text()) == (True, "old")


def test_volume_that_has_become_read_only_is_refused_only_if_it_differs(tmp_path, mount):
    queue = put(mount(tmp_path / DATA[1:], "tmpfs", 1) / "queue", "old")
    host = Broker(tmp_path, database=DATA)
    assert host.upgrade().ok
    run("mount", "-o", "remount,ro", queue.parent)
    assert dry_run.rollback(host, FIRST)
    run("mount", "-o", "remount,rw", queue.parent)
    put(queue, "new")
    run("mount", "-o", "remount,ro", queue.parent)
    with pytest.raises(RejectedError, match="cannot be written; mount it read-write"):
        dry_run.rollback(host, FIRST)
    assert not host.roll_back().ok
    assert host.memory.starts == [FIRST, SECOND]


def test_path_in_memory_is_named_before_it_is_copied_to_the_disk(tmp_path, mount):
    root = mount(tmp_path / "host", "ext4", 16)
    put(mount(root / "run/secrets", "tmpfs", 1) / "token")
    put(root / "etc/broker")
    host = Broker(root, files=("/run/secrets/*",), config="/etc/broker")
    remark = "kept in memory, but copied to the disk by the backup: /run/secrets/*"
    assert f"warning: {remark}" in dry_run.backup(host)
    assert (host.upgrade().ok, last_notes(host)) == (True, [remark])


def test_replaced_files_do_not_inherit_the_default_acl_of_their_directory(tmp_path):
    host = Broker(tmp_path)
    config = put(host.layout.executable.with_name("config"))
    os.setxattr(config.parent, "system.posix_acl_default", ACL)
    assert host.upgrade().ok
    host.files.install(put(tmp_path / "edited"), config, config)
    assert os.listxattr(host.layout.executable) == os.listxattr(config) == []


@pytest.mark.parametrize(
    ("directory_mode", "owner", "passes"), [(0o755, 1234, False), (0o777, 1234, False), (0o755, NOBODY, True)]
)
def test_share_that_squashes_root_fails_the_check(public_root, monkeypatch, directory_mode, owner, passes):
    """An NFS server with `root_squash` treats root as the user nobody, which is who makes this check."""
    queue = put(public_root / DATA[1:] / "queue")
    host = Broker(public_root, database=DATA)
    run("chmod", "-R", "a+rX", public_root)
    run("chown", "-R", f"{owner}:{owner}", queue.parent)
    queue.parent.chmod(directory_mode)
    monkeypatch.setattr(Disk, "file_system", lambda *_: "nfs4")
    restorable.check_paths(host)
    outcome = contextlib.nullcontext() if passes else pytest.raises(RejectedError, match="no_root_squash")
    with as_nobody(), outcome:
        restorable.check_paths(host)


@pytest.fixture
def public_root():
    """Only root can reach pytest's own directories."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        yield Path(directory)


@contextlib.contextmanager
def as_nobody():
    os.setresuid(NOBODY, NOBODY, 0)
    try:
        yield
    finally:
        os.setresuid(0, 0, 0)


def test_append_only_file_fails_the_check(tmp_path, mount):
    run("chattr", "+a", put(mount(tmp_path / DATA[1:], "ext4", 8) / "audit"))
    assert f"run chattr -a -i on {DATA}/audit" in Broker(tmp_path, database=DATA).upgrade().reason


def test_capability_returns_from_a_backup_directory_without_attributes(tmp_path):
    host = Broker(tmp_path)
    os.setxattr(host.layout.executable, "security.capability", CAPABILITY)
    assert host.upgrade().ok
    for path in (host.layout.executable, host.layout.backup(FIRST) / "broker"):
        os.removexattr(path, "security.capability")
    assert host.roll_back().ok
    assert os.getxattr(host.layout.executable, "security.capability") == CAPABILITY


@pytest.mark.parametrize(("megabytes", "fits"), [(7.5, False), (5, True)])
def test_copy_of_a_release_leaves_room_on_a_small_volume(tmp_path, mount, megabytes, fits):
    mount(tmp_path / "opt/shop", "tmpfs", 8)
    shop = Shop(tmp_path, database="")
    result = run_attempt(shop, shop.stage_release(SECOND, {"lib/large": "x" * int(megabytes * MB)}))
    assert (shop.memory.starts[-1] == SECOND, "free on /opt/shop" in result.reason) == (fits, not fits)


@pytest.mark.parametrize("manner", ["good", "crash"])
def test_application_in_the_lower_layer_of_an_overlay(tmp_path, manner):
    old = {"lib/deep/app.js": "1", "dropped/a.js": "1"}
    new = {"lib/deep/app.js": "2"}
    own = {"lib/plugins/mine/a.js": "own", "settings.json": "mine", "var/db/1": "orders"}
    Shop(tmp_path / "lower").lay(old | own)
    (tmp_path / "lower/opt/shop/lib/plugins").chmod(0o750)
    for name in ("upper", "work", "host/opt"):
        (tmp_path / name).mkdir(parents=True)
    layers = f"lowerdir={tmp_path}/lower/opt,upperdir={tmp_path}/upper,workdir={tmp_path}/work,redirect_dir=off"
    run("mount", "-t", "overlay", "-o", layers, "none", tmp_path / "host/opt")
    try:
        shop = Shop(tmp_path / "host")
        shop.publish(FIRST, old)

        result = run_attempt(shop, shop.stage_release(SECOND, new, manner))
        assert SECOND in shop.memory.starts, result.reason
        if manner == "good":
            assert shop.contents() == new | own
            result = shop.roll_back()

        assert result.ok, result.reason
        assert shop.contents() == old | own
        assert (shop.top / "lib/plugins").stat().st_mode & 0o777 == 0o750
    finally:
        run("umount", tmp_path / "host/opt")
