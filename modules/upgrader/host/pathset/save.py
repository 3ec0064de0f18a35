"""Copies a set of paths into a directory, and later copies only what has changed.

A file counts as unchanged without being read only if its change time proves that. A write through `mmap` sets that time
only when it makes a clean page dirty, so each file, or its whole file system, is flushed before it is read. Some file
systems, such as tmpfs, may not set it even then, and their files are always compared by content.

A file's *stamp* is its inode with its change time. A file is *settled* if its last change is so old that another one
would alter the stamp. A copy with a *fixed name* is one that other programs must find. Its new content waits under a
*pending* name until the new listing is stored, so the stored listing is valid at every moment.
"""

import contextlib
import itertools
import os
import stat
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from beehive.errors import UnavailableError
from modules.clients.file_digests import digest_of
from modules.clients.linux import syscalls
from modules.upgrader.host.files import Files, attributes_of
from modules.upgrader.host.pathset import database
from modules.upgrader.host.pathset.by_role import EntriesByRole
from modules.upgrader.host.pathset.disk import Disk, ancestors, stamp_of
from modules.upgrader.host.pathset.model import (
    COPIES,
    Entry,
    Listing,
    Scope,
    entries_of,
    entry_of,
    pending,
    shown,
    verified_copy,
    write_index,
)

RELIABLE_TIMES = frozenset({"ext3", "ext4", "xfs", "btrfs", "f2fs"})
SETTLED_NS = 2_000_000_000
"""How old a change must be for the next one to get another time. Some file systems count whole seconds."""
MAX_SINGLE_FLUSHES = 64
"""After this many files, flushing their whole file system is quicker than going on one by one."""
MAX_INLINE = 2000
"""The number of entries from which they are written to an index."""
_THREADS = 8
_BATCH = 512
_FEW = 16
_SMALL = 1_000_000
"""The size below which threads would lose more time waiting for the interpreter than they gain."""


class Selection(Struct, frozen=True, kw_only=True):
    """What to save."""

    scopes: tuple[Scope, ...]
    names: Mapping[str, str] = {}
    """The names of the copies that other programs must find, by real path."""
    sources: Mapping[str, Path] = {}
    """The files whose content is to be taken from elsewhere."""
    sqlite: str = ""
    """The real path of an SQLite database, which is saved as one file with its log applied."""


class Saver:
    """The saved set in one directory. The stored listing stays valid until the caller has replaced it."""

    def __init__(self, files: Files, directory: Path, listing: Listing | None = None) -> None:
        self.directory = directory
        self.listing = listing or Listing(())
        self.entries = {entry.path: entry for entry in entries_of(directory, self.listing)}
        self.by_role = EntriesByRole(self.entries.values())
        self._files = files
        self._stamps: dict[str, int] = {}
        """The `stamp_of` each path that need not be read again as long as its stamp is the same."""
        self._amended = {*self.listing.removed, *(entry.path for entry in self.listing.entries)}
        """The paths that have changed since the index was written."""
        self._waiting: list[Path] = []
        """The copies whose new content is pending until `commit`."""
        self._has_new_copies = False
        """Whether the directory `COPIES` has entries that have not been synced yet."""
        self._flushes = 0
        """How many files were flushed singly since the last flush of a whole file system."""
        self._flushed_at: dict[int, int] = {}
        """By device, when the last flush of its whole file system began."""
        highest_number = max((int(name) for name in self._copies() if name.isdecimal()), default=0)
        self._numbers = itertools.count(highest_number + 1)
        self._finish_interrupted_commit()

    def _finish_interrupted_commit(self) -> None:
        """Commit the pending copies of an earlier run that has ended between storing its listing and `commit`."""
        for entry in self.entries.values():
            has_fixed_name = entry.copy and "/" not in entry.copy
            if not has_fixed_name or not pending(self.directory / entry.copy).exists():
                continue
            is_pending_copy_listed = verified_copy(self.directory, entry).name != entry.copy
            if is_pending_copy_listed:
                self._waiting.append(self.directory / entry.copy)
        self.commit()

    def update(self, disk: Disk, selection: Selection, roles: Collection[str] | None = None, *, stopped: bool) -> bool:
        """Update the copies of these roles, durably, and return whether `listing` has changed.

        The caller then stores the listing and calls `commit`. After a BeehiveError or an OSError, this object must not
        be used again.
        """
        passed: set[str] = set()
        # The scopes of the other roles stay as they were resolved when they were saved.
        kept = {scope.role: scope for scope in self.listing.scopes if roles is not None and scope.role not in roles}
        scopes = tuple(kept.get(scope.role) or disk.resolve(scope, passed) for scope in selection.scopes)
        # The scan takes each path that still exists out of `unseen`. Those that remain have been deleted.
        unseen = self.by_role.paths_except(kept)
        self._save_changed(disk, selection, scopes, roles, unseen, stopped=stopped)
        for path in unseen:
            self.by_role.remove(self.entries.pop(path))
            self._stamps.pop(path, None)
        self._amended |= unseen
        before = self.listing
        self.listing = self._listed(disk, scopes, passed)
        if self._has_new_copies:
            self._files.sync(self.directory / COPIES)
            self._has_new_copies = False
        if self.listing != before:
            self._files.sync(self.directory)
        return self.listing != before

    def _save_changed(
        self,
        disk: Disk,
        selection: Selection,
        scopes: tuple[Scope, ...],
        roles: Collection[str] | None,
        unseen: set[str],
        *,
        stopped: bool,
    ) -> None:
        """Save each path that has changed, and remove every path that still exists from `unseen`."""
        logs = database.logs_of(selection.sqlite) if selection.sqlite else ()

        def save(path_and_role: tuple[str, str]) -> Entry | None:
            return self._save(disk, selection, *path_and_role, stopped=stopped)

        def record(entry: Entry | None) -> None:
            if entry is None:
                return
            unseen.discard(entry.path)
            old = self.entries.get(entry.path)
            if entry == old:
                return
            if old:
                self.by_role.remove(old)
            self.by_role.add(entry)
            self.entries[entry.path] = entry
            self._amended.add(entry.path)

        def scan() -> Iterator[tuple[str, str]]:
            """Yield the changed paths, but save small files here, which is quicker than in a thread."""
            for path, role, status in disk.walk(scopes, roles):
                if self._stamps.get(path) == stamp_of(status):
                    unseen.discard(path)
                elif path in logs or path in selection.sources:
                    continue
                elif status.st_size < _SMALL:
                    record(save((path, role)))
                else:
                    yield path, role
            for path in selection.sources:  # These are saved even if the path itself is missing.
                yield path, scopes[0].role

        with self._files.syncing_in_background():
            for entry in self._save_each(save, scan()):
                record(entry)

    def commit(self) -> None:
        """Give the new copies their fixed names."""
        waiting = self._waiting
        self._waiting = []
        for copy in waiting:
            self._files.rename(pending(copy), copy)
        if waiting:
            self._files.sync(self.directory)

    def known_digests(self) -> dict[int, str]:
        """Return the digests of the files that need not be read again, by `stamp_of`."""
        return {stamp: self.entries[path].sha256 for path, stamp in self._stamps.items() if path in self.entries}

    def _copies(self) -> list[str]:
        return os.listdir(self.directory / COPIES) if (self.directory / COPIES).is_dir() else []

    @staticmethod
    def _save_each(
        save: Callable[[tuple[str, str]], Entry | None], paths: Iterator[tuple[str, str]]
    ) -> Iterator[Entry]:
        """Call `save` for each path, and yield the entries.

        All but the first few are saved in threads, so that the scan continues and the file system combines syncs.
        """
        yield from filter(None, map(save, itertools.islice(paths, _FEW)))
        with ThreadPoolExecutor(_THREADS) as pool:
            while batch := list(pool.map(save, itertools.islice(paths, _BATCH))):
                yield from filter(None, batch)

    def _save(self, disk: Disk, selection: Selection, path: str, role: str, *, stopped: bool) -> Entry | None:
        """Copy the path unless an identical copy exists, and return its entry, or None if the path has vanished."""
        now = time.time_ns()
        source = selection.sources.get(path)
        status = disk.stat(path)
        # The scan skips a path whose stamp is the same, so one that still has a stamp here is known to have changed.
        has_changed = self._stamps.pop(path, None) is not None
        is_file = status is not None and stat.S_ISREG(status.st_mode)
        try:
            if not source and not is_file:
                return self._entry_without_content(disk, path, role, status, now)
            # The owner and the content come from one descriptor, because the service can replace the path at any time.
            if source:
                descriptor = os.open(source, os.O_RDONLY | os.O_NONBLOCK)
            else:
                descriptor = os.open(disk.at(path), os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW)
        except FileNotFoundError:
            self._stamps.pop(path, None)
            return None
        try:
            status = _status_of_file(descriptor, path)
            if not source and not _is_in_place(descriptor, disk.at(path), stopped=stopped):
                return None
            entry = entry_of(path, role, status, attributes_of(descriptor))
            name = selection.names.get(path, "")
            # The plain file of a database is complete only after its last writer has closed it.
            if path == selection.sqlite and (not stopped or database.has_log(disk.at(path))):
                return self._store(entry, name, lambda to: database.write_copy(self._files, Path(disk.at(path)), to))
            # A stamp lets later updates skip the file, but is valid only after a flush. A file that has just changed is
            # not flushed while the service is down.
            would_add_downtime = stopped and has_changed
            if _is_settled(disk, path, status, now) and not would_add_downtime:
                with contextlib.suppress(OSError):  # Without a stamp, the file is only read again.
                    self._flush(descriptor, status, stopped=stopped)
                    self._stamps[path] = stamp_of(status)
            content = Path(f"/proc/self/fd/{descriptor}")
            # A file that is known to have changed is copied without a comparison, unless its copy has a fixed name.
            is_worth_comparing = name or not has_changed
            if is_worth_comparing and (present := self._present(entry, name, content, status.st_size)):
                return present
            return self._store(entry, name, lambda to: self._files.copy(content, to))
        finally:
            os.close(descriptor)

    def _flush(self, descriptor: int, status: os.stat_result, *, stopped: bool) -> None:
        """Write an open file's dirty pages to disk, unless its file system was flushed after its last change.

        After many single files, the whole file system is flushed instead, but only while the service still runs.
        """
        if self._flushed_at.get(status.st_dev, 0) - status.st_ctime_ns > SETTLED_NS:
            return
        self._flushes += 1
        if self._flushes <= MAX_SINGLE_FLUSHES or stopped:
            os.fdatasync(descriptor)
            return
        began = time.time_ns()
        syscalls.sync_file_system(f"/proc/self/fd/{descriptor}")
        self._flushed_at[status.st_dev] = began
        self._flushes = 0

    def _entry_without_content(
        self, disk: Disk, path: str, role: str, status: os.stat_result | None, now: int
    ) -> Entry | None:
        if status is None:
            return None
        if _is_settled(disk, path, status, now):
            self._stamps[path] = stamp_of(status)
        return disk.entry(path, role, status)

    def _present(self, entry: Entry, name: str, content: Path, size: int) -> Entry | None:
        """Return the entry with a copy that already has this content, or None if there is no such copy.

        `name` is the fixed name that the copy must have. If it is empty, the copy must be among the `COPIES`.
        """
        old = self.entries.get(entry.path)
        if old and _is_acceptable_name(old.copy, name):
            if old.size != size:
                return None
            name = old.copy
            digest = old.sha256
        elif name:  # The caller may have put the copy there itself, as for a program that is a directory.
            digest = digest_of(self.directory / name)
        else:
            return None
        if digest and digest == digest_of(content):
            return replace(entry, copy=name, size=size, sha256=digest)
        return None

    def _store(self, entry: Entry, name: str, write: Callable[[Path], None]) -> Entry:
        """Write a copy and return its entry. If the name is taken, the copy stays pending until `commit`."""
        name = name or self._new_name()
        copy = self.directory / name
        if copy.exists():
            self._waiting.append(copy)
            copy = pending(copy)
            self._files.remove(copy)
        write(copy)
        return replace(entry, copy=name, size=copy.stat().st_size, sha256=digest_of(copy))

    def _new_name(self) -> str:
        if not self._has_new_copies:
            self._files.make_directory(self.directory / COPIES)
            self._has_new_copies = True
        return f"{COPIES}/{next(self._numbers)}"

    def _above(self) -> set[str]:
        """Return the directories above the set, and the symlinks that earlier updates have passed."""
        all_holders = (holder for summary in self.by_role.summaries() for holder in summary.holders)
        holders = {holder for holder in all_holders if holder not in self.entries}
        links = {parent.path for parent in self.listing.parents if parent.link}
        return links | {ancestor for holder in holders for ancestor in ancestors(f"{holder}/")}

    def _listed(self, disk: Disk, scopes: tuple[Scope, ...], passed: set[str]) -> Listing:
        """Return the listing of the current entries. If many have changed, they are written to a new index."""
        listing = self.listing
        entries = self.entries
        if len(self._amended) > MAX_INLINE:
            index = self._new_name()
            self._files.make(self.directory / index, lambda path: write_index(path, entries.values()))
            listing = replace(listing, index=index, index_sha256=digest_of(self.directory / index))
            self._amended = set()
        above = passed | self._above()
        parent_statuses = ((path, disk.stat(path)) for path in sorted(above) if path not in entries)
        summaries = self.by_role.summaries()
        return replace(
            listing,
            scopes=scopes,
            entries=tuple(entries[path] for path in sorted(self._amended) if path in entries),
            removed=tuple(path for path in sorted(self._amended) if path not in entries),
            parents=tuple(
                replace(disk.entry(path, "", status), mtime=None) for path, status in parent_statuses if status
            ),
            mounts=tuple(sorted(path for path in disk.mounts if path in above or path in entries)),
            volumes=tuple((path, disk.identity(path)) for path in sorted(disk.volumes_of(scopes))),
            count=sum(summary.copies for summary in summaries),
            size=sum(summary.size for summary in summaries),
        )


def _is_acceptable_name(copy: str, fixed_name: str) -> bool:
    return copy == fixed_name if fixed_name else copy.startswith(f"{COPIES}/")


def _status_of_file(descriptor: int, path: str) -> os.stat_result:
    status = os.fstat(descriptor)
    if not stat.S_ISREG(status.st_mode):
        raise UnavailableError(f"{shown(path)} changed its type while it was being saved; try again")
    return status


def _is_in_place(descriptor: int, place: str, *, stopped: bool) -> bool:
    """Return whether an open file is in the directory of this path, which its owner could have made a symlink.

    Raises UnavailableError instead of returning False once the service has stopped, as no later update would see it.
    """
    is_in_place = os.path.dirname(os.readlink(f"/proc/self/fd/{descriptor}")) == os.path.dirname(place)
    if stopped and not is_in_place:
        raise UnavailableError(f"{shown(place)} was moved while it was being saved; try again")
    return is_in_place


def _is_settled(disk: Disk, path: str, status: os.stat_result, now: int) -> bool:
    """Return whether the file is old enough that any further change will alter its change time.

    `now` must have been taken before the file's status was read.
    """
    return now - status.st_ctime_ns > SETTLED_NS and disk.file_system(path) in RELIABLE_TIMES


def remove_unused(files: Files, directory: Path, listing: Listing) -> None:
    """Delete the copies that updates have replaced. That can be slow, so it is not done while a service is down."""
    if (directory / COPIES).is_dir():
        used = {listing.index, *(entry.copy for entry in entries_of(directory, listing))}
        for name in os.listdir(directory / COPIES):
            if f"{COPIES}/{name}" not in used:
                files.remove(directory / COPIES / name)
        files.sync(directory / COPIES)
