"""Copies and restores the target's database consistently: SQLite through its backup API, other files byte for byte."""

import contextlib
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


def restore_database(files: Files, source: Path, target: Path) -> None:
    """Replace the database with a saved copy. Raises OSError; a failure to copy leaves the current database intact.

    The current database needs its WAL and journal files until the copy is ready, but SQLite must never apply them to
    the copy. They are therefore removed between the copy and the rename. After a crash at that point, the record shows
    an unfinished restore and the restore is repeated.
    """

    def copied(temporary: Path) -> None:
        files.copy(source, temporary)
        for sibling in _SIBLINGS:
            files.remove(target.with_name(target.name + sibling))
        files.sync(target.parent)

    files.replace_with(target, copied)


def set_aside(files: Files, database: Path) -> None:
    """Rename a database that the failed version created, where none existed before, to keep it for inspection."""
    if database.exists():
        files.rename(database, database.with_name(f"{database.name}.failed"))
    for sibling in _SIBLINGS:
        files.remove(database.with_name(database.name + sibling))
    if database.parent.is_dir():
        files.sync(database.parent)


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
        damaged = error.sqlite_errorcode & 0xFF in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
        # Other errors, such as a full disk, do not mean that the data is damaged.
        kind = RejectedError if damaged else UnavailableError
        raise kind(f"Database {source} cannot be copied: {error}") from error
