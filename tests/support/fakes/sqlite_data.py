"""SQLite databases as a killed writer leaves them, with data in the WAL or a half-written transaction."""

import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

from modules.upgrader.host.pathset.database import is_sqlite

ROWS = 300
OWNERS = "data of the owner"
_LEAVE = """
import os, sqlite3, sys
path, mode, rows, said, hot = sys.argv[1:]
base = sqlite3.connect(path, isolation_level=None)
base.execute(f"PRAGMA journal_mode={mode}")
base.execute("CREATE TABLE meta (value, rest)")
base.execute("PRAGMA wal_checkpoint")
base.execute("PRAGMA wal_autocheckpoint=0")
base.execute("BEGIN")
base.executemany("INSERT INTO meta VALUES (?, ?)", [(said, "x" * 500)] * int(rows))
base.execute("COMMIT")
if hot == "hot":  # more pages than the cache holds: some are in the file, and the journal says what was there
    base.execute("PRAGMA cache_size=1")
    base.execute("BEGIN IMMEDIATE")
    base.execute("UPDATE meta SET value = 'half of a transaction' WHERE rowid % 2")
os.kill(os.getpid(), 9)
"""


def files_of(path: Path) -> list[Path]:
    """Return the paths of the database and of SQLite's WAL, shared-memory and journal files."""
    return [path, *(path.with_name(f"{path.name}-{what}") for what in ("wal", "shm", "journal"))]


def leave(path: Path, mode: str, hot: bool) -> None:
    """Create a database whose writer was killed. `mode` is the journal mode; `hot` kills it inside a transaction."""
    path.unlink(missing_ok=True)
    what = "hot" if hot else "cold"
    subprocess.run([sys.executable, "-c", _LEAVE, path, mode, str(ROWS), OWNERS, what], check=False)
    left = path.with_name(f"{path.name}-{'wal' if mode == 'wal' else 'journal'}")
    assert (left.exists() and left.stat().st_size > 0) == (mode == "wal" or hot)


def migrate(path: Path, version: str) -> None:
    """Change the data as a new version would. For SQLite, leave the change in the WAL, as a killed writer does."""
    if not (path.exists() and is_sqlite(path)):
        path.write_text(f"data of {version}")
        return
    with closing(sqlite3.connect(path, isolation_level=None)) as base:
        base.execute("PRAGMA journal_mode=WAL")
        base.execute("PRAGMA wal_autocheckpoint=0")
        base.execute("UPDATE meta SET value = ?", (f"data of {version}",))
        kept = [(one, one.with_name(f"{one.name}.kept")) for one in (path, path.with_name(f"{path.name}-wal"))]
        for one, copy in kept:
            shutil.copyfile(one, copy)
    for one, copy in kept:
        copy.replace(one)


def stored_value(path: Path) -> str:
    """Return the value that all rows share, or a diagnostic if a row is missing or different or the file is damaged."""
    if not is_sqlite(path):
        return path.read_text()
    try:
        with closing(sqlite3.connect(path)) as base:
            whole = base.execute("PRAGMA integrity_check").fetchall()
            found = base.execute("SELECT value, count(*) FROM meta GROUP BY value").fetchall()
    except sqlite3.Error as error:
        return repr(error)
    return str(found[0][0]) if whole == [("ok",)] and len(found) == 1 and found[0][1] == ROWS else f"{whole} {found}"
