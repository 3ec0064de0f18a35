"""A test database of fifty rows, which must survive every upgrade whatever its outcome."""

import sqlite3
from contextlib import closing
from pathlib import Path

_ROWS = 50
_SIZE = 500


def make_database(place: Path) -> None:
    """Create the database with the old version's schema."""
    place.parent.mkdir(parents=True)
    with closing(sqlite3.connect(place)) as database:
        database.execute("CREATE TABLE meta_v2 (key TEXT PRIMARY KEY, value TEXT)")
        rows = [(f"pod-{number}", "x" * _SIZE) for number in range(_ROWS)]
        database.executemany("INSERT INTO meta_v2 VALUES (?, ?)", rows)
        database.execute("PRAGMA user_version = 8")
        database.commit()


def damage(place: Path | None) -> str:
    """Describe any damage. Return an empty string if all rows are intact or the target has no database."""
    if place is None:
        return ""
    try:
        with closing(sqlite3.connect(f"file:{place}?mode=ro", uri=True, timeout=10)) as database:
            whole = database.execute("PRAGMA integrity_check(1)").fetchone()[0]
            rows = database.execute("SELECT count(*) FROM meta_v2 WHERE length(value) = ?", (_SIZE,)).fetchone()[0]
    except sqlite3.Error as error:
        return f"its database: {error}"
    return "" if (whole, rows) == ("ok", _ROWS) else f"its database: {whole}, {rows} rows of {_ROWS}"
