"""Saves the cluster's datastore before a K3s or RKE2 server is upgraded.

A server can return to an earlier minor version only with the data of that version. Beehive never restores a snapshot
itself, because that would also undo everything else that has happened in the cluster since.
"""

from collections.abc import Iterable
from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.api.values.version import numbers
from beehive.errors import RejectedError, UnavailableError
from modules.clients.rancher import Options
from modules.upgrader import presets
from modules.upgrader.host.execution.external import fill_placeholders
from modules.upgrader.host.files import read_json
from modules.upgrader.host.health.probes import COMMAND, Prober, ProbeSpec
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes.etcd_data import cluster_version
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.pathset.database import copy_database
from modules.upgrader.versions.datastore_copies import remember_copies, remove_copies

ETCD = "server/db/etcd/member"
_SQLITE = "server/db/state.db"
_SQLITE_COPY = "server/db/snapshots/pre-upgrade-state.db"


class Snapshot(Struct, frozen=True):
    """The last snapshot that was taken under one minor version of Kubernetes."""

    path: str = ""
    etcd: tuple[int, int] | None = None
    """The version of the data on which the server ran then."""


def last_snapshot(host: Host, version: str) -> Snapshot:
    """Return what is known of the snapshot with which the cluster can return to this version."""
    return read_json(_note_file(host, version), Snapshot) or Snapshot()


def prune_snapshots(host: Host, installed: str, backups: Iterable[str]) -> None:
    """Remove the snapshots of keadm's earlier runs, after the upgrade to `installed` has been verified.

    A way back needs the last snapshot of a minor version. That stays for the installed minor version, for the one
    before it, and for those of the backups.
    """
    backed_up = {_minor(version) for version in backups}
    if len(current := _minor(installed)) != 2:
        return
    previous = current[0], current[1] - 1

    def is_needed(path: Path, version: str) -> bool:
        is_reachable = _minor(version) >= previous or _minor(version) in backed_up
        # If the note is lost, it is unknown which snapshot was the last.
        return is_reachable and last_snapshot(host, version).path in ("", str(path))

    remove_copies(host, is_needed)


def _minor(version: str) -> tuple[int, ...]:
    return (numbers(version) or ())[:2]


def _note_file(host: Host, version: str) -> Path:
    minor = ".".join(map(str, _minor(version)))
    return host.layout.state / "snapshots" / f"{host.service.name}-{minor}.json"


def take_snapshot(host: Host, timeout: float) -> str:
    """Save the datastore if the target asks for that, and return a note on what was done.

    Raises RejectedError, UnavailableError or OSError if the snapshot fails.
    """
    if not host.config.target.snapshot:
        return ""
    note = ""
    data = host.layout.data_dir
    if data is None or (data / ETCD).is_dir():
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
    layout = host.layout
    status = host.services.status(host.service)
    if not (status.active and status.pid):  # The server itself writes the snapshot, and the upgrade may be its repair.
        return f"no snapshot was taken, because {host.service.name} was not running"
    values = {"executable": str(layout.executable), "dataDir": str(layout.data_dir or ""), "root": str(layout.root)}
    argv = tuple(fill_placeholders(argument, values) for argument in host.config.target.snapshot)
    directories = _directories(host)
    before = _snapshots(directories)
    try:
        Prober(0.0)(ProbeSpec("snapshot", COMMAND, argv, timeout))
    except UnavailableError as error:
        raise RejectedError(f"the snapshot of the datastore failed: {error.reason}") from error
    if not (directories and layout.data_dir):
        return "a snapshot of the datastore was taken"
    written = _snapshots(directories) - before
    if not written:  # The command succeeds even if the server could not write it.
        raise RejectedError(
            f"the snapshot of the datastore failed: no new file is in {directories[0]}; "
            f"see journalctl -u {host.service.name}"
        )
    _modified, path = max(written)
    version = host.current().version
    earlier = last_snapshot(host, version).path  # It may be missing from the list of copies.
    remember_copies(host, map(Path, filter(None, (earlier, str(path)))), version)
    note = _note_file(host, version)
    host.files.directory(note.parent)
    host.files.replace(note, msgspec.json.encode(Snapshot(str(path), cluster_version(layout.data_dir / ETCD))))
    return f"a snapshot of the datastore was taken: {path}"


def _directories(host: Host) -> list[Path]:
    """Return the directories in which the preset's command may write a snapshot, or none for any other command."""
    layout = host.layout
    command = host.config.target.snapshot
    is_presets_command = command[: len(presets.SNAPSHOT)] == presets.SNAPSHOT
    if layout.data_dir is None or not is_presets_command:
        return []
    directories = []
    for argv in (command, host.services.unit(host.service).argv):
        options = Options(layout.config, argv)
        given = (options.get("etcd-snapshot-dir"), options.get("dir"))
        directories += [layout.below(directory) for directory in given if directory]
    default = (layout.data_dir / _SQLITE_COPY).parent
    return [*directories, default]


def _snapshots(directories: list[Path]) -> set[tuple[int, Path]]:
    """Return the time and path of each complete snapshot."""
    paths = (path for directory in directories for path in directory.glob("pre-upgrade-*") if path.suffix != ".part")
    return {(path.stat().st_mtime_ns, path) for path in paths if path.is_file() and path.stat().st_size}
