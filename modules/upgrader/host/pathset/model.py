"""What a saved set of paths consists of, and its stored form."""

import functools
import os
import stat
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from urllib.parse import quote, unquote

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.clients.file_digests import digest_of
from modules.upgrader.host.files import Attributes

COPIES = "copies"
"""The directory of the copies that need no particular name."""


class Scope(Struct, frozen=True, omit_defaults=True):
    """Paths that are restored together, with everything below them. A path belongs to the first scope that has it."""

    role: str
    paths: tuple[str, ...] = ()
    patterns: tuple[str, ...] = ()


class Entry(Struct, frozen=True, omit_defaults=True, gc=False):
    """One path as it was saved. None of its parent directories is a symlink."""

    path: str
    role: str
    mode: int
    """The type and the permissions, as in `st_mode`."""
    user: int = 0
    group: int = 0
    mtime: int | None = None
    attributes: Attributes = ()
    link: str = ""
    device: int = 0
    shared: tuple[int, int, int] | None = None
    """The device, inode and number of names of a file that has several names."""
    copy: str = ""
    """The path of a regular file's copy, relative to the set's directory. It is empty for other types."""
    size: int = 0
    sha256: str = ""

    @property
    def is_file(self) -> bool:
        return stat.S_ISREG(self.mode)

    @property
    def is_directory(self) -> bool:
        return stat.S_ISDIR(self.mode)


class Listing(Struct, frozen=True, omit_defaults=True):
    """A saved set. A long list of entries is in the file `index`, which `entries` and `removed` then amend."""

    scopes: tuple[Scope, ...]
    entries: tuple[Entry, ...] = ()
    removed: tuple[str, ...] = ()
    index: str = ""
    index_sha256: str = ""
    parents: tuple[Entry, ...] = ()
    """The directories and symlinks that lead to the set. They are not part of it."""
    mounts: tuple[str, ...] = ()
    """The mount points above and within the set."""
    volumes: tuple[tuple[str, str], ...] | None = None
    """The mount point and the identity of each volume that the scopes touch. None if they were not recorded."""
    count: int = 0
    """The number of copies. `size` is their total size in bytes."""
    size: int = 0


def entries_of(directory: Path, listing: Listing) -> Iterator[Entry]:
    """Yield the entries of the set in `directory`, in any order. Raises RejectedError if its index is damaged."""
    yield from listing.entries
    if not listing.index:
        return
    if digest_of(directory / listing.index) != listing.index_sha256:
        raise damaged(directory, listing.index)
    outdated = {*listing.removed, *(entry.path for entry in listing.entries)}
    decode = msgspec.json.Decoder(Entry).decode
    with (directory / listing.index).open("rb") as lines:
        for line in lines:
            entry = _translated(decode(line), unescaped)
            if entry.path not in outdated:
                yield entry


def write_index(path: Path, entries: Iterable[Entry]) -> None:
    """Write one line of JSON for each entry."""
    with path.open("wb") as file:
        file.writelines(msgspec.json.encode(_translated(entry, escaped)) + b"\n" for entry in entries)


def pending(copy: Path) -> Path:
    """Return where the next content of a copy with a fixed name waits until its listing is stored."""
    return copy.with_name(f".{copy.name}.next")


def verified_copy(directory: Path, entry: Entry) -> Path:
    """Return the copy of a regular file. Raises RejectedError if it is damaged."""
    for copy in (directory / entry.copy, pending(directory / entry.copy)):
        if digest_of(copy) == entry.sha256:
            return copy
    raise damaged(directory, f"the copy of {shown(entry.path)}")


def damaged(directory: Path, name: str) -> RejectedError:
    """Return the error for a file of a backup that has changed."""
    return RejectedError(f"Backup {directory} is damaged: {name} does not match the digest in the manifest")


def shown(path: str) -> str:
    """Return a path for a message. A name can hold bytes that are not UTF-8."""
    return os.fsencode(path).decode(errors="backslashreplace")


def escaped(name: str) -> str:
    """Return a name in a form that JSON can hold, whatever its bytes are."""
    return name if name.isascii() and "%" not in name else quote(os.fsencode(name))


def unescaped(text: str) -> str:
    """Reverse `escaped`."""
    return unquote(text, sys.getfilesystemencoding(), "surrogateescape")


def translated(listing: Listing, change: Callable[[str], str]) -> Listing:
    """Return the listing with all its names `escaped` or `unescaped`."""

    def change_all(names: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(map(change, names))

    return replace(
        listing,
        scopes=tuple(
            Scope(scope.role, change_all(scope.paths), change_all(scope.patterns)) for scope in listing.scopes
        ),
        entries=tuple(_translated(entry, change) for entry in listing.entries),
        parents=tuple(_translated(entry, change) for entry in listing.parents),
        removed=change_all(listing.removed),
        mounts=change_all(listing.mounts),
        volumes=listing.volumes and tuple((change(path), change(identity)) for path, identity in listing.volumes),
    )


def _translated(entry: Entry, change: Callable[[str], str]) -> Entry:
    mode, user, group = _shared_access(entry.mode, entry.user, entry.group)
    return replace(
        entry,
        mode=mode,
        user=user,
        group=group,
        path=change(entry.path),
        role=sys.intern(entry.role),
        link=change(entry.link),
        copy=change(entry.copy),
        attributes=_shared_attributes(tuple((change(name), value) for name, value in entry.attributes)),
    )


def entry_of(path: str, role: str, status: os.stat_result, attributes: Attributes, link: str = "") -> Entry:
    """Return the entry of a path, without its content."""
    is_shared = status.st_nlink > 1 and not stat.S_ISDIR(status.st_mode)
    shared = (status.st_dev, status.st_ino, status.st_nlink) if is_shared else None
    access = _shared_access(status.st_mode, status.st_uid, status.st_gid)
    return Entry(path, role, *access, status.st_mtime_ns, _shared_attributes(attributes), link, status.st_rdev, shared)


@functools.lru_cache(maxsize=64)
def _shared_attributes(attributes: Attributes) -> Attributes:
    """Keep equal attributes in memory once, since every file may have the same SELinux label."""
    return attributes


@functools.lru_cache(maxsize=64)
def _shared_access(mode: int, user: int, group: int) -> tuple[int, int, int]:
    """Return a cached tuple of these numbers, each of which would otherwise take 32 bytes for each file."""
    return mode, user, group
