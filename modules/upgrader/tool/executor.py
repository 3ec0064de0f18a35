"""Executes the phases of one attempt, persisting each transition before the next phase starts."""

import contextlib
import logging
import time
from collections.abc import Callable

from msgspec.structs import replace

from beehive.api.version import same
from beehive.errors import BeehiveError, RejectedError, UnavailableError
from beehive.messages.host import AttemptResult
from modules.upgrader.host.backup import load_backup, save_program_ahead
from modules.upgrader.host.database import copy_database
from modules.upgrader.host.files import digest_of
from modules.upgrader.host.host import Host
from modules.upgrader.host.keadm import is_kubeedges, update_keadm
from modules.upgrader.host.process import boot_id, uptime
from modules.upgrader.host.service import Status
from modules.upgrader.host.units import is_current
from modules.upgrader.redaction import of_error
from modules.upgrader.redaction import reason as sentence
from modules.upgrader.staging import load_extracted
from modules.upgrader.tool.announcing import announced
from modules.upgrader.tool.copies import clean_up, take_over
from modules.upgrader.tool.manual_rollback import kept_in, on_the_way
from modules.upgrader.tool.phases import ENDS, UNDO, Found, Phase, Standing, after, resume, way_back
from modules.upgrader.tool.plan import how_to_mend, how_to_start
from modules.upgrader.tool.providers import end_provider, is_ours, replace_program
from modules.upgrader.tool.record import Record, numbered, save_record
from modules.upgrader.tool.restore import restore
from modules.upgrader.tool.result import verdict_of, why_undone
from modules.upgrader.tool.verify import verify

_log = logging.getLogger("beehive.tool")
_SAVE_TRIES = 20
_SAVE_PAUSE = 0.25


class UpgradeExecutor:
    """One keadm run for one attempt. The caller must hold the host lock."""

    def __init__(self, host: Host, key: str, record: Record, now: Callable[[], float] = time.time) -> None:
        self.host = host
        self.layout = host.layout
        self.files = host.files
        self.program = host.program
        self.key = key
        self.record = record
        self.now = now
        self._is_back = False  # True if everything was restored but the service does not start.
        self._phases: dict[Phase, Callable[[], None]] = {
            Phase.PREPARE: self._prepare,
            Phase.STOP: self._stop,
            Phase.SAVE: self._save_database,
            Phase.SWAP: self._swap,
            Phase.START: self._start,
            Phase.VERIFY: self._verify_new,
            Phase.UNDO_STOP: self._stop,
            Phase.UNDO_KEEP: self._keep_replaced,
            Phase.UNDO_RESTORE: self._restore,
            Phase.UNDO_START: self._start,
            Phase.UNDO_VERIFY: self._verify_old,
        }

    def run(self, *, undo: bool = False) -> AttemptResult:
        """Finish or roll back the attempt. Raises OSError only if its very first record cannot be written."""
        if self.record.verdict:
            return self._clean_up(self.record.verdict)
        self._take_up(undo)
        while self.record.phase not in ENDS:
            phase = self.record.phase
            problem = self._perform(phase)
            self._go_on(phase, problem)
        return self._end()

    # ---- Phase transitions ------------------------------------------------------------------------------------------

    def save(self) -> None:
        """Persist the record. This must happen before a phase starts."""
        record = self.record
        if record.phase in (Phase.START, Phase.VERIFY):
            record = replace(record, at_rest=False)
        save_record(self.files, self.layout, self.key, record)
        self.record = record

    def _take_up(self, undo: bool) -> None:
        if self.record.phase is Phase.SWAP and (stuck := end_provider(self.host, self.record.order)):
            undo, self.record = True, replace(self.record, reason=self.record.reason or stuck)
        found = self._look()
        starts = self.record.starts + 1
        asked = self.record.order.event == "Rollback"
        standing = Standing(self.record.phase, starts, bool(self.record.undo_problem), asked)
        phase, reason = resume(standing, found), self.record.reason
        if undo and not asked and phase not in UNDO:  # `undo` adds nothing to a requested rollback.
            phase, reason = way_back(standing, found), reason or "a rollback was asked for"
        if phase in UNDO and not reason:
            reason = why_undone(self.record, starts)
        record = numbered(self.layout, self.record)
        began = record.began or self.now()
        self.record = replace(record, phase=phase, starts=starts, reason=reason, began=began)
        if record.began:  # The service may be stopped, so continue even if the disk is full.
            self._save_if_possible()
        else:
            self.save()

    def _look(self) -> Found:
        digest, order = self.program.digest(), self.record.order
        try:
            status = self.host.services.status(self.host.service)
        except UnavailableError:
            status = Status()
        started = bool(status.run) and self.record.last_run not in (None, status.run)
        ended = not status.active and (status.exit_code is not None or status.signal > 0 or started)
        old, new = (bool(digest) and digest == one for one in (order.old_digest, order.new_digest))
        return Found(old=old, new=new, ended=ended, started=started)

    def _perform(self, phase: Phase) -> str:
        """Run one phase and return its error message, or an empty string on success."""
        _log.info("%s begins", phase.value)
        try:
            self._phases[phase]()
        except (BeehiveError, OSError) as error:
            problem = of_error(error)
        except Exception as error:  # A bug in keadm must not leave the host between two versions.
            _log.exception("a fault in %s", phase.value)
            problem = f"a fault of the tool in {phase.value}: {type(error).__name__}: {error}"
        else:
            return ""
        problem = sentence(problem)
        _log.warning("%s failed: %s", phase.value, problem)
        return problem

    def _go_on(self, phase: Phase, problem: str) -> None:
        if phase is Phase.UNDO_RESTORE and problem:
            self.record = replace(self.record, undo_problem=problem)
        following = after(phase, ok=not problem, undo_failed=bool(self.record.undo_problem))
        if self.record.order.event == "Rollback":
            self.record, following = on_the_way(self.record, phase, following, problem)
        self._enter(phase, following, problem)
        try:
            if following not in ENDS:
                self.save()
        except OSError as error:
            if following not in UNDO:
                self._enter(
                    following, after(following, ok=False), f"the tool's record cannot be written: {error.strerror}"
                )
            self._save_if_possible()

    def _enter(self, phase: Phase, following: Phase, problem: str) -> None:
        record = self.record
        reason = problem if problem and phase not in UNDO and not record.reason else record.reason
        undo = record.undo_problem
        if following is Phase.ROLLBACK_FAILED and problem and not undo:
            undo, self._is_back = problem, phase is not Phase.PREPARE
        self.record = replace(record, phase=following, reason=reason, undo_problem=undo)

    def _save_if_possible(self) -> None:
        with contextlib.suppress(OSError):
            self.save()

    def _end(self) -> AttemptResult:
        mend = ""
        if self.record.phase is Phase.ROLLBACK_FAILED:
            mend = how_to_start(self.host) if self._is_back else how_to_mend(self.host, self.record.order.backup)
        verdict = verdict_of(self.record, self.host.installed_or_none(), self.host.running_or_none(), mend)
        self.record = replace(self.record, verdict=verdict, ended=self.now())
        for last in range(_SAVE_TRIES, 0, -1):
            try:
                self.save()
                break
            except OSError as error:
                _log.warning("the verdict cannot be written: %s", error)
                if last > 1:
                    time.sleep(_SAVE_PAUSE)
        return self._clean_up(verdict)

    def _clean_up(self, verdict: AttemptResult) -> AttemptResult:
        clean_up(self.files, self.layout, self.key, self.record, given_back=self._is_back)
        return verdict

    # ---- Upgrade phases ---------------------------------------------------------------------------------------------

    def _prepare(self) -> None:
        order = self.record.order
        if order.event == "Rollback":
            backup = load_backup(self.layout, order.backup)
            self.program.bring(self.layout.backup(order.backup) / backup.executable.name, order.backup)
            if not same(self.host.installed_or_none(), order.from_version):
                # The installed binary is broken and cannot be a fallback.
                self.record = replace(self.record, kept=False)
            else:
                save_program_ahead(self.files, self.layout)
            return
        if self.program.digest() != order.old_digest:
            raise RejectedError(f"{self.layout.executable} changed since the upgrade was asked for")
        self._check_artefact()
        if not (order.job and self._is_saved()):
            self.host.back_up(order.from_version)
        if is_ours(order):
            self.program.bring(self.layout.artefact(order.to_version), order.to_version)

    def _is_saved(self) -> bool:
        """Return whether the job's BackUp step saved the current files. Any other backup may hold stale data."""
        try:
            backup = load_backup(self.layout, self.record.order.from_version)
        except RejectedError:
            return False
        unit = self.host.services.unit(self.host.service)
        return backup.executable.sha256 == self.record.order.old_digest and is_current(self.layout, backup, unit.files)

    def _check_artefact(self) -> None:
        order = self.record.order
        if not order.new_digest:  # The provider obtains the binary itself.
            return
        artefact = self.layout.artefact(order.to_version)
        if self.program.digest_of(artefact) != order.new_digest:
            raise RejectedError(f"{artefact} is not the program that was checked; start the upgrade anew")

    def _stop(self) -> None:
        if not self.record.stopped_at:
            self.record = replace(self.record, stopped_at=uptime(), stopped_boot=boot_id())
        before = self.record.last_run
        self._stand_still()
        if self.record.last_run not in ("", before):  # The service was started since, possibly as the new version.
            self.record = replace(self.record, at_rest=False)

    def _stand_still(self) -> None:
        """Stop the service and record its last run, so that any later start can be detected."""
        services, service = self.host.services, self.host.service
        services.stop(service)
        self.record = replace(self.record, last_run=services.status(service).run)

    def _save_database(self) -> None:
        database, saved = self.layout.database, self.layout.saved_database(self.key)
        if database is None or not database.is_file():
            self.files.discard(saved)
            self.record = replace(self.record, saved_database="")
        else:
            copy_database(self.files, database, saved)
            self.record = replace(self.record, saved_database=digest_of(saved))
        # Other providers may start the service themselves.
        self.record = replace(self.record, at_rest=is_ours(self.record.order))

    def _swap(self) -> None:
        self._check_artefact()
        status = self.host.services.status(self.host.service)
        if status.active or status.run != self.record.last_run:  # The old version was started again in the meantime.
            self._stand_still()
            self.save()
        self.record = replace(self.record, order=replace_program(self.host, self.record.order))

    def announce(self) -> None:
        """Write the report file for the expected outcome of the next start. Write errors are ignored."""
        with contextlib.suppress(OSError):
            record = announced(self.files, self.layout, self.record)
            if record != self.record:
                self.record = record
                self.save()

    def _start(self) -> None:
        self.announce()
        services, service = self.host.services, self.host.service
        status = services.status(service)
        if status.active and not self.host.runs_installed(status):
            self._stand_still()
            self.save()
        services.start(service)

    def _verify_new(self) -> None:
        if not self.record.down:
            self._note_downtime()
        verify(self.host, self.record.order.to_version)
        self._update_keadm()

    def _update_keadm(self) -> None:
        """Update KubeEdge's keadm at the end of the VERIFY phase, where it adds no downtime.

        It has no phase of its own because an older release could not read such a record. After a power loss the attempt
        either verifies again or restores the backup.
        """
        order = self.record.order
        extracted = load_extracted(self.layout, order.to_version) if is_kubeedges(self.layout.keadm) else None
        if extracted and extracted.keadm and extracted.program == order.new_digest:
            update_keadm(self.host, order.to_version, extracted.keadm, load_backup(self.layout, order.backup))

    def _note_downtime(self) -> None:
        if self.record.stopped_at:
            since = self.record.stopped_at if self.record.stopped_boot == boot_id() else 0.0
            self.record = replace(self.record, down=max(0.0, uptime() - since))

    # ---- Rollback phases --------------------------------------------------------------------------------------------

    def _keep_replaced(self) -> None:
        """Back up the version being replaced. A damaged one is skipped; any other failure cancels the rollback."""
        try:
            place = kept_in(self.layout, self.record.order)
            self.host.back_up(self.record.order.from_version, replaced=True, place=place)
        except RejectedError as error:
            _log.warning("what is replaced is not saved: %s", error)
            self.record = replace(self.record, kept=False)
        else:
            self.record = replace(self.record, kept=True)

    def _restore(self) -> None:
        self.record = take_over(self.files, self.layout, self.key, self.record)
        restore(self.host, self.record, self.layout.saved_database(self.key))

    def _verify_old(self) -> None:
        self._note_downtime()
        verify(self.host, self.record.order.backup)
