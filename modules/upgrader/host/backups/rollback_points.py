"""Lists the backups to which a host may return by itself, and records what it has seen of their health."""

import contextlib
from pathlib import Path

from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.upgrader.host.backups.backup import Backup, encode_manifest, load_backup, read_manifest
from modules.upgrader.host.backups.sequence import sort_key
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import MANIFEST, Layout


def rollback_points(layout: Layout) -> dict[Path, Backup]:
    """Return the backups that were seen healthy by directory, newest first. Only their manifests are read.

    Each is `layout.backup(version)`, except for `layout.last_good`, which cannot be restored by name.
    """
    directories = (*layout.backups.glob("[!.]*"), layout.last_good)
    newest_first = sorted(directories, key=lambda directory: sort_key(directory / MANIFEST), reverse=True)
    backups = {path: read_manifest(path) for path in newest_first}
    return {path: backup for path, backup in backups.items() if backup and backup.is_rollback_point}


def last_known_good(layout: Layout) -> set[str]:
    """Return the names of the backups that must never be deleted.

    These are the newest rollback point, and the newest rollback point that no requested rollback has made.
    """
    points = rollback_points(layout)
    newest = list(points)[:1]
    newest_not_replaced = [path for path, backup in points.items() if not backup.replaced][:1]
    return {path.name for path in (*newest, *newest_not_replaced)}


def note_health(files: Files, layout: Layout, path: Path, *, healthy: bool) -> None:
    """Record whether the content of the backup at `path` runs well. A failure to do so must not fail an attempt."""
    manifest = read_manifest(path)
    if manifest and manifest.is_rollback_point != healthy:
        with contextlib.suppress(RejectedError, OSError):
            backup = load_backup(layout, manifest.version, path, whole=False)  # KubeEdge's keadm may replace files.
            files.replace(path / MANIFEST, encode_manifest(replace(backup, healthy=healthy)))
