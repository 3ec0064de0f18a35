"""Finds the places of a saved set that are no longer what they were: other volumes, and directories that have moved."""

import os
import stat
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from beehive.errors import RejectedError
from modules.clients.file_digests import digest_of
from modules.upgrader.earlier.path_sets import is_known_to_be_new
from modules.upgrader.host.pathset.disk import Disk, is_within
from modules.upgrader.host.pathset.model import Entry, Listing, shown
from modules.upgrader.host.pathset.mounts import are_different

SYSTEM_DIRECTORIES = frozenset(
    "/ /boot /etc /etc/systemd /etc/systemd/system /home /opt /run /usr /usr/bin /usr/lib /usr/local /usr/local/bin "  # noqa: SIM905
    "/usr/local/lib /usr/sbin /usr/share /var /var/lib /var/log".split()
)
"""The directories that all programs share. They stay the same place, even if an update of the system mounts another."""


class Obstacles(NamedTuple):
    """The places in which a restore must change nothing."""

    refused: dict[str, RejectedError]
    """By place, the cause and the remedy. What was saved there cannot be put back."""
    new_volumes: list[str]
    """The volumes that have been mounted where nothing was saved."""


def check_places(disk: Disk, listing: Listing) -> None:
    """Require that no saved volume is missing and that no directory above the set has moved. Raises RejectedError."""
    problems = [problem for _, problem in (*_missing_volumes(disk, listing), *_moved_parents(disk, listing))]
    if problems:
        raise problems[0]


def find_obstacles(
    disk: Disk, listing: Listing, entries: Mapping[str, Entry], is_wanted: Callable[[str, str], bool]
) -> Obstacles:
    """Compare the places of a set, whose `entries` are given by path, with the disk. Raises OSError.

    `is_wanted` is given a path and its role. Another volume is written to only if that loses nothing, as with the empty
    replacement for a failed disk, or with a copy of the saved files.
    """
    refused = dict((*_missing_volumes(disk, listing), *_moved_parents(disk, listing)))
    new_volumes = []
    for volume in _other_volumes(disk, listing, entries):
        hides_saved_paths = any(path.startswith(f"{volume}/") for path in entries)
        hides_saved_file = volume in entries and not entries[volume].is_directory
        if not (hides_saved_paths or hides_saved_file):
            new_volumes.append(volume)
        elif _would_lose_files(disk, listing, entries, volume, is_wanted):
            refused[volume] = RejectedError(
                f"{shown(volume)} is not the volume that was backed up", "unmount it, or move its files away"
            )
    return Obstacles(refused, new_volumes)


def _missing_volumes(disk: Disk, listing: Listing) -> Iterator[tuple[str, RejectedError]]:
    """Yield the path and the problem for each former mount point that is now missing or an empty directory.

    A former mount point that holds files is accepted, because the data is then there without the mount.
    """
    for path in listing.mounts:
        if path in disk.mounts:
            continue
        is_missing_or_directory = disk.type_of(path) in (0, stat.S_IFDIR)
        if is_missing_or_directory and not disk.names(path):
            yield path, RejectedError(f"{shown(path)} was a mount point at the time of the backup", "mount it again")


def _moved_parents(disk: Disk, listing: Listing) -> Iterator[tuple[str, RejectedError]]:
    """Yield a place and a problem for each directory or symlink above the set that now leads elsewhere.

    The place is where the parent led at the time of the backup, since the saved paths are below that. For example,
    `/srv/app` was a directory and is now a symlink to `/data/app`. The place is then `/srv/app`.
    """
    for parent in listing.parents:
        try:
            # A saved symlink led to its destination, and a saved directory led to itself.
            link_destination = os.path.join(os.path.dirname(parent.path), parent.link)
            before = disk.real(link_destination) if parent.link else parent.path
            # A parent that is missing has not moved. The restore creates it again.
            now = disk.real(parent.path) if disk.stat(parent.path) else before
        except OSError as error:
            yield parent.path, RejectedError(f"{shown(parent.path)} cannot be reached: {error.strerror}", "repair it")
            continue
        if now != before:
            remedy = "undo that, or use a bind mount"
            yield before, RejectedError(f"{shown(parent.path)} leads to {shown(now)}, unlike in the backup", remedy)


def _other_volumes(disk: Disk, listing: Listing, entries: Mapping[str, Entry]) -> Iterator[str]:
    """Yield the mount points above and within the set whose volume was not there when the set was saved."""
    identities = dict(listing.volumes or ())
    for volume in sorted(disk.volumes_of(listing.scopes) - SYSTEM_DIRECTORIES):
        # There are three cases: a volume was mounted here at the time of the backup, none was, or the backup is too old
        # to list its volumes.
        if volume in identities:
            is_other = are_different(identities[volume], disk.identity(volume))
        elif listing.volumes is not None:
            is_other = True
        else:
            is_other = is_known_to_be_new(volume, listing, entries)
        if is_other:
            yield volume


def _would_lose_files(
    disk: Disk, listing: Listing, entries: Mapping[str, Entry], volume: str, is_wanted: Callable[[str, str], bool]
) -> bool:
    """Return whether a restore would overwrite or remove a file on the volume.

    Nothing is lost if each wanted file there has the same type and content as its saved entry.
    """
    inner_mounts = {path for path in disk.mounts if path.startswith(f"{volume}/")}
    for path, role, status in disk.walk(listing.scopes, skipped=inner_mounts):
        if stat.S_ISDIR(status.st_mode) or not is_within(path, (volume,)) or not is_wanted(path, role):
            continue
        saved = entries.get(path)
        if saved is None or stat.S_IFMT(saved.mode) != stat.S_IFMT(status.st_mode) or saved.size != _size(status):
            return True
        if saved.link and saved.link != disk.link_text(path):
            return True
        if saved.is_file and saved.sha256 != digest_of(Path(disk.at(path))):
            return True
    return False


def _size(status: os.stat_result) -> int:
    return status.st_size if stat.S_ISREG(status.st_mode) else 0
