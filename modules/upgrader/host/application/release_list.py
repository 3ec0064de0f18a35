"""The file in an application's directory that lists what the installed release has brought.

It lies in the directory itself, so a backup and a rollback always keep it in step with the files.
"""

import contextlib
import hashlib
import os
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from beehive.files import MAX_LARGE_BYTES, read_bytes

NAME = ".beehive-release"
CODE_SUFFIXES = (
    *(".py", ".js", ".mjs", ".cjs", ".rb", ".pl", ".pm", ".php", ".lua", ".sh"),
    *(".jar", ".beam", ".dll", ".so"),
)
PROJECT_FILES = ("package.json", "pyproject.toml", "requirements.txt", "setup.py", "Gemfile", "composer.json")
"""The files that mark the top directory of an application."""


class ReleaseList(NamedTuple):
    """What one release has brought."""

    digest: str
    """The digest of the release as it was staged."""
    paths: frozenset[str]
    """Its files and directories, relative to the application's directory."""
    written_ns: int


def encode(digest: str, paths: Iterable[str]) -> bytes:
    """Return the content of the file. A NUL ends each field, because a name can have any other byte."""
    return os.fsencode("".join(f"{field}\0" for field in (digest, *paths)))


def read(file: Path | str) -> ReleaseList | None:
    """Return the list in this file, or None if it is missing or damaged. Raises OSError if it cannot be read."""
    stored = _load(file)
    if stored is None:
        return None
    content, written_ns = stored
    digest, *paths = os.fsdecode(content).removesuffix("\0").split("\0")
    return ReleaseList(digest, frozenset(paths), written_ns)


def read_digest(file: Path) -> str | None:
    """Return only the digest that `read` would. That is quick enough for the time in which the service is down."""
    stored = _load(file)
    if stored is None:
        return None
    content, _ = stored
    return os.fsdecode(content[: content.index(b"\0")])


def _load(file: Path | str) -> tuple[bytes, int] | None:
    """Return the file's content and modification time, or None if it is missing or damaged."""
    try:
        status = os.lstat(file)
    except (FileNotFoundError, NotADirectoryError):
        return None
    if not stat.S_ISREG(status.st_mode):
        return None
    content = read_bytes(Path(file), limit=MAX_LARGE_BYTES)
    is_complete = content.startswith(b"sha256:") and content.endswith(b"\0")
    return (content, status.st_mtime_ns) if is_complete else None


def digest_of_code(directory: Path) -> str:
    """Return a digest that changes when the release is replaced, or when one of its files of code is edited.

    Other files do not count, because the service itself may write them. A restore keeps the times that this reads.
    """
    release = read(directory / NAME)
    digest = hashlib.sha256(release.digest.encode() if release else b"")
    code_files = [path for path in release.paths if path.endswith(CODE_SUFFIXES)] if release else []
    for path in sorted(code_files):
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            status = os.lstat(f"{directory}/{path}")
            if stat.S_ISREG(status.st_mode):
                digest.update(os.fsencode(f"{path}\0{status.st_size}\0{status.st_mtime_ns}\0"))
    return f"sha256:{digest.hexdigest()}"
