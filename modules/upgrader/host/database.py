"""Copies a database so that the copy is whole: SQLite by its backup API, other files as they are (spec K4)."""

import contextlib
from pathlib import Path

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.host.files import Files

_MAGIC = b"SQLite format 3\0"
_BUSY = 5.0
_SIBLINGS = ("-wal", "-shm", "-journal")


def is_sqlite(path: Path) -> bool:
    """By its first bytes."""
    with path.open("rb") as file:
        return file.read(len(_MAGIC)) == _MAGIC


def is_intact(copy: Path) -> bool:
    """Does this copy, which no process writes to, pass SQLite's integrity check?"""
    import sqlite3  # noqa: PLC0415 - an idle agent needs none

    try:
        with contextlib.closing(sqlite3.connect(f"{copy.absolute().as_uri()}?immutable=1", uri=True)) as database:
            return is_sqlite(copy) and database.execute("PRAGMA integrity_check(1)").fetchall() == [("ok",)]
    except sqlite3.Error:
        return False


def copy_database(files: Files, source: Path, target: Path) -> None:
    """Put a whole copy at `target`, durably. RejectedError when the source is damaged; raises UnavailableError,
    OSError.
    """
    if is_sqlite(source):
        files.build(target, lambda beside: _back_up(source, beside))
    else:
        files.install(source, target)


def restore_database(files: Files, source: Path, target: Path) -> None:
    """Put a copy back. Raises OSError: then the database that is there is as whole as it was.

    A log belongs to one database: what is there needs its own until the copy lies beside it, and the copy must never
    meet it. After a cut between the two the restoring has no end in its record, and is done again.
    """

    def copied(beside: Path) -> None:
        files.copy(source, beside)
        for sibling in _SIBLINGS:
            files.remove(target.with_name(target.name + sibling))
        files.sync(target.parent)

    files.beside(target, copied)


def set_aside(files: Files, database: Path) -> None:
    """There was no database before: what the failed version made is kept under another name, for people."""
    if database.exists():
        files.rename(database, database.with_name(f"{database.name}.failed"))
    for sibling in _SIBLINGS:
        files.remove(database.with_name(database.name + sibling))
    if database.parent.is_dir():
        files.sync(database.parent)


def _back_up(source: Path, beside: Path) -> None:
    """Opened for writing, though nothing is written: who was killed in a transaction left half of it in the file, and
    SQLite takes that back before it reads."""
    import sqlite3  # noqa: PLC0415 - an idle agent needs none

    try:
        with (
            contextlib.closing(
                sqlite3.connect(f"{source.absolute().as_uri()}?mode=rw", uri=True, timeout=_BUSY)
            ) as old,
            contextlib.closing(sqlite3.connect(beside)) as new,
        ):
            found = old.execute("PRAGMA integrity_check(1)").fetchone()[0]
            if found != "ok":
                raise RejectedError(f"Database {source} is damaged ({found}); repair it before an upgrade")
            old.backup(new)
    except sqlite3.Error as error:
        damaged = error.sqlite_errorcode & 0xFF in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
        kind = RejectedError if damaged else UnavailableError  # a full disk, for one, says nothing about the data
        raise kind(f"Database {source} cannot be copied: {error}") from error
