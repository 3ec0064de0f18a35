"""Stores resumable downloads in the work directory, named by digest. All functions block."""

import hashlib
import os
from pathlib import Path
from typing import Final

from beehive.errors import RejectedError
from modules.clients.images.extraction.install import make_directories
from modules.clients.oci.files import Extent
from modules.clients.oci.model import Descriptor

_SUFFIX: Final = ".part"
_CHUNK: Final = 1024 * 1024


class Partial:
    """A partially downloaded blob."""

    def __init__(self, work: Path, blob: Descriptor) -> None:
        make_directories(work, [])
        self._file = _file(work, blob)
        self._blob = blob
        self._hash = hashlib.sha256()
        self.size = 0
        flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC
        self._handle = os.open(self._file, flags, 0o600)
        self._read_back()
        self.kept = self.size
        """The number of bytes left by an earlier download."""

    def write(self, data: bytes) -> None:
        """Append data. Raises RejectedError before writing if the data would exceed the blob's size."""
        if self.size + len(data) > self._blob.size:
            raise RejectedError(
                f"A layer of the image has more than the {self._blob.size:,} bytes that its manifest names."
            )
        self._hash.update(data)
        self.size += len(data)
        rest = memoryview(data)
        while rest:
            written = os.write(self._handle, rest)
            rest = rest[written:]

    def restart(self) -> None:
        """Discard the downloaded data."""
        os.ftruncate(self._handle, 0)
        os.lseek(self._handle, 0, os.SEEK_SET)
        self._hash = hashlib.sha256()
        self.size = self.kept = 0

    def is_right(self) -> bool:
        """Return whether the blob is complete and matches its digest."""
        return self.size == self._blob.size and f"sha256:{self._hash.hexdigest()}" == self._blob.digest

    def extent(self) -> Extent:
        return Extent(self._file, 0, self._blob.size)

    def close(self) -> None:
        os.close(self._handle)

    def _read_back(self) -> None:
        while data := os.read(self._handle, _CHUNK):
            self._hash.update(data)
            self.size += len(data)
        if self.size > self._blob.size:
            self.restart()


def rebuilt(work: Path, diff_id: str) -> Path:
    """Return the path for a layer that is rebuilt from a patch. `sweep` and `clean` delete it."""
    make_directories(work, [])
    return work / f"rebuilt-{diff_id.replace(':', '-')}{_SUFFIX}"


def sweep(work: Path, blobs: tuple[Descriptor, ...]) -> None:
    """Delete the partial downloads that do not belong to these blobs."""
    wanted = {_file(work, blob) for blob in blobs}
    for file in work.glob(f"*{_SUFFIX}"):
        if file not in wanted:
            file.unlink()


def clean(work: Path) -> None:
    """Delete all downloads, and the directory if it is then empty."""
    for file in work.glob(f"*{_SUFFIX}"):
        file.unlink()
    if work.is_dir() and not any(work.iterdir()):
        work.rmdir()


def _file(work: Path, blob: Descriptor) -> Path:
    return work / f"{blob.digest.replace(':', '-')}{_SUFFIX}"
