"""The change that replaces the target's program: an upgrade, or a requested rollback to a backup."""

import contextlib
import logging
from collections.abc import Callable
from pathlib import Path

from msgspec.structs import replace

from beehive.api.version import same
from beehive.errors import BeehiveError, RejectedError
from modules.upgrader.attempt.change import MANUAL_LIMIT, Change
from modules.upgrader.attempt.manual_rollback import replaced_backup
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Record
from modules.upgrader.attempt.verify import verify
from modules.upgrader.host import preflight
from modules.upgrader.host.backup import load_backup, precopy_program
from modules.upgrader.host.database import copy_database
from modules.upgrader.host.files import digest_of
from modules.upgrader.host.keadm import is_upstream_keadm, update_keadm
from modules.upgrader.host.probes import CONNECTED
from modules.upgrader.host.rollback_points import note_health
from modules.upgrader.host.units import is_current
from modules.upgrader.staging import further_images
from modules.upgrader.staging.stager import load_extracted
from modules.upgrader.versions.fallback import backup_to_restore, fall_back, is_pointless
from modules.upgrader.versions.planning import repair_command
from modules.upgrader.versions.providers import check_provider, is_builtin, kill_provider, replace_program
from modules.upgrader.versions.restore import adopt_database_copy, prune_database_copies, restore
from modules.upgrader.versions.snapshot import take_snapshot

_log = logging.getLogger("beehive.tool")


class ProgramChange(Change):
    """Replaces the program. Its rollback restores the program, the configuration, the database and the unit."""

    def observe(self) -> tuple[bool, bool]:
        digest = self.host.program.digest()
        return bool(digest) and digest == self.plan.old_digest, bool(digest) and digest == self.plan.new_digest

    def interrupt(self) -> str:
        return kill_provider(self.host, self.plan)

    def applies_while_running(self) -> bool:
        """That needs a target without a database, whose process keeps its own file when another is renamed over it."""
        target = self.host.config.target
        is_plain = target.format == "elf" and not (target.database or target.link or target.runs_from)
        return is_plain and is_builtin(self.plan)

    def applies_at_boot(self) -> bool:
        """An external provider may need other services, so the old binary boots."""
        return is_builtin(self.plan)

    # ---- Forward ----------------------------------------------------------------------------------------------------

    def prepare(self) -> None:
        if self.plan.event == "Rollback":
            self._prepare_rollback()
        else:
            self._prepare_upgrade()

    def _prepare_upgrade(self) -> None:
        plan, key = self.plan, self.attempt.key
        preflight.check_service(self.host)
        if self.host.current_digest() != plan.old_digest or not same(self.host.current().version, plan.from_version):
            raise RejectedError(f"{self.layout.executable} changed after the upgrade was requested")
        preflight.check_replaceable(self.host)
        self.check()
        check_provider(self.host, plan.tool, plan.to_version)
        further_images.install(self.host, plan.to_version, plan.timeout or MANUAL_LIMIT)
        if not (plan.job and self._is_saved()):
            self.host.back_up(plan.from_version, attempt=key if plan.job else "")
        if is_builtin(plan):
            self.prepare_program(self.layout.artefact(plan.to_version), plan.to_version, like_installed=True)

    def prepare_program(self, source: Path, version: str, *, like_installed: bool) -> None:
        """Copy the program next to its place."""
        self.host.program.prepare(source, version, like_installed=like_installed)

    def _prepare_rollback(self) -> None:
        plan, program = self.plan, self.host.program
        backup = load_backup(self.layout, plan.backup)
        preflight.check_rollback(self.host, backup.executable.sha256)
        if program.digest() != backup.executable.sha256:
            source = self.layout.backup(plan.backup) / backup.executable.name
            self.prepare_program(source, plan.backup, like_installed=False)
        if same(self.host.installed_or_none(), plan.from_version):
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

    def before_stop(self) -> None:
        plan = self.plan
        if plan.event == "Rollback":
            return
        if self.record.was_healthy:  # It may still have been starting when it was backed up.
            note_health(self.files, self.layout, self.layout.backup(plan.from_version), healthy=True)
        self.record = replace(self.record, snapshot=take_snapshot(self.host, plan.timeout or MANUAL_LIMIT))

    def save(self) -> None:
        database, saved = self.layout.database, self.layout.saved_database(self.attempt.key)
        if database is None or not database.is_file():
            self.files.discard(saved)
            self.record = replace(self.record, saved_database="")
        else:
            copy_database(self.files, database, saved)
            self.record = replace(self.record, saved_database=digest_of(saved))
        # Other providers may start the service themselves.
        self.record = replace(self.record, data_untouched=is_builtin(self.plan))

    def check(self) -> None:
        plan, program = self.plan, self.host.program
        if not plan.new_digest:  # The provider obtains the binary itself.
            return
        artefact = self.layout.artefact(plan.to_version)
        if (program.prepared(artefact) or program.digest_of(artefact)) != plan.new_digest:
            raise RejectedError(f"{artefact} is not the program that was checked; start the upgrade again")

    def apply(self) -> None:
        self.record = replace(self.record, plan=replace_program(self.host, self.plan))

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

    # ---- Back -------------------------------------------------------------------------------------------------------

    def keep(self) -> None:
        """A damaged version is skipped; any other failure cancels the rollback."""
        try:
            path = replaced_backup(self.layout, self.plan)
            self.host.back_up(self.plan.from_version, replaced=True, path=path, healthy=self.record.was_healthy)
        except RejectedError as error:
            _log.warning("the replaced version was not backed up: %s", error)
            self.record = replace(self.record, kept=False)
        else:
            self.record = replace(self.record, kept=True)

    def restore(self) -> None:
        self.restore_backup(with_program=True)

    def restore_backup(self, *, with_program: bool) -> None:
        """Restore the backup, with the attempt's newer copy of the database."""
        key = self.attempt.key
        name, saved = backup_to_restore(self.layout, self.record).name, self.layout.saved_database(key)
        self.record = replace(self.record, restored=tuple(dict.fromkeys((*self.record.restored, name))))
        if self.record.fallback and self.layout.database and self.layout.database.is_file() and not saved.exists():
            with contextlib.suppress(BeehiveError, OSError):  # Older data are about to replace these.
                copy_database(self.files, self.layout.database, saved)
        self.record = adopt_database_copy(self.files, self.layout, key, self.record)
        self.making_space(lambda: restore(self.host, self.record, saved, with_program=with_program))

    def verify_old(self, on_active: Callable[[], None]) -> None:
        plan, probes = self.plan, self.record.probes
        if plan.event == "Upgrade" or plan.reverting:  # The agent that ran before is right even if the cloud is down.
            probes = tuple(probe for probe in probes if probe.kind != CONNECTED)
        verify(self.host, plan.backup, probes, on_active)
        self._note_restored()

    def _note_restored(self) -> None:
        """Record that the restored backup is healthy, and that those which failed on the same host before are not."""
        record = self.record
        if not record.restored or record.rollback_error:
            return
        current = backup_to_restore(self.layout, record)
        for name in record.restored if record.fallback else ():
            if name != current.name:
                note_health(self.files, self.layout, self.layout.backups / name, healthy=False)
        if self.host.is_healthy():
            note_health(self.files, self.layout, current, healthy=True)

    def fall_back(self, following: Phase, problem: str) -> Record | None:
        record = self.record
        if following is Phase.UNDO_RESTORE and not record.fallback and is_pointless(self.layout, record):
            return fall_back(self.host, record, f"{record.plan.backup} was never seen healthy")
        if following is not Phase.ROLLBACK_FAILED or not record.restored or self.host.is_healthy(record.probes):
            return None  # A version that only cannot reach the cloud is not replaced by an older one.
        return fall_back(self.host, record, record.rollback_error or problem)

    def repair_command(self) -> str:
        return repair_command(self.host, self.plan.backup)

    def make_space(self) -> bool:
        staged = self.layout.upgrade(self.plan.to_version)
        if not staged.exists():
            return False
        _log.warning("the disk is full; deleting %s", staged)
        self.files.remove_tree(staged)
        return True

    # ---- End --------------------------------------------------------------------------------------------------------

    def release(self) -> None:
        self.host.program.release()

    def clean_up(self, *, restored: bool) -> None:
        prune_database_copies(self.files, self.layout, self.attempt.key, self.record, restored=restored)
