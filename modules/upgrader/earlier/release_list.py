"""Reads the file in which release 0.6.0 listed, within an application's directory, what it had installed there."""

import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from beehive.files import MAX_LARGE_BYTES, read_stream
from modules.upgrader.earlier.names import RELEASE_LIST
from modules.upgrader.host.application.contents import CACHE, UNKNOWN, content_of, is_inner_path, stamp_of, status_of
from modules.upgrader.host.application.trees import Tree
from modules.upgrader.host.pathset.model import Entry, verified_copy
from modules.upgrader.host.program.tree import entries_below


class ReleaseList(NamedTuple):
    """What one release has brought."""

    digest: str
    """The digest of the release as it was staged."""
    paths: frozenset[str]
    """Its files and directories, relative to the application's directory."""
    written_ns: int
    """The list was written last, so a file with a later time has been edited."""
    is_trusted: bool
    """Whether only root can have written it."""


def _read(file: Path | str) -> ReleaseList | None:
    """Return the list in this file, or None if it is missing or damaged. Raises OSError if it cannot be read."""
    if os.path.islink(file) or not os.path.isfile(file):
        return None
    with open(os.open(file, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW), "rb") as opened:
        status = os.fstat(opened.fileno())
        content = read_stream(opened, MAX_LARGE_BYTES) if stat.S_ISREG(status.st_mode) else b""
    if not (content.startswith(b"sha256:") and content.endswith(b"\0")):
        return None
    digest, *paths = os.fsdecode(content).removesuffix("\0").split("\0")
    is_trusted = status.st_uid == os.geteuid() and not status.st_mode & 0o022
    return ReleaseList(digest, frozenset(filter(is_inner_path, paths)), status.st_mtime_ns, is_trusted)


def read(directory: Path) -> ReleaseList | None:
    """Return the list in an application's directory, or None. Raises OSError if it cannot be read."""
    return _read(directory / RELEASE_LIST)


def installed_entries(tree: Tree) -> tuple[dict[str, str], dict[str, int]] | None:
    """Return the contents and the stamps for a record of the tree, or None if it has no list that can be trusted."""
    listed = _read(tree.at(RELEASE_LIST)) if tree.layout.directory else None
    if listed is None or not listed.is_trusted:
        return None
    contents: dict[str, str] = {}
    stamps: dict[str, int] = {}
    for path, entry in entries_below(tree.at(), CACHE):
        if path in listed.paths and (status := status_of(entry.path)):
            # The program was copied apart from the other files.
            if status.st_mtime_ns <= listed.written_ns or stat.S_ISDIR(status.st_mode) or path == tree.program:
                stamps[path] = stamp_of(status)
                contents[path] = content_of(entry.path, status)
            else:
                contents[path] = UNKNOWN
    return contents, stamps


def saved_paths(backup: Path, entries: Mapping[str, Entry]) -> frozenset[str] | None:
    """Return the paths that the list among a saved tree's entries names, or None if it has none that can be trusted."""
    entry = entries.get(RELEASE_LIST)
    if entry is None or not entry.is_file or entry.user != os.geteuid() or entry.mode & 0o022:
        return None
    listed = _read(verified_copy(backup, entry))
    return listed.paths if listed else None
