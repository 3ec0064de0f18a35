"""The local files that hold an image: whole files of a directory, or byte ranges of an archive. The functions block."""

import gzip
import os
import stat
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Protocol

import msgspec

from beehive.errors import RejectedError, UnavailableError
from modules.clients.oci.registry import ImageNotFoundError


class Extent(msgspec.Struct, frozen=True):
    """The location of a blob: a whole file, or a byte range within an archive."""

    file: Path
    offset: int
    size: int
    gzipped: bool = False
    """Whether the file is compressed. The range then refers to its uncompressed content."""


class Files(Protocol):
    """Access to a layout's files by relative path."""

    def find(self, name: str) -> Extent:
        """Return the location of a file. Raises ImageNotFoundError if it does not exist."""


class DirectoryFiles:
    """The files of a directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def find(self, name: str) -> Extent:
        file = self._directory / name
        try:
            return Extent(file, 0, file.stat().st_size)
        except (FileNotFoundError, NotADirectoryError) as error:
            raise ImageNotFoundError(f"There is no {file}.") from error
        except OSError as error:
            raise UnavailableError(f"{file} cannot be read: {error.strerror}.") from error


def read_all(extent: Extent, limit: int) -> bytes:
    """Read a small file. Raises RejectedError if it exceeds `limit` bytes, and UnavailableError if it is unreadable."""
    if extent.size > limit:
        raise RejectedError(f"{extent.file} holds {extent.size:,} bytes where at most {limit:,} are allowed.")
    try:
        with open_extent(extent) as read:
            return read(extent.size)
    except OSError as error:
        raise UnavailableError(f"{extent.file} cannot be read: {error.strerror}.") from error


@contextmanager
def open_extent(extent: Extent) -> Iterator[Callable[[int], bytes]]:
    """Open a byte range of a regular file. Pipes and devices are rejected, as reading may hang or have side effects."""
    handle = os.open(extent.file, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise RejectedError(f"{extent.file} is not a regular file.")
        with os.fdopen(handle, "rb", closefd=False) as raw:
            file = gzip.GzipFile(fileobj=raw) if extent.gzipped else raw
            try:
                file.seek(extent.offset)
                yield _piece(file.read, extent.size)
            except (gzip.BadGzipFile, EOFError, zlib.error) as error:
                raise RejectedError(f"{extent.file} is damaged: {error}.") from error
    finally:
        os.close(handle)


def _piece(source: Callable[[int], bytes], size: int) -> Callable[[int], bytes]:
    """Return a reader that ends after `size` bytes of the source."""
    left = size

    def read(count: int) -> bytes:
        nonlocal left
        data = source(min(count, left)) if left else b""
        left -= len(data)
        return data

    return read
