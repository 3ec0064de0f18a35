"""Finds the paths of a set on a host's disk. Paths are strings as the host names them, because a set can have many."""

import contextlib
import errno
import fnmatch
import functools
import glob
import os
import stat
from collections.abc import Collection, Iterable, Iterator
from os.path import dirname, split
from pathlib import Path

from modules.upgrader.host.files import attributes_of
from modules.upgrader.host.pathset.model import Entry, Scope, entry_of
from modules.upgrader.host.pathset.mounts import Mount, identify, read_mounts

_MAX_LINKS = 40
_GONE = (FileNotFoundError, NotADirectoryError)


def ancestors(path: str) -> Iterator[str]:
    """Yield the directories above a path, the nearest first, without the root."""
    while path := path.rpartition("/")[0]:
        yield path


def is_within(path: str, places: Collection[str]) -> bool:
    """Return whether the path is one of these places, or lies below one."""
    return path in places or any(ancestor in places for ancestor in ancestors(path))


def stamp_of(status: os.stat_result) -> int:
    """Return a number that identifies a file and the time of its last change, which no program can set."""
    return status.st_ctime_ns << 128 | status.st_dev << 64 | status.st_ino


class Disk:
    """The files below `root`, as the process with the /proc directory `process` sees them."""

    def __init__(self, root: Path, excluded: Iterable[str] = (), process: Path = Path("/proc/self")) -> None:
        self._root = os.path.realpath(root).rstrip("/")
        self._process = process
        self._prefix = self._root if process.name == "self" else f"{process}/root{self._root}"
        self.excluded = frozenset(map(self.real, excluded))
        """The paths that no set includes. A file below one is included only if it is named."""

    def at(self, path: str) -> str:
        """Return the path by which this process reaches a path of the host."""
        return self._prefix + path

    def stat(self, path: str) -> os.stat_result | None:
        """Return the status of the path itself, or None if it does not exist. Raises OSError if that is unknown."""
        try:
            return os.lstat(self._prefix + path)
        except _GONE:
            return None
        except OSError as error:
            if error.errno == errno.ELOOP:  # A parent is a symlink that leads nowhere.
                return None
            raise

    def type_of(self, path: str) -> int:
        """Return the path's type, such as `stat.S_IFDIR`, or 0 if it does not exist."""
        status = self.stat(path)
        return stat.S_IFMT(status.st_mode) if status else 0

    def names(self, path: str) -> list[str]:
        """Return the names in a directory, or none if there is no directory."""
        try:
            return sorted(os.listdir(self.at(path or "/")))
        except _GONE:
            return []

    def entry(self, path: str, role: str, status: os.stat_result) -> Entry:
        """Return the entry of a path, without its content."""
        link = self.link_text(path) if stat.S_ISLNK(status.st_mode) else ""
        return entry_of(path, role, status, attributes_of(self.at(path)), link)

    def link_text(self, path: str) -> str:
        """Return the content of a symlink."""
        return os.readlink(self.at(path))

    def link_names(self, directory: str) -> list[str]:
        """Return the names of the symlinks in a directory, or none if there is no directory."""
        with contextlib.suppress(*_GONE), os.scandir(self.at(f"{directory}/")) as items:
            return sorted(item.name for item in items if item.is_symlink())
        return []

    @functools.cached_property
    def _all_mounts(self) -> dict[str, Mount]:
        return read_mounts(self._process)

    @functools.cached_property
    def mounts(self) -> set[str]:
        """The mount points, without the root."""
        return {path.removeprefix(self._root) for path in self._all_mounts if path.startswith(f"{self._root}/")} - {"/"}

    def file_system(self, path: str) -> str:
        """Return the type of the file system that holds the path, such as `ext4`, or an empty string."""
        places = (self._root + path, *ancestors(self._root + path), "/")
        return next((self._all_mounts[place].file_system for place in places if place in self._all_mounts), "")

    def volumes_of(self, scopes: Iterable[Scope]) -> set[str]:
        """Return the mount points above and within resolved scopes, except for those that only a sandbox has made.

        A scope is *resolved* if it is a result of `resolve`, so that its paths lead through no symlink.
        """
        paths: set[str] = set()
        above: set[str] = set()
        for scope in scopes:
            paths.update(scope.paths)
            for pattern in scope.patterns:
                paths.update(self.matches(pattern))
                above.update(ancestors(pattern))
        above.update(parent for path in paths for parent in ancestors(path))
        touched = {path for path in self.mounts if path in above or is_within(path, paths)}
        return {path for path in touched if not is_within(path, self.excluded) and not self._is_bound_to_itself(path)}

    def _is_bound_to_itself(self, path: str) -> bool:
        """Return whether a mount is a directory's bind mount onto itself, as systemd's sandboxes make them."""
        place = self._root + path
        mount = self._all_mounts[place]
        for parent in (*ancestors(place), ""):
            if outer := self._all_mounts.get(parent or "/"):
                # This is the nearest mount above. A bind mount onto itself shows the directory that it covers there.
                covered = outer.source_path.rstrip("/") + place.removeprefix(parent)
                return mount.device == outer.device and mount.source_path == covered
        return False

    def identity(self, mount_point: str) -> str:
        """Return what tells the volume at a mount point from other volumes."""
        return identify(self._all_mounts[self._root + mount_point], self.at(mount_point))

    def real(self, path: str) -> str:
        """Return the path with all symlinks resolved."""
        return self.chain(path, set())[-1]

    def chain(self, path: str, passed: set[str]) -> list[str]:
        """Resolve a path. Return each symlink that its last component leads through, followed by the real path.

        The symlinks among the parent directories are added to `passed`.

        For example, `/bin` is a symlink to `usr/bin`, and `/usr/bin/sh` is one to `dash`. The chain of `/bin/sh` is
        then `["/usr/bin/sh", "/usr/bin/dash"]`, and `/bin` is added to `passed`.
        """
        chain = []
        resolved = ""  # The part that is resolved so far. The root is the empty string.
        link_count = 0
        remaining_parts = _reversed_parts(path)
        while remaining_parts:
            name = remaining_parts.pop()
            next_path = resolved.rpartition("/")[0] if name == ".." else f"{resolved}/{name}"
            if not next_path or self.type_of(next_path) != stat.S_IFLNK:
                resolved = next_path
                continue
            link_count += 1
            if link_count > _MAX_LINKS:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
            if remaining_parts:
                passed.add(next_path)
            else:
                chain.append(next_path)
            text = self.link_text(next_path)
            if text.startswith("/"):
                resolved = ""
            remaining_parts += _reversed_parts(text.removeprefix(f"{self._root}/"))
        return [*chain, resolved or "/"]

    def matches(self, pattern: str) -> list[str]:
        """Return the existing paths that a pattern matches. `*` also matches a leading dot."""
        paths = [""]
        for part in reversed(_reversed_parts(pattern)):
            paths = [path for path in paths if not self._is_loop(path)]
            if glob.has_magic(part):
                paths = [
                    f"{parent}/{name}"
                    for parent in paths
                    for name in fnmatch.filter(self.names(self.real(parent)), part)
                ]
            else:
                paths = [f"{parent}/{part}" for parent in paths if self.stat(f"{self.real(parent)}/{part}")]
        return paths

    def _is_loop(self, path: str) -> bool:
        try:
            self.real(path)
        except OSError as error:
            if error.errno == errno.ELOOP:
                return True
            raise
        return False

    def untrusted_link(self, path: str) -> str | None:
        """Return a symlink on the way to a path that belongs to an ordinary user, and leads to another user's file.

        That user chooses where it leads, so root must neither save nor replace what is there.
        """
        passed: set[str] = set()
        links = self.chain(path, passed)[:-1]
        return next((link for link in (*sorted(passed), *links) if not self._is_trusted(link)), None)

    def _is_trusted(self, link: str) -> bool:
        status = self.stat(link)
        if status is None or status.st_uid in (0, os.geteuid()):
            return True
        destination = self.real(link)
        if destination == "/dev/null":
            return True
        for place in (destination, *ancestors(destination)):  # The destination may be yet to be created.
            if existing := self.stat(place):
                return existing.st_uid == status.st_uid
        return False

    def trusted_chain(self, path: str, passed: set[str]) -> list[str]:
        """Like `chain`, but follow no untrusted symlink. The result is empty if one is among the path's parents."""
        parents: set[str] = set()
        chain = self.chain(path, parents)
        directory = dirname(path.rstrip("/"))
        if self.untrusted_link(directory):
            return []
        if self.untrusted_link(path):  # The chain ends at its first symlink, which is not followed.
            self._real_directory(directory, passed)
            return chain[:1]
        passed |= parents
        return chain

    def _real_directory(self, directory: str, passed: set[str]) -> str:
        """Resolve a directory as the parent of something, so that all symlinks on the way are added to `passed`."""
        return self.chain(f"{directory}/*", passed)[-1].removesuffix("/*")

    def resolve(self, scope: Scope, passed: set[str]) -> Scope:
        """Return the scope with the places to which its trusted symlinks lead now.

        The symlinks among the parent directories are added to `passed`.

        Each named path becomes its real path, followed by the symlinks that lead to it, so that both are saved. Each
        pattern is kept, and is added again with its directory resolved.
        """
        named = list(scope.paths)
        patterns = list(scope.patterns)
        for directory_pattern, name_pattern in map(split, scope.patterns):
            for parent in self.matches(directory_pattern):
                if self.untrusted_link(parent):
                    continue
                real = self._real_directory(parent, passed)
                patterns.append(f"{glob.escape(real)}/{name_pattern}")
                # A symlink that the pattern matches is followed like one that is named.
                named += [f"{real}/{name}" for name in fnmatch.filter(self.link_names(real), name_pattern)]
        paths: list[str] = []
        for named_path in named:
            chain = self.trusted_chain(named_path, passed)
            paths += [path for path in reversed(chain) if path != "/dev/null"]
        return Scope(scope.role, tuple(dict.fromkeys(paths)), tuple(dict.fromkeys(patterns)))

    def walk(
        self, scopes: Iterable[Scope], roles: Collection[str] | None = None, skipped: Collection[str] = ()
    ) -> Iterator[tuple[str, str, os.stat_result]]:
        """Yield the path, role and status of everything in resolved scopes, once. No symlink is followed.

        Nothing at or below the `skipped` places is looked at.
        """
        taken = {*self.excluded, *skipped}  # The paths to leave out. Each path that a scope names is added to them.
        roots: set[str] = set()  # The directories that a scope has named, with which all below them is covered.
        for scope in scopes:
            # A path is left out if its parent leads through a symlink, because the resolved scope also has its real
            # path. It is left out too if it is below a directory that has been covered already.
            is_unvisited_real_directory = functools.cache(
                lambda parent: self.real(parent) == parent and not is_within(parent, roots)
            )
            is_excluded = functools.cache(lambda parent: is_within(parent, self.excluded))
            matches = [match for pattern in scope.patterns for match in self.matches(pattern)]
            for path in sorted((*scope.paths, *matches)):
                parent = dirname(path)
                if path in taken or is_within(path, skipped) or not is_unvisited_real_directory(parent):
                    continue
                taken.add(path)
                status = self.stat(path)
                if status is None:
                    continue
                is_directory = stat.S_ISDIR(status.st_mode)
                if is_directory:
                    if is_excluded(parent):  # Below an excluded path, only files can be named.
                        continue
                    roots.add(path)
                # The scopes of other roles still take their paths above, so a path has the same role whichever roles
                # are wanted.
                if roles is None or scope.role in roles:
                    yield path, scope.role, status
                    if is_directory:
                        yield from self._below(path, scope.role, taken)

    def _below(self, top: str, role: str, taken: set[str]) -> Iterator[tuple[str, str, os.stat_result]]:
        """Yield everything below a directory as `walk` does, except for the `taken` paths and what is below them."""
        directories = [top]
        while directories:
            directory = directories.pop()
            try:
                descriptor = os.open(self.at(directory), os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
            except _GONE:
                continue
            try:
                for name in os.listdir(descriptor):
                    if (path := f"{directory}/{name}") in taken:
                        continue
                    try:
                        status = os.lstat(name, dir_fd=descriptor)
                    except FileNotFoundError:  # The service is running.
                        continue
                    yield path, role, status
                    if stat.S_ISDIR(status.st_mode):
                        directories.append(path)
            finally:
                os.close(descriptor)


def _reversed_parts(path: str) -> list[str]:
    return [name for name in reversed(path.split("/")) if name not in ("", ".")]
