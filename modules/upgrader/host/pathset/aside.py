"""Keeps the files that a restore replaces or removes, as far as the disk has space for them."""

import contextlib
import itertools
import os
import re
import stat
from collections.abc import Iterable
from pathlib import Path

from modules.clients.file_digests import digest_of
from modules.clients.linux.resources import disk_free
from modules.upgrader.host.files import Files, is_full

KEPT_ROLLBACKS = 2
_LEAST_FREE = 1024 * 1024
_NAME = re.compile(r"rollback-\d+")


def directories_in(home: Path) -> list[Path]:
    """Return the directories of the rollbacks that have kept something, oldest first."""
    directories = [path for path in home.glob("*") if _NAME.fullmatch(path.name)]
    return sorted(directories, key=lambda directory: (_number_of(directory), directory))


def next_directory(home: Path) -> str:
    """Return the name of the directory for another rollback."""
    highest = max(map(_number_of, directories_in(home)), default=0)
    return f"rollback-{highest + 1}"


def _number_of(directory: Path) -> int:
    return int(directory.name.removeprefix("rollback-"))


class Aside:
    """One rollback's directory, in which each file has its whole path. `reserve` bytes of the disk are to stay free."""

    def __init__(self, files: Files, directory: Path, reserve: int) -> None:
        self._files = files
        self.directory = directory
        self._reserve = reserve
        self._touched: set[Path] = set()
        """The directories that have new entries and have not been synced yet."""
        self.is_incomplete = False
        """Whether something was given up for lack of space."""

    def keep(self, source: Path, path: str, *, by_copy: bool = False) -> None:
        """Save a link to or a copy of a file or symlink, and leave the original. Other types are skipped.

        `path` is the name under which it is kept. Raises OSError.
        """
        status = source.lstat()
        if stat.S_IFMT(status.st_mode) not in (stat.S_IFREG, stat.S_IFLNK):
            return
        try:
            if place := self._place(source, path):
                self._files.directory(place.parent)
                self._touched.add(place.parent)
                self._put(source, place, status, by_copy=by_copy)
        except OSError as error:
            if not is_full(error):
                raise
            self.is_incomplete = True

    def sync(self) -> None:
        """Make what was kept durable."""
        while self._touched:
            try:
                self._files.sync(self._touched.pop())
            except OSError as error:
                if not is_full(error):
                    raise
                self.is_incomplete = True

    def copies_of(self, path: str) -> list[Path]:
        """Return the files that were kept for this path, oldest first."""
        again = sorted(self.directory.glob("again-*"), key=lambda top: (len(top.name), top.name))
        return [place for top in (self.directory, *again) if (place := top / path.lstrip("/")).is_file()]

    def _place(self, source: Path, path: str) -> Path | None:
        """Return a free place for the file, or None if it is kept already.

        One attempt can restore several times. A path whose place is taken then goes into `again-2`, and so on.
        """
        for number in itertools.count(1):
            top = self.directory if number == 1 else self.directory / f"again-{number}"
            place = top / path.lstrip("/")
            if self._is_blocked(place):
                continue
            if not os.path.lexists(place):
                return place
            if _content(place) == _content(source):
                break
        return None

    def _is_blocked(self, place: Path) -> bool:
        """Return whether a file or a symlink was kept where this place needs a directory."""
        if place.parent in self._touched:
            return False
        parents = itertools.takewhile(lambda parent: parent != self.directory, place.parents)
        return any(parent.is_symlink() or parent.is_file() for parent in parents)

    def _put(self, source: Path, place: Path, status: os.stat_result, *, by_copy: bool) -> None:
        """Keep the file at `place`, as a hard link if possible, since that needs no space.

        `by_copy` is for a file that will be overwritten in place, which would change a hard link too.
        """
        if stat.S_ISLNK(status.st_mode):
            self._files.link(place, os.readlink(source))
            return
        if not by_copy and status.st_nlink == 1:  # Through another name, the kept file could still change.
            with contextlib.suppress(OSError):
                self._files.hard_link(source, place)
                return
        if disk_free(place.parent) - status.st_blocks * 512 < self._reserve:
            self.is_incomplete = True
            return
        temporary = place.with_name(".beehive.new")
        try:
            self._files.copy(source, temporary)
        except OSError:
            self._files.remove(temporary)
            raise
        self._files.rename(temporary, place)

    def make_space(self, place: Path, needed: int) -> None:
        """Delete kept files until `place` has `needed` bytes free: oldest rollback first, largest file first."""
        if _has_space(place, needed) or not self._shares_disk(place):
            return
        for directory in directories_in(self.directory.parent):
            for _, path in sorted(_sizes((directory,)), reverse=True):
                if _has_space(place, needed):
                    return
                self._files.discard(Path(path))
                if directory == self.directory:
                    self.is_incomplete = True

    def leave_reserve(self) -> None:
        """Free the space that the restored service needs, since the kept files may be what has filled the disk.

        Kept files are deleted to free the reserve only if that can succeed. `_LEAST_FREE` bytes are freed in any case.
        """
        home = self.directory.parent
        if not home.is_dir() or _has_space(home, max(self._reserve, _LEAST_FREE)):
            return
        free_without_kept = disk_free(home) + sum(size for size, _ in _sizes(directories_in(home)))
        if free_without_kept >= self._reserve:
            self.make_space(home, max(self._reserve, _LEAST_FREE))
        else:  # Deleting everything would not free the reserve, so only the minimum is freed.
            self.make_space(home, _LEAST_FREE)

    def _shares_disk(self, place: Path) -> bool:
        home = self.directory.parent
        return home.is_dir() and home.stat().st_dev == place.stat().st_dev


def _has_space(place: Path, needed: int) -> bool:
    """Return whether the file system has `needed` bytes free, and some free inodes."""
    usage = os.statvfs(place)
    return disk_free(place) >= needed and (usage.f_favail >= min(100, usage.f_files // 10))


def _sizes(directories: Iterable[Path]) -> list[tuple[int, str]]:
    """Return the allocated bytes and the path of each file below these directories."""
    paths = (
        f"{parent}/{name}" for directory in directories for parent, _, names in os.walk(directory) for name in names
    )
    return [(os.lstat(path).st_blocks * 512, path) for path in paths]


def _content(path: Path) -> tuple[bool, str]:
    """Return whether the path is a symlink, and its text if it is one or else its digest."""
    return (True, os.readlink(path)) if path.is_symlink() else (False, digest_of(path))
