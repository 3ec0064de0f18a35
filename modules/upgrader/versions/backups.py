"""Backs up, verifies and restores the version that an attempt replaces, whatever installs the new one."""

import contextlib
from collections.abc import Callable

from msgspec.structs import replace

from beehive.api.version import is_version, same
from beehive.errors import BeehiveError, RejectedError
from modules.upgrader.attempt.change import MANUAL_LIMIT, ExtraSteps, Point
from modules.upgrader.attempt.executor import Attempt, Part
from modules.upgrader.attempt.manual_rollback import replaced_backup
from modules.upgrader.attempt.phases import Observed, Phase
from modules.upgrader.attempt.record import Record
from modules.upgrader.attempt.verify import verify
from modules.upgrader.host import preflight
from modules.upgrader.host.backup import SavedFile, load_backup, precopy_program
from modules.upgrader.host.database import copy_database
from modules.upgrader.host.files import digest_of
from modules.upgrader.host.keadm import is_upstream_keadm, update_keadm
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.probes import CONNECTED
from modules.upgrader.host.rollback_points import note_health
from modules.upgrader.host.units import is_current
from modules.upgrader.staging import further_images
from modules.upgrader.staging.stager import load_extracted
from modules.upgrader.versions.planning import repair_command
from modules.upgrader.versions.report_file import write_expected_report
from modules.upgrader.versions.restore import (
    adopt_database_copy,
    backup_to_restore,
    fall_back,
    is_pointless,
    prune_database_copies,
    restore,
)
from modules.upgrader.versions.section import VersionSection
from modules.upgrader.versions.snapshot import take_snapshot


class Backups(Part):
    """The backups of one attempt: the program, the configuration, the database and the unit."""

    def __init__(self, attempt: Attempt) -> None:
        super().__init__(attempt)
        if is_version(self.plan.to_version):
            attempt.expendable = self.layout.upgrade(self.plan.to_version)
        self.extra_steps: ExtraSteps = [
            (Point.BEFORE_STOP, self._take_snapshot),
            (Point.STOPPED, self._copy_database),
            (Point.BEFORE_START, self._write_expected_report),
            (Point.BEFORE_REQUESTED_RESTORE, self._back_up_replaced),
            (Point.BEFORE_END, self.host.program.release),
            (Point.ENDED, self._prune_database_copies),
        ]

    def observe(self) -> Observed:
        """Compare the installed program with the plan's old and new one."""
        digest, plan = self.host.program.digest(), self.plan
        return Observed(old=bool(digest) and digest == plan.old_digest, new=bool(digest) and digest == plan.new_digest)

    def check_upgrade(self) -> None:
        """Require that the program is still the one that the plan replaces, and that it can be replaced."""
        plan = self.plan
        preflight.check_service(self.host)
        if self.host.current_digest() != plan.old_digest or not same(self.host.current().version, plan.from_version):
            raise RejectedError(f"{self.layout.executable} changed after the upgrade was requested")
        preflight.check_replaceable(self.host)

    def prepare_upgrade(self) -> None:
        """Provide the images that the new version needs, and back up the old one."""
        plan, key = self.plan, self.attempt.key
        further_images.install(self.host, plan.to_version, plan.timeout or MANUAL_LIMIT)
        if not (plan.job and self._is_saved()):
            self.host.back_up(plan.from_version, attempt=key if plan.job else "")

    def check_rollback(self) -> SavedFile:
        """Require that the backup of a requested rollback can be restored, and return its program."""
        program = load_backup(self.layout, self.plan.backup).executable
        preflight.check_rollback(self.host, program.sha256)
        return program

    def prepare_rollback(self) -> None:
        """Begin the backup of the version that a requested rollback replaces."""
        if same(self.host.installed_or_none(), self.plan.from_version):
            precopy_program(self.files, self.layout)
        else:  # The installed binary is broken and cannot be a fallback.
            self.record = replace(self.record, kept=False)

    def _is_saved(self) -> bool:
        """Return whether the job's BackUp step saved the current files. Any other backup may hold stale data."""
        try:
            backup = load_backup(self.layout, self.plan.from_version)
        except RejectedError:
            return False
        unit = self.host.services.unit(self.host.service)
        return backup.executable.sha256 == self.plan.old_digest and is_current(self.layout, backup, unit.files)

    def _take_snapshot(self) -> None:
        plan = self.plan
        if plan.event == "Rollback":
            return
        if self.record.was_healthy:  # It may still have been starting when it was backed up.
            note_health(self.files, self.layout, self.layout.backup(plan.from_version), healthy=True)
        self.record = self.record.with_section(
            VersionSection, snapshot=take_snapshot(self.host, plan.timeout or MANUAL_LIMIT)
        )

    def _copy_database(self) -> None:
        database, saved = self.layout.database, self.layout.saved_database(self.attempt.key)
        if database is None or not database.is_file():
            self.files.discard(saved)
            self.record = self.record.with_section(VersionSection, saved_database="")
        else:
            copy_database(self.files, database, saved)
            self.record = self.record.with_section(VersionSection, saved_database=digest_of(saved))

    def _write_expected_report(self) -> None:
        record = write_expected_report(self.files, self.layout, self.record)
        if record != self.record:
            self.record = record
            self.attempt.save()

    def _back_up_replaced(self) -> None:
        """A damaged version is skipped; any other failure cancels the rollback."""
        try:
            path = replaced_backup(self.layout, self.plan)
            self.host.back_up(self.plan.from_version, replaced=True, path=path, healthy=self.record.was_healthy)
        except RejectedError as error:
            keadm_log.warning("the replaced version was not backed up: %s", error)
            self.record = replace(self.record, kept=False)
        else:
            self.record = replace(self.record, kept=True)

    def restore(self, *, with_program: bool) -> None:
        """Restore the backup, with the attempt's newer copy of the database."""
        key = self.attempt.key
        name, saved = backup_to_restore(self.layout, self.record).name, self.layout.saved_database(key)
        self.record = self.record.with_section(
            VersionSection, restored=tuple(dict.fromkeys((*self.record.section(VersionSection).restored, name)))
        )
        if self.record.fallback and self.layout.database and self.layout.database.is_file() and not saved.exists():
            with contextlib.suppress(BeehiveError, OSError):  # Older data are about to replace these.
                copy_database(self.files, self.layout.database, saved)
        self.record = adopt_database_copy(self.files, self.layout, key, self.record)
        self.attempt.write_making_space(lambda: restore(self.host, self.record, saved, with_program=with_program))

    def fall_back(self, following: Phase, problem: str) -> Record | None:
        """Return the record changed to restore an older backup, if the rollback is of no use."""
        record, restored = self.record, self.record.section(VersionSection).restored
        if following is Phase.UNDO_RESTORE and not record.fallback and is_pointless(self.layout, record):
            return fall_back(self.host, record, f"{record.plan.backup} was never seen healthy")
        if following is not Phase.ROLLBACK_FAILED or not restored or self.host.is_healthy(record.probes):
            return None  # A version that only cannot reach the cloud is not replaced by an older one.
        return fall_back(self.host, record, record.rollback_error or problem)

    def _prune_database_copies(self) -> None:
        prune_database_copies(self.files, self.layout, self.attempt.key, self.record, restored=self.attempt.is_restored)


class VersionVerifier(Part):
    """Requires that the service runs the plan's version and passes its probes."""

    def verify_new(self, on_active: Callable[[], None]) -> None:
        verify(self.host, self.plan.to_version, self.record.probes, on_active)
        self._update_keadm()

    def _update_keadm(self) -> None:
        """Update KubeEdge's keadm at the end of the VERIFY phase, where it adds no downtime.

        It has no phase of its own because an older release could not read such a record. After a power loss the attempt
        either verifies again or restores the backup.
        """
        plan = self.plan
        follows = self.layout.is_kubeedge and is_upstream_keadm(self.layout.keadm)
        extracted = load_extracted(self.layout, plan.to_version) if follows else None
        if extracted and extracted.keadm and extracted.program == plan.new_digest:
            update_keadm(self.host, plan.to_version, extracted.keadm, load_backup(self.layout, plan.backup))

    def verify_old(self, on_active: Callable[[], None]) -> None:
        plan, probes = self.plan, self.record.probes
        if plan.event == "Upgrade" or plan.reverting:  # The agent that ran before is right even if the cloud is down.
            probes = tuple(probe for probe in probes if probe.kind != CONNECTED)
        verify(self.host, plan.backup, probes, on_active)
        self._note_restored()

    def _note_restored(self) -> None:
        """Record that the restored backup is healthy, and that those which failed on the same host before are not."""
        record = self.record
        if not record.section(VersionSection).restored or record.rollback_error:
            return
        current = backup_to_restore(self.layout, record)
        for name in record.section(VersionSection).restored if record.fallback else ():
            if name != current.name:
                note_health(self.files, self.layout, self.layout.backups / name, healthy=False)
        if self.host.is_healthy():
            note_health(self.files, self.layout, current, healthy=True)

    def repair_command(self) -> str:
        return repair_command(self.host, self.plan.backup)
