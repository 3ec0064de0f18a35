"""Compares an application's directory with a staged release, and works out what an upgrade does. It changes nothing.

All paths here are strings that are relative to the directory, because a release can have 200,000 files.
"""

import glob
import os
import re
import time
from collections.abc import Collection
from fnmatch import fnmatchcase
from pathlib import Path

from beehive.api.remarks import EDITS_REPLACED, KEPT_IN_DIRECTORY, TAKEN_FOR_OLD_RELEASE
from beehive.errors import RejectedError
from beehive.text import some
from modules.upgrader.host.application import release_list
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.pathset.database import logs_of
from modules.upgrader.host.pathset.disk import Disk, is_within
from modules.upgrader.host.pathset.model import shown

WORK = ".beehive-upgrade"
"""The subdirectory in which an upgrade prepares the new files, and into which it moves the old ones."""
_Entry = os.DirEntry[str]
_PACKAGE = re.compile(r"(?:[^/]++/)*?(?:node_modules/(?:@[^/]++/)?|site-packages/)[^/]++(?=/)")
"""The directory of the npm or Python package that a path is in."""
_VERSIONED_SUFFIXES = (".jar", ".war", ".whl", ".dll", ".dist-info", ".egg-info")
_RECENT_NS = 2_000_000_000
"""A directory that has changed within this time could change again without getting another modification time."""


class Survey:
    """What an upgrade to the release staged for `version` would do. Raises RejectedError or OSError."""

    def __init__(self, layout: Layout, disk: Disk, version: str) -> None:
        assert layout.directory
        self._layout = layout
        self._named = layout.origin(layout.directory)
        top = disk.real(self._named)
        self._installed = disk.at(top)
        """The path by which this process reads the installed directory."""
        self._release = str(layout.staged_directory(version))
        self._executable = str(layout.executable.relative_to(layout.directory))
        self._preserved = [pattern.split("/") for pattern in _preserved_patterns(layout, disk, top)]
        """The patterns of the settings, data and excluded paths that an upgrade leaves, split into components."""
        self._earlier = release_list.read(f"{self._installed}/{release_list.NAME}")
        """The list of what the installed release has brought. It is None before the first upgrade."""
        self.replaced: list[str] = []
        """The entries that are replaced as a whole, added or removed."""
        self.carried: list[str] = []
        """The entries within those that no release has brought. They move into the new ones."""
        self.directories: dict[str, int | None] = {}
        """The replaced directories, with their times. None stands for a time too recent to reveal another change."""
        self._kept: list[str] = []
        """The entries that no release has brought, and that are outside the replaced ones. They stay where they are."""
        self._edited: list[str] = []
        """The files that are replaced or removed although the user has written or edited them."""
        self._presumed_old: list[str] = []
        """The entries that `_presume_old` has taken for parts of the old release."""
        self._visit("")
        self._refuse_mounts([mount.removeprefix(f"{top}/") for mount in disk.mounts if mount.startswith(f"{top}/")])

    def remarks(self) -> list[str]:
        """Name the files that no release has brought, and those whose content only the backup will have."""
        groups = {
            KEPT_IN_DIRECTORY: [*self._kept, *self.carried],
            EDITS_REPLACED: self._edited,
            TAKEN_FOR_OLD_RELEASE: self._presumed_old,
        }
        return [prefix + some(sorted(paths), shown) for prefix, paths in groups.items() if paths]

    def is_current(self) -> bool:
        """Return whether no entry has appeared or gone since, in any directory that is replaced."""
        try:
            return all(os.lstat(f"{self._installed}/{path}").st_mtime_ns == at for path, at in self.directories.items())
        except OSError:
            return False

    def is_preserved(self, path: str) -> bool:
        """Return whether the target names this path as its settings or its data, or excludes it."""
        parts = path.split("/")
        return any(len(parts) == len(pattern) and all(map(fnmatchcase, parts, pattern)) for pattern in self._preserved)

    # ---- Directories that stay --------------------------------------------------------------------------------------

    def _visit(self, directory: str) -> None:
        """Decide on each entry of a directory that stays, because it holds the program or a preserved path.

        `directory` is empty for the top, and otherwise ends in a slash. An entry is left alone if it is preserved, and
        is visited in turn if it holds something that stays. Otherwise it is replaced if the old or the new release has
        it, and is kept if neither does.
        """
        installed = _listing(f"{self._installed}/{directory}")
        release = _listing(f"{self._release}/{directory}")
        for name in sorted(installed.keys() | release.keys()):
            path = directory + name
            old = installed.get(name)
            new = release.get(name)
            if self._is_handled_elsewhere(path):
                continue
            if old is None:
                self.replaced.append(path)  # For a preserved path, this is the release's default.
            elif self.is_preserved(path):
                continue
            elif _is_directory(old) and self._holds_what_stays(path):
                if new and not _is_directory(new):
                    raise self._conflict(path, "holds paths that the target names, but is no directory in the release")
                self._visit(f"{path}/")
            elif new or self._is_of_earlier_release(path, release):
                self.replaced.append(path)
                self._examine(path, old, new)
            else:
                self._kept.append(path)

    def _is_handled_elsewhere(self, path: str) -> bool:
        """Return whether the path is the program, one of its temporary copies, or one of Beehive's own entries."""
        directory, slash, name = self._executable.rpartition("/")
        beside_program = (f"{directory}{slash}.{name}.new", f"{directory}{slash}.{name}.previous")
        return path in (self._executable, *beside_program, release_list.NAME, WORK)

    def _holds_what_stays(self, path: str) -> bool:
        """Return whether the program or a preserved path is below this directory."""
        if self._executable.startswith(f"{path}/"):
            return True
        parts = path.split("/")
        deeper_patterns = (pattern for pattern in self._preserved if len(pattern) > len(parts))
        return any(all(map(fnmatchcase, parts, pattern)) for pattern in deeper_patterns)

    # ---- Entries that are replaced ----------------------------------------------------------------------------------

    def _examine(self, path: str, old: _Entry, new: _Entry | None) -> None:
        """Note the user's files, edits and conflicts within an entry that is replaced or removed.

        `old` is the installed entry. `new` is that of the release, or None if the release has none at this path.
        """
        was_brought = self._earlier is not None and path in self._earlier.paths
        if _is_directory(old):
            carried_before = len(self.carried)
            self._examine_directory(path, old, new)
            holds_user_files = len(self.carried) > carried_before
            if new and not _is_directory(new) and holds_user_files:
                raise self._conflict(path, "holds files that no release brought, but is no directory in the release")
        elif old.is_symlink():
            if new and _is_directory(new) and not was_brought:
                raise self._conflict(path, "is a symlink that no release brought, but a directory in the release")
        elif self._earlier:
            # The release list was written last, so a file with a later time has been edited.
            is_users_content = not was_brought or old.stat().st_mtime_ns > self._earlier.written_ns
            if is_users_content:
                self._edited.append(path)

    def _examine_directory(self, path: str, old: _Entry, new: _Entry | None) -> None:
        """Record the directory's time for `is_current`, and examine each entry or mark it as carried."""
        modified_ns = old.stat().st_mtime_ns
        is_recent = abs(time.time_ns() - modified_ns) < _RECENT_NS
        self.directories[path] = None if is_recent else modified_ns
        release = _listing(new.path) if new and _is_directory(new) else {}
        for name, entry in _listing(old.path).items():
            inner = f"{path}/{name}"
            if name == "__pycache__":
                continue
            if name in release or self._is_of_earlier_release(inner, release):
                self._examine(inner, entry, release.get(name))
            else:
                self.carried.append(inner)

    def _is_of_earlier_release(self, path: str, siblings: Collection[str]) -> bool:
        """Return whether an entry that the new release lacks belongs to the old release, and so is removed.

        `siblings` are the new release's names in the same directory.
        """
        name = path.rpartition("/")[2]
        if name == "__pycache__":
            return True
        if self._earlier:
            return path in self._earlier.paths
        return self._presume_old(path, name, siblings)

    def _presume_old(self, path: str, name: str, siblings: Collection[str]) -> bool:
        """Guess whether an entry belongs to the old release, and record it for the remarks if it does.

        Before the first upgrade, no list says which files belong to the old release. An entry then stays unless it
        could be loaded instead of the new code.
        """
        package = _PACKAGE.match(path)
        is_in_new_package = package is not None and os.path.isdir(f"{self._release}/{package.group()}")
        # The survey goes depth first, so only the entry that was recorded last can be above this one.
        if self._presumed_old and path.startswith(f"{self._presumed_old[-1]}/"):
            return True
        if is_in_new_package or _is_superseded(name, siblings):
            self._presumed_old.append(path)
            return True
        return False

    # ---- Refusals ---------------------------------------------------------------------------------------------------

    def _refuse_mounts(self, mounts: list[str]) -> None:
        replaced = set(self.replaced)
        for mount in sorted(mounts):
            if is_within(mount, replaced):
                raise self._conflict(mount, "is a mount point among the files that the release replaces")

    def _conflict(self, path: str, problem: str) -> RejectedError:
        return RejectedError(
            f"{self._named}/{shown(path)} {problem}; move it, or list it in {self._layout.setting}.exclude"
        )


def _preserved_patterns(layout: Layout, disk: Disk, top: str) -> set[str]:
    """Return the patterns of the named paths in the directory `top`, both as they are written and as they resolve."""
    assert layout.directory
    single_paths = [layout.origin(path) for path in (layout.config, layout.database, *layout.companions) if path]
    if layout.database:
        single_paths += logs_of(layout.origin(layout.database))
    patterns = set()
    for pattern in (*map(glob.escape, single_paths), *layout.data_patterns, *layout.excluded):
        as_written = (pattern, layout.origin(layout.directory))
        as_resolved = (disk.real(pattern), top)
        for path, directory in (as_written, as_resolved):
            if Path(directory) in Path(path).parents:
                patterns.add(str(Path(path).relative_to(directory)))
    return patterns


def _is_superseded(name: str, siblings: Collection[str]) -> bool:
    """Return whether a release has this code under another name: `a-1.1.jar` for `a-1.0.jar`, or `a/` for `a.js`."""
    stem, suffix = os.path.splitext(name)
    if suffix in release_list.CODE_SUFFIXES and stem in siblings:
        return True
    if suffix not in _VERSIONED_SUFFIXES and ".so." not in name:
        return False
    return _without_version(name) in map(_without_version, siblings)


def _without_version(name: str) -> str:
    return re.sub(r"[0-9][0-9.]*+", "", name)


def _listing(directory: str) -> dict[str, _Entry]:
    try:
        with os.scandir(directory) as entries:
            return {entry.name: entry for entry in entries}
    except (FileNotFoundError, NotADirectoryError):
        return {}


def _is_directory(entry: _Entry) -> bool:
    return entry.is_dir(follow_symlinks=False)
