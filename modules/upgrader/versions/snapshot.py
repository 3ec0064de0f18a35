"""Saves the cluster's datastore before a K3s or RKE2 server is upgraded.

A server can return to an earlier minor version only with the data of that version. Beehive never restores a snapshot
itself, because that would also undo everything else that has happened in the cluster since.
"""

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.host.database import copy_database
from modules.upgrader.host.external import fill_placeholders
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.probes import COMMAND, Prober, ProbeSpec

_ETCD, _SQLITE = "server/db/etcd/member", "server/db/state.db"
_SQLITE_COPY = "server/db/snapshots/pre-upgrade-state.db"


def take_snapshot(host: Host, timeout: float) -> str:
    """Save the datastore if the target asks for that, and return a note on what was done.

    Raises RejectedError, UnavailableError or OSError if the snapshot fails.
    """
    if not host.config.target.snapshot:
        return ""
    note, data = "", host.layout.data_dir
    if data is None or (data / _ETCD).is_dir():
        note = _run_command(host, timeout)
    elif (data / _SQLITE).is_file():
        host.files.directory((data / _SQLITE_COPY).parent)
        copy_database(host.files, data / _SQLITE, data / _SQLITE_COPY)
        note = f"the datastore was copied to {data / _SQLITE_COPY}"
    else:
        note = "no snapshot was taken, because the datastore is not on this host"
    keadm_log.info("%s", note)
    return note


def _run_command(host: Host, timeout: float) -> str:
    layout, status = host.layout, host.services.status(host.service)
    if not (status.active and status.pid):  # The server itself writes the snapshot, and the upgrade may be its repair.
        return f"no snapshot was taken, because {host.service.name} was not running"
    values = {"executable": str(layout.executable), "dataDir": str(layout.data_dir or ""), "root": str(layout.root)}
    argv = tuple(fill_placeholders(argument, values) for argument in host.config.target.snapshot)
    try:
        Prober(0.0)(ProbeSpec("snapshot", COMMAND, argv, timeout))
    except UnavailableError as error:
        raise RejectedError(f"the snapshot of the datastore failed: {error.reason}") from error
    return "a snapshot of the datastore was taken"
