"""Finds out what a restore of a saved set would change, and what it must leave. It changes nothing itself."""

import contextlib
import functools
import os
import stat
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from os.path import dirname
from pathlib import Path

from msgspec import Struct

from beehive.errors import RejectedError
from modules.clients.file_digests import digest_of
from modules.upgrader.host.files import attributes_of, same_attributes
from modules.upgrader.host.pathset.disk import Disk, ancestors, is_within, stamp_of
from modules.upgrader.host.pathset.model import Entry, Listing, entries_of, shown
from modules.upgrader.host.pathset.places import find_obstacles


class Wanted(Struct, frozen=True):
    """The part of a saved set that is to be restored. The functions are given a path and its role."""

    roles: Collection[str]
    includes: Callable[[str, str], bool] = lambda _path, _role: True
    may_stay: Callable[[str, str], bool] = lambda _path, _role: False
    """Whether something that the set lacks is left, with everything below it."""
    optional_roles: Collection[str] = ()
    """The roles that are left without a word if their place is no longer the one that was saved."""

    def covers(self, path: str, role: str) -> bool:
        """Return whether both the role and the path are wanted."""
        return role in self.roles and self.includes(path, role)


class Differences:
    """How the disk differs from the wanted part of a saved set. `known` has digests by `stamp_of`. Raises OSError."""

    def __init__(self, disk: Disk, directory: Path, listing: Listing, wanted: Wanted, known: Mapping[int, str]) -> None:
        self.disk = disk
        self.directory = directory
        self.listing = listing
        self._known = known
        self.added: dict[str, str] = {}
        """The role of each path that has to go, because the set lacks it or has another type there."""
        self.wrong: list[Entry] = []
        """The entries whose path has other content."""
        self.altered: list[Entry] = []
        """The entries whose path differs only in its owner, mode, time or attributes."""
        self.missing: list[Entry] = []
        """The entries whose path is gone, or has to be removed first because it is in `added`."""
        self.directories: list[Entry] = []
        """The saved directories that still exist. Their metadata is compared once their content is restored."""
        self.in_place: set[str] = set()
        """The files that must keep their inode: mount points, and those that also have a name outside the set."""
        self.intact: dict[object, str] = {}
        """For each file with several names, one that is right."""
        self.refused: dict[str, RejectedError] = {}
        """By place, why the wanted paths there cannot be restored. They are in none of the lists above."""
        self.expendable: Collection[str] = ()
        """The places whose present content is not worth keeping. The caller may set them."""
        self.new_volumes: list[str] = []
        """The volumes among the wanted paths that have been mounted since, and are left as they are."""
        self._owners: dict[tuple[int, int], object] = {}
        """For each device and inode with several names, the `identity_of` the saved file that it has been assigned to.
        """
        entries = {entry.path: entry for entry in entries_of(directory, listing)}
        self._with_outside_name = self._find_outside_names(entries.values())
        """By `Entry.shared`, the inodes of the files that also have a hard link outside the set."""
        self.skipped = self._avoid_obstacles(entries, wanted)
        """All places that are no longer those that were saved, whether or not they concern a wanted path."""
        self._scan(entries, wanted, self.skipped)
        self._refuse_unwritable()

    def _avoid_obstacles(self, entries: Mapping[str, Entry], wanted: Wanted) -> set[str]:
        """Return the places that a restore must not touch, because they are no longer those that were saved.

        A place is a directory or a mount point. It is recorded in `refused` or `new_volumes` only if it matters to a
        path that must be restored.
        """
        obstacles = find_obstacles(self.disk, self.listing, entries, wanted.covers)
        places = {*obstacles.refused, *obstacles.new_volumes}
        if not places:
            return places
        required = self._required_places(entries, wanted, obstacles.new_volumes)
        self.refused = {place: problem for place, problem in obstacles.refused.items() if place in required}
        self.new_volumes = [volume for volume in obstacles.new_volumes if volume in required]
        return places

    def _required_places(self, entries: Mapping[str, Entry], wanted: Wanted, new_volumes: Collection[str]) -> set[str]:
        """Return the paths that must be restored, the directories above them, and the new volumes among them."""
        required_roles = set(wanted.roles).difference(wanted.optional_roles)
        paths = [(entry.path, entry.role) for entry in entries.values()]
        paths += [(path, scope.role) for scope in self.listing.scopes for path in (*scope.paths, *scope.patterns)]
        required: set[str] = set()
        for path, role in paths:
            if role in required_roles and wanted.includes(path, role):
                required.update((path, *ancestors(path)))
        for scope in self.listing.scopes:
            if scope.role in required_roles:
                new_in_scope = self.disk.volumes_of([scope]).intersection(new_volumes)
                required.update(volume for volume in new_in_scope if wanted.includes(volume, scope.role))
        return required

    def _scan(self, unseen: dict[str, Entry], wanted: Wanted, skipped: set[str]) -> None:
        """Compare each path on the disk with its saved entry, and record the differences.

        `unseen` starts with all saved entries by path. Those that remain in it after the walk are missing.

        Each path on the disk is one of four cases:

        * It is not wanted. It stays, and so must the directories above it.
        * It was saved, and is a directory only if the saved entry is one. The two are compared.
        * It was not saved, but must stay, as a mount point or an excluded path does.
        * It is anything else, and has to be removed.
        """
        disk = self.disk
        unsaved_mounts = {path for path in disk.mounts if path not in unseen}
        staying = {*disk.excluded, *skipped}
        # The directories above a path that stays. They cannot be removed, even if the backup lacks them.
        holders: set[str] = set()
        for path, role, status in disk.walk(self.listing.scopes, wanted.roles, skipped):
            saved = unseen.get(path)
            if not wanted.includes(path, role):
                if dirname(path) in self.added:
                    holders.update(ancestors(path))
            elif saved and stat.S_ISDIR(status.st_mode) == saved.is_directory:
                with contextlib.suppress(FileNotFoundError):  # During a check, the service is still running.
                    self._compare(saved, status)
                    del unseen[path]
            elif not saved and (path in unsaved_mounts or wanted.may_stay(path, role) or is_within(path, staying)):
                staying.add(path)
            else:
                self.added[path] = role
        holders.update(parent for path in staying if disk.stat(path) for parent in ancestors(path))
        self._spare_holders(holders, unseen)
        self._note_missing(unseen, wanted, skipped)

    def _spare_holders(self, holders: set[str], unseen: dict[str, Entry]) -> None:
        """Take the directories that hold a path which stays out of `added`, so that they are not removed.

        If the backup has a file in the place of such a directory, that file cannot be restored and is refused.
        """
        for holder in holders:
            was_to_be_removed = self.added.pop(holder, None)
            if was_to_be_removed and holder in unseen:
                del unseen[holder]
                self.refused[holder] = RejectedError(
                    f"{shown(holder)} was a file, and now holds paths that must stay", "move them away"
                )

    def _note_missing(self, unseen: Mapping[str, Entry], wanted: Wanted, skipped: set[str]) -> None:
        """Set `missing` to those of the entries that the walk has not seen which are wanted and can be restored."""
        missing = {
            path: entry
            for path, entry in unseen.items()
            if wanted.covers(path, entry.role) and self._can_return(entry, unseen) and not is_within(path, skipped)
        }
        # A wanted path needs the directories above it, even if those are not wanted themselves.
        parents = {parent for path in missing for parent in ancestors(path)}
        for parent in parents - missing.keys():
            if parent in unseen and not self.disk.stat(parent):
                missing[parent] = unseen[parent]
        self.missing = list(missing.values())

    def _refuse_unwritable(self) -> None:
        """Leave out the changes that would fail, so that they are known beforehand and do not stop the others."""
        blocking_directory = functools.cache(self._blocking_directory)
        blocked: set[str] = set()

        def refuse(path: str, blocker: str | None) -> None:
            if blocker is not None:
                blocked.add(path)
                remedy = "mount it read-write and without root_squash, and check lsattr"
                self.refused.setdefault(blocker, RejectedError(f"{shown(blocker)} cannot be written", remedy))

        for entry in self.wrong:
            blocker = self._blocking_file(entry.path)
            if blocker is None and entry.path not in self.in_place:  # A new file is renamed over it.
                blocker = blocking_directory(dirname(entry.path))
            refuse(entry.path, blocker)
        for entry in self.altered:
            refuse(entry.path, self._blocking_file(entry.path))
        for entry in self.missing:
            refuse(entry.path, blocking_directory(dirname(entry.path)))
        for path in self.added:
            refuse(path, blocking_directory(dirname(path)))

        self.wrong = [entry for entry in self.wrong if entry.path not in blocked]
        self.altered = [entry for entry in self.altered if entry.path not in blocked]
        self.missing = [entry for entry in self.missing if entry.path not in blocked]
        self.added = {path: role for path, role in self.added.items() if path not in blocked}
        self.directories = [entry for entry in self.directories if entry.path not in self.refused]

    def _blocking_directory(self, directory: str) -> str | None:
        """Return what prevents the creation and removal of names in a directory, which may be yet to be created.

        That is a parent which is no longer a directory, or else the nearest existing directory if it is not writable.
        The result is None if nothing is in the way.
        """
        existing = "/"
        for path in reversed((directory, *ancestors(directory))):
            kind = self.disk.type_of(path)
            if kind == stat.S_IFDIR:
                existing = path
            elif kind and path not in self.added:
                self.refused[path] = RejectedError(f"{shown(path)} is no longer a directory", "make it one again")
                return path
            else:
                break
        return None if os.access(self.disk.at(existing), os.W_OK) else existing

    def _blocking_file(self, path: str) -> str | None:
        """Return the path if it is a file that even root may not change. Other users can replace read-only files."""
        is_file = os.geteuid() == 0 and self.disk.type_of(path) == stat.S_IFREG
        return path if is_file and not os.access(self.disk.at(path), os.W_OK) else None

    def _find_outside_names(self, entries: Collection[Entry]) -> dict[object, int]:
        """Return the inodes of the saved files that had, and still have, a hard link outside the set."""
        names_in_set = Counter(entry.shared for entry in entries)
        inodes = dict[object, int]()
        for entry in entries:
            if not entry.shared:
                continue
            _device, saved_inode, all_names = entry.shared
            if all_names > names_in_set[entry.shared]:
                status = self.disk.stat(entry.path)
                if status and status.st_ino == saved_inode and status.st_nlink > 1:
                    inodes[entry.shared] = status.st_ino
        return inodes

    def _can_return(self, entry: Entry, missing: Collection[str]) -> bool:
        """Return whether a missing entry can be restored.

        A socket cannot, because only its listener can create it. Nor can a path in a missing directory that has been
        excluded since the backup.
        """
        is_excluded = any(
            path in missing and path in self.disk.excluded for path in (entry.path, *ancestors(entry.path))
        )
        return not (is_excluded or stat.S_ISSOCK(entry.mode))

    def paths(self) -> dict[str, str]:
        """Return the role of each path that would be written or removed."""
        return {entry.path: entry.role for entry in (*self.wrong, *self.missing)} | self.added

    def _compare(self, entry: Entry, status: os.stat_result) -> None:
        """Classify a path that exists as unchanged, `altered` or `wrong`. Directories are only collected.

        A path can stay if it has the saved content and the saved hard links. If only its metadata differs, it is
        `altered`. A path that cannot stay is `wrong`. It is replaced by a new file, unless it must keep its inode and
        is therefore overwritten in place.
        """
        if entry.is_directory:
            self.directories.append(entry)
            return
        has_outside_name = self._with_outside_name.get(entry.shared) == status.st_ino
        must_keep_inode = (
            entry.is_file and stat.S_ISREG(status.st_mode) and (has_outside_name or entry.path in self.disk.mounts)
        )
        has_same_metadata = has_metadata(self.disk, entry, status)
        # A chmod would also affect a hard link that was made since, so such a file is replaced instead.
        has_new_hard_link = status.st_nlink > _number_of_names(entry)
        may_change_metadata = must_keep_inode or not has_new_hard_link
        can_stay = self._has_content(entry, status) and (has_same_metadata or may_change_metadata)
        if can_stay:
            can_stay = self._claim_inode(entry, status)
        if not can_stay:
            self.wrong.append(entry)
            if must_keep_inode:
                self.in_place.add(entry.path)
        elif not has_same_metadata:
            self.altered.append(entry)

    def _has_content(self, entry: Entry, status: os.stat_result) -> bool:
        """Return whether the path has the entry's type, and its bytes, symlink text or device number."""
        place = self.disk.at(entry.path)
        if stat.S_IFMT(status.st_mode) != stat.S_IFMT(entry.mode):
            return False
        if not entry.is_file:
            return os.readlink(place) == entry.link if entry.link else status.st_rdev == entry.device
        if status.st_size != entry.size:
            return False
        digest = self._known.get(stamp_of(status)) or digest_of(Path(place))
        return digest == entry.sha256

    def _claim_inode(self, entry: Entry, status: os.stat_result) -> bool:
        """Assign the path's inode to the entry's saved file, and return whether that agrees with the earlier paths.

        Paths that were hard links of one file must still share an inode, and paths that were not must not. The first
        path that is seen with an inode, or of a saved file, decides for the later ones.
        """
        saved_file = identity_of(entry)
        required_inode = self._with_outside_name.get(entry.shared)
        if required_inode is not None and required_inode != status.st_ino:
            return False
        if status.st_nlink > 1:
            owner = self._owners.setdefault((status.st_dev, status.st_ino), saved_file)
            if owner != saved_file:
                return False
        if not entry.shared:
            return True
        first_name = self.intact.setdefault(saved_file, entry.path)
        return os.path.samestat(os.lstat(self.disk.at(first_name)), status)


def _number_of_names(entry: Entry) -> int:
    """Return how many hard links the file had when it was saved."""
    if not entry.shared:
        return 1
    _device, _inode, names = entry.shared
    return names


def identity_of(entry: Entry) -> object:
    """Return a value that is equal for the entries that are names of one file."""
    if not entry.shared:
        return entry.path
    device, inode, _names = entry.shared
    return (device, inode), entry.sha256


def has_metadata(disk: Disk, entry: Entry, status: os.stat_result) -> bool:
    """Return whether the path has the entry's owner, mode, time and attributes."""
    return (
        (status.st_mode, status.st_uid, status.st_gid) == (entry.mode, entry.user, entry.group)
        and entry.mtime in (None, status.st_mtime_ns)
        and same_attributes(attributes_of(disk.at(entry.path)), entry.attributes)
    )
