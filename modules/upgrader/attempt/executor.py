"""Executes the phases of one attempt, persisting each transition before the next phase starts.

What the phases do, and which one follows which, is the `Workflow` that the attempt's kind supplies.
"""

import contextlib
import logging
import time
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import Protocol, runtime_checkable

from msgspec.structs import replace

from beehive.api.objects.remarks.codes import Remark, RemarkCode
from beehive.errors import BeehiveError
from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.phases import MAX_INTERRUPTIONS, TERMINAL, UNDO, Phase
from modules.upgrader.attempt.record import Plan, Record, assign_number, save_record
from modules.upgrader.attempt.state_machine import give_up
from modules.upgrader.host.files import is_full
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.redaction import describe_error, sanitised

_SAVE_TRIES = 20
_SAVE_RETRY_DELAY = 0.25


class Attempt:
    """What a workflow and its parts see of the executor. What they put into `record` is persisted when a phase ends."""

    def __init__(self, host: Host, key: str, record: Record) -> None:
        self.host = host
        self.key = key
        self.record = record
        self.expendable: Path | None = None
        """A directory that a rollback does not need, and deletes from a full disk."""
        self.is_restored = False
        """Whether a failed rollback has restored everything, and only the service does not start."""

    def save(self) -> None:
        """Persist the record. This must happen before a phase starts."""
        host = self.host
        record = self.record
        if record.phase in (Phase.START, Phase.VERIFY):  # From here on, the new version may write to the data.
            record = replace(record, data_untouched=False)
        if record.phase in UNDO | TERMINAL:
            self.write_making_space(lambda: save_record(host.files, host.layout, self.key, record))
        else:
            save_record(host.files, host.layout, self.key, record)
        self.record = record

    def save_if_possible(self) -> None:
        """Persist the record, but continue if the disk is full."""
        with contextlib.suppress(OSError):
            self.save()

    def write_making_space(self, write: Callable[[], object]) -> None:
        """Call `write`. If the disk is full, delete what is expendable and try again."""
        try:
            write()
        except OSError as error:
            if not is_full(error) or self.expendable is None or not self.expendable.exists():
                raise
            keadm_log.warning("the disk is full; deleting %s", self.expendable)
            self.host.files.remove_tree(self.expendable)
            write()


class Part:
    """A part of an attempt, such as its workflow or its change. This class only shortens the access to the attempt."""

    def __init__(self, attempt: Attempt) -> None:
        self.attempt = attempt
        self.host = attempt.host
        self.layout = attempt.host.layout
        self.files = attempt.host.files

    @property
    def record(self) -> Record:
        """The attempt's record."""
        return self.attempt.record

    @record.setter
    def record(self, record: Record) -> None:
        self.attempt.record = record

    @property
    def plan(self) -> Plan:
        """The attempt's plan."""
        return self.attempt.record.plan

    def remark(self, code: RemarkCode, items: Sequence[str], version: str = "") -> None:
        """Log a remark with all its items and record it, unless there are no items."""
        if items:
            self.add_remarks(code.of(items, version))

    def add_remarks(self, *remarks: Remark, replacing: Collection[str] = ()) -> None:
        """Log the remarks with all their items, and record them as `Record.with_remarks` does."""
        for remark in remarks:
            keadm_log.log(logging.WARNING if remark.warns else logging.INFO, "%s", remark.text())
        self.record = self.record.with_remarks(*remarks, replacing=replacing)


class Workflow(Protocol):
    """The phases of an attempt and their order. It chooses the next one by setting the record's `phase`."""

    phases: dict[Phase, Callable[[], None]]
    """What each phase does. It may run again after a power cut, and fails by raising BeehiveError or OSError."""

    def resume(self, *, undo: bool) -> None:
        """Choose the phase at which this run of keadm begins, from the record and the state of the host."""

    def advance(self, error: Exception | None) -> None:
        """Choose what follows the phase that has just succeeded or failed. Raises DeferredError."""

    def handle_unwritable(self, error: OSError) -> None:
        """Choose another phase if need be, because the record of this one, or its result, cannot be written."""

    def conclude(self) -> AttemptResult:
        """Return the result of the terminal phase."""


@runtime_checkable
class ChangesDisk(Protocol):
    """The further ability of a workflow that changes the disk, and so has work at boot and after its result."""

    def can_run_at_boot(self) -> bool:
        """Return whether the record's phase can run early in the boot, before any service."""

    def before_start(self) -> None:
        """Prepare for the start of the service, which comes next."""

    def clean_up(self) -> None:
        """Delete what the result has made unnecessary."""


class Executor(Attempt):
    """One keadm run for one attempt. The caller must hold the host lock."""

    def __init__(
        self,
        host: Host,
        key: str,
        record: Record,
        workflow: Callable[[Attempt], Workflow],
        now: Callable[[], float] = time.time,
    ) -> None:
        super().__init__(host, key, record)
        self.workflow = workflow(self)
        self._now = now

    def run(self, *, undo: bool = False) -> AttemptResult:
        """Finish or roll back the attempt.

        Raises DeferredError, and OSError if a record that the attempt cannot do without cannot be written.
        """
        if self.record.result is None:
            self._resume(undo)
        while self.record.result is None:
            if self.record.phase in TERMINAL:
                self._end()
            else:
                self._advance()
        if isinstance(self.workflow, ChangesDisk):
            self.workflow.clean_up()
        return self.record.result

    def run_at_boot(self) -> None:
        """Count the boot and run the on-disk phases until the service can safely start. Raises OSError."""
        if not isinstance(self.workflow, ChangesDisk):
            return
        boots = self.record.boots + 1
        undo = boots >= MAX_INTERRUPTIONS
        if undo:
            reason = f"this host booted {boots} times without a result, last in {self.record.phase.value}"
            self.record = give_up(self.record, reason)
        # Offset the increment in `_resume`, because a boot does not count as a keadm start.
        self.record = replace(self.record, boots=boots, starts=self.record.starts - 1)
        self.host.program.sweep()
        self._resume(undo)
        while self.workflow.can_run_at_boot():
            self._advance()
        self.workflow.before_start()  # systemd starts the service next, as part of the boot.

    def _resume(self, undo: bool) -> None:
        """Count this start of keadm, let the workflow choose the phase to begin with, and persist the record."""
        self.record = replace(self.record, starts=self.record.starts + 1)
        self.workflow.resume(undo=undo)
        record = assign_number(self.host.layout, self.record)
        self.record = replace(record, began=record.began or self._now())

        # A record that already has a start time is that of a resumed attempt. A new one must not begin without a
        # record.
        if record.began:  # The service may be stopped, so continue even if the disk is full.
            self.save_if_possible()
        else:
            self.save()

    def _advance(self) -> None:
        """Run the record's phase, and persist the one that follows."""
        failure = self._perform(self.record.phase)
        self.workflow.advance(failure)
        try:
            if self.record.phase not in TERMINAL:
                self.save()
        except OSError as error:
            self.workflow.handle_unwritable(error)

    def _perform(self, phase: Phase) -> Exception | None:
        """Run one phase and return its error, if it fails."""
        keadm_log.info("phase %s started", phase.value)
        try:
            self.workflow.phases[phase]()
        except (BeehiveError, OSError) as error:
            failure = error
        except Exception as error:  # A bug in keadm must not leave the host between two versions.
            keadm_log.exception("internal error in phase %s", phase.value)
            failure = BeehiveError(f"internal error of keadm in {phase.value}: {type(error).__name__}: {error}")
        else:
            return None
        keadm_log.warning("%s failed: %s", phase.value, sanitised(describe_error(failure)))
        return failure

    def _end(self) -> None:
        """Record the result."""
        result = self.workflow.conclude()
        self.record = replace(self.record, result=result, log=(), hook_log=(), ended=self._now())
        for tries_left in reversed(range(_SAVE_TRIES)):
            try:
                self.save()
                break
            except OSError as error:
                keadm_log.warning("the result cannot be written: %s", error)
                if tries_left:
                    time.sleep(_SAVE_RETRY_DELAY)
                else:
                    self.workflow.handle_unwritable(error)
