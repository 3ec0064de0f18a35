"""Writes a target's backup while its service runs, and brings it up to date once the service has stopped.

A backup is either complete or absent. KubeEdge's keadm and earlier releases of Beehive find single files in it under
the names that they know. If it holds more than that, its manifest makes those releases reject it.
"""

import contextlib
import itertools
import os
import stat
from collections.abc import Collection, Iterator
from pathlib import Path

from msgspec.structs import replace

from beehive.errors import BeehiveError, RejectedError
from modules.upgrader.host.backups import covered
from modules.upgrader.host.backups.backup import (
    NEEDS_NEWER,
    UNRESTORED,
    Backup,
    Role,
    SavedFile,
    encode_manifest,
    load_backup,
    read_manifest,
)
from modules.upgrader.host.backups.sequence import next_number
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import MANIFEST, Layout
from modules.upgrader.host.pathset.database import is_sqlite
from modules.upgrader.host.pathset.disk import Disk
from modules.upgrader.host.pathset.model import COPIES, shown
from modules.upgrader.host.pathset.places import check_places
from modules.upgrader.host.pathset.save import Saver, Selection
from modules.upgrader.host.program.tree import copy_tree, digest_of_tree, size_of_tree, walk
from modules.upgrader.host.services.process import boot_id
from modules.upgrader.host.services.service import Unit

MAX_NAMED_FILES = 100
"""How many of the target's `files` are also listed for earlier releases."""
_MAX_NAME = 200
_NO_UNIT = Unit()


def make_backup(
    files: Files,
    layout: Layout,
    version: str,
    unit: Unit = _NO_UNIT,
    *,
    source: Path | None = None,
    healthy: bool | None = None,
    attempt: str = "",
) -> Backup:
    """Back up the installed version, whose service may be running. It raises the errors of `BackupWriter`."""
    writer = BackupWriter.begin(files, layout, Backup(version, (), healthy=healthy, attempt=attempt), unit, source)
    return writer.publish(layout.backup(version))


class BackupWriter:
    """One backup. The methods raise RejectedError if something cannot be saved, UnavailableError or OSError."""

    def __init__(self, files: Files, layout: Layout, directory: Path, backup: Backup, unit: Unit) -> None:
        self._files = files
        self._layout = layout
        self.unit = unit
        self.backup = backup
        self.saver = Saver(files, directory, backup.paths)
        self._names = {
            entry.path: entry.copy for entry in self.saver.entries.values() if not entry.copy.startswith(f"{COPIES}/")
        }
        self._taken = {MANIFEST, COPIES, UNRESTORED, NEEDS_NEWER.name, layout.program, *self._names.values()}

    @classmethod
    def begin(cls, files: Files, layout: Layout, backup: Backup, unit: Unit, source: Path | None) -> "BackupWriter":
        """Copy everything into a draft. `source` is the running program, if it is no longer the installed file."""
        if not (source or layout.executable.is_file()):
            raise RejectedError(f"There is no program at {layout.executable}")
        files.directory(layout.backups)
        files.remove_tree(layout.draft)
        files.make_directory(layout.draft)
        writer = cls(files, layout, layout.draft, backup, unit)
        with writer._dropping_draft():
            if layout.link:
                copy_tree(files, layout.link.resolve(), layout.draft / layout.program)
            writer.update(covered.ROLES, stopped=False, source=source)
        return writer

    @classmethod
    def reopen(cls, files: Files, layout: Layout, version: str, unit: Unit) -> "BackupWriter | None":
        """Verify a version's backup for further updates. Return None if an earlier release has made it."""
        backup = load_backup(layout, version)
        return cls(files, layout, layout.backup(version), backup, unit) if backup.paths else None

    def update(self, roles: Collection[str], *, stopped: bool, source: Path | None = None) -> bool:
        """Copy what has changed in these roles, atomically, and return whether anything has."""
        layout = self._layout
        saver = self.saver
        disk = covered.disk_of(layout)
        if stopped:  # After a power cut, a volume that is not mounted yet must not be saved as empty.
            check_places(disk, saver.listing)
        listed = list(self._single_files(disk))
        if covered.PROGRAM in roles:
            self._name_program(disk)
        database = disk.real(layout.origin(layout.database)) if layout.database else ""
        is_file = database and disk.type_of(database) == stat.S_IFREG
        selection = Selection(
            scopes=covered.scopes_of(layout, disk, self.unit),
            names=self._names,
            sources={disk.real(layout.origin(layout.executable)): source} if source else {},
            sqlite=database if is_file and is_sqlite(Path(disk.at(database))) else "",
        )
        if not saver.update(disk, selection, roles, stopped=stopped) and self.unit.enablement == self.backup.enablement:
            saver.commit()
            return False
        self.backup = self._described(
            self._program(disk) if covered.PROGRAM in roles else self.backup.executable, listed
        )
        if saver.directory != layout.draft:
            self._files.replace(saver.directory / MANIFEST, encode_manifest(self.backup))
        saver.commit()
        return True

    def publish(self, path: Path) -> Backup:
        """Make the draft the backup at `path`, which must be inside the backup directory."""
        files = self._files
        layout = self._layout
        with self._dropping_draft():
            number = next_number((*layout.backups.glob(f"[!.]*/{MANIFEST}"), layout.last_good / MANIFEST))
            self.backup = replace(self.backup, number=number)
            files.write(layout.draft / MANIFEST, encode_manifest(self.backup), 0o600)
            files.sync(layout.draft)
            self._vacate(path)
            files.rename(layout.draft, path)
            files.sync(layout.backups)
        self.saver.directory = path
        return self.backup

    def _vacate(self, path: Path) -> None:
        """Make room at `path` for the new backup, by deleting the old one or moving it aside.

        The old one is kept if it has data that is yet to be restored, if it is a rollback point and the new one is not,
        or if Beehive has not made it.
        """
        files = self._files
        layout = self._layout
        old = read_manifest(path)
        last_good = read_manifest(layout.last_good)
        keep_at = None
        is_good = (
            old and old.is_rollback_point and not old.replaced and (last_good is None or last_good.number <= old.number)
        )
        if is_good and not self.backup.is_rollback_point:
            keep_at = layout.last_good
        elif (path / UNRESTORED).exists():
            keep_at = layout.unrestored
        elif path.exists() and not (path / MANIFEST).exists():  # KubeEdge's keadm or an administrator has made it.
            names = (path.with_name(f".{path.name}{'.foreign' * count}") for count in itertools.count(1))
            keep_at = next(candidate for candidate in names if not candidate.exists())
        files.remove_tree(path.with_name(f".{path.name}.new"))
        if (keep_at or path).exists():
            files.discard_tree(keep_at or path)
        if keep_at:
            files.rename(path, keep_at)

    @contextlib.contextmanager
    def _dropping_draft(self) -> Iterator[None]:
        """Delete the draft if the block fails."""
        try:
            yield
        except (OSError, BeehiveError):
            self._files.remove_tree(self._layout.draft)
            raise

    # ---- The form that KubeEdge's keadm and earlier releases read ---------------------------------------------------

    def _name_program(self, disk: Disk) -> None:
        layout = self._layout
        real = disk.real(layout.origin(layout.link or layout.executable))
        copy = self.saver.directory / layout.program
        program_paths = walk(copy) if layout.link else (copy,)
        for path in program_paths:
            self._names[str(real / path.relative_to(copy))] = str(path.relative_to(copy.parent))

    def _single_files(self, disk: Disk) -> Iterator[tuple[Role | None, str, str]]:
        """Choose a name in the backup for each single file, and yield its role, its origin and its real path.

        The role is None for the target's `files`.
        """
        layout = self._layout
        paths: dict[Role, Path | None] = {"config": layout.config, "database": layout.database, "tool": layout.keadm}
        named: list[tuple[Role | None, str, str]] = [
            (role, layout.origin(path), path.name) for role, path in paths.items() if path
        ]
        units = (
            (path, f"{path.parent.name}-" if path.suffix == ".conf" else "") for path in map(Path, self.unit.files)
        )
        named += [("unit", str(path), prefix + path.name) for path, prefix in units]
        matches = dict.fromkeys(path for pattern in layout.file_patterns for path in disk.matches(pattern))
        for number, origin in enumerate(matches if len(matches) <= MAX_NAMED_FILES else (), 1):
            named.append((None, origin, f"file-{number}-{Path(origin).name}"))
        for role, origin, name in named:
            if shown(origin) == origin and len(os.fsencode(name)) <= _MAX_NAME:
                if not self._names.get(real := disk.real(origin)):
                    candidates = itertools.chain([name], (f"{number}-{name}" for number in itertools.count(2)))
                    self._names[real] = next(
                        candidate for candidate in candidates if candidate not in self._taken and candidate[:1] != "."
                    )
                    self._taken.add(self._names[real])
                yield role, origin, real

    def _program(self, disk: Disk) -> SavedFile:
        layout = self._layout
        origin = layout.origin(layout.executable)
        copy = self.saver.directory / layout.program
        if not layout.link:
            return self._saved_file("executable", origin, disk.real(origin))
        self.saver.commit()  # A file may have changed since the directory was copied.
        return SavedFile("executable", layout.program, origin, size_of_tree(copy), digest_of_tree(copy))

    def _saved_file(self, role: Role, origin: str, real: str) -> SavedFile:
        entry = self.saver.entries.get(real)
        if entry is None or not entry.copy or "/" in entry.copy or (role == "tool" != entry.role):
            return SavedFile(role, "", origin)
        access = (entry.user, entry.group, stat.S_IMODE(entry.mode))
        return SavedFile(role, entry.copy, origin, entry.size, entry.sha256, access)

    def _described(self, program: SavedFile, listed: list[tuple[Role | None, str, str]]) -> Backup:
        """Return the updated manifest. It lists `NEEDS_NEWER` if earlier releases would restore only a part."""
        saved = [(role, self._saved_file(role or "config", origin, real)) for role, origin, real in listed]
        names = {file.name for _, file in saved if file.name}
        named = (entry for entry in self.saver.entries.values() if entry.role in covered.NAMED and not entry.link)
        marker = [NEEDS_NEWER] if any(entry.copy not in names for entry in named) else []
        return replace(
            self.backup,
            files=(program, *(file for role, file in saved if role and (file.name or role != "tool")), *marker),
            further=tuple(file for role, file in saved if file.name and not role),
            enablement=self.unit.enablement,
            paths=self.saver.listing,
            boot=boot_id(),
        )
