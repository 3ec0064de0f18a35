"""Copies whose syncs run in the background are durable when their block ends, and a failed sync is not lost."""

import errno
import os
import time
from pathlib import Path

import pytest

from modules.clients.linux import syscalls
from modules.upgrader.host.files import Files


def copy_in_background(directory, count):
    files, source = Files(), directory / "source"
    source.write_text("data")
    with files.syncing_in_background():
        for number in range(count):
            files.copy(source, directory / f"copy-{number}")


def test_every_copy_is_synced_whole_before_the_block_ends(tmp_path, monkeypatch):
    synced = {}

    def fsync(descriptor):
        path = Path(f"/proc/self/fd/{descriptor}").resolve()
        content = path.read_text()
        time.sleep(0.002)
        synced[path.name] = content

    monkeypatch.setattr(os, "fsync", fsync)
    copy_in_background(tmp_path, 200)
    assert synced == {f"copy-{number}": "data" for number in range(200)}


def test_many_copies_are_synced_with_their_file_system_once_all_are_written(tmp_path, monkeypatch):
    single_syncs = []
    copies_at_bulk_sync = []
    monkeypatch.setattr(os, "fsync", single_syncs.append)
    monkeypatch.setattr(syscalls, "sync_file_system", lambda path: copies_at_bulk_sync.append(os.listdir(path.parent)))
    copy_in_background(tmp_path, 400)
    assert len(single_syncs) < 400
    assert [len(names) for names in copies_at_bulk_sync] == [401]


def test_failed_sync_names_its_file(tmp_path, monkeypatch):
    def fsync(_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", fsync)
    with pytest.raises(OSError, match="copy-0"):
        copy_in_background(tmp_path, 1)
