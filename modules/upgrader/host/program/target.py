"""Copies and replaces the upgrade target, which is either a single binary or a directory tree behind a symlink."""

import contextlib
import itertools
import os
import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Protocol

from beehive.api.values.version import is_version
from beehive.errors import RejectedError
from beehive.files import read_text
from modules.clients.file_digests import digest_of
from modules.upgrader.host import view
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.host.program import selinux
from modules.upgrader.host.program.tree import Account, copy_tree, digest_of_tree, give_tree, size_of_tree

_DIGITS = 12
_TREE = re.compile(r"(?P<version>.{1,100})-(?P<digest>[0-9a-f]{12})(?>(?:-again)*)")
_INSTALLERS_TREES = "/usr/local/lib/beehive"


class Program(Protocol):
    """The installed program. A `source` argument is always a copy in a backup or staging directory."""

    def digest(self) -> str:
        """Return the digest of the installed program, or an empty string if it is missing."""

    def digest_of(self, source: Path) -> str:
        """Return the digest of a copy, or an empty string if it is missing."""

    def size(self) -> int:
        """Return the size of the installed program in bytes, or 0 if it is missing."""

    def prepare(self, source: Path, version: str, *, like_installed: bool) -> None:
        """Do the slow part of `swap` while the service still runs, without affecting it. Idempotent.

        With `like_installed`, as in an upgrade, a file gets the owner, mode and attributes of the installed one.
        Without it, as in a rollback, it keeps those of `source`.
        """

    def prepared(self, source: Path) -> str:
        """Return the digest of the copy that `prepare` made of `source` in this process, or an empty string."""

    def swap(self, source: Path, version: str, *, like_installed: bool) -> str:
        """Replace the installed program with `source`, atomically and durably, and return the installed digest."""

    def release(self) -> None:
        """Remove what `prepare` created for an attempt that has ended."""

    def trust(self) -> None:
        """Mark the installed version as verified, so that keadm is started from it in future."""

    def sweep(self) -> None:
        """Remove temporary files left by an interrupted replacement, as far as that is possible."""

    def prune_others(self, keep: int, newest_first: Sequence[str]) -> None:
        """Delete old versions, keeping the installed one and the newest others, `keep` in total.

        `newest_first` lists digests in order of most recent use.
        """


def program_of(files: Files, layout: Layout, service: Callable[[], Account | None] = lambda: None) -> Program:
    """Return the implementation for the target. `service` returns the account that must read its private files."""
    return TreeProgram(files, layout, service) if layout.link else FileProgram(files, layout)


def is_agent_tree(tree: Path) -> bool:
    """Return whether a directory among the agent's versions is one that the installer or a self-upgrade has made."""
    match = _TREE.fullmatch(tree.name)
    name = match["version"] if match else tree.name
    return is_version(name) and not tree.is_symlink() and (tree / "beehive").is_file()


class FileProgram:
    """A program that is a single file, replaced by writing a temporary file, syncing it and renaming it."""

    def __init__(self, files: Files, layout: Layout) -> None:
        self._files = files
        self._place = _behind(layout.executable, layout.root)
        self._copy = self._place.with_name(f".{self._place.name}.new")
        # A hard link to the replaced file, with which a rollback needs neither time nor free space.
        self._previous = self._place.with_name(f".{self._place.name}.previous")
        self._prepared: dict[Path, str] = {}
        """The digest of the copy that `prepare` has made, by its source. It has at most one entry."""

    def digest(self) -> str:
        return digest_of(view.seen(self._place))

    def digest_of(self, source: Path) -> str:
        return digest_of(source)

    def size(self) -> int:
        place = view.seen(self._place)
        return place.stat().st_size if place.is_file() else 0

    def prepare(self, source: Path, version: str, *, like_installed: bool) -> None:
        self.release()
        if os.path.lexists(self._copy):  # The copy must not be written into somebody else's file.
            self._files.remove(self._copy)
        self._files.copy(source, self._copy, self._place if like_installed else None)
        self._prepared = {source: digest_of(self._copy)}
        with contextlib.suppress(OSError):  # Without hard links, a rollback copies the backup.
            self._files.hard_link(self._place, self._previous)

    def prepared(self, source: Path) -> str:
        return self._prepared.get(source, "") if self._copy.exists() else ""

    def swap(self, source: Path, version: str, *, like_installed: bool) -> str:
        # The quickest available way is used: renaming the prepared copy, renaming the replaced file back, or else
        # copying the source now.
        digest: str | None = self.prepared(source)
        self._prepared = {}
        ready_file = self._copy
        if not digest and not like_installed:  # A rollback can use the hard link to the file that was replaced.
            digest = self._digest_of_previous_if_same(source)
            ready_file = self._previous
        if not digest:
            self._files.install(source, self._place, self._place if like_installed else None)
            return self.digest()
        self._files.rename(ready_file, self._place)
        self._files.sync(self._place.parent)
        return digest

    def _digest_of_previous_if_same(self, source: Path) -> str | None:
        """Return the digest of the replaced file if that has the content of `source`, or else None."""
        digest = digest_of(self._previous)
        return digest if digest and digest == digest_of(source) else None

    def release(self) -> None:
        self._prepared = {}
        for path in (self._copy, self._previous):
            if os.path.lexists(path):
                with contextlib.suppress(OSError):  # A leftover must not prevent a rollback.
                    self._files.discard(path)

    def trust(self) -> None:
        """Do nothing, as keadm is not part of a single-file target."""

    def sweep(self) -> None:
        for left in self._place.parent.glob(f".{self._place.name}.new"):
            with contextlib.suppress(OSError):
                self._files.remove(left)

    def prune_others(self, keep: int, newest_first: Sequence[str]) -> None:
        """Do nothing, as only one version is installed at a time."""


class TreeProgram:
    """A program kept in sibling directories named `{version}-{digest}`, with a symlink to the installed one."""

    def __init__(self, files: Files, layout: Layout, service: Callable[[], Account | None]) -> None:
        assert layout.link
        self._service = service
        self._files = files
        self._link = layout.link
        self._trees = layout.link.parent.resolve()
        """The directory that holds the directories of all versions, which are called trees here."""
        self._executable = layout.executable.relative_to(layout.link)
        self._tool = layout.tool_link
        """The symlink through which keadm is started, if the target has one."""
        self._note_of = layout.left_tree
        self._staging = layout.upgrades
        self._is_agent = self._trees == layout.below(_INSTALLERS_TREES).resolve()
        """Whether the program is Beehive itself, whose installer names a tree without a digest."""
        self._prepared: dict[Path, tuple[Path, str]] = {}
        """The tree that `prepare` has provided and its digest, by its source. It has at most one entry."""

    def digest(self) -> str:
        installed = self._installed()
        return digest_of_tree(installed) if installed else ""

    def digest_of(self, source: Path) -> str:
        return digest_of_tree(source)

    def size(self) -> int:
        installed = self._installed()
        return size_of_tree(installed) if installed else 0

    def prepare(self, source: Path, version: str, *, like_installed: bool) -> None:
        del like_installed  # A tree keeps its own modes and owners.
        tree = self._tree_with(source, version)
        if self._tool:
            selinux.label(tree, tree / self._executable)
        self._prepared = {source: (tree, digest_of_tree(tree))}

    def prepared(self, source: Path) -> str:
        tree, digest = self._prepared.get(source, (None, ""))
        return digest if tree and tree.is_dir() else ""

    def swap(self, source: Path, version: str, *, like_installed: bool) -> str:
        if not self.prepared(source):
            self.prepare(source, version, like_installed=like_installed)
        tree, digest = self._prepared.pop(source)
        self._point(self._link, tree)
        return digest

    def release(self) -> None:
        self._prepared = {}  # `prune_others` removes the directories.

    def trust(self) -> None:
        installed = self._installed()
        if self._tool and installed and self._target_of(self._tool) != installed:
            self._point(self._tool, installed)

    def sweep(self) -> None:
        for left in self._trees.glob(".*.new"):
            name = left.name[1:].removesuffix(".new")
            with contextlib.suppress(OSError):
                if left.is_symlink():
                    if self._is_own_link_name(name):
                        self._files.remove(left)
                elif left.is_dir() and (_TREE.fullmatch(name) or (self._is_agent and is_version(name))):
                    self._files.remove_tree(left)

    def prune_others(self, keep: int, newest_first: Sequence[str]) -> None:
        needed = set(self._linked_trees())
        others = sorted(tree for tree in self._own_trees() if tree not in needed)
        budget = max(0, keep - len(needed))
        if len(others) <= budget:
            return
        position_by_digest: dict[str, int] = {}
        for position, digest in enumerate(newest_first):
            position_by_digest.setdefault(digest, position)
        never_used = len(newest_first)
        others.sort(key=lambda tree: position_by_digest.get(digest_of_tree(tree), never_used))
        for tree in others[budget:]:
            with contextlib.suppress(OSError):  # The next attempt retries the removal.
                self._files.discard_tree(tree)
                self._files.remove(self._note_of(tree.name))

    def _installed(self) -> Path | None:
        """Return the directory that the symlink points to, or None if it does not exist."""
        return self._target_of(self._link)

    def _linked_trees(self) -> list[Path]:
        """Return the installed directory and the one from which keadm is started, as far as they exist."""
        installed = self._installed()
        of_tool = self._target_of(self._tool) if self._tool else None
        return [tree for tree in (installed, of_tool) if tree]

    def _is_own_link_name(self, name: str) -> bool:
        return name == self._link.name or (self._tool is not None and name == self._tool.name)

    def _target_of(self, link: Path) -> Path | None:
        tree = view.seen(view.real(link))
        return tree if view.seen(link, follow=False).is_symlink() and tree.is_dir() else None

    def _tree_with(self, source: Path, version: str) -> Path:
        """Return a version directory with the same content as `source`, creating it if there is none."""
        digest = digest_of_tree(source)
        if not digest:
            raise RejectedError(f"There is no program at {source}")
        for candidate in itertools.chain(self._linked_trees(), self._own_trees()):
            if digest_of_tree(candidate) == digest:
                return candidate
        tree = self._trees / f"{version}-{_short(digest)}"
        while tree.exists() or tree.is_symlink():  # A changed directory may hold data, and processes may run from it.
            tree = tree.with_name(f"{tree.name}-again")
        self._copy(source, tree)
        return tree

    def _copy(self, source: Path, tree: Path) -> None:
        temporary = tree.with_name(f".{tree.name}.new")
        self._files.remove_tree(temporary)
        try:
            copy_tree(self._files, source, temporary)
            if source.is_relative_to(self._staging):  # The files of a backup have their owners already.
                installed = None if self._tool else self._installed()
                owner = (installed.stat().st_uid, installed.stat().st_gid) if installed else None
                give_tree(self._files, temporary, owner, self._service())
        except OSError:
            with contextlib.suppress(OSError):
                self._files.remove_tree(temporary)
            raise
        self._files.replace_tree(temporary, tree)

    def _point(self, link: Path, tree: Path) -> None:
        temporary = link.with_name(f".{link.name}.new")
        self._files.remove(temporary)
        self._files.link(temporary, str(tree.relative_to(self._trees) if tree.is_relative_to(self._trees) else tree))
        self._files.rename(temporary, link)
        self._files.sync(link.parent)

    def _own_trees(self) -> Iterator[Path]:
        """Yield the directories that Beehive has made, that nobody has changed, and that no other symlink uses."""
        entries = sorted(self._trees.iterdir()) if self._trees.is_dir() else []
        used_by_others = [
            entry.resolve()
            for entry in entries
            if entry.is_symlink() and entry.exists() and not self._is_own_link_name(entry.name)
        ]
        for tree in entries:
            if tree.name.startswith(".") or tree.is_symlink():
                continue
            if any(destination.is_relative_to(tree) for destination in used_by_others):
                continue
            if (self._is_agent and is_agent_tree(tree)) or self._is_unchanged(tree):
                yield tree

    def _is_unchanged(self, tree: Path) -> bool:
        """Return whether a directory matches the digest in its name. Python's caches do not count as a change.

        Nor do the user's files, if they have been carried into another directory.
        """
        name = _TREE.fullmatch(tree.name)
        if name is None or not (tree / self._executable).is_file():
            return False
        note = self._note_of(tree.name)
        known = (name["digest"], _short(read_text(note))) if note.exists() else (name["digest"],)
        return any(_short(digest_of_tree(tree, without)) in known for without in ("", "__pycache__"))


def _short(digest: str) -> str:
    return digest.partition(":")[2][:_DIGITS]


def _behind(path: Path, root: Path) -> Path:
    """Resolve a symlinked binary so that replacing it preserves the link.

    A link that leaves the root is not followed, and neither is one that its owner has pointed at another user's file.
    """
    if not path.is_symlink():
        return path
    try:
        if Disk(root).untrusted_link(str("/" / path.relative_to(root))):
            return path
    except OSError:  # It may be a loop.
        return path
    real = path.resolve()
    return real if real.is_relative_to(root.resolve()) else path
