"""Keeps the node's Pods and other Kubernetes objects when a rollback restores EdgeCore's database.

CloudCore never sends again what EdgeCore has acknowledged. With the backup's objects, EdgeCore would kill the newer
Pods and run the deleted ones, and the cluster would show neither. The table `meta` holds them as CloudCore sent them.
"""

import contextlib
from pathlib import Path

from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.pathset.database import is_database, is_intact

_LEASE = "SELECT value FROM meta WHERE key LIKE 'kube-node-lease/lease/%'"
_TWINS = (
    "SELECT id FROM device",
    "SELECT deviceid, name, value FROM device_attr",
    "SELECT deviceid, name, expected, actual FROM device_twin",
)


def device_twins(path: Path) -> set[tuple[object, ...]]:
    """Return the devices in a stopped EdgeCore's database and their values, as far as they can be read."""
    import sqlite3  # noqa: PLC0415 - an idle agent does not need sqlite3

    if not is_database(str(path)):
        return set()
    uri = f"{path.absolute().as_uri()}?mode=ro&immutable=1"
    with contextlib.suppress(sqlite3.Error), contextlib.closing(sqlite3.connect(uri, uri=True)) as database:
        return {row for query in _TWINS for row in database.execute(query)}
    return set()


def carry_objects(replaced: Path, restored: Path) -> bool:
    """Give the restored database the objects of the replaced one. Return False if they are lost. Idempotent.

    Only an intact database counts whose Lease shows that its EdgeCore has reached CloudCore since the backup.
    """
    import sqlite3  # noqa: PLC0415 - an idle agent does not need sqlite3

    def connect(path: Path, options: str = "mode=rw") -> contextlib.closing[sqlite3.Connection]:
        return contextlib.closing(sqlite3.connect(f"{path.absolute().as_uri()}?{options}", uri=True))

    try:
        with connect(restored, "mode=ro&immutable=1") as database:
            saved_lease = database.execute(_LEASE).fetchall()
    except sqlite3.Error:  # The backup has no such table.
        return True
    if not is_database(str(replaced)):
        return False
    try:
        with connect(replaced) as source:  # SQLite must be able to roll back the transaction of a killed EdgeCore.
            lease = source.execute(_LEASE).fetchall()
            if lease == saved_lease:
                return True
            if not lease or not is_intact(replaced):
                return False
            with connect(restored) as database, database:
                database.execute("PRAGMA synchronous = EXTRA")
                database.execute("DELETE FROM meta")
                rows = source.execute("SELECT key, type, value FROM meta")
                database.executemany("INSERT INTO meta (key, type, value) VALUES (?, ?, ?)", rows)
    except sqlite3.Error as error:
        keadm_log.warning("the objects in %s cannot be kept: %s", replaced, error)
        return False
    return True
