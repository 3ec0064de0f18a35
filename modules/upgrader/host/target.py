"""Copies and replaces the upgrade target, which is either a single binary or a directory tree behind a symlink."""

import contextlib
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Protocol

from beehive.errors import RejectedError
from modules.upgrader.host.files import Files, digest_of
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.tree import copy_tree, digest_of_tree, size_of_tree

_DIGITS = 12


class Program(Protocol):
    """The installed program. A `source` argument is always a copy in a backup or staging directory."""

    def digest(self) -> str:
        """Return the digest of the installed program, or an empty string if it is missing."""

    def digest_of(self, source: Path) -> str:
        """Return the digest of a copy, or an empty string if it is missing."""

    def size(self) -> int:
        """Return the size of the installed program in bytes, or 0 if it is missing."""

    def save(self, copy: Path) -> int:
        """Copy the installed program into a backup under construction, and return the size of the copy in bytes."""

    def prepare(self, source: Path, version: str, *, like_installed: bool) -> None:
        """Do the slow part of `swap` while the service still runs, without affecting it. Idempotent."""

    def prepared(self, source: Path) -> str:
        """Return the digest of the copy that `prepare` made of `source` in this process, or an empty string."""

    def swap(self, source: Path, version: str, *, like_installed: bool) -> str:
        """Replace the installed program with `source`, atomically and durably, and return the installed digest."""

    def release(self) -> None:
        """Remove what `prepare` created for an attempt that has ended."""

    def trust(self) -> None:
        """Mark the installed version as verified, so that keadm is started from it in future."""

    def sweep(self) -> None:
        """Remove temporary files left by an interrupted replacement."""

    def prune_others(self, keep: int, newest_first: Sequence[str]) -> None:
        """Delete old versions, keeping the installed one and the newest others, `keep` in total.

        `newest_first` lists digests in order of most recent use.
        """


def program_of(files: Files, layout: Layout) -> Program:
    """Return the implementation that matches the configured target."""
    return TreeProgram(files, layout) if layout.link else FileProgram(files, layout)


class FileProgram:
    """A program that is a single file, replaced by writing a temporary file, syncing it and renaming it."""

    def __init__(self, files: Files, layout: Layout) -> None:
        self._files = files
        self._place = _behind(layout.executable, layout.root)
        self._copy = self._place.with_name(f".{self._place.name}.new")
        # A hard link to the replaced file, with which a rollback needs neither time nor free space.
        self._previous = self._place.with_name(f".{self._place.name}.previous")
        self._prepared: dict[Path, str] = {}

    def digest(self) -> str:
        return digest_of(self._place)

    def digest_of(self, source: Path) -> str:
        return digest_of(source)

    def size(self) -> int:
        return self._place.stat().st_size if self._place.is_file() else 0

    def save(self, copy: Path) -> int:
        self._files.copy(self._place, copy)
        return copy.stat().st_size

    def prepare(self, source: Path, version: str, *, like_installed: bool) -> None:
        self.release()
        self._files.copy(source, self._copy, self._place if like_installed else None)
        self._prepared = {source: digest_of(self._copy)}
        with contextlib.suppress(OSError):  # Without hard links, a rollback copies the backup.
            self._files.hard_link(self._place, self._previous)

    def prepared(self, source: Path) -> str:
        return self._prepared.get(source, "") if self._copy.exists() else ""

    def swap(self, source: Path, version: str, *, like_installed: bool) -> str:
        digest, self._prepared = self.prepared(source), {}
        if digest:
            self._files.rename(self._copy, self._place)
        elif not like_installed and (digest := digest_of(self._previous)) and digest == digest_of(source):
            self._files.rename(self._previous, self._place)
        else:
            self._files.install(source, self._place, self._place if like_installed else None)
            return self.digest()
        self._files.sync(self._place.parent)
        return digest

    def release(self) -> None:
        self._prepared = {}
        for path in (self._copy, self._previous):
            if path.exists():
                self._files.discard(path)

    def trust(self) -> None:
        """Do nothing, as keadm is not part of a single-file target."""

    def sweep(self) -> None:
        for left in self._place.parent.glob(f".{self._place.name}.new"):
            self._files.remove(left)

    def prune_others(self, keep: int, newest_first: Sequence[str]) -> None:
        """Do nothing, as only one version is installed at a time."""


class TreeProgram:
    """A program kept in sibling directories named `{version}-{digest}`, with a symlink to the installed one."""

    def __init__(self, files: Files, layout: Layout) -> None:
        assert layout.link
        self._files = files
        self._link = layout.link
        self._trees = layout.link.parent
        self._executable = layout.executable.relative_to(layout.link)
        self._tool = layout.tool_link
        self._prepared: dict[Path, tuple[Path, str]] = {}

    def digest(self) -> str:
        installed = self._installed()
        return digest_of_tree(installed) if installed else ""

    def digest_of(self, source: Path) -> str:
        return digest_of_tree(source)

    def size(self) -> int:
        installed = self._installed()
        return size_of_tree(installed) if installed else 0

    def save(self, copy: Path) -> int:
        installed = self._installed()
        assert installed
        copy_tree(self._files, installed, copy)
        return size_of_tree(copy)

    def prepare(self, source: Path, version: str, *, like_installed: bool) -> None:
        del like_installed  # A tree keeps its own modes and owners.
        tree = self._tree_with(source, version)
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
            if left.is_symlink() or not left.is_dir():
                self._files.remove(left)
            else:
                self._files.remove_tree(left)

    def prune_others(self, keep: int, newest_first: Sequence[str]) -> None:
        needed = {one.name for one in (self._installed(), self._target_of(self._tool) if self._tool else None) if one}
        others, budget = (
            sorted(tree for tree in self._complete_trees() if tree.name not in needed),
            max(0, keep - len(needed)),
        )
        if len(others) <= budget:
            return
        age = {digest: path for path, digest in reversed(list(enumerate(newest_first)))}
        others.sort(key=lambda tree: age.get(digest_of_tree(tree), len(newest_first)))
        for tree in others[budget:]:
            with contextlib.suppress(OSError):  # The next attempt retries the removal.
                self._files.discard_tree(tree)

    def _installed(self) -> Path | None:
        """Return the directory that the symlink points to, or None if it does not exist."""
        return self._target_of(self._link)

    def _target_of(self, link: Path) -> Path | None:
        try:
            tree = self._trees / Path(os.readlink(link)).name  # noqa: PTH115 - only the last component is used
        except OSError:
            return None
        return tree if tree.is_dir() and not tree.is_symlink() else None

    def _tree_with(self, source: Path, version: str) -> Path:
        """Return a version directory with the same content as `source`, creating it if there is none."""
        digest = digest_of_tree(source)
        if not digest:
            raise RejectedError(f"There is no program at {source}")
        found = next((tree for tree in self._complete_trees() if digest_of_tree(tree) == digest), None)
        if found:
            return found
        name, installed = f"{version}-{digest.partition(':')[2][:_DIGITS]}", self._installed()
        # Never overwrite the installed directory, even if it is damaged, because processes may run from it.
        tree = self._trees / (f"{name}-again" if installed and installed.name == name else name)
        self._copy(source, tree)
        return tree

    def _copy(self, source: Path, tree: Path) -> None:
        temporary = tree.with_name(f".{tree.name}.new")
        self._files.remove_tree(temporary)
        try:
            copy_tree(self._files, source, temporary)
        except OSError:
            with contextlib.suppress(OSError):
                self._files.remove_tree(temporary)
            raise
        self._files.replace_tree(temporary, tree)

    def _point(self, link: Path, tree: Path) -> None:
        temporary = link.with_name(f".{link.name}.new")
        self._files.remove(temporary)
        self._files.link(temporary, tree.name)
        self._files.rename(temporary, link)
        self._files.sync(link.parent)

    def _complete_trees(self) -> Iterator[Path]:
        """Yield the complete version directories."""
        for tree in self._trees.glob("[!.]*"):
            if tree.is_dir() and not tree.is_symlink() and (tree / self._executable).is_file():
                yield tree


def _behind(path: Path, root: Path) -> Path:
    """Resolve a symlinked binary so that replacing it preserves the link. Links leaving the root are not followed."""
    real = path.resolve()
    return real if path.is_symlink() and real.is_relative_to(root.resolve()) else path
