"""A blob in a file, which nodes can read while it is still being written."""

import asyncio
import hashlib
from pathlib import Path

from beehive.errors import BeehiveError
from modules.cloudhub.mirror.shared_calls import SharedCalls

_RECHECK_AFTER = 300.0
"""Seconds after which an unchanged file is hashed again, since a disk can damage it silently."""


class Blob:
    """The file of a blob, and how much of it may be sent."""

    def __init__(self, path: Path, digest: str, size: int, *, complete: bool) -> None:
        self.path = path
        self.digest = digest
        self.size = size
        self.is_complete = complete
        self.available = size if complete else 0
        self.error: BeehiveError | None = None
        self.readers = 0
        self._changed = asyncio.Event()

    def grow(self, available: int) -> None:
        """Release more bytes to the readers. The last ones must wait until the digest has been verified."""
        self.available = available
        self.is_complete = available == self.size
        self._wake()

    def fail(self, error: BeehiveError) -> None:
        """End all transfers of this blob."""
        self.error = error
        self._wake()

    async def wait_for(self, offset: int) -> None:
        """Wait until the byte at `offset` is available. Raises the blob's error."""
        while not (self.error or self.is_complete or self.available > offset):
            await self._changed.wait()
        if self.error:
            raise self.error.with_traceback(None)

    def _wake(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()


async def is_intact(calls: SharedCalls, path: Path, digest: str) -> bool:
    """Return whether a file has this digest. The result is reused while the file is unchanged. Raises OSError."""
    status = await asyncio.to_thread(path.stat)
    key = (path, status.st_ino, status.st_size, status.st_ctime_ns)
    return await calls.run(key, lambda: asyncio.to_thread(_digest_of, path), _RECHECK_AFTER) == digest


def _digest_of(path: Path) -> str:
    with path.open("rb") as file:
        return f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"
