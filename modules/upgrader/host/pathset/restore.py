"""Makes the paths of a saved set as they were. It changes only what differs, so it can be repeated after a power cut.

Directories are never renamed or replaced as a whole, because they can be mount points or hold excluded paths.
"""

import os
import stat
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.upgrader.host.files import Files, attributes_of, digest_of, is_full, same_attributes
from modules.upgrader.host.health.resources import disk_free
from modules.upgrader.host.pathset.aside import Aside
from modules.upgrader.host.pathset.database import logs_of
from modules.upgrader.host.pathset.disk import Disk, ancestors, is_within, stamp_of
from modules.upgrader.host.pathset.model import Entry, Listing, entries_of, shown, verified_copy

TEMPORARY = ".beehive-restore.new"
_OVERHEAD = 64 * 1024


def check_places(disk: Disk, listing: Listing) -> None:
    """Require that the saved paths still name the same places. Raises RejectedError."""
    for path in listing.mounts:
        if path not in disk.mounts and disk.type_of(path) in (0, stat.S_IFDIR) and not disk.names(path):
            raise RejectedError(f"{shown(path)} was a mount point at the time of the backup; mount it again")
    for parent in listing.parents:
        before = disk.real(os.path.join(os.path.dirname(parent.path), parent.link)) if parent.link else parent.path
        if disk.stat(parent.path) and (now := disk.real(parent.path)) != before:
            raise RejectedError(
                f"{shown(parent.path)} leads to {shown(now)}, unlike in the backup; undo that, or use a bind mount"
            )


class Differences:
    """How the disk differs from some roles of a saved set. Finding that out changes nothing.

    `may_stay` is given the path and role of something that the set lacks. `known` has digests by `stamp_of`.
    """

    def __init__(
        self,
        disk: Disk,
        directory: Path,
        listing: Listing,
        roles: Collection[str],
        may_stay: Callable[[str, str], bool],
        known: Mapping[int, str],
    ) -> None:
        check_places(disk, listing)
        self.disk, self.directory, self.listing, self._known = disk, directory, listing, known
        self.added: dict[str, str] = {}
        """The role of each path that has to go, because the set lacks it or has another type there."""
        self.wrong: list[Entry] = []
        """The entries whose path has other content."""
        self.altered: list[Entry] = []
        """The entries whose path differs only in its owner, mode, time or attributes."""
        self.directories: list[Entry] = []
        self.in_place: set[str] = set()
        """The files that must keep their inode: mount points, and those that also have a name outside the set."""
        self.intact: dict[object, str] = {}
        """For each file with several names, one that is right."""
        self._owners: dict[tuple[int, int], object] = {}
        left = {entry.path: entry for entry in entries_of(directory, listing)}
        self._with_outside_name = self._find_outside_names(left.values())
        foreign = {path for path in disk.mounts if path not in left}
        staying = set(disk.excluded)
        for path, role, found in disk.walk(listing.scopes, roles):
            saved = left.get(path)
            if saved and stat.S_ISDIR(found.st_mode) == saved.is_directory:
                self._compare(left.pop(path), found)
            elif not saved and (path in foreign or may_stay(path, role) or is_within(path, staying)):
                staying.add(path)
            else:
                self.added[path] = role
        for holder in {one for path in staying if disk.stat(path) for one in ancestors(path)}:
            self.added.pop(holder, None)
        self.missing = [one for one in left.values() if one.role in roles and self._can_return(one, left)]

    def _find_outside_names(self, entries: Collection[Entry]) -> dict[object, int]:
        """Return the inode of each file that also had a name outside the set, and that the set still has."""
        names, inodes = Counter(entry.shared for entry in entries), dict[object, int]()
        for entry in entries:
            if entry.shared and entry.shared[2] > names[entry.shared]:
                found = self.disk.stat(entry.path)
                if found and found.st_ino == entry.shared[1] and found.st_nlink > 1:
                    inodes[entry.shared] = found.st_ino
        return inodes

    def _can_return(self, entry: Entry, missing: Collection[str]) -> bool:
        """Only its listener can make a socket again, and a directory may have been excluded since it was saved."""
        is_excluded = any(one in missing and one in self.disk.excluded for one in (entry.path, *ancestors(entry.path)))
        return not (is_excluded or stat.S_ISSOCK(entry.mode))

    def paths(self) -> dict[str, str]:
        """Return the role of each path that would be written or removed."""
        return {one.path: one.role for one in (*self.wrong, *self.missing)} | self.added

    def _compare(self, entry: Entry, found: os.stat_result) -> None:
        if entry.is_directory:
            self.directories.append(entry)
            return
        has_outside_name = self._with_outside_name.get(entry.shared) == found.st_ino
        is_pinned = (
            entry.is_file and stat.S_ISREG(found.st_mode) and (has_outside_name or entry.path in self.disk.mounts)
        )
        is_alike = _has_metadata(self.disk, entry, found)
        has_new_name = found.st_nlink > (entry.shared[2] if entry.shared else 1)  # A chmod would change that one too.
        if (
            self._has_content(entry, found)
            and (is_alike or is_pinned or not has_new_name)
            and self._claim(entry, found)
        ):
            self.altered += [] if is_alike else [entry]
            return
        self.wrong.append(entry)
        if is_pinned:
            self.in_place.add(entry.path)

    def _has_content(self, entry: Entry, found: os.stat_result) -> bool:
        place = self.disk.at(entry.path)
        if stat.S_IFMT(found.st_mode) != stat.S_IFMT(entry.mode):
            return False
        if not entry.is_file:
            return os.readlink(place) == entry.link if entry.link else found.st_rdev == entry.device
        return (
            found.st_size == entry.size and (self._known.get(stamp_of(found)) or digest_of(Path(place))) == entry.sha256
        )

    def _claim(self, entry: Entry, found: os.stat_result) -> bool:
        """Return whether the path shares its inode with the same paths as before, among those seen so far."""
        file = _identity(entry)
        if self._with_outside_name.get(entry.shared, found.st_ino) != found.st_ino:
            return False
        if found.st_nlink > 1 and self._owners.setdefault((found.st_dev, found.st_ino), file) != file:
            return False
        if not entry.shared:
            return True
        return os.path.samestat(os.lstat(self.disk.at(self.intact.setdefault(file, entry.path))), found)


def _identity(entry: Entry) -> object:
    return (entry.shared[:2], entry.sha256) if entry.shared else entry.path


def _has_metadata(disk: Disk, entry: Entry, found: os.stat_result) -> bool:
    return (
        (found.st_mode, found.st_uid, found.st_gid) == (entry.mode, entry.user, entry.group)
        and entry.mtime in (None, found.st_mtime_ns)
        and same_attributes(attributes_of(disk.at(entry.path)), entry.attributes)
    )


class Restorer:
    """Removes the differences. `making_space` runs a write, and repeats it if it can free space at no loss."""

    def __init__(
        self, files: Files, found: Differences, aside: Aside, making_space: Callable[[Callable[[], None]], None]
    ) -> None:
        self._files, self._found, self._aside, self._making_space = files, found, aside, making_space
        self._touched: set[str] = set()
        self._outdated = {entry.path for entry in found.wrong}
        self._sources: dict[str, Path] = {}

    def run(self) -> None:
        """Restore durably. Raises OSError, or RejectedError before any change if a copy is damaged."""
        found = self._found
        # Directories come first, and symlinks last, so that none leads to something incomplete.
        wanted = sorted((*found.wrong, *found.missing), key=lambda one: one.path)
        wanted.sort(key=lambda one: (not one.is_directory, bool(one.link), one.path not in found.in_place))
        for entry in wanted:
            if entry.is_file and (copy := verified_copy(found.directory, entry)) != found.directory / entry.copy:
                self._sources[entry.path] = copy
        self._set_aside()
        for entry in (*self._missing_parents(), *wanted):
            self._with_space(entry)
        self._sync()
        for entry in found.altered:
            self._give(self._at(entry.path), entry)
        for entry in (*found.directories, *(one for one in reversed(wanted) if one.is_directory)):
            if not _has_metadata(found.disk, entry, self._at(entry.path).lstat()):
                self._give(self._at(entry.path), entry)
        self._aside.leave_reserve()

    def _at(self, path: str) -> Path:
        return Path(self._found.disk.at(path))

    def _set_aside(self) -> None:
        """Keep all that will go, and remove what was added. A database needs its log until it is replaced."""
        found = self._found
        for path in (*found.added, *(one.path for one in found.wrong if one.role != "executable" or not one.link)):
            if not path.endswith(f"/{TEMPORARY}"):
                self._aside.keep(self._at(path), path, by_copy=path in found.in_place)
        self._aside.sync()
        for path in sorted(found.added, reverse=True):
            owner = path.rpartition("-")[0]
            if not (owner in self._outdated and path in logs_of(owner) and self._at(path).is_file()):
                self._remove(path)
        self._sync()

    def _remove(self, path: str) -> None:
        is_directory = self._found.disk.type_of(path) == stat.S_IFDIR
        if is_directory and path in self._touched:
            self._files.sync(self._at(path))
        (self._files.remove_directory if is_directory else self._files.remove)(self._at(path))
        self._found.added.pop(path, None)
        self._touched.discard(path)
        self._touched.add(os.path.dirname(path))

    def _sync(self) -> None:
        for path in sorted(self._touched):
            self._files.sync(self._at(path))
        self._touched.clear()

    def _missing_parents(self) -> list[Entry]:
        found = self._found
        needed = {one for entry in found.missing for one in ancestors(entry.path)}
        return [
            one for one in found.listing.parents if (one.link or one.path in needed) and not found.disk.stat(one.path)
        ]

    def _with_space(self, entry: Entry) -> None:
        """Put one entry back. On a full disk, give up kept files, and then the files that are yet to be replaced."""
        try:
            self._making_space(partial(self._put, entry))
        except OSError as error:
            if not is_full(error):
                raise
            place = self._at(entry.path).parent
            needed = _OVERHEAD + (self._source(entry).stat().st_blocks * 512 if entry.is_file else 0)
            if disk_free(place) < needed:
                self._remove_outdated(place)
            self._aside.make_space(place, needed)
            self._put(entry)
        self._outdated.discard(entry.path)

    def _remove_outdated(self, place: Path) -> None:
        for path in (*(self._outdated - self._found.in_place), *self._found.added):
            if (found := self._found.disk.stat(path)) and found.st_dev == place.stat().st_dev:
                self._remove(path)
        self._sync()

    def _source(self, entry: Entry) -> Path:
        return self._sources.get(entry.path) or self._found.directory / entry.copy

    def _put(self, entry: Entry) -> None:
        files, found, place = self._files, self._found, self._at(entry.path)
        files.directory(place.parent)
        if entry.path in found.in_place:
            self._remove_logs(entry.path)
            files.copy(self._source(entry), place)
            self._give(place, entry)
        elif entry.is_directory:
            files.make_directory(place)
            self._give(place, replace(entry, mode=entry.mode | stat.S_IRWXU) if entry.role else entry)
            files.sync(place.parent)
        else:
            temporary = place.with_name(TEMPORARY)
            files.remove(temporary)
            try:
                self._create(temporary, entry)
                self._remove_logs(entry.path)
                files.rename(temporary, place)
            finally:
                if os.path.lexists(temporary):  # Renaming one name of a file to another also leaves both.
                    files.remove(temporary)
            files.sync(place.parent)
        if entry.shared:
            found.intact.setdefault(_identity(entry), entry.path)

    def _remove_logs(self, path: str) -> None:
        """SQLite must never apply the log of the replaced database to the restored one."""
        for log in logs_of(path):
            if log in self._found.added:
                self._remove(log)
        self._sync()

    def _create(self, place: Path, entry: Entry) -> None:
        if other := self._found.intact.get(_identity(entry)):
            self._files.hard_link(self._at(other), place)
        elif entry.is_file:
            self._files.copy(self._source(entry), place)
        elif entry.link:
            self._files.link(place, entry.link)
        else:
            self._files.make_node(place, entry.mode, entry.device)
        self._give(place, entry)

    def _give(self, place: Path, entry: Entry) -> None:
        self._files.give(place, (entry.user, entry.group, stat.S_IMODE(entry.mode)), entry.attributes, entry.mtime)
