"""Chooses a backup, and decides which of its paths a rollback restores. Restoring is idempotent."""

import contextlib
import fnmatch
from collections.abc import Mapping, Set
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from beehive.api.remarks import NOT_ALL_KEPT, NOT_RESTORED, REPLACED_FILES
from beehive.api.version import numbers, same
from beehive.errors import RejectedError
from beehive.text import some
from modules.upgrader import presets
from modules.upgrader.attempt.executor import Attempt, Part
from modules.upgrader.attempt.manual_rollback import is_reverted, replaced_backup
from modules.upgrader.attempt.record import Fallback, Plan, Record
from modules.upgrader.host.backups import covered
from modules.upgrader.host.backups.backup import UNRESTORED, Backup, load_backup, read_manifest
from modules.upgrader.host.backups.older_backups import listing_of
from modules.upgrader.host.backups.rollback_points import rollback_points
from modules.upgrader.host.backups.units import enable_as, misplaced_unit
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import JOBS_DROP_IN, Layout
from modules.upgrader.host.pathset.aside import Aside, next_directory
from modules.upgrader.host.pathset.disk import is_within
from modules.upgrader.host.pathset.model import Listing, Scope
from modules.upgrader.host.pathset.restore import TEMPORARY, Differences, Restorer
from modules.upgrader.host.program.keadm import may_restore_keadm, sweep_keadm
from modules.upgrader.host.services.process import boot_id
from modules.upgrader.versions.section import RUNNING, VersionSection
from modules.upgrader.versions.unrestored import Data, copy_beside, unrestored_data


class Restore(Part):
    """One restore while the service is stopped. `known` has the digests of files that need not be read again."""

    def __init__(self, attempt: Attempt, known: Mapping[int, str]) -> None:
        super().__init__(attempt)
        self._known, self._path = known, backup_to_restore(self.layout, self.record)
        self._is_requested = self.plan.is_rollback and not is_reverted(self.plan)
        self._changed: set[str] = set()

    def run(self, *, with_program: bool) -> None:
        """Restore the attempt's backup. Raises RejectedError, UnavailableError or OSError."""
        host, path = self.host, self._path
        self._begin()
        backup = load_backup(self.layout, self.plan.backup, path, whole=False)
        roles, unit = self._roles(backup), host.services.unit(host.service)
        if with_program:
            self._restore_program(backup)
        if backup.file("tool"):
            sweep_keadm(host)
        listing = listing_of(covered.disk_of(self.layout), path, backup)
        if backup.file("unit") and not backup.paths:  # The unit's other files have appeared since.
            listing = replace(listing, scopes=(*listing.scopes, Scope(covered.UNIT, unit.files)))
        if data := self._newer_data(backup):
            self._restore(data.directory, data.listing, roles & data.roles)
            roles -= data.roles
        self._restore(path, listing, roles if with_program and not self.layout.link else roles - {covered.PROGRAM})
        if note := unsaved_note(host, listing) if self._is_requested or not backup.paths else "":
            self.record = self.record.with_section(VersionSection, unsaved=note)
        if problem := misplaced_unit(backup, host.service):
            raise RejectedError(problem)
        if self._changed & covered.UNITS or (unit.needs_reload and self.record.starts + self.record.boots > 1):
            host.services.reload()
            unit = host.services.unit(host.service)
        if enable_as(host.services, host.service, unit.enablement, backup.enablement):
            self.files.sync_all()  # systemctl does not sync the symlinks it creates.

    def _begin(self) -> None:
        """Note where replaced files go, and that only the backup has the data. A full disk prevents neither."""
        if not self.record.section(VersionSection).aside:
            self.record = self.record.with_section(VersionSection, aside=next_directory(self.layout.aside))
            self.attempt.save_if_possible()
        is_intact = self.record.section(VersionSection).saved == RUNNING
        if not self.plan.is_rollback and not (self.record.fallback or is_intact or (self._path / UNRESTORED).exists()):
            with contextlib.suppress(OSError):
                self.files.write(self._path / UNRESTORED, b"", 0o600)
                self.files.sync(self._path)

    def _roles(self, backup: Backup) -> frozenset[str]:
        roles = roles_to_restore(
            self.host, self._path, backup, requested=self._is_requested or bool(self.record.fallback)
        )
        section = self.record.section(VersionSection)
        if section.saved == RUNNING and len(section.restored) == 1 and not self.record.fallback:
            return roles - covered.NAMED  # Only the old version has run, and has written more since the copy.
        return roles - {covered.DATABASE} if self.record.data_untouched else roles

    def _restore_program(self, backup: Backup) -> None:
        """The program comes first, so that the old version can start even if the rest fails."""
        program, saved = self.host.program, backup.executable
        if self.layout.link and backup.paths:
            self._restore(self._path, backup.paths, {covered.PROGRAM})
        if program.digest() != saved.sha256:
            try:
                source = self._path / saved.name
                self.attempt.write_making_space(lambda: program.swap(source, self.plan.backup, like_installed=False))
            except OSError:
                if self.layout.link or not backup.paths:
                    raise
                self._restore(self._path, backup.paths, {covered.PROGRAM})  # This copes with more, such as a full disk.

    def _newer_data(self, backup: Backup) -> Data | None:
        if is_reverted(self.plan) or self.record.fallback:
            return None
        data = copy_beside(self.layout, self.attempt.key, self.record, backup)
        if self._is_requested and not data and (data := unrestored_data(self.layout, backup)):
            self.record = self.record.with_section(VersionSection, data_since=data.since)
        return data

    def _restore(self, directory: Path, listing: Listing, roles: Set[str]) -> None:
        stays = partial(may_stay, self.host, requested=self._is_requested)
        found = Differences(covered.disk_of(self.layout), directory, listing, roles, stays, self._known)
        self._changed |= set(found.paths().values())
        place = self.layout.aside / Path(self.record.section(VersionSection).aside).name
        aside = Aside(self.files, place, self.host.config.limits.reserve_bytes)
        try:
            Restorer(self.files, found, aside, self.attempt.write_making_space).run()
        finally:
            if aside.is_incomplete:
                self.record = self.record.with_section(VersionSection, aside_incomplete=True)


def roles_to_restore(host: Host, path: Path, backup: Backup, *, requested: bool) -> frozenset[str]:
    """Return the roles that a rollback to the backup at `path` restores."""
    skipped = set(covered.UNITS if misplaced_unit(backup, host.service) else ())
    if requested:  # Other services use these drop-ins too, and they may have been edited for those since.
        skipped.add(covered.SHARED_UNIT)
    if backup.boot != boot_id():
        skipped.add(covered.RUNTIME_UNIT)
    if (tool := backup.file("tool")) and not may_restore_keadm(host, path / tool.name):
        skipped.add(covered.TOOL)
    return covered.ROLES - skipped


def may_stay(host: Host, path: str, role: str, *, requested: bool) -> bool:
    """Return whether a rollback leaves a path that its backup lacks, because it holds settings that were made later.

    A requested rollback can come months after the upgrade, so an administrator may have added drop-ins since.
    """
    if path.endswith(f"/{TEMPORARY}"):
        return False
    if role in covered.UNITS:
        return requested
    preset = presets.PRESETS.get(presets.preset_of(host.config.target))
    if preset is None or role not in (covered.CONFIG, covered.FILES):
        return False
    is_setting = role == covered.CONFIG or any(fnmatch.fnmatchcase(path, one) for one in preset.target.files)
    return Path(path).stem == JOBS_DROP_IN or (requested and is_setting)


def unsaved_note(host: Host, listing: Listing) -> str:
    """Name the paths of the target that a backup does not cover, or return an empty string if there are none."""
    disk = covered.disk_of(host.layout)
    saved = {path for scope in listing.scopes for path in scope.paths}
    named = ((path, disk.real(path)) for _, path in covered.chosen_paths(host.config.target))
    unsaved = [path for path, real in named if disk.stat(real) and not is_within(real, saved)]
    return NOT_RESTORED + some(unsaved) if unsaved else ""


def notes_on_paths(layout: Layout, record: Record) -> list[str]:
    """Say what an attempt's backup lacks, and where the files are that its rollback has replaced."""
    section = record.section(VersionSection)
    has_kept = section.aside and (layout.aside / section.aside).is_dir()
    kept = f"{REPLACED_FILES}{layout.origin(layout.aside / section.aside)}" if has_kept else ""
    lost = NOT_ALL_KEPT if section.aside_incomplete else ""
    return [note for note in (section.unsaved, lost, kept) if note]


def backup_to_restore(layout: Layout, record: Record) -> Path:
    """Return the directory of the backup that the attempt's rollback phases restore."""
    if record.fallback:
        return layout.backups / Path(record.fallback.directory).name
    return first_backup(layout, record.plan)


def first_backup(layout: Layout, plan: Plan) -> Path:
    """Return the directory of the backup that the plan names."""
    return replaced_backup(layout, plan) if is_reverted(plan) else layout.backup(plan.backup)


def is_pointless(layout: Layout, record: Record) -> bool:
    """Return whether an upgrade's own backup holds the program that has just failed, and was never seen healthy."""
    plan = record.plan
    if plan.is_rollback or record.section(VersionSection).restored or plan.old_digest != plan.new_digest:
        return False
    backup = read_manifest(layout.backup(plan.backup))
    return backup is not None and not backup.is_rollback_point


def fall_back(host: Host, record: Record, problem: str) -> Record | None:
    """Return the record changed to restore the next backup, or None if nothing is left to try.

    That is the newest one that was seen healthy, and so on. If none of them comes up, the cause is probably not the
    version. The first backup is then restored again, so that the host is not left with an older version and older
    data.
    """
    if record.plan.packages:  # The program of an older backup would not be the one in the package database.
        return None
    first = record.fallback.first if record.fallback else record.plan
    error = record.fallback.error if record.fallback else problem
    tried = (*record.section(VersionSection).restored, first_backup(host.layout, first).name)
    for path, listed in rollback_points(host.layout).items():
        if path.name in tried or listed.replaced or not _suits_datastore(host, first, listed.version):
            continue
        try:
            backup = load_backup(host.layout, listed.version, path)
        except (RejectedError, OSError):
            continue
        plan = replace(first, backup=backup.version, old_digest=backup.executable.sha256)
        fallback = Fallback(directory=path.name, first=first, error=error)
        return replace(record, plan=plan, fallback=fallback, rollback_error="", data_untouched=False)
    return replace(record, plan=first, fallback=None, rollback_error="") if record.fallback else None


def _suits_datastore(host: Host, first: Plan, version: str) -> bool:
    """Return whether the version may run on a cluster's datastore, which is not restored and has a minor version."""
    if not host.config.target.snapshot or same(first.from_version, first.to_version):
        return True
    return (numbers(version) or ())[:2] == (numbers(first.backup) or ())[:2]
