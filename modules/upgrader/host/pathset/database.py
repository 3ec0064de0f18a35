"""Copies an SQLite database consistently, through its backup API, while another process may be writing to it."""

import contextlib
import errno
import os
from pathlib import Path

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.host.files import Files

_MAGIC = b"SQLite format 3\0"
_BUSY = 5.0
_SIBLINGS = ("-wal", "-shm", "-journal")


def is_sqlite(path: Path) -> bool:
    """Return whether the file starts with SQLite's magic bytes."""
    with path.open("rb") as file:
        return file.read(len(_MAGIC)) == _MAGIC


def is_intact(copy: Path) -> bool:
    """Return whether a copy that no process writes to passes SQLite's integrity check."""
    import sqlite3  # noqa: PLC0415 - an idle agent does not need sqlite3

    try:
        with contextlib.closing(sqlite3.connect(f"{copy.absolute().as_uri()}?immutable=1", uri=True)) as database:
            return is_sqlite(copy) and database.execute("PRAGMA integrity_check(1)").fetchall() == [("ok",)]
    except sqlite3.Error:
        return False


def copy_database(files: Files, source: Path, target: Path) -> None:
    """Write a consistent, durable copy to `target`.

    Raises RejectedError if the source is damaged, and otherwise UnavailableError or OSError.
    """
    if is_sqlite(source):
        files.build(target, lambda temporary: _back_up(source, temporary))
    else:
        files.install(source, target)


def write_copy(files: Files, source: Path, target: Path) -> None:
    """Like `copy_database` for SQLite, but write to a new file directly."""
    files.make(target, lambda path: _back_up(source, path))


def logs_of(path: str) -> tuple[str, ...]:
    """Return the paths of the files that SQLite keeps beside a database."""
    return tuple(path + sibling for sibling in _SIBLINGS)


def has_log(path: str) -> bool:
    """Return whether the database's own file may lack something, because its last writer has not closed it."""
    return any(Path(log).exists() for log in logs_of(path))


def _back_up(source: Path, temporary: Path) -> None:
    """Check the source's integrity and copy it with SQLite's backup API.

    The source is opened read-write because SQLite must first roll back any transaction that a killed process left
    incomplete.
    """
    import sqlite3  # noqa: PLC0415 - an idle agent does not need sqlite3

    try:
        with (
            contextlib.closing(
                sqlite3.connect(f"{source.absolute().as_uri()}?mode=rw", uri=True, timeout=_BUSY)
            ) as old,
            contextlib.closing(sqlite3.connect(temporary)) as new,
        ):
            found = old.execute("PRAGMA integrity_check(1)").fetchone()[0]
            if found != "ok":
                raise RejectedError(f"Database {source} is damaged ({found}); repair it before an upgrade")
            old.backup(new)
    except sqlite3.Error as error:
        if error.sqlite_errorcode == sqlite3.SQLITE_FULL:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(temporary)) from error
        damaged = error.sqlite_errorcode & 0xFF in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
        # Other errors, such as a lock, do not mean that the data is damaged.
        kind = RejectedError if damaged else UnavailableError
        raise kind(f"Database {source} cannot be copied: {error}") from error
