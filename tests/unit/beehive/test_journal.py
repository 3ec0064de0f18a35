"""Journal writes are atomic: a record is always either the complete old one or the complete new one."""

import errno
import os
import re
import stat
from pathlib import Path

import pytest
from msgspec import Struct

from beehive.files import Files
from beehive.journal import Journal, write_durably


class Record(Struct):
    name: str
    steps: list[str] = []


def test_saved_record_is_loaded_by_new_journal(tmp_path: Path) -> None:
    Journal(tmp_path / "j").save("task", Record("a", ["Check"]))
    assert Journal(tmp_path / "j").load("task", Record) == Record("a", ["Check"])


def test_missing_record_loads_as_none(tmp_path: Path) -> None:
    journal = Journal(tmp_path / "j")
    assert journal.load("task", Record) is None
    assert journal.keys() == []
    journal.forget("task")


def test_forget_removes_record(tmp_path: Path) -> None:
    journal = Journal(tmp_path)
    journal.save("a", Record("a"))
    journal.save("b", Record("b"))
    journal.forget("a")
    assert journal.keys() == ["b"]


@pytest.mark.parametrize("content", [b"", b'{"name": "a', b"\x00" * 64, b'{"steps": []}', b"[1]"])
def test_corrupt_record_is_quarantined(tmp_path: Path, content: bytes) -> None:
    journal = Journal(tmp_path)
    (tmp_path / "task.json").write_bytes(content)
    assert journal.load("task", Record) is None
    assert (tmp_path / "task.bad").read_bytes() == content
    assert journal.problems == [f"{tmp_path / 'task.json'} is not a valid record; it is kept as task.bad"]
    journal.save("task", Record("new"))
    assert journal.load("task", Record) == Record("new")


def replaced_by(path: Path, what: str, patch: pytest.MonkeyPatch) -> None:
    """Replace the record with a directory, a symlink, a FIFO or a file that another user owns."""
    if what == "directory":
        path.unlink()
        path.mkdir()
    elif what == "link":
        path.rename(path.with_name("elsewhere"))
        path.symlink_to("elsewhere")
    elif what == "pipe":
        path.unlink()
        os.mkfifo(path)
    elif os.geteuid() == 0:
        os.chown(path, 4711, 4711)
    else:
        patch.setattr(os, "geteuid", lambda: 4711)


@pytest.mark.parametrize("what", ["directory", "link", "pipe", "a stranger's"])
def test_untrusted_file_is_quarantined_unread(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, what: str) -> None:
    journal = Journal(tmp_path)
    journal.save("task", Record("theirs"))
    replaced_by(tmp_path / "task.json", what, monkeypatch)
    assert journal.load("task", Record) is None
    assert len(journal.problems) == 1
    assert "it is kept as task.bad" in journal.problems[0]
    monkeypatch.undo()
    journal.save("task", Record("new"))
    assert Journal(tmp_path).load("task", Record) == Record("new")


@pytest.mark.parametrize("shortage", [errno.EMFILE, errno.ENFILE, errno.ENOMEM])
def test_resource_shortage_does_not_quarantine_record(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, shortage: int
) -> None:
    Journal(tmp_path).save("task", Record("in progress"))

    def none_left(*_: object) -> int:
        raise OSError(shortage, os.strerror(shortage))

    monkeypatch.setattr(os, "open", none_left)
    with pytest.raises(OSError, match=re.escape(os.strerror(shortage))):
        Journal(tmp_path).load("task", Record)
    monkeypatch.undo()
    assert Journal(tmp_path).load("task", Record) == Record("in progress")


class ReadOnlyFiles(Files):
    """A file system that was remounted read-only after an error."""

    def rename(self, source: Path, target: Path) -> None:
        raise OSError(errno.EROFS, "Read-only file system")

    def write(self, path: Path, data: bytes, mode: int) -> None:
        raise OSError(errno.EROFS, "Read-only file system")


def test_corrupt_record_on_read_only_disk_is_tolerated(tmp_path: Path) -> None:
    (tmp_path / "task.json").write_bytes(b"half")
    journal = Journal(tmp_path, ReadOnlyFiles())
    assert journal.load("task", Record) is None
    assert journal.problems == [
        f"{tmp_path / 'task.json'} is not a valid record; it cannot be renamed: Read-only file system"
    ]
    with pytest.raises(OSError, match="Read-only"):
        journal.save("task", Record("new"))


@pytest.mark.parametrize("there", ["a file", "a link to nowhere"])
def test_invalid_directory_loads_nothing_and_fails_save(tmp_path: Path, there: str) -> None:
    place = tmp_path / "journal"
    if there == "a file":
        place.write_text("")
    else:
        place.symlink_to("nowhere")
    journal = Journal(place)
    assert journal.keys() == []
    assert journal.load("task", Record) is None
    with pytest.raises(OSError, match="journal"):
        journal.save("task", Record("new"))


def test_unknown_fields_are_ignored(tmp_path: Path) -> None:
    (tmp_path / "task.json").write_bytes(b'{"name": "a", "later": 1}')
    assert Journal(tmp_path).load("task", Record) == Record("a")


@pytest.mark.parametrize("key", ["", "../a", "a/b", ".hidden", "a\0", "a" * 300, "ä"])
def test_unsafe_key_is_rejected(tmp_path: Path, key: str) -> None:
    with pytest.raises(ValueError, match="cannot be the name of a record"):
        Journal(tmp_path).save(key, Record("a"))
    assert list(tmp_path.iterdir()) == []


def test_files_are_private(tmp_path: Path) -> None:
    Journal(tmp_path / "j").save("task", Record("secret"))
    assert stat.S_IMODE((tmp_path / "j").stat().st_mode) == 0o700
    assert stat.S_IMODE((tmp_path / "j" / "task.json").stat().st_mode) == 0o600


class FullFiles(Files):
    """A disk that fills up after the first bytes of a file."""

    def write(self, path: Path, data: bytes, mode: int) -> None:
        super().write(path, data[:3], mode)
        raise OSError(errno.ENOSPC, "No space left on device")


@pytest.mark.parametrize("call", ["fsync", "replace", "write"])
def test_full_disk_keeps_old_record_and_leaves_no_temporary_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: str
) -> None:
    Journal(tmp_path).save("task", Record("old"))

    def full(*_: object, **__: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    journal = Journal(tmp_path, FullFiles() if call == "write" else None)
    if call == "replace":
        monkeypatch.setattr(Path, "replace", full)
    elif call == "fsync":
        monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OSError, match="No space left"):
        journal.save("task", Record("new" * 10_000))
    monkeypatch.undo()
    assert journal.load("task", Record) == Record("old")
    assert [path.name for path in tmp_path.iterdir()] == ["task.json"]


def test_durable_write_syncs_file_renames_then_syncs_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    done: list[str] = []
    real_sync, real_replace = os.fsync, Path.replace

    def sync(descriptor: int) -> None:
        done.append("sync directory" if stat.S_ISDIR(os.fstat(descriptor).st_mode) else "sync file")
        real_sync(descriptor)

    def replace(path: Path, target: Path) -> Path:
        done.append("rename")
        return real_replace(path, target)

    monkeypatch.setattr(os, "fsync", sync)
    monkeypatch.setattr(Path, "replace", replace)
    write_durably(tmp_path / "file", b"x", 0o600)
    assert done == ["sync file", "rename", "sync directory"]
