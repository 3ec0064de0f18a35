"""Describes what earlier releases have saved as a set of paths, so that there is one way to restore.

Releases up to 0.4.0 saved only single files. Those up to 0.6.0 may have saved a database without its logs.
"""

import stat
from collections.abc import Iterable
from pathlib import Path

from msgspec.structs import replace

from modules.clients.file_digests import digest_of
from modules.upgrader.host.backups import covered
from modules.upgrader.host.backups.backup import Backup, SavedFile
from modules.upgrader.host.files import attributes_of
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.pathset.database import is_sqlite, logs_of
from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.host.pathset.model import Entry, Listing, Scope, entries_of


def listing_of(disk: Disk, directory: Path, backup: Backup) -> Listing:
    """Return the saved set of a backup of any release."""
    files = (*((file.role, file) for file in backup.files), *((covered.FILES, file) for file in backup.further))
    return backup.paths or _listing_of_files(disk, directory, files)


def with_logs(disk: Disk, listing: Listing) -> Listing:
    """Return the set with the logs of its databases in scope, so that a restore removes today's logs."""
    return replace(listing, scopes=tuple(covered.with_logs(disk, scope) for scope in listing.scopes))


def database_copy(layout: Layout, key: str, digest: str, backup: Backup) -> Listing | None:
    """Return the set of the database copy beside an attempt's record, if there is one with this digest."""
    copy = layout.saved_database(key)
    if not (layout.database and digest and digest_of(copy) == digest):
        return None
    saved = backup.file("database")
    access = saved.access if saved else None
    file = SavedFile("database", copy.name, layout.origin(layout.database), sha256=digest, access=access)
    return _listing_of_files(covered.disk_of(layout), copy.parent, [(file.role, file)])


def copy_of(layout: Layout, backup: Backup, path: Path) -> Path | None:
    """Return a file's copy in a version's backup of any release, if it has one. Raises RejectedError or OSError."""
    disk = covered.disk_of(layout)
    directory = layout.backup(backup.version)
    real = disk.real(layout.origin(path))
    entries = entries_of(directory, listing_of(disk, directory, backup))
    return next((directory / entry.copy for entry in entries if entry.path == real and entry.is_file), None)


def _listing_of_files(disk: Disk, directory: Path, files: Iterable[tuple[str, SavedFile]]) -> Listing:
    """Return a listing for a backup of an earlier release, from its single files and their roles.

    Those releases recorded a directory as an absent file. A record of absence is therefore trusted only for a database
    that is now a regular file.
    """
    scopes = []
    entries: dict[str, Entry] = {}
    parents: dict[str, Entry] = {}
    for role, file in files:
        copy = directory / file.name
        path = _present_path(disk, file.origin)
        if link := disk.untrusted_link(str(Path(path).parent)):
            # Listing the symlink as a directory makes the restore refuse it, as it does a directory that has moved.
            parents[link] = Entry(link, "", stat.S_IFDIR | 0o755)
        present = Path(disk.at(path))
        is_present = disk.type_of(path) == stat.S_IFREG
        is_database = role == covered.DATABASE
        # A saved file gets an entry and a scope. A database that was absent and exists now gets only a scope, so that
        # the restore removes it. Any other absent file is left out.
        if copy.is_file():
            entries.setdefault(path, _entry(role, file, path, copy, present if is_present else copy))
        elif not (is_database and is_present):
            continue
        has_logs = is_database and is_sqlite(copy if file.name else present)
        logs = logs_of(path) if has_logs else ()
        scopes.append(Scope(role, (path, *logs)))
    # Those releases recorded no mounts, so the present mounts are assumed to be those at the time of the backup.
    volumes = tuple((path, disk.identity(path)) for path in sorted(disk.volumes_of(scopes)))
    return Listing(tuple(scopes), tuple(entries.values()), parents=tuple(parents.values()), volumes=volumes)


def _present_path(disk: Disk, origin: str) -> str:
    """Return the path to which a saved file is restored, after following trusted symlinks.

    An untrusted symlink is not followed, and neither is one to /dev/null. The restore replaces such a link.
    """
    if chain := disk.trusted_chain(origin, set()):
        first = chain[0]
        destination = chain[-1]
        return first if destination == "/dev/null" else destination
    # One of the parents is an untrusted symlink. The result must lie below it, so that the restore refuses it.
    link = disk.untrusted_link(str(Path(origin).parent))
    if link and origin.startswith(f"{link}/"):
        return origin
    return f"{link}/{Path(origin).name}"


def _entry(role: str, file: SavedFile, path: str, copy: Path, present: Path) -> Entry:
    """Return the listing's entry for a file that an earlier release has saved.

    The agent could not give every extended attribute to its copy, so the rest are taken from the present file.
    """
    status = copy.stat()
    user, group, mode = file.access or (status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode))
    attributes = dict(attributes_of(present))
    attributes |= {name: value for name, value in attributes_of(copy) if name != "security.selinux"}
    return Entry(
        path,
        role,
        mode=stat.S_IFREG | mode,
        user=user,
        group=group,
        mtime=None,
        attributes=tuple(sorted(attributes.items())),
        copy=file.name,
        size=status.st_size,
        sha256=file.sha256,
    )
