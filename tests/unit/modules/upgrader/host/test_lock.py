"""Tests the `flock` that serialises upgrades on a host."""

import fcntl
import os
import subprocess
import sys
from pathlib import Path

import pytest

from modules.upgrader.host.lock import Busy, Holder, current_holder, lend_lock, take_lock

NORTH = Holder(job="north", uid="6b1f", attempt=1, step="Upgrade", pid=4021, since=100.0)


def test_busy_error_names_the_holder(tmp_path: Path) -> None:
    path = tmp_path / "idempotency_record"
    with take_lock(path, NORTH):
        assert current_holder(path) == NORTH
        with pytest.raises(Busy) as refused, take_lock(path, Holder(since=112.0)):
            raise AssertionError("two hold it")
        assert str(refused.value) == (
            "Another operation is running on this host: job north, attempt 1, pid 4021, step Upgrade, running for 12 s."
            " Wait for it, or see beehive edge logs."
        )
        assert current_holder(path) == NORTH, "a refused one has changed nothing"
    assert current_holder(path) is None
    assert not path.exists(), "KubeEdge's own keadm takes the mere file for a lock"


@pytest.mark.parametrize("left", ["", '{"pid": 1, "job": "old"}', "\0\0\0"])
def test_stale_lock_file_does_not_block(tmp_path: Path, left: str) -> None:
    path = tmp_path / "idempotency_record"
    path.write_text(left)
    assert current_holder(path) is None
    with take_lock(path, NORTH):
        assert current_holder(path) == NORTH


def test_lock_is_released_when_its_holder_dies(tmp_path: Path) -> None:
    path = tmp_path / "idempotency_record"
    code = (
        "import sys; from pathlib import Path; from modules.upgrader.host.lock import *;"
        "context = take_lock(Path(sys.argv[1]), Holder(job='north')); context.__enter__();"
        "print('held', flush=True); input()"
    )
    environment = os.environ | {"PYTHONPATH": str(Path.cwd())}
    child = subprocess.Popen(
        [sys.executable, "-c", code, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment
    )
    assert child.stdout
    assert child.stdout.readline() == b"held\n"
    with pytest.raises(Busy), take_lock(path, NORTH):
        pass
    child.kill()
    child.communicate()
    with take_lock(path, NORTH):
        assert current_holder(path) == NORTH


def test_shared_lock_blocks_only_while_held(tmp_path: Path) -> None:
    path = tmp_path / "idempotency_record"
    path.touch()
    looking = os.open(path, os.O_RDWR)
    fcntl.flock(looking, fcntl.LOCK_SH)
    try:
        with pytest.raises(Busy) as refused, take_lock(path, NORTH):
            pass
        assert "a manual command" in str(refused.value)
    finally:
        os.close(looking)
    with take_lock(path, NORTH):
        pass


def test_failed_acquire_creates_no_file_while_lent(tmp_path: Path) -> None:
    """The lock is renamed for KubeEdge's keadm, which does not run if the file exists."""
    path = tmp_path / "idempotency_record"
    with take_lock(path, NORTH), lend_lock(path):
        with pytest.raises(Busy, match="job north"), take_lock(path, Holder()):
            pass
        assert not path.exists()


def test_symlink_at_the_lock_path_is_not_followed(tmp_path: Path) -> None:
    victim = tmp_path / "victim"
    victim.write_text("precious")
    path = tmp_path / "idempotency_record"
    path.symlink_to(victim)
    with pytest.raises(OSError, match="Too many levels"), take_lock(path, NORTH):
        pass
    assert victim.read_text() == "precious"


def test_acquire_retries_if_the_file_is_deleted_before_flock(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the previous holder deletes the file at that moment, the lock would be on a file that others cannot find."""
    path = tmp_path / "idempotency_record"
    really, once = fcntl.flock, [True]

    def flock(descriptor: int, how: int) -> None:
        if once and how & fcntl.LOCK_EX:
            once.clear()
            path.unlink()
        really(descriptor, how)

    monkeypatch.setattr(fcntl, "flock", flock)
    with take_lock(path, NORTH):
        assert path.exists()
        with pytest.raises(Busy), take_lock(path, Holder()):
            pass
