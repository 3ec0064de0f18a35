"""Judges what a step has done to an application. It knows who wrote each byte, and nothing of how Beehive decides.

A view maps each path of the application to a text. Every text begins with its author, as in `user 17`.
"""

import contextlib
import os
import re
import shutil
import sqlite3
import struct
import tempfile
from pathlib import Path

from beehive.api.objects.remarks.codes import known_code

LOGS = ("-wal", "-shm")
ACCESS_ACL, DEFAULT_ACL = "system.posix_acl_access", "system.posix_acl_default"
CODE = (".py", ".js", ".jar")


def view_of(top):
    """Read the application as its service would: a database with its log, and a symlink by where it leads."""
    view = {}
    for directory, directories, files in os.walk(top):
        directories[:] = [name for name in directories if name != "__pycache__"]
        for path in (Path(directory, name) for name in (*directories, *files)):
            name = str(path.relative_to(top))
            if path.is_symlink():
                view[name] = f"user link to {path.resolve()}"
            elif name.endswith(".db"):
                view[name] = f"user rows {rows_of(path)}"
            elif path.is_file() and not name.endswith((*LOGS, ".beehive-release")):
                view[name] = path.read_text()
    return view


@contextlib.contextmanager
def opened_copy(path):
    with tempfile.TemporaryDirectory() as scratch:
        for suffix in ("", "-wal"):
            with contextlib.suppress(FileNotFoundError):
                shutil.copy(f"{path}{suffix}", f"{scratch}/db{suffix}")
        with contextlib.closing(sqlite3.connect(f"{scratch}/db", isolation_level=None)) as database:
            database.execute("pragma synchronous = off")
            yield database, f"{scratch}/db"


def rows_of(path):
    try:
        with opened_copy(path) as (database, _):
            return sorted(row for (row,) in database.execute("select * from orders"))
    except sqlite3.Error as error:
        return str(error)


def is_below(path, places):
    return any(f"{path}/".startswith(f"{place}/") for place in places)


def names(remarks, path):
    """Return whether a remark names the path or a directory above it."""
    listed = (name for remark in remarks for name in remark.items)
    return is_below(path, [name.removeprefix("site-packages/") for name in listed])


def judge_release(view, release, remarks, *, waived, own):
    """Require that the code is exactly the release's, and that any other file is too, or is named or the user's `own`.

    At the `waived` paths, the user has deleted the file or has asked to keep what is there.
    """
    for path in sorted({*view, *release}):
        present = view.get(path, "")
        is_users = present.startswith(("user", "crash"))
        if present == release.get(path, "") or is_below(path, waived):
            continue
        if path.endswith(CODE):
            assert is_users, f"wrong code: {path} has {present!r}, not {release.get(path)!r}"
        elif not (is_users or is_below(path, own)):
            assert names(remarks, path), f"wrong file: {path} has {present!r}, not {release.get(path)!r}"


def judge_users_bytes(view, before, damaged, remarks, root):
    """Require that nothing of the user's has vanished or returned unless a remark says so.

    `damaged` is the view that a failed release has left. What that has overwritten may stay so.
    """
    changes = [remark for remark in remarks if not re.search("kept|left as", known_code(remark.code).heading)]
    for path in sorted({*view, *before}):
        present, expected = view.get(path, ""), before.get(path, "")
        if present == expected or (present and present == damaged.get(path)):
            continue
        if expected.startswith("user") or present.startswith("user"):
            assert not path.endswith(".db"), f"store changed: {path} has {present!r}, not {expected!r}"
            assert names(changes, path), f"silent change: {path} has {present!r}, not {expected!r}"
        if re.fullmatch(r"user \d+", expected):
            copies = (file for file in root.rglob("*") if file.is_file())
            assert any(file.read_bytes() == expected.encode() for file in copies), f"no copy: {path}"


def shut_out(path, kind):
    """Give a path an ACL that denies one user everything, and leaves its mode as it is."""
    owner, group, others = (path.stat().st_mode >> shift & 7 for shift in (6, 3, 0))
    entries = ((1, owner, -1), (2, 0, 1234), (4, group, -1), (16, group, -1), (32, others, -1))
    os.setxattr(path, kind, struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries))
