"""Computes the digest and size of a directory tree, and copies it durably."""

import hashlib
import os
import stat
from collections.abc import Iterable, Iterator
from pathlib import Path

from modules.clients.file_digests import DIRECTORY, FILE, LINK, OTHER, PROGRAM, TreeDigest, digest_of
from modules.upgrader.host.files import Files

Account = tuple[int, int]
"""The IDs of a user and a group."""


def digest_of_tree(directory: Path, without: str = "") -> str:
    """Return a `sha256:…` digest over names, file types, contents and executability, or "" if there is no directory.

    Anything with the name `without` is left out.
    """
    if directory.is_symlink() or not directory.is_dir():
        return ""
    digest = TreeDigest()
    for name, entry in entries_below(directory, without):
        if entry.is_symlink():
            digest.add(name, LINK, os.readlink(entry.path))  # noqa: PTH115 - keeps the link text unchanged
        elif entry.is_dir():
            digest.add(name, DIRECTORY)
        elif entry.is_file():
            digest.add(name, PROGRAM if entry.stat().st_mode & 0o111 else FILE, digest_of(entry.path))
        else:
            digest.add(name, OTHER)
    return str(digest)


def digest_of_all(paths: Iterable[Path]) -> str:
    """Return one digest for these files and directories, without Python's caches. A path may be missing."""
    return combined(digest_of(path) or digest_of_tree(path, "__pycache__") for path in paths)


def combined(digests: Iterable[str]) -> str:
    """Return the digest of several digests."""
    return f"sha256:{hashlib.sha256(' '.join(digests).encode()).hexdigest()}"


def size_of_tree(directory: Path) -> int:
    """Return the total size of the tree's files in bytes."""
    if not directory.is_dir():
        return 0
    files = (entry for _, entry in entries_below(directory) if not entry.is_dir(follow_symlinks=False))
    return sum(entry.stat(follow_symlinks=False).st_size for entry in files)


def copy_tree(files: Files, source: Path, target: Path) -> None:
    """Copy a tree durably to `target`, which must not exist. A crash at any step leaves a partial copy.

    Modes, owners and extended attributes are preserved, and symlinks are copied as symlinks.
    """
    files.make_directory(target)
    directories = [""]
    with files.syncing_in_background():
        for name, entry in entries_below(source):
            copy = target / name
            if entry.is_symlink():
                files.link(copy, os.readlink(entry.path))  # noqa: PTH115 - keeps the link text unchanged
            elif entry.is_dir():
                files.make_directory(copy)
                directories.append(name)
            elif entry.is_file():
                files.copy(Path(entry.path), copy)
            else:  # Reading a named pipe would never end.
                files.make_node(copy, entry.stat().st_mode, entry.stat().st_rdev)
        for name in directories:
            files.adopt(target / name, source / name)
            files.sync_soon(target / name)


def give_tree(files: Files, tree: Path, owner: Account | None, service: Account | None) -> None:
    """Give what is below `tree` to `owner`, and the files that not everybody may read to the `service`'s account.

    Only root does so, because nobody else can. None leaves the owner as it is.
    """
    if os.geteuid() != 0:
        return
    with files.syncing_in_background():
        for _, entry in entries_below(tree):
            status = entry.stat(follow_symlinks=False)
            is_private = stat.S_ISREG(status.st_mode) and not status.st_mode & stat.S_IROTH
            wanted = service if is_private and service else owner
            if wanted and wanted != (status.st_uid, status.st_gid):
                user, group = wanted
                access = (user, group, stat.S_IMODE(status.st_mode))
                files.give(Path(entry.path), access, (), None)  # It gets no attributes, and keeps its time.


def walk(directory: Path) -> Iterator[Path]:
    """Yield all entries below a directory in a stable order, parents first, without following symlinks."""
    return (directory / name for name, _ in entries_below(directory))


def entries_below(directory: Path | str, without: str = "", prefix: str = "") -> Iterator[tuple[str, os.DirEntry[str]]]:
    """Like `walk`, but yield each relative path with its directory entry, which is much quicker for many files."""
    with os.scandir(directory) as listing:
        entries = sorted(listing, key=lambda entry: entry.name)
    for entry in entries:
        if entry.name == without:
            continue
        yield prefix + entry.name, entry
        if entry.is_dir(follow_symlinks=False):
            yield from entries_below(entry.path, without, f"{prefix}{entry.name}/")
