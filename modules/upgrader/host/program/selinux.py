"""Gives Beehive's own program the SELinux type with which systemd runs it unconfined.

Files below /usr/local/lib are `lib_t`. Such a program would stay in systemd's own domain, or not start at all.
"""

import contextlib
import os
from pathlib import Path

from modules.upgrader.host.program.tree import walk

PROGRAM_TYPE = "bin_t"
ENFORCE = Path("/sys/fs/selinux/enforce")
_ATTRIBUTE = "security.selinux"
_TYPE_FIELD = 2
"""A label has the fields `user:role:type:level`."""


def is_enabled() -> bool:
    """Return whether a policy is loaded, enforcing or not."""
    return ENFORCE.exists()


def type_of(path: Path) -> str:
    """Return a file's type, or an empty string if it has no label."""
    fields = _context(path)
    return fields[_TYPE_FIELD] if len(fields) > _TYPE_FIELD else ""


def label(tree: Path, program: Path) -> bool:
    """Give the tree its parent's label, and the program `bin_t`. Return whether anything changed. Raises OSError.

    A copy would otherwise keep the labels of the directory in which it was staged.
    """
    inherited = _context(tree.parent) if is_enabled() else []
    if not inherited or type_of(program) == PROGRAM_TYPE:
        return False
    for path in (tree, *walk(tree)):
        os.setxattr(path, _ATTRIBUTE, ":".join(inherited).encode(), follow_symlinks=False)
    program_context = (*inherited[:_TYPE_FIELD], PROGRAM_TYPE, *inherited[_TYPE_FIELD + 1 :])
    with program.open("rb") as file:
        os.setxattr(file.fileno(), _ATTRIBUTE, ":".join(program_context).encode())
        os.fsync(file)
    return True


def _context(path: Path) -> list[str]:
    with contextlib.suppress(OSError):
        return os.getxattr(path, _ATTRIBUTE).rstrip(b"\0").decode(errors="replace").split(":")
    return []
