"""Creates and verifies backups of a version: binary, configuration, database, unit files and a manifest of digests.

A backup is either complete or absent.
"""

import contextlib
import stat
from pathlib import Path
from typing import Literal

import msgspec
import yaml
from msgspec import Struct
from msgspec.structs import replace

from beehive.api.version import same
from beehive.errors import BeehiveError, RejectedError
from modules.upgrader.host.database import copy_database, is_intact
from modules.upgrader.host.files import Files, digest_of, read_json
from modules.upgrader.host.layout import MANIFEST, Layout
from modules.upgrader.host.names import keadm_command
from modules.upgrader.host.sequence import next_number
from modules.upgrader.host.service import Unit
from modules.upgrader.host.target import program_of

Role = Literal["executable", "config", "database", "unit", "tool"]


_NO_UNIT = Unit()


class SavedFile(Struct, frozen=True):
    """One file of a backup."""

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
    """The target's `files`. They are listed apart, because the first release cannot read another role."""
    healthy: bool | None = None
    """Whether this program was seen healthy with these files. None in backups of releases that did not record it."""
    attempt: str = ""
    """The key of the job's attempt for which it was made. It remains if all other state of that attempt is lost."""

    @property
    def is_rollback_point(self) -> bool:
        """Return whether the host may return to this backup without being told to.

        A backup of an earlier release counts unless a rollback removed its version. It is verified when it is restored.
        """
        return not self.replaced if self.healthy is None else self.healthy

    def file(self, role: Role) -> SavedFile | None:
        """Return the saved file with this role, or None if the target had none."""
        return next((file for file in self.files if file.role == role and file.name), None)

    @property
    def executable(self) -> SavedFile:
        """Return the saved binary, which every complete backup has."""
        found = self.file("executable")
        assert found
        return found

    def summary(self) -> str:
        """Return a summary such as `3 files, 41.0 MB`."""
        kept = [file for file in (*self.files, *self.further) if file.name]
        return f"{len(kept)} files, {sum(file.size for file in kept) / 1_000_000:.1f} MB"


def make_backup(
    files: Files,
    layout: Layout,
    version: str,
    unit: Unit = _NO_UNIT,
    *,
    replaced: bool = False,
    path: Path | None = None,
    source: Path | None = None,
    healthy: bool | None = None,
    attempt: str = "",
) -> Backup:
    """Back up the installed version under a temporary name and rename it, so a crash leaves no partial backup.

    `path` overrides the version's default directory and must be inside the backup directory. `source` is the running
    program, if it is no longer the installed file. Raises RejectedError for a damaged database or missing binary,
    UnavailableError or OSError.
    """
    path = path or layout.backup(version)
    temporary = path.with_name(f".{path.name}.new")
    files.directory(layout.backups)
    files.remove_tree(temporary)
    files.make_directory(temporary)
    try:
        saved = [_save(files, layout, temporary, role, source) for role in _roles(layout)]
        saved += [_save_unit(files, layout, temporary, origin) for origin in unit.files]
        number = next_number((*layout.backups.glob(f"[!.]*/{MANIFEST}"), layout.last_good / MANIFEST))
        further = tuple(_save_further(files, layout, temporary, *one) for one in enumerate(further_files(layout), 1))
        backup = Backup(version, tuple(saved), unit.enablement, number, replaced, further, healthy, attempt)
        files.write(temporary / MANIFEST, encode_manifest(backup), 0o600)
        files.sync(temporary)
        if not backup.is_rollback_point:
            _keep_if_good(files, layout, path)
        files.replace_tree(temporary, path)
    except (OSError, BeehiveError):
        files.remove_tree(temporary)
        raise
    return backup


def _keep_if_good(files: Files, layout: Layout, path: Path) -> None:
    """Set aside the rollback point at `path`, which a backup of unknown health is about to replace."""
    old, kept = read_manifest(path), read_manifest(layout.last_good)
    if old and old.is_rollback_point and not old.replaced and (kept is None or kept.number <= old.number):
        files.remove_tree(layout.last_good)
        files.rename(path, layout.last_good)


def encode_manifest(backup: Backup) -> bytes:
    """Return the content of a backup's manifest."""
    return msgspec.json.format(msgspec.json.encode(backup), indent=1) + b"\n"


def read_manifest(path: Path) -> Backup | None:
    """Return the manifest of the backup at `path` without verifying its files, or None if it is unreadable."""
    return read_json(path / MANIFEST, Backup)


def precopy_program(files: Files, layout: Layout) -> None:
    """Copy the installed binary while the service still runs. The next backup uses the copy if it still matches.

    On failure the partial copy is removed, and the backup copies the binary itself.
    """
    with contextlib.suppress(OSError):
        files.directory(layout.backups)
        files.remove_tree(layout.precopied)
        files.make_directory(layout.precopied)
        try:
            program_of(files, layout).save(layout.precopied / layout.program)
        except OSError:
            files.remove_tree(layout.precopied)


def load_backup(layout: Layout, version: str, path: Path | None = None) -> Backup:
    """Load a version's backup and verify every digest. Raises RejectedError if it is missing or damaged."""
    path = path or layout.backup(version)
    try:
        backup = msgspec.json.decode((path / MANIFEST).read_bytes(), type=Backup)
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
    for file in backup.further:
        if digest_of(path / file.name) != file.sha256:
            raise RejectedError(f"Backup {path} is damaged: {file.name} does not match the digest in the manifest")
    return replace(backup, files=tuple(_verify_file(layout, path, backup, file) for file in backup.files))


def _verify_file(layout: Layout, path: Path, backup: Backup, file: SavedFile) -> SavedFile:
    """Return the entry for the file as it is now. Raises RejectedError if the file is damaged."""
    if not file.name or (digest := _digest(layout, path, file)) == file.sha256:
        return file
    with contextlib.suppress(FileNotFoundError):
        if digest and _is_rewritten_by_kubeedge(path, backup, file):
            return replace(file, sha256=digest, size=(path / file.name).stat().st_size)
    raise RejectedError(f"Backup {path} is damaged: {file.name} does not match the digest in the manifest")


def _is_rewritten_by_kubeedge(location: Path, backup: Backup, file: SavedFile) -> bool:
    """Return whether KubeEdge's `keadm backup edge` replaced this file with a valid copy.

    That command overwrites the database, the configuration and last the binary in this directory. A binary written
    after both the manifest and this file shows that such a run completed; its digest must still match. KubeEdge's keadm
    copies the database while EdgeCore writes to it, so the content is checked as well.
    """
    copy = location / file.name
    manifest, written, program = (
        path.stat().st_mtime_ns for path in (location / MANIFEST, copy, location / backup.executable.name)
    )
    if program <= manifest or program < written:
        return False
    if file.role == "config":
        with contextlib.suppress(yaml.YAMLError, ValueError, RecursionError):
            return isinstance(yaml.safe_load(copy.read_bytes()), dict)
    return file.role == "database" and is_intact(copy)


def restore_ownership(files: Files, layout: Layout, backup: Backup) -> None:
    """Apply the recorded owners and modes to the restored files, since a copy may be owned by the user who made it."""
    for role, path in _roles(layout):
        file = backup.file(role)
        if file and file.access and path.is_file() and _access(path) != file.access:
            files.give(path, *file.access)


def further_files(layout: Layout) -> list[Path]:
    """Return the existing files that the target's `files` name."""
    found = (path for pattern in layout.file_patterns for path in sorted(layout.root.glob(pattern.lstrip("/"))))
    return [path for path in dict.fromkeys(found) if path.is_file()]


def restore_further(files: Files, layout: Layout, backup: Backup, source: Path) -> None:
    """Restore the target's `files` from the backup at `source`. Files that were added since are left alone."""
    for file in backup.further:
        origin = layout.below(file.origin)
        if digest_of(origin) != file.sha256:
            files.directory(origin.parent)
            files.install(source / file.name, origin)
        if file.access and not origin.is_symlink() and _access(origin) != file.access:
            files.give(origin, *file.access)


def backup_digests(layout: Layout) -> set[str]:
    """Return the digests of the binaries in all backups, as recorded in their manifests."""
    programs = (backup.file("executable") for path in layout.backups.glob("*") if (backup := read_manifest(path)))
    return {program.sha256 for program in programs if program}


def size_of_installed(layout: Layout) -> int:
    """Return the size in bytes of a backup of the installed version."""
    rest = layout.config.stat().st_size if layout.config and layout.config.is_file() else 0
    tool = layout.keadm.stat().st_size if _has_tool(layout) else 0
    return rest + tool + size_of_data(layout) + program_of(Files(), layout).size()


def size_of_data(layout: Layout) -> int:
    """Return the size in bytes of one copy of the database, including its write-ahead log."""
    path = layout.database
    files = (path, path.with_name(f"{path.name}-wal")) if path else ()
    return sum(file.stat().st_size for file in files if file.is_file())


def _roles(layout: Layout) -> list[tuple[Role, Path]]:
    roles: list[tuple[Role, Path | None]] = [
        ("executable", layout.executable),
        ("config", layout.config),
        ("database", layout.database),
        ("tool", layout.keadm if _has_tool(layout) else None),
    ]
    return [(role, path) for role, path in roles if path]


def _save(files: Files, layout: Layout, directory: Path, what: tuple[Role, Path], source: Path | None) -> SavedFile:
    role, path = what
    origin = f"/{path.relative_to(layout.root)}"
    if role == "executable" and source:
        copy, like = directory / layout.program, path if path.is_file() else source
        files.copy(source, copy, like)
        return SavedFile(role, copy.name, origin, copy.stat().st_size, digest_of(copy), _access(like))
    if not path.is_file():
        if role == "executable":
            raise RejectedError(f"There is no program at {path}")
        return SavedFile(role, "", origin)
    if role == "executable":
        return _save_program(files, layout, directory, origin)
    copy = directory / path.name
    if role == "database":
        copy_database(files, path, copy)
    else:
        files.copy(path, copy)
    return SavedFile(role, path.name, origin, copy.stat().st_size, digest_of(copy), _access(path))


def _access(path: Path) -> tuple[int, int, int]:
    found = path.stat()
    return found.st_uid, found.st_gid, stat.S_IMODE(found.st_mode)


def _has_tool(layout: Layout) -> bool:
    """Return whether keadm is a separate regular file. A symlink belongs to the installation that it points to."""
    keadm = layout.keadm
    return (
        layout.is_kubeedge
        and keadm.is_file()
        and not keadm.is_symlink()
        and keadm.resolve() != layout.executable.resolve()
    )


def _save_further(files: Files, layout: Layout, directory: Path, number: int, path: Path) -> SavedFile:
    """Save one of the target's `files`. It is numbered, because several may have the same name."""
    copy, origin = directory / f"file-{number}-{path.name}", f"/{path.relative_to(layout.root)}"
    files.copy(path, copy)
    return SavedFile("config", copy.name, origin, copy.stat().st_size, digest_of(copy), _access(path))


def _save_unit(files: Files, layout: Layout, directory: Path, origin: str) -> SavedFile:
    """Save a unit file as `edgecore.service`, or a drop-in as `edgecore.service.d-10-limits.conf`."""
    path = layout.below(origin)
    name = path.name if path.suffix != ".conf" else f"{path.parent.name}-{path.name}"
    if not path.is_file():  # The unit is masked (linked to /dev/null) or has been removed.
        return SavedFile("unit", "", origin)
    files.copy(path, directory / name)
    return SavedFile("unit", name, origin, path.stat().st_size, digest_of(directory / name))


def _save_program(files: Files, layout: Layout, directory: Path, origin: str) -> SavedFile:
    program, copy, precopied = program_of(files, layout), directory / layout.program, layout.precopied / layout.program
    size, access = program.size(), None if layout.link else _access(layout.executable)
    if precopied.exists() and program.digest_of(precopied) == program.digest():
        files.rename(precopied, copy)
    else:
        size = program.save(copy)
    files.remove_tree(layout.precopied)
    return SavedFile("executable", layout.program, origin, size, program.digest_of(copy), access)


def _digest(layout: Layout, path: Path, file: SavedFile) -> str:
    copy = path / file.name
    return program_of(Files(), layout).digest_of(copy) if file.role == "executable" else digest_of(copy)
