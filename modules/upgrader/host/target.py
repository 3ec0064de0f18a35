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

    def prepare(self, source: Path, version: str) -> None:
        """Prepare the replacement without affecting the running service. Idempotent."""

    def swap(self, source: Path, version: str, *, like_installed: bool) -> None:
        """Replace the installed program with `source`, atomically and durably."""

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

    def digest(self) -> str:
        return digest_of(self._place)

    def digest_of(self, source: Path) -> str:
        return digest_of(source)

    def size(self) -> int:
        return self._place.stat().st_size if self._place.is_file() else 0

    def save(self, copy: Path) -> int:
        self._files.copy(self._place, copy)
        return copy.stat().st_size

    def prepare(self, source: Path, version: str) -> None:
        """Do nothing, as `swap` writes the temporary file."""

    def swap(self, source: Path, version: str, *, like_installed: bool) -> None:
        del version
        self._files.install(source, self._place, self._place if like_installed else None)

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

    def prepare(self, source: Path, version: str) -> None:
        self._prepared(source, version)

    def swap(self, source: Path, version: str, *, like_installed: bool) -> None:
        del like_installed  # A tree keeps its own modes and owners.
        self._point(self._link, self._prepared(source, version))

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
                self._remove(tree)

    def _installed(self) -> Path | None:
        """Return the directory that the symlink points to, or None if it does not exist."""
        return self._target_of(self._link)

    def _target_of(self, link: Path) -> Path | None:
        try:
            tree = self._trees / Path(os.readlink(link)).name  # noqa: PTH115 - only the last component is used
        except OSError:
            return None
        return tree if tree.is_dir() and not tree.is_symlink() else None

    def _prepared(self, source: Path, version: str) -> Path:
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
        self._files.remove_tree(tree)
        self._files.rename(temporary, tree)
        self._files.sync(self._trees)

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

    def _remove(self, tree: Path) -> None:
        """Rename a tree to a temporary name and delete it, so a crash leaves only files that `sweep` removes."""
        temporary = tree.with_name(f".{tree.name}.new")
        self._files.remove_tree(temporary)
        self._files.rename(tree, temporary)
        self._files.sync(self._trees)
        self._files.remove_tree(temporary)


def _behind(path: Path, root: Path) -> Path:
    """Resolve a symlinked binary so that replacing it preserves the link. Links leaving the root are not followed."""
    real = path.resolve()
    return real if path.is_symlink() and real.is_relative_to(root.resolve()) else path
