"""Works out which permissions a release's file takes over from the installed file that it replaces."""

import contextlib
import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from modules.clients.file_digests import digest_of
from modules.upgrader.host.application.contents import status_of
from modules.upgrader.host.files import Attributes, Files, attributes_of

_ACL = "system.posix_acl_access"
_CAPABILITY = "security.capability"


class Permissions(NamedTuple):
    """A file's owner, group and mode, and its ACL."""

    access: tuple[int, int, int]
    attributes: Attributes = ()


def of_directory(place: Path) -> Permissions | None:
    """Return a directory's permissions with all of its attributes, or None if there is no directory."""
    status = status_of(str(place))
    if status is None or not stat.S_ISDIR(status.st_mode):
        return None
    return Permissions((status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)), attributes_of(place))


def has_other_rights(place: str, attributes: Attributes) -> bool:
    """Return whether an entry has other ACLs or capabilities than those among these attributes."""
    with contextlib.suppress(FileNotFoundError):  # The service is running.
        differing = set(attributes_of(place)) ^ set(attributes)
        return any(name.startswith(("system.", _CAPABILITY)) for name, _ in differing)
    return False


def taken_over(place: str, old: os.stat_result, mode: int) -> tuple[Permissions | None, bool]:
    """Return the permissions for a file that the release has with `mode`, and whether they are all of the old ones.

    The release decides what is executable, and may make a file private, which then takes over nothing. Set-ID bits and
    capabilities never pass to new content, because the service's user may have chosen which file is at this place.
    """
    if old.st_mode & ~mode & stat.S_IROTH:
        return None, False
    attributes: dict[str, bytes] = {}
    with contextlib.suppress(FileNotFoundError):  # The service is running.
        attributes = dict(attributes_of(place))
    wanted = old.st_mode & (0o777 if mode & 0o111 else 0o666)
    if mode & 0o111 and not wanted & 0o111:
        wanted |= stat.S_IXUSR | (wanted & 0o444) >> 2
    acl = ((_ACL, attributes[_ACL]),) if _ACL in attributes else ()
    is_complete = wanted == stat.S_IMODE(old.st_mode) and _CAPABILITY not in attributes
    return Permissions((old.st_uid, old.st_gid, wanted), acl), is_complete


def give_all(files: Files, top: Path, wanted: Mapping[str, Permissions], contents: Mapping[str, str]) -> None:
    """Give the files below `top` their permissions, durably. No symlink is followed. Raises OSError."""
    with files.syncing_in_background():
        for path, (access, attributes) in wanted.items():
            with files.pinned(top / path) as place:
                status = place.lstat()
                differs = attributes or access != (status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode))
                if not (differs and stat.S_ISREG(status.st_mode) and status.st_nlink == 1):
                    continue
                # The directory's owner may have moved somebody else's private file here.
                if status.st_mode & stat.S_IROTH or digest_of(place) == contents[path]:
                    files.give(place, access, attributes, None)
