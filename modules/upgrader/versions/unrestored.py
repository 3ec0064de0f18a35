"""Keeps the data that a failed rollback could not restore, for the next rollback to that version.

A newer backup may contain what the failed version left. A backup is therefore marked while a rollback restores it, and
a marked one is set aside instead of being replaced. A copy of the database beside an attempt's record
counts as such data too. Either goes once a later attempt has reached another version and completed or rolled back.
"""

import contextlib
from collections.abc import Iterable
from pathlib import Path

from msgspec import Struct

from beehive.api.values.version import same
from beehive.environment import rfc3339
from modules.upgrader.attempt.manual_rollback import is_reverted
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record, all_records
from modules.upgrader.earlier.backups import database_copy
from modules.upgrader.host.backups import covered
from modules.upgrader.host.backups.backup import UNRESTORED, Backup, read_manifest
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import MANIFEST, Layout
from modules.upgrader.host.pathset.model import Listing
from modules.upgrader.versions.section import RUNNING, VersionSection


class Data(Struct, frozen=True):
    """A saved set whose data takes precedence over a backup's."""

    directory: Path
    listing: Listing
    since: float
    """When it was saved, in seconds since the epoch."""

    @property
    def roles(self) -> frozenset[str]:
        return covered.NAMED & {scope.role for scope in self.listing.scopes}


def unrestored_data(layout: Layout, backup: Backup) -> Data | None:
    """Return the data of this backup's version that an earlier rollback has failed to restore, if there is any.

    The result is also None if that data is in the backup itself, because an ordinary restore then brings it back.
    """
    own_directory = layout.backup(backup.version)
    for directory, manifest in _marked_backups((own_directory, layout.unrestored, layout.last_good)):
        if manifest.paths and same(manifest.version, backup.version):
            if directory == own_directory:
                return None
            return Data(directory, manifest.paths, since=(directory / MANIFEST).stat().st_mtime)
    # No marked backup has the data, but a copy of the database may be beside an attempt's record.
    for key, record in reversed(all_records(layout).items()):
        restored_version = record.plan.to_version if record.plan.is_rollback else record.plan.from_version
        if record.result and same(restored_version, backup.version):
            data = copy_beside(layout, key, record, backup)
            if data:
                return data
    return None


def _marked_backups(directories: Iterable[Path]) -> list[tuple[Path, Backup]]:
    """Return those of these backups that are marked as unrestored, each with its manifest, newest first."""
    manifests = {}
    for directory in directories:
        if (directory / UNRESTORED).exists() and (manifest := read_manifest(directory)):
            manifests[directory] = manifest
    newest_first = sorted(manifests, key=lambda directory: manifests[directory].number, reverse=True)
    return [(directory, manifests[directory]) for directory in newest_first]


def copy_beside(layout: Layout, key: str, record: Record, backup: Backup) -> Data | None:
    """Return the copy of the database beside this attempt's record, if it has an intact one."""
    listing = database_copy(layout, key, record.section(VersionSection).saved_database, backup)
    return Data(layout.records, listing, record.began) if listing else None


def describe_copy(since: float) -> str:
    """Describe the data that a rollback restores from an earlier attempt's copy instead of from the backup."""
    return f"not the backup's, but the copy of {rfc3339(since)} that a failed rollback left"


def prune_unrestored(files: Files, layout: Layout, ended: Record, *, restored: bool) -> None:
    """Delete the unrestored data that the attempt `ended` has made obsolete.

    `restored` says that its rollback has put all files back, even if the service has then failed to start.
    """
    section = ended.section(VersionSection)
    records = all_records(layout)
    if ended.plan.keeps_data:  # It has not restored the data that a failed rollback left.
        return
    has_failed_to_restore = ended.phase is Phase.ROLLBACK_FAILED and not restored
    if is_reverted(ended.plan) or ended.fallback or has_failed_to_restore:  # The data may still be needed.
        return
    if any(record.number > ended.number for record in records.values()):  # It may belong to a later attempt.
        return
    # An attempt that has never come as far as the data makes only its own copy and its own marks obsolete.
    has_restored_data = bool(section.restored) and section.saved != RUNNING and not ended.data_untouched
    is_all_obsolete = has_restored_data or ended.phase is Phase.DONE or ended.plan.is_rollback
    copies = [
        layout.saved_database(key)
        for key, record in records.items()
        if is_all_obsolete or record.number == ended.number
    ]
    _delete(files, layout, copies, section.restored, everything=is_all_obsolete)


def _delete(
    files: Files, layout: Layout, copies: list[Path], backup_names: tuple[str, ...], *, everything: bool
) -> None:
    """Delete these copies, and the marks of the named backups.

    With `everything`, also delete all other marks and the backup that was set aside.
    """
    with contextlib.suppress(OSError):  # The next attempt retries the removal.
        all_marks = layout.backups.glob(f"*/{UNRESTORED}")
        marks = [mark for mark in all_marks if everything or mark.parent.name in backup_names]
        for path in (*copies, *marks):
            if path.exists():
                files.discard(path)
        if everything and layout.unrestored.exists():
            files.discard_tree(layout.unrestored)
