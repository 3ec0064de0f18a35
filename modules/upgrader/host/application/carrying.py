"""Copies the user's entries from the directory that `link` has left into the one to which it leads now.

The first directory is not changed, so this can be repeated after a power cut. The service's user may own directories
in both, so no symlink is followed.
"""

import contextlib
import os
import stat
from collections.abc import Iterable
from pathlib import Path

from modules.upgrader.host.application.contents import content_of, status_of
from modules.upgrader.host.application.permissions import of_directory
from modules.upgrader.host.application.trees import Tree
from modules.upgrader.host.files import Files, attributes_of
from modules.upgrader.host.pathset.database import logs_of
from modules.upgrader.host.pathset.disk import ancestors


class Carrier:
    """Carries entries out of `tree` into the directory `top`. The methods raise OSError."""

    def __init__(self, files: Files, tree: Tree, top: str) -> None:
        self._files = files
        self._tree = tree
        self._top = top
        self._source = Path(tree.at())
        self._target = Path(tree.disk.at(top))
        self._first_names: dict[tuple[int, int], str] = {}
        """The path under which each file with several names was first carried, by its device and inode."""

    def carry(self, paths: Iterable[str]) -> None:
        """Make these entries, with all that is below them, the same in both directories, durably."""
        for path in paths:
            for parent in reversed(list(ancestors(path))):
                if not os.path.lexists(self._target / parent):
                    self._copy(parent, (self._source / parent).lstat())
            self._mirror(path)
            for log in logs_of(path):  # A database must not get the log of its earlier copy.
                if os.path.lexists(self._target / log) and not os.path.lexists(self._source / log):
                    self.remove(log)

    def adopt_directories(self, paths: Iterable[str]) -> None:
        """Give those of these paths that are directories in both trees the owners, modes and ACLs of the first."""
        files = self._files
        with files.syncing_in_background():
            for path in paths:
                with files.pinned(self._source / path) as source, files.pinned(self._target / path) as target:
                    wanted, present = of_directory(source), of_directory(target)
                    if wanted and present and wanted != present:
                        files.give(target, wanted.access, wanted.attributes, None)

    def remove(self, path: str) -> None:
        """Remove an entry from the directory to which `link` leads, if it is there."""
        status = status_of(str(self._target / path))
        if status is None:
            return
        with self._files.pinned(self._target / path) as place:
            if stat.S_ISDIR(status.st_mode):
                self._files.remove_tree(place)
            else:
                self._files.remove(place)
        self._files.sync((self._target / path).parent)

    def _mirror(self, path: str) -> None:
        source = self._source / path
        target = self._target / path
        status = status_of(str(source))
        if status is None or stat.S_ISSOCK(status.st_mode):
            return
        if stat.S_ISREG(status.st_mode) and status.st_nlink > 1:
            self._link_to_first_name(path, status)
        present = status_of(str(target))
        if present is None or not self._is_alike(path, status, present):
            self.remove(path)
            self._copy(path, status)
        if stat.S_ISDIR(status.st_mode) and target.is_dir():
            self.adopt_directories([path])
            self.carry(f"{path}/{name}" for name in sorted(os.listdir(source)))

    def _link_to_first_name(self, path: str, status: os.stat_result) -> None:
        """Make a hard link. The caller must compare it with its source, as the first name may have been swapped."""
        first = self._first_names.setdefault((status.st_dev, status.st_ino), path)
        if first == path:
            return
        self.remove(path)
        with self._files.pinned(self._target / first) as source, self._files.pinned(self._target / path) as target:
            self._files.hard_link(source, target)
        self._files.sync((self._target / path).parent)

    def _is_alike(self, path: str, status: os.stat_result, present: os.stat_result) -> bool:
        if stat.S_ISDIR(status.st_mode):
            return stat.S_ISDIR(present.st_mode)
        if (status.st_mode, status.st_uid, status.st_gid) != (present.st_mode, present.st_uid, present.st_gid):
            return False
        if stat.S_ISLNK(status.st_mode):
            return self._link_text(path) == os.readlink(self._target / path)
        return content_of(str(self._source / path), status) == content_of(str(self._target / path), present)

    def _copy(self, path: str, status: os.stat_result) -> None:
        files = self._files
        with files.pinned(self._source / path) as source, files.pinned(self._target / path) as target:
            if stat.S_ISDIR(status.st_mode):
                files.make_directory(target)
            elif stat.S_ISLNK(status.st_mode):
                files.link(target, self._link_text(path))
            elif stat.S_ISREG(status.st_mode):
                with open(os.open(source, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW), "rb") as opened:
                    status = os.fstat(opened.fileno())  # The owner and the content must be those of one file.
                    files.copy(Path(f"/proc/self/fd/{opened.fileno()}"), target)
            else:
                files.make_node(target, status.st_mode, status.st_rdev)
            access = (status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode))
            files.give(target, access, attributes_of(source), status.st_mtime_ns)
        files.sync((self._target / path).parent)

    def _link_text(self, path: str) -> str:
        """Return a symlink's text for its new place, which may be at another depth.

        One that leads into the first directory by that directory's name leads into the second.
        """
        text = os.readlink(self._source / path)
        directory = os.path.dirname(path)
        if not os.path.isabs(text) and not f"{os.path.normpath(os.path.join(directory, text))}/".startswith("../"):
            return text
        destination = os.path.normpath(os.path.join(self._tree.top, directory, text))
        if f"{destination}/".startswith(f"{self._tree.top}/"):
            destination = self._top + destination.removeprefix(self._tree.top)
        elif os.path.isabs(text):
            return text
        return destination if os.path.isabs(text) else os.path.relpath(destination, os.path.join(self._top, directory))

    def note_left(self, digest: str) -> None:
        """Record that the first directory has nothing unique as long as it has this digest, so it may be pruned."""
        note = self._tree.layout.left_tree(self._source.name)
        with contextlib.suppress(OSError):  # Without the note, the directory only stays.
            self._files.directory(note.parent)
            self._files.replace(note, digest.encode())
