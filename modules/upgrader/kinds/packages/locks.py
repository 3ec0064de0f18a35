"""Takes the POSIX locks with which dpkg and rpm guard their databases."""

import contextlib
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

from modules.upgrader.kinds.packages.commands import Commands


@contextlib.contextmanager
def take_lock(path: Path, commands: Commands) -> Iterator[None]:
    """Wait for the lock and hold it. Raises UnavailableError if another program keeps it for too long."""
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o640)
    try:
        commands.wait(lambda: _take(descriptor), f"another package manager holds {path}")
        yield
    finally:
        os.close(descriptor)


def wait_until_free(path: Path, commands: Commands) -> None:
    """Wait for a lock that the next command takes itself."""
    with take_lock(path, commands):
        return


def _take(descriptor: int) -> bool:
    try:
        fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except (BlockingIOError, PermissionError):
        return False
    return True
