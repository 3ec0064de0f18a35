"""Reads the kernel's table of mounts, and identifies the volume that is mounted at a place."""

import contextlib
import os
import re
from pathlib import Path
from typing import NamedTuple

from beehive.files import MAX_LARGE_BYTES, read_bytes, read_text

IN_MEMORY = frozenset({"tmpfs", "ramfs"})
_WITH_LASTING_ID = frozenset({"ext2", "ext3", "ext4", "btrfs"})
"""The file systems whose ID in `statvfs` comes from their UUID. Others derive it from a device number."""
_WITH_UUID = frozenset({"xfs", "f2fs", "vfat", "exfat", "ntfs3"})
_REMOTE = ("nfs", "cifs", "smb3", "ceph", "9p", "virtiofs", "fuse")


class Mount(NamedTuple):
    """One line of `mountinfo`."""

    file_system: str
    device: str
    """The major and minor number, as in `8:1`."""
    source_path: str
    """The path within the file system that is mounted. It is `/`, except for a bind mount or a subvolume."""


def read_mounts(process: Path) -> dict[str, Mount]:
    """Return the topmost mount at each mount point, as the process with this /proc directory sees them."""
    mounts = {}
    for line in os.fsdecode(read_bytes(process / "mountinfo", limit=MAX_LARGE_BYTES)).split("\n")[:-1]:
        _, _, device, source_path, mount_point, *_ = line.split(" ")
        file_system = line.partition(" - ")[2].split()[0]
        source_path = _unescaped(source_path).removesuffix("//deleted")
        mounts[_unescaped(mount_point)] = Mount(file_system, device, source_path)
    return mounts


def _unescaped(path: str) -> str:
    """Undo the escapes of `mountinfo`, which writes a space, a tab, a newline and a backslash as octal numbers."""
    return re.sub(r"\\(?P<octal>[0-7]{3})", lambda escape: chr(int(escape["octal"], 8)), path)


def is_remote(file_system: str) -> bool:
    """Return whether a server decides who may change the files, and so may deny that to root."""
    return file_system.startswith(_REMOTE)


def identify(mount: Mount, place: str) -> str:
    """Return `METHOD:VALUE` for the volume that is mounted at a place. Two values compare only if their methods do."""
    with contextlib.suppress(OSError):
        if mount.file_system in _WITH_LASTING_ID:
            return f"id:{os.statvfs(place).f_fsid:x}{mount.source_path}"
        if mount.file_system in IN_MEMORY:  # Each boot makes a new one, which takes the place of the last.
            boot = read_text(Path("/proc/sys/kernel/random/boot_id"), encoding="ascii", limit=MAX_LARGE_BYTES).strip()
            return f"boot-{boot}:{os.statvfs(place).f_fsid:x}{mount.source_path}"
        if mount.file_system in _WITH_UUID:
            for link in Path("/dev/disk/by-uuid").iterdir():
                device = link.stat().st_rdev
                if f"{os.major(device)}:{os.minor(device)}" == mount.device:
                    return f"uuid:{link.name}{mount.source_path}"
    return "unknown:"


def are_different(first: str, second: str) -> bool:
    """Return whether two results of `identify` prove that the volumes differ."""
    first_method, _, _ = first.partition(":")
    second_method, _, _ = second.partition(":")
    return first_method == second_method and first != second
