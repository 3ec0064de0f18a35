"""Backups and rollbacks on real file systems, judged by rsync. `BEEHIVE_CASES` and `BEEHIVE_SEED` choose the hosts."""

import contextlib
import mmap
import os
import shutil
import sys
import time

import pytest

from modules.upgrader.host.pathset import save
from tests import TOP
from tests.support.upgrader.broker import FIRST, SECOND, Broker, put
from tests.support.upgrader.generated_hosts import CAPABILITY, differences, run

DATA, MB = "/var/lib/broker", 1 << 20
pytestmark = pytest.mark.timeout(3600)


@pytest.mark.parametrize(("first", "count"), [(0, 15), pytest.param(15, 285, marks=pytest.mark.exhaustive)])
def test_generated_hosts(tmp_path, first, count):
    seeds = os.environ.get("BEEHIVE_SEED", str(first)), os.environ.get("BEEHIVE_CASES", str(count))
    python = ("env", "-C", TOP, "unshare", "--mount", sys.executable)
    assert run(*python, "-m", "tests.support.upgrader.generated_hosts", tmp_path, *seeds) == ""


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


@pytest.mark.parametrize("kind", ["ext4", "xfs", "tmpfs"])
def test_write_to_a_mapped_page_is_saved(tmp_path, mount, monkeypatch, kind):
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
        result = host.roll_back()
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
