"""Keeps, in root's own directory, the record of which files a release has brought.

A record's file has two lines of JSON: the release's digest, and the record. The first can be read quickly while the
service is down. Each backup has the record of its version.
"""

import contextlib
import hashlib
import io
import json
import os
import stat
from collections.abc import Iterator
from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.api.values.version import is_any_version, same
from modules.upgrader.earlier import release_list
from modules.upgrader.host.application.contents import CODE_SUFFIXES, UNKNOWN, content_of, stamp_of, status_of
from modules.upgrader.host.application.trees import MAIN, Tree
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.pathset.disk import ancestors, is_within

INSTALLED = "installed"
"""The record of what Beehive has last installed or restored."""
PUBLISHED = "published"
"""The record from the image of a version that was installed in another way."""
NEXT = "next"
"""The record of a prepared release. As long as it has this name, no tree has been changed."""
IN_BACKUP = ".release"


class TreeRecord(Struct):
    """A release's entries in one tree, by relative path."""

    contents: dict[str, str] = {}
    stamps: dict[str, int] = {}
    """A file that still has its stamp has the recorded content, and need not be read."""
    adjusted: dict[str, str] = {}
    """The contents that the target's `afterInstall` hooks have given to files. They do not count as edits."""
    kept: list[str] = []
    """The paths at which the upgrade has left the user's entry, or its absence, in place of the release's."""
    is_found: bool = False
    """Whether an upgrade has merely found these entries where it installed its own. Any may be the user's."""

    def read(self, path: str, place: str, status: os.stat_result) -> str:
        """Return the present content of an entry."""
        stamp = self.stamps.get(path)
        return self.contents[path] if stamp and stamp == stamp_of(status) else content_of(place, status)

    def share_strings(self, contents: dict[str, str]) -> dict[str, str]:
        """Return another release's contents, in which the paths and digests that this one has too take no memory."""
        own = {text: text for entry in self.contents.items() for text in entry}
        return {own.get(path, path): own.get(content, content) for path, content in contents.items()}

    def has(self, path: str, content: str) -> bool:
        """Return whether this content is the release's."""
        return content in (self.contents.get(path), self.adjusted.get(path))

    def differences(self, tree: Tree) -> Iterator[tuple[str, str]]:
        """Yield the path and the content of each entry that is not as recorded. That of a missing one is empty."""
        kept = set(self.kept)
        for path in self.contents:
            status = status_of(tree.at(path))
            content = self.read(path, tree.at(path), status) if status else ""
            if not (
                self.has(path, content) or is_within(path, kept) or any(map(tree.is_named, (path, *ancestors(path))))
            ):
                yield path, content


class ReleaseRecord(Struct):
    """What one version has in each of the target's trees."""

    version: str
    trees: dict[str, TreeRecord]
    digest: str = ""
    """The digest of the staged files, if Beehive has installed them."""
    image: str = ""
    """The digest of the image's manifest, in a `PUBLISHED` record."""


def save(files: Files, file: Path, record: ReleaseRecord) -> None:
    """Write a record durably. Unlike msgspec, `json` can hold a name that is not UTF-8."""
    files.directory(file.parent)
    text = io.BytesIO()  # It is filled in pieces, because each copy of a large record takes megabytes.
    for line in (record.digest, record):
        text.writelines(map(str.encode, json.JSONEncoder(default=msgspec.structs.asdict).iterencode(line)))
        text.write(b"\n")
    files.replace(file, text.getvalue())


def load(file: Path) -> ReleaseRecord | None:
    """Return a record, or None if it is missing or damaged. Raises OSError if it cannot be read."""
    with contextlib.suppress(FileNotFoundError, ValueError, msgspec.MsgspecError), file.open(encoding="ascii") as lines:
        lines.readline()
        return msgspec.convert(json.loads(lines.readline()), ReleaseRecord)
    return None


def installed_digest(layout: Layout) -> str:
    """Return the digest in the installed record, or an empty string."""
    with contextlib.suppress(FileNotFoundError, ValueError), (layout.releases / INSTALLED).open("rb") as lines:
        return str(json.loads(lines.readline()))
    return ""


def commit_next(files: Files, layout: Layout) -> None:
    """Make the prepared release's record the installed one."""
    files.rename(layout.releases / NEXT, layout.releases / INSTALLED)
    files.sync(layout.releases)


def restore(files: Files, layout: Layout, backup: Path) -> None:
    """Make a backup's record the installed one. If it has none, nothing is known about the installed files."""
    if status_of(str(backup / IN_BACKUP)):
        files.directory(layout.releases)
        files.install(backup / IN_BACKUP, layout.releases / INSTALLED)
    elif (layout.releases / INSTALLED).exists():
        files.discard(layout.releases / INSTALLED)


def of_version(layout: Layout, version: str) -> ReleaseRecord | None:
    """Return the best record of a version that is installed. After an update by hand, there may be none."""
    has_number = is_any_version(version)
    in_backup = [layout.backup(version) / IN_BACKUP] if has_number else []
    best: ReleaseRecord | None = None
    for file in (layout.releases / INSTALLED, layout.releases / PUBLISHED, *in_backup):
        record = load(file)
        if record and same(record.version, version):
            best = best or record
            for key, tree in record.trees.items():
                if key not in best.trees or (best.trees[key].is_found and not tree.is_found):
                    best.trees[key] = tree
            if is_complete(layout, best):
                break
    # A broken program reports no version, and any edit changes the version of one that prints none.
    if best is None and (not has_number or version.startswith("v0.0.0+")):
        return load(layout.releases / INSTALLED)
    return best


def is_complete(layout: Layout, record: ReleaseRecord) -> bool:
    """Return whether a record has the release's own digests for all of the target's trees."""
    keys = [path.name for path in layout.companions] + ([MAIN] if layout.directory or layout.link else [])
    trees = [record.trees.get(key) for key in keys]
    return all(tree and not tree.is_found and UNKNOWN not in tree.contents.values() for tree in trees)


def of_tree(record: ReleaseRecord | None, tree: Tree) -> TreeRecord | None:
    """Return a tree's part of the installed version's record, or else what a list within the tree shows."""
    if record and tree.key in record.trees:
        return record.trees[tree.key]
    listed = release_list.installed_entries(tree)
    return TreeRecord(*listed) if listed else None


def digest_of_code(layout: Layout, directory: Path) -> str:
    """Return a digest that changes when the release is replaced, or when one of its files of code is edited.

    Other files do not count, because the service itself may write them. A restore keeps the times that this reads.
    """
    release = ""
    paths: list[str] = []
    record = load(layout.releases / INSTALLED)
    if record and record.digest and MAIN in record.trees:
        release, paths = record.digest, list(record.trees[MAIN].contents)
    elif listed := release_list.read(directory):
        release, paths = listed.digest, list(listed.paths)
    digest = hashlib.sha256(os.fsencode(release))
    for path in sorted(path for path in paths if path.endswith(CODE_SUFFIXES)):
        status = status_of(f"{directory}/{path}")
        if status and stat.S_ISREG(status.st_mode):
            digest.update(os.fsencode(f"{path}\0{status.st_size}\0{status.st_mtime_ns}\0"))
    return f"sha256:{digest.hexdigest()}"
