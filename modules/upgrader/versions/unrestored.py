"""Keeps the data that a failed rollback could not restore, for the next rollback to that version.

A newer backup may contain what the failed version left. A backup is therefore marked while a rollback restores it, and
a marked one is set aside instead of being replaced. Releases up to 0.4.0 kept a copy of the database beside the
attempt's record instead. Either goes once a later attempt has reached another version and completed or rolled back.
"""

import contextlib
from pathlib import Path

from msgspec import Struct

from beehive.api.version import same
from beehive.environment import rfc3339
from modules.upgrader.attempt.manual_rollback import is_reverted
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record, all_records
from modules.upgrader.host.backups import covered
from modules.upgrader.host.backups.backup import UNRESTORED, Backup, SavedFile, read_manifest
from modules.upgrader.host.backups.older_backups import listing_of_files
from modules.upgrader.host.files import Files, digest_of
from modules.upgrader.host.layout import MANIFEST, Layout
from modules.upgrader.host.pathset.model import Listing
from modules.upgrader.versions.section import RUNNING, VersionSection


class Data(Struct, frozen=True):
    """A saved set whose data takes precedence over a backup's."""

    directory: Path
    listing: Listing
    since: float

    @property
    def roles(self) -> frozenset[str]:
        return covered.NAMED & {scope.role for scope in self.listing.scopes}


def unrestored_data(layout: Layout, backup: Backup) -> Data | None:
    """Return the data of this backup's version that an earlier attempt failed to restore, if it is elsewhere."""
    places = (layout.backup(backup.version), layout.unrestored, layout.last_good)
    marked = ((manifest, path) for path in places if (path / UNRESTORED).exists() and (manifest := read_manifest(path)))
    for manifest, path in sorted(marked, key=lambda item: -item[0].number):
        if manifest.paths and same(manifest.version, backup.version):
            return None if path == places[0] else Data(path, manifest.paths, (path / MANIFEST).stat().st_mtime)
    for key, record in reversed(all_records(layout).items()):
        version = record.plan.to_version if record.plan.is_rollback else record.plan.from_version
        if record.result and same(version, backup.version) and (data := copy_beside(layout, key, record, backup)):
            return data
    return None


def copy_beside(layout: Layout, key: str, record: Record, backup: Backup) -> Data | None:
    """Return the copy of the database that an earlier release has taken for this attempt, if it is intact."""
    digest = record.section(VersionSection).saved_database
    copy = layout.saved_database(key)
    if not (layout.database and digest and digest_of(copy) == digest):
        return None
    access = saved.access if (saved := backup.file("database")) else None
    file = SavedFile("database", copy.name, layout.origin(layout.database), 0, digest, access)
    return Data(copy.parent, listing_of_files(covered.disk_of(layout), copy.parent, [(file.role, file)]), record.began)


def describe_copy(since: float) -> str:
    """Describe the data that a rollback restores from an earlier attempt's copy instead of from the backup."""
    return f"not the backup's, but the copy of {rfc3339(since)} that a failed rollback left"


def prune_unrestored(files: Files, layout: Layout, ended: Record, *, restored: bool) -> None:
    """Delete the data that the attempt has made obsolete. `restored` means that only the service's start failed."""
    section = ended.section(VersionSection)
    records = all_records(layout)
    failed = is_reverted(ended.plan) or ended.fallback or (ended.phase is Phase.ROLLBACK_FAILED and not restored)
    if ended.plan.keeps_data:  # It has not restored the data that a failed rollback left.
        return
    if failed or any(record.number > ended.number for record in records.values()):
        return
    accessed = bool(section.restored) and section.saved != RUNNING and not ended.data_untouched
    supersedes = accessed or ended.phase is Phase.DONE or ended.plan.is_rollback
    copies = [
        layout.saved_database(key) for key, record in records.items() if supersedes or record.number == ended.number
    ]
    _delete(files, layout, copies, section.restored, everything=supersedes)


def _delete(files: Files, layout: Layout, copies: list[Path], restored: tuple[str, ...], *, everything: bool) -> None:
    with contextlib.suppress(OSError):  # The next attempt retries the removal.
        marks = layout.backups.glob(f"*/{UNRESTORED}")
        for path in (*copies, *(mark for mark in marks if everything or mark.parent.name in restored)):
            if path.exists():
                files.discard(path)
        if everything and layout.unrestored.exists():
            files.discard_tree(layout.unrestored)
