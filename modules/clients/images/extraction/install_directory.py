"""Installs a directory of an image. It is written under a temporary name, synced as a whole, and then renamed.

A release can have 200,000 files, so paths are strings here, and no file is synced or renamed by itself.
"""

import hashlib
import json
import os
import posixpath
import shutil
from pathlib import Path

from modules.clients import file_digests
from modules.clients.images.extraction.install import make_directories
from modules.clients.images.request import PlacedFile, WantedFile
from modules.clients.linux import syscalls

_CREATE = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC


class StagedDirectory:
    """A directory being written as `.NAME.part` next to its destination, private to its owner until it is complete."""

    def __init__(self, wanted: WantedFile, made: list[Path]) -> None:
        self.wanted = wanted
        self.beside = wanted.to.with_name(f".{wanted.to.name}.part")
        make_directories(wanted.to.parent, made)
        self.close()
        self.beside.mkdir(mode=0o700)
        self._top = str(self.beside)
        self._size = 0
        self._entries: dict[str, tuple[bytes, str]] = {}
        """The type and the content of each entry, as `TreeDigest` takes them."""

    def place_for(self, name: str) -> str:
        """Create the directories above the entry with this relative path, and return where to write the entry."""
        parent = name.rpartition("/")[0]
        if parent and parent not in self._entries:
            place = self.place_for(parent)
            os.mkdir(place)
            os.chmod(place, 0o755)  # noqa: S103 - the service's user reads it
            self._entries[parent] = (file_digests.DIRECTORY, "")
        return f"{self._top}/{name}"

    def add_link(self, name: str, text: str) -> None:
        """Create a symlink. One that leads to the directory's own path in the image is made relative."""
        if f"{text}/".startswith(f"{self.wanted.path}/"):
            text = posixpath.relpath(text, posixpath.dirname(f"{self.wanted.path}/{name}"))
        os.symlink(text, self.place_for(name))
        self._entries[name] = (file_digests.LINK, text)

    def note_file(self, name: str, mode: int, size: int, digest: str) -> None:
        """Count a file that has been written."""
        self._entries[name] = (file_digests.PROGRAM if mode & 0o111 else file_digests.FILE, digest)
        self._size += size

    def commit(self) -> PlacedFile:
        """Make everything durable, and put the directory in the place of any earlier one."""
        self.beside.chmod(0o755)
        if self.wanted.is_listed:
            prefixes = {
                file_digests.DIRECTORY: file_digests.LISTED_DIRECTORY,
                file_digests.LINK: file_digests.LISTED_LINK,
            }
            listed = {name: prefixes.get(kind, "") + content for name, (kind, content) in self._entries.items()}
            file_digests.listing_of(self.wanted.to).write_text(json.dumps(listed), encoding="ascii")
        syscalls.sync_file_system(self.beside)
        if self.wanted.to.is_dir() and not self.wanted.to.is_symlink():
            shutil.rmtree(self.wanted.to)
        self.beside.rename(self.wanted.to)
        digest = file_digests.TreeDigest()
        for name in sorted(self._entries, key=lambda name: name.replace("/", "\0")):  # A directory precedes `NAME.txt`.
            digest.add(name, *self._entries[name])
        return PlacedFile(path=self.wanted.path, to=self.wanted.to, size=self._size, sha256=str(digest))

    def close(self) -> None:
        """Remove what has not been committed."""
        shutil.rmtree(self.beside, ignore_errors=True)


class FileOfDirectory:
    """One file of a `StagedDirectory`. It is open only between its first `write` and `complete`."""

    __slots__ = ("_descriptor", "_directory", "_hash", "_mode", "_name", "_size")

    def __init__(self, directory: StagedDirectory, name: str, mode: int) -> None:
        self._directory = directory
        self._name = name
        self._mode = mode
        self._descriptor: int | None = None
        self._hash = hashlib.sha256()
        self._size = 0

    def write(self, data: bytes) -> None:
        descriptor = self._opened()
        self._hash.update(data)
        self._size += len(data)
        written = os.write(descriptor, data)
        while written < len(data):
            written += os.write(descriptor, data[written:])

    def complete(self) -> None:
        os.fchmod(self._opened(), self._mode)
        self.close()
        self._directory.note_file(self._name, self._mode, self._size, f"sha256:{self._hash.hexdigest()}")

    def close(self) -> None:
        if self._descriptor is not None:
            descriptor = self._descriptor
            self._descriptor = None
            os.close(descriptor)

    def _opened(self) -> int:
        if self._descriptor is None:
            self._descriptor = os.open(self._directory.place_for(self._name), _CREATE, 0o600)
        return self._descriptor
