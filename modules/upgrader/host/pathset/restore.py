"""Makes the paths of a saved set as they were. It changes only what differs, so it can be repeated after a power cut.

Directories are never renamed or replaced as a whole, because they can be mount points or hold excluded paths.
"""

import contextlib
import os
import stat
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from modules.clients.linux.resources import disk_free
from modules.upgrader.host.files import Files, is_full
from modules.upgrader.host.pathset.aside import Aside
from modules.upgrader.host.pathset.database import logs_of
from modules.upgrader.host.pathset.differences import Differences, has_metadata, identity_of
from modules.upgrader.host.pathset.disk import ancestors, is_within
from modules.upgrader.host.pathset.model import Entry, verified_copy

TEMPORARY = ".beehive-restore.new"
_OVERHEAD = 64 * 1024


class Restorer:
    """Removes the differences. `making_space` runs a write, and repeats it if it can free space at no loss."""

    def __init__(
        self, files: Files, differences: Differences, aside: Aside, making_space: Callable[[Callable[[], None]], None]
    ) -> None:
        self._files = files
        self._differences = differences
        self._aside = aside
        self._making_space = making_space
        self._touched: set[str] = set()
        """The directories from which a name has been removed, and that have not been synced yet."""
        self._outdated = {entry.path for entry in differences.wrong}
        """The paths that have the wrong content and have not been restored yet."""
        self._sources: dict[str, Path] = {}
        """By path, the copies that are still under their pending name instead of the listed one."""
        self._errors: dict[str, OSError] = {}
        """The first error of each path that has failed."""

    def run(self) -> None:
        """Restore durably. Raises RejectedError before any change if a copy is damaged.

        A path that fails does not stop the others. The first OSError is raised at the end.
        """
        differences = self._differences
        wanted = sorted((*differences.wrong, *differences.missing), key=self._restore_order)
        self._verify_copies(wanted)
        self._set_aside()
        for entry in (*self._missing_parents(), *wanted):
            self._attempt(entry.path, partial(self._with_space, entry))
        self._sync()
        # A directory gets its final mode and time only after everything in it has been written.
        created_directories = [entry for entry in reversed(wanted) if entry.is_directory]
        for entry in (*differences.altered, *differences.directories, *created_directories):
            self._attempt(entry.path, partial(self._correct_metadata, entry))
        with contextlib.suppress(OSError):  # The service may well start without that space.
            self._aside.leave_reserve()
        if self._errors:
            raise next(iter(self._errors.values()))

    def _restore_order(self, entry: Entry) -> tuple[bool, bool, bool, str]:
        """Sort directories first and symlinks last, so that none leads to something incomplete.

        The files that keep their inode precede the other files, which may be hard links to them.
        """
        return not entry.is_directory, bool(entry.link), entry.path not in self._differences.in_place, entry.path

    def _verify_copies(self, entries: list[Entry]) -> None:
        """Verify the copy of each file, and remember those whose content is still in a pending copy."""
        directory = self._differences.directory
        for entry in entries:
            if entry.is_file:
                copy = verified_copy(directory, entry)
                if copy != directory / entry.copy:
                    self._sources[entry.path] = copy

    def _attempt(self, path: str, step: Callable[[], None]) -> None:
        """Run one step of restoring a path, and record its error instead of raising it.

        The step is skipped if an earlier one has failed for this path or for a directory above it.
        """
        if self._errors and is_within(path, self._errors):
            return
        try:
            step()
        except OSError as error:
            self._errors[path] = error

    def _at(self, path: str) -> Path:
        return Path(self._differences.disk.at(path))

    @contextlib.contextmanager
    def _pinned(self, path: str) -> Iterator[Path]:
        """Yield a name for the path that stays in its directory, even if a parent is replaced meanwhile.

        The service's user may own a directory above the path, and may have a process that swaps it for a symlink.
        """
        with self._files.pinned(self._at(path)) as place:
            yield place

    def _correct_metadata(self, entry: Entry) -> None:
        with self._pinned(entry.path) as place:
            disk = self._differences.disk
            try:
                if not has_metadata(disk, entry, place.lstat()):
                    self._give(place, entry)
            except OSError:  # The time of a directory is not worth a failed rollback.
                if not (entry.is_directory and has_metadata(disk, replace(entry, mtime=None), place.lstat())):
                    raise

    def _set_aside(self) -> None:
        """Keep copies of all that will be replaced or removed, and remove the added paths.

        The logs of a database stay until the database itself is replaced.
        """
        differences = self._differences
        # The program's symlink only selects one of the installed versions, so it is not worth keeping.
        replaced = [entry.path for entry in differences.wrong if not (entry.role == "executable" and entry.link)]
        outgoing = (path for path in (*differences.added, *replaced) if not path.endswith(f"/{TEMPORARY}"))
        kept = [path for path in outgoing if not is_within(path, differences.expendable)]
        for path in kept:
            self._attempt(path, partial(self._keep, path))
        try:
            self._aside.sync()
        except OSError as error:  # The paths that need no copy are restored all the same.
            self._errors = dict.fromkeys(kept, error) | self._errors
        # In reverse order, a directory is removed after its content.
        for path in sorted(differences.added, reverse=True):
            if not self._is_log_of_outdated_database(path):
                self._attempt(path, partial(self._remove, path))
        self._sync()

    def _is_log_of_outdated_database(self, path: str) -> bool:
        database_path = path.rpartition("-")[0]  # A log's name is that of its database with a suffix such as `-wal`.
        return database_path in self._outdated and path in logs_of(database_path) and self._at(path).is_file()

    def _keep(self, path: str) -> None:
        with self._pinned(path) as place:
            self._aside.keep(place, path, by_copy=path in self._differences.in_place)

    def _remove(self, path: str) -> None:
        is_directory = self._differences.disk.type_of(path) == stat.S_IFDIR
        if is_directory and path in self._touched:
            self._files.sync(self._at(path))
        with self._pinned(path) as place:
            if is_directory:
                self._files.remove_directory(place)
            else:
                self._files.remove(place)
        self._differences.added.pop(path, None)
        self._touched.discard(path)
        self._touched.add(os.path.dirname(path))

    def _sync(self) -> None:
        for path in sorted(self._touched):
            self._files.sync(self._at(path))
        self._touched.clear()

    def _missing_parents(self) -> list[Entry]:
        """Return the symlinks above the set that are gone, and the lost directories that a missing entry needs."""
        differences = self._differences
        needed = {ancestor for entry in differences.missing for ancestor in ancestors(entry.path)}
        missing = []
        for parent in differences.listing.parents:
            if is_within(parent.path, differences.skipped):
                continue
            is_needed = parent.link or parent.path in needed
            if is_needed and not differences.disk.stat(parent.path):
                missing.append(parent)
        return missing

    def _with_space(self, entry: Entry) -> None:
        """Put one entry back. On a full disk, delete outdated files and kept copies, and try again."""
        try:
            self._making_space(partial(self._put, entry))
        except OSError as error:
            if not is_full(error):
                raise
            place = self._at(entry.path).parent
            copy_size = self._source(entry).stat().st_blocks * 512 if entry.is_file else 0
            needed = copy_size + _OVERHEAD
            if disk_free(place) < needed:
                self._remove_outdated(place)
            self._aside.make_space(place, needed)
            self._put(entry)
        self._outdated.discard(entry.path)

    def _remove_outdated(self, place: Path) -> None:
        """Free space on the file system of `place`, by removing now what the restore would replace or remove later."""
        for path in (*(self._outdated - self._differences.in_place), *self._differences.added):
            status = self._differences.disk.stat(path)
            if status and status.st_dev == place.stat().st_dev and not is_within(path, self._errors):
                self._remove(path)
        self._sync()

    def _source(self, entry: Entry) -> Path:
        return self._sources.get(entry.path) or self._differences.directory / entry.copy

    def _put(self, entry: Entry) -> None:
        """Create or replace one path, durably."""
        self._make_directory(os.path.dirname(entry.path))
        with self._pinned(entry.path) as place:
            if entry.path in self._differences.in_place:
                self._remove_logs(entry.path)
                self._files.copy(self._source(entry), place)
                self._give(place, entry)
            elif entry.is_directory:
                self._files.make_directory(place)
                # A directory of the set stays writable until its content is back. One above the set has no role.
                is_in_set = bool(entry.role)
                self._give(place, replace(entry, mode=entry.mode | stat.S_IRWXU) if is_in_set else entry)
            else:
                self._replace(place, entry)
        if entry.path not in self._differences.in_place:
            self._files.sync(self._at(entry.path).parent)
        if entry.shared:
            self._differences.intact.setdefault(identity_of(entry), entry.path)

    def _make_directory(self, path: str) -> None:
        """Create a missing directory that the set does not describe, as in a backup of single files."""
        if self._differences.disk.stat(path):
            return
        self._make_directory(os.path.dirname(path))
        with self._pinned(path) as place:
            self._files.make_directory(place)
        self._files.sync(self._at(path).parent)

    def _replace(self, place: Path, entry: Entry) -> None:
        """Build the entry under a temporary name and rename it, so that the path is never half written."""
        temporary = place.with_name(TEMPORARY)
        self._files.remove(temporary)
        try:
            self._create(temporary, entry)
            self._remove_logs(entry.path)
            self._files.rename(temporary, place)
        finally:
            if os.path.lexists(temporary):  # Renaming one name of a file to another also leaves both.
                self._files.remove(temporary)

    def _remove_logs(self, path: str) -> None:
        """Remove the log files of a replaced database, which SQLite must never apply to the restored one."""
        for log in logs_of(path):
            if log in self._differences.added:
                self._remove(log)
        self._sync()

    def _create(self, place: Path, entry: Entry) -> None:
        """Create the entry at `place`, as a hard link if another name of the same file is right already."""
        if intact_path := self._differences.intact.get(identity_of(entry)):
            with self._pinned(intact_path) as source:
                self._files.hard_link(source, place)
        elif entry.is_file:
            self._files.copy(self._source(entry), place)
        elif entry.link:
            self._files.link(place, entry.link)
        else:
            self._files.make_node(place, entry.mode, entry.device)
        self._give(place, entry)

    def _give(self, place: Path, entry: Entry) -> None:
        self._files.give(place, (entry.user, entry.group, stat.S_IMODE(entry.mode)), entry.attributes, entry.mtime)
