"""The change that replaces the target's program: an upgrade, or a requested rollback to a backup."""

import contextlib

from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.upgrader.attempt.change import ExtraSteps, Point
from modules.upgrader.attempt.executor import Attempt, Part
from modules.upgrader.attempt.phases import Observed, Phase
from modules.upgrader.config import Target
from modules.upgrader.host.backups.covered import FILES, chosen_paths
from modules.upgrader.host.names import keadm_log
from modules.upgrader.kinds.program.release_files import ReleaseFiles
from modules.upgrader.presets import preset_of
from modules.upgrader.versions.backups import Backups
from modules.upgrader.versions.providers import check_provider, is_builtin, kill_provider, replace_program
from modules.upgrader.versions.restore import is_program_redirected
from modules.upgrader.versions.section import VersionSection


def _is_replaceable_while_running(target: Target) -> bool:
    """Return whether the target is a single binary without a database, whose backup is complete before it stops.

    Its process then keeps the old file when the new one is renamed over it.
    """
    is_plain = target.format == "elf" and not (target.database or target.link or target.runs_from)
    is_alone = not (target.companions or target.directory or target.also_restart)
    # The presets' programs do not write their configuration as they stop, but any program may write its `files`.
    may_write_at_stop = any(setting == FILES or not preset_of(target) for setting, _ in chosen_paths(target))
    return is_plain and is_alone and not may_write_at_stop


class ProgramChange(Part):
    """Replaces the program. Its rollback restores the program, the configuration, the database and the unit."""

    def __init__(self, attempt: Attempt) -> None:
        super().__init__(attempt)
        self.backups = Backups(attempt)
        self._release = ReleaseFiles(attempt)
        self.applies_while_running = _is_replaceable_while_running(self.host.config.target) and is_builtin(self.plan)
        self.applies_at_boot = is_builtin(self.plan)  # A provider may need other services, so the old binary boots.
        self.extra_steps: ExtraSteps = [
            (Point.STOPPED, self._note_edits),
            *self.backups.extra_steps,
            (Point.INTERRUPTED, self._kill_provider),
            (Point.STOPPED, self._note_untouched_data),
            (Point.BEFORE_APPLY, self._check_staged),
            (Point.BEFORE_STOP, self._release.catch_up),
            (Point.BEFORE_START, self._release.note_work_of_hooks),
            (Point.BEFORE_END, self._release_files),
        ]

    def observe(self) -> Observed:
        observed = self.backups.observe()
        digests = self.record.section(VersionSection).companions
        if not digests or self.record.phase is not Phase.SWAP:
            return observed
        others = self._release.observe()
        return Observed(old=observed.old and others.old, new=observed.new and others.new)

    def prepare(self) -> None:
        plan = self.plan
        program = self.host.program
        try:
            self._release.release()  # An earlier attempt may have left its renames half done.
        except OSError:
            if not plan.is_rollback:
                raise
        if plan.is_rollback:
            backup = self.backups.check_rollback()
            saved = backup.executable
            # In these cases the restore of the saved paths brings the program back, so no copy is prepared.
            returns_in_place = (self.layout.link and backup.paths) or is_program_redirected(self.layout, backup)
            if program.digest() != saved.sha256 and not returns_in_place:
                program.prepare(self.layout.backup(plan.backup) / saved.name, plan.backup, like_installed=False)
            self.backups.prepare_rollback()
        else:
            self.backups.check_upgrade()
            self._check_staged()
            check_provider(self.host, plan.tool, plan.to_version)
            if is_builtin(plan):
                self._release.check()
            self.backups.prepare_upgrade()
            if is_builtin(plan):
                program.prepare(self.layout.artefact(plan.to_version), plan.to_version, like_installed=True)
                self._release.prepare()

    def _note_edits(self) -> None:
        self.backups.saves_directory = is_builtin(self.plan) and self._release.may_have_edits

    def apply(self) -> None:
        if is_builtin(self.plan):
            self._release.make_ready()
        plan = replace_program(self.host, self.plan)
        self.record = replace(self.record, plan=plan)
        self._release.swap()

    def _release_files(self) -> None:
        try:
            self._release.release()
        except RejectedError as error:  # The result stands, and the next attempt tries again.
            keadm_log.warning("%s", error.reason)

    def restore(self) -> None:
        is_first_restore = not (self.plan.is_rollback or self.record.section(VersionSection).restored)
        with contextlib.suppress(RejectedError, OSError):  # The old version must return in any case.
            self._release.take_back(is_unused=is_first_restore and self.record.data_untouched)
        self.backups.restore(with_program=True)
        self._release.take_back(is_unused=False)  # A file of the user may have lacked its directory until now.

    def _kill_provider(self) -> None:
        if problem := kill_provider(self.host, self.plan):
            raise RejectedError(problem)

    def _note_untouched_data(self) -> None:
        """Record that the new version has not touched the data yet.

        That is known only with the built-in provider, because others may start the service themselves.
        """
        self.record = replace(self.record, data_untouched=is_builtin(self.plan))

    def _check_staged(self) -> None:
        plan = self.plan
        program = self.host.program
        if not plan.new_digest:  # The provider obtains the binary itself.
            return
        artefact = self.layout.artefact(plan.to_version)
        if (program.prepared(artefact) or program.digest_of(artefact)) != plan.new_digest:
            raise RejectedError(f"{artefact} is not the program that was checked; start the upgrade again")
