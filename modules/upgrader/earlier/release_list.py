"""Reads the file in which release 0.6.0 listed, within an application's directory, what it had installed there."""

import os
import stat
from pathlib import Path
from typing import NamedTuple

from beehive.files import MAX_LARGE_BYTES, read_stream

NAME = ".beehive-release"
PROJECT_FILES = ("package.json", "pyproject.toml", "requirements.txt", "setup.py", "Gemfile", "composer.json")
"""The files that mark the top directory of an application."""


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


def is_inner_path(path: str) -> bool:
    """Return whether a path is relative, and names something within its directory."""
    return {"", ".", ".."}.isdisjoint(path.split("/"))


def read(file: Path | str) -> ReleaseList | None:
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
