"""Computes the digest and size of a directory tree, and copies it durably."""

import hashlib
import os
import stat
from collections.abc import Iterable, Iterator
from pathlib import Path

from modules.upgrader.host.files import Files, digest_of


def digest_of_tree(directory: Path, without: str = "") -> str:
    """Return a `sha256:…` digest over names, file types, contents and executability, or "" if there is no directory.

    Anything with the name `without` is left out.
    """
    if directory.is_symlink() or not directory.is_dir():
        return ""
    found = hashlib.sha256()
    for path in walk(directory):
        if without not in (name := path.relative_to(directory)).parts:
            found.update(_line(path, os.fsencode(name)))
    return f"sha256:{found.hexdigest()}"


def digest_of_all(paths: Iterable[Path]) -> str:
    """Return one digest for these files and directories, without Python's caches. A path may be missing."""
    return combined(digest_of(path) or digest_of_tree(path, "__pycache__") for path in paths)


def combined(digests: Iterable[str]) -> str:
    """Return the digest of several digests."""
    return f"sha256:{hashlib.sha256(' '.join(digests).encode()).hexdigest()}"


def size_of_tree(directory: Path) -> int:
    """Return the total size of the tree's files in bytes."""
    return sum(path.lstat().st_size for path in walk(directory) if not path.is_dir()) if directory.is_dir() else 0


def copy_tree(files: Files, source: Path, target: Path) -> None:
    """Copy a tree durably to `target`, which must not exist. A crash at any step leaves a partial copy.

    Modes, owners and extended attributes are preserved, and symlinks are copied as symlinks.
    """
    files.make_directory(target)
    for path in walk(source):
        copy = target / path.relative_to(source)
        if path.is_symlink():
            files.link(copy, os.readlink(path))  # noqa: PTH115 - keeps the link text unchanged
        elif path.is_dir():
            files.make_directory(copy)
        elif path.is_file():
            files.copy(path, copy)
        else:  # Reading a named pipe would never end.
            files.make_node(copy, path.lstat().st_mode, path.lstat().st_rdev)
    for directory in (source, *(path for path in walk(source) if path.is_dir() and not path.is_symlink())):
        copy = target / directory.relative_to(source)
        files.adopt(copy, directory)
        files.sync(copy)


def walk(directory: Path) -> Iterator[Path]:
    """Yield all entries below a directory in a stable order, parents first, without following symlinks."""
    for path in sorted(directory.iterdir()):
        yield path
        if path.is_dir() and not path.is_symlink():
            yield from walk(path)


def _line(path: Path, name: bytes) -> bytes:
    mode = path.lstat().st_mode
    if stat.S_ISLNK(mode):
        kind, what = b"link", os.readlink(os.fsencode(path))  # noqa: PTH115
    elif stat.S_ISDIR(mode):
        kind, what = b"folder", b""  # This word is part of the digests that backups store.
    elif stat.S_ISREG(mode):
        kind, what = b"program" if mode & 0o111 else b"file", digest_of(path).encode()
    else:
        kind, what = b"other", b""
    return b"\0".join((kind, name, what)) + b"\n"
