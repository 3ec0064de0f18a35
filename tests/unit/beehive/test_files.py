"""A durable write also syncs the directories that were created for it."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from beehive.config import Source
from beehive.files import read_bytes, read_text
from beehive.journal import Journal
from beehive.runtime import process
from modules.edgehub import identity, join


@pytest.fixture
def synced(monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    """Record the path of every file and directory at the time that it is synced."""
    found: list[Path] = []
    fsync = os.fsync

    def noted(descriptor: int) -> None:
        found.append(Path(f"/proc/self/fd/{descriptor}").readlink())
        fsync(descriptor)

    monkeypatch.setattr("os.fsync", noted)
    return found


def stored(directory: Path) -> None:
    identity.store(directory, identity.About("edge-a", "https://cloud:10002"), b"ca", b"certificate", b"key")


def asked(directory: Path) -> None:
    join._key(directory)


def kept(directory: Path) -> None:
    Journal(directory).save("attempt", {"uid": "6b1f"})


def begun(directory: Path) -> None:
    process._make_usable(directory, (), Source())


@pytest.mark.parametrize("act", [stored, asked, kept, begun])
def test_created_parent_directories_are_synced(tmp_path: Path, synced: list[Path], act: Callable[[Path], None]) -> None:
    act(tmp_path / "etc" / "pki")
    for name, parent in (("etc", tmp_path), ("pki", tmp_path / "etc")):
        assert parent in synced, f"the name {name} may be lost, and all below it"
    assert (tmp_path / "etc" / "pki").stat().st_mode & 0o777 == 0o700


def test_file_is_read_up_to_its_limit(tmp_path):
    (tmp_path / "a").write_bytes(b"a\r\nb")
    assert read_text(tmp_path / "a", limit=4) == "a\nb"
    with pytest.raises(OSError, match="is larger than"):
        read_bytes(tmp_path / "a", limit=3)
    with pytest.raises(OSError, match=r"larger than 8 MiB.*/dev/zero"):
        read_bytes(Path("/dev/zero"))
