"""Reads and verifies the backup of a version: its manifest, and the copies that it lists."""

import contextlib
from pathlib import Path
from typing import Literal

import msgspec
import yaml
from msgspec import Struct
from msgspec.structs import replace

from beehive.api.values.version import same
from beehive.errors import RejectedError
from beehive.files import MAX_LARGE_BYTES, read_bytes
from modules.clients.file_digests import digest_of
from modules.upgrader.earlier.names import NEEDS_NEWER
from modules.upgrader.host.layout import MANIFEST, Layout
from modules.upgrader.host.names import keadm_command
from modules.upgrader.host.pathset.database import is_intact
from modules.upgrader.host.pathset.model import (
    Listing,
    damaged,
    entries_of,
    escaped,
    pending,
    translated,
    unescaped,
    verified_copy,
)
from modules.upgrader.host.program.tree import digest_of_tree

Role = Literal["executable", "config", "database", "unit", "tool"]


UNRESTORED = "unrestored"
"""An empty file that marks a backup which a rollback has begun to restore."""


class SavedFile(Struct, frozen=True):
    """A single file of a backup, which has a name of its own there."""

    role: Role
    name: str
    """The file or directory name within the backup. Empty if the original did not exist; a rollback leaves none."""
    origin: str
    """The original path, relative to the host's root."""
    size: int = 0
    sha256: str = ""
    access: tuple[int, int, int] | None = None
    """The original's owner, group and mode. None if unknown, for a unit file, or for a directory tree."""


class Backup(Struct, frozen=True):
    """The content of a backup's `manifest.json`."""

    version: str
    files: tuple[SavedFile, ...]
    enablement: str = ""
    """systemd's `UnitFileState`, which says whether the service started at boot. Empty without systemd."""
    number: int = 0
    """A sequence number that increases with each backup. It is 0 in backups that predate the numbering."""
    replaced: bool = False
    """Whether a rollback made this backup of the version it removed. If so, it is restored only when named."""
    further: tuple[SavedFile, ...] = ()
    """The target's `files`, if the backup has them as single files. A new backup has them only in `paths`."""
    healthy: bool | None = None
    """Whether this program was seen healthy with these files. None if that was not recorded."""
    attempt: str = ""
    """The key of the job's attempt or of the rollback that made it. It remains if all other state of that attempt is
    lost."""
    paths: Listing | None = None
    """Everything that was saved. If it is None, `earlier/backups.py` derives it from `files` and `further`."""
    boot: str = ""
    """The ID of the boot in which it was made."""
    builds: dict[str, str] = {}
    """The `installed_builds` of the target's packages. They tell two revisions of one version apart."""
    lacks_data: bool = False
    """Whether the target's data was left out, because a rollback had no room for it or could not read it."""

    @property
    def is_rollback_point(self) -> bool:
        """Return whether the host may return to this backup without being told to.

        If its health is unknown, it counts unless a rollback removed its version. It is verified when it is restored.
        """
        return not self.replaced if self.healthy is None else self.healthy

    def file(self, role: Role) -> SavedFile | None:
        """Return the saved file with this role, or None if the target had none."""
        return next((file for file in self.files if file.role == role and file.name), None)

    @property
    def executable(self) -> SavedFile:
        """Return the saved binary, which every complete backup has."""
        saved = self.file("executable")
        assert saved
        return saved

    def summary(self) -> str:
        """Return a summary such as `3 files, 41.0 MB`."""
        if self.paths:
            count = self.paths.count
            size = self.paths.size
        else:
            saved = [file for file in (*self.files, *self.further) if file.name]
            count = len(saved)
            size = sum(file.size for file in saved)
        return f"{count} files, {size / 1_000_000:.1f} MB"


def encode_manifest(backup: Backup) -> bytes:
    """Return the content of a backup's manifest."""
    stored = replace(backup, paths=translated(backup.paths, escaped)) if backup.paths else backup
    return msgspec.json.format(msgspec.json.encode(stored), indent=1) + b"\n"


def read_manifest(path: Path) -> Backup | None:
    """Return the manifest of the backup at `path` without verifying its files, or None if it is unreadable."""
    with contextlib.suppress(OSError, msgspec.MsgspecError):
        return _decode(path)
    return None


def _decode(path: Path) -> Backup:
    backup = msgspec.json.decode(read_bytes(path / MANIFEST, limit=MAX_LARGE_BYTES), type=Backup)
    if backup.paths is None:
        return backup
    files = tuple(file for file in backup.files if file.name != NEEDS_NEWER)
    return replace(backup, files=files, paths=translated(backup.paths, unescaped))


def load_backup(layout: Layout, version: str, path: Path | None = None, *, whole: bool = True) -> Backup:
    """Load a version's backup and verify its digests. Raises RejectedError if it is missing or damaged.

    Unless `whole`, the contents of saved directories are not read. A restore verifies those that it uses.
    """
    path = path or layout.backup(version)
    try:
        backup = _decode(path)
    except FileNotFoundError as error:
        raise RejectedError(f"There is no backup of {version} in {layout.backups}") from error
    except msgspec.MsgspecError as error:
        raise RejectedError(
            f"Backup {path} has no readable {MANIFEST}; create it again: {keadm_command('backup', layout.target)}"
        ) from error
    if not same(backup.version, version):
        raise RejectedError(f"Backup {path} holds {backup.version}, not {version}")
    for file in (*backup.files, *backup.further):
        if Path(file.name).name != file.name:
            raise RejectedError(f"Backup {path} names a file outside itself: {file.name!r}")
    if backup.file("executable") is None:
        raise RejectedError(f"Backup {path} contains no program")
    is_program_a_directory = (path / backup.executable.name).is_dir()
    if is_program_a_directory != bool(layout.link):  # Only a target with `link` installs its program as a directory.
        raise damaged(path, backup.executable.name)
    files = tuple(_verify_file(path, backup, file) for file in backup.files)
    further = tuple(_verify_file(path, backup, file) for file in backup.further)
    return _verify_paths(path, backup, replace(backup, files=files, further=further), whole=whole)


def _verify_paths(path: Path, stored: Backup, backup: Backup, *, whole: bool) -> Backup:
    """Verify the copies of the backup's saved paths, apart from the single files that are verified already.

    `stored` is the manifest as it was read. `backup` differs from it if KubeEdge's keadm has replaced single files.
    Return `backup` with the entries of those files updated as well.
    """
    if backup.paths is None:
        return backup
    if not whole and backup == stored:  # There is nothing to verify, and nothing to update.
        return backup
    # Each file among the entries is in one of three states. If it is no single file, it has not been verified yet. If
    # it is one and its digest differs, KubeEdge's keadm has replaced it. Otherwise there is nothing to do.
    verified = {file.name: file for file in (*backup.files, *backup.further)}
    entries = {entry.path: entry for entry in backup.paths.entries}
    for entry in entries_of(path, backup.paths):
        if not entry.is_file:
            continue
        top_name = entry.copy.partition("/")[0]  # A program that is a directory was verified as a whole.
        file = verified.get(top_name)
        if file is None:
            if whole:
                verified_copy(path, entry)
        elif file.name == entry.copy and file.sha256 != entry.sha256:
            entries[entry.path] = replace(entry, sha256=file.sha256, size=file.size)
    return replace(backup, paths=replace(backup.paths, entries=tuple(entries.values())))


def _verify_file(path: Path, backup: Backup, file: SavedFile) -> SavedFile:
    """Return the entry for the file as it is now. Raises RejectedError if the file is damaged."""
    if not file.name:  # The record of an absent file has no copy.
        return file
    copy = path / file.name
    digest = digest_of(copy) or digest_of_tree(copy)
    if digest == file.sha256:
        return file
    # After an interrupted update, the listed content may still be in the pending copy.
    pending_digest = digest_of(pending(copy))
    if pending_digest and pending_digest == file.sha256:
        return file
    with contextlib.suppress(FileNotFoundError):
        if digest and file not in backup.further and _is_rewritten_by_kubeedge(path, backup, file):
            return replace(file, sha256=digest, size=copy.stat().st_size)
    raise damaged(path, file.name)


def _is_rewritten_by_kubeedge(location: Path, backup: Backup, file: SavedFile) -> bool:
    """Return whether KubeEdge's `keadm backup edge` replaced this file with a valid copy.

    That command overwrites the database, the configuration and last the binary in this directory. A binary written
    after both the manifest and this file shows that such a run completed; its digest must still match. KubeEdge's keadm
    copies the database while EdgeCore writes to it, so the content is checked as well.
    """
    copy = location / file.name
    manifest_time = (location / MANIFEST).stat().st_mtime_ns
    copy_time = copy.stat().st_mtime_ns
    program_time = (location / backup.executable.name).stat().st_mtime_ns
    if program_time <= manifest_time or program_time < copy_time:
        return False
    if file.role == "config":
        with contextlib.suppress(yaml.YAMLError, ValueError, RecursionError):
            return isinstance(yaml.safe_load(read_bytes(copy, limit=MAX_LARGE_BYTES)), dict)
    return file.role == "database" and is_intact(copy)


def backup_digests(layout: Layout) -> set[str]:
    """Return the digests of the binaries in all backups, as recorded in their manifests."""
    backups = (read_manifest(path) for path in layout.backups.glob("*"))
    programs = (backup.file("executable") for backup in backups if backup)
    return {program.sha256 for program in programs if program}
