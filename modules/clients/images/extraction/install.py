"""Installs extracted files. All are written under temporary names, checked and synced before any is renamed."""

import contextlib
import hashlib
import os
from collections.abc import Iterator
from pathlib import Path
from types import TracebackType
from typing import Self

from beehive.errors import RejectedError
from modules.clients.images.extraction.elf import HEADER_SIZE, check_elf
from modules.clients.images.request import PlacedFile, WantedFile


class Staged:
    """A file being written as `.NAME.part` next to its destination, private to its owner until it is complete."""

    def __init__(self, file: WantedFile, made: list[Path]) -> None:
        self.file = file
        self.size = 0
        self._hash = hashlib.sha256()
        self._head = b""
        self.beside = file.to.with_name(f".{file.to.name}.part")
        if file.to.is_dir() and not file.to.is_symlink():
            raise RejectedError(f"{file.to} is a directory; {file.path} cannot be placed there.")
        make_directories(file.to.parent, made)
        self.beside.unlink(missing_ok=True)
        self._handle = -1

    def write(self, data: bytes) -> None:
        self._head += data[: HEADER_SIZE - len(self._head)]
        self._hash.update(data)
        self.size += len(data)
        self._open()
        rest = memoryview(data)
        while rest:
            written = os.write(self._handle, rest)
            rest = rest[written:]

    def complete(self) -> None:
        """Set the file's mode, and sync and close it."""
        self._open()
        os.fchmod(self._handle, self.file.mode & 0o777)
        os.fsync(self._handle)
        self._shut()

    def finish(self, architecture: str) -> PlacedFile:
        """Validate the written content and describe it. The file is not renamed yet."""
        if self.file.policy == "elf":
            check_elf(self._head, self.file.path, architecture)
        digest = f"sha256:{self._hash.hexdigest()}"
        return PlacedFile(path=self.file.path, to=self.file.to, size=self.size, sha256=digest)

    def close(self) -> None:
        self._shut()
        self.beside.unlink(missing_ok=True)

    def _open(self) -> None:
        if self._handle < 0:
            flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
            self._handle = os.open(self.beside, flags, 0o600)

    def _shut(self) -> None:
        if self._handle >= 0:
            os.close(self._handle)
            self._handle = -1


class Staging:
    """A context manager for the files being extracted from one image. Leaving it without `commit` removes them."""

    def __init__(self) -> None:
        self.files: list[Staged] = []
        self.made: list[Path] = []
        """The directories that were created above the destinations."""
        self._done = False

    def add(self, file: WantedFile) -> Staged:
        staged = Staged(file, self.made)
        self.files.append(staged)
        return staged

    def commit(self, architecture: str) -> tuple[PlacedFile, ...]:
        """Validate all files, then rename them to their destinations and sync the directories."""
        placed = tuple(staged.finish(architecture) for staged in self.files)
        for staged in self.files:
            staged.beside.rename(staged.file.to)
        for directory in {staged.file.to.parent for staged in self.files}:
            sync_directory(directory)
        self._done = True
        return placed

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        for staged in self.files:
            staged.close()
        if self._done:
            return
        for directory in reversed(self.made):
            with contextlib.suppress(OSError):
                directory.rmdir()


def sync_directory(directory: Path) -> None:
    """Sync a directory's entries to disk."""
    handle = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)


def make_directories(directory: Path, made: list[Path]) -> None:
    """Create a directory and its missing parents with mode 0700, and append each new one to `made`."""
    for path in reversed(list(_missing(directory))):
        path.mkdir(mode=0o700)
        made.append(path)
        sync_directory(path.parent)


def _missing(directory: Path) -> Iterator[Path]:
    while not directory.exists():
        yield directory
        directory = directory.parent
