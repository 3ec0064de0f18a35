"""The host's state machine: the pure function that takes an attempt's record to its next state by `transitions.py`."""

from collections.abc import Callable, Mapping
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from modules.upgrader.attempt.manual_rollback import begin_revert, can_revert
from modules.upgrader.attempt.operation import Operation
from modules.upgrader.attempt.phases import MAX_INTERRUPTIONS, UNDO, Phase
from modules.upgrader.attempt.record import Record
from modules.upgrader.attempt.transitions import ROLLBACK, UPGRADE, WORK, Effect, Fact, Result, Row, Work


class Observations(Protocol):
    """What was observed on the host. Only the facts that a decision needs are read, as some are slow to find out."""

    def holds(self, fact: Fact) -> bool:
        """Return whether the fact is true."""

    def proposal(self, fact: Fact) -> Record | None:
        """Return the record that comes with the fact, or None if the fact is not true."""


class KnownFacts(Struct, frozen=True):
    """Observations that have been made in advance. A fact that is not listed is not true."""

    facts: frozenset[Fact] = frozenset()
    proposals: Mapping[Fact, Record] = {}

    def holds(self, fact: Fact) -> bool:
        return fact in self.facts or fact in self.proposals

    def proposal(self, fact: Fact) -> Record | None:
        return self.proposals.get(fact)


class NextState(Struct, frozen=True):
    """The outcome of a transition."""

    record: Record
    effect: Effect
    """The row's effect. The record already shows it, except for what only the workflow can do."""
    is_restored: bool = False
    """Whether a rollback has failed only because the service does not work, after everything was restored."""


_IN_RECORD: Mapping[Fact, Callable[[Record], bool]] = {
    Fact.TOO_MANY_STARTS: lambda record: record.starts > MAX_INTERRUPTIONS,
    Fact.RESTORE_FAILED: lambda record: bool(record.rollback_error),
    Fact.SAVE_PENDING: lambda record: record.kept is None,
    Fact.CAN_REVERT: can_revert,
    Fact.ROLLBACK_JOB: lambda record: record.plan.operation.is_rollback_job,
    Fact.FOR_RESTORE: lambda record: record.plan.operation is Operation.ROLLBACK_FOR_RESTORE,
}

_PROPOSED_BY = {
    Effect.USE_OTHER_SETTINGS: Fact.OTHER_SETTINGS,
    Effect.USE_REPLACEMENT_BACKUP: Fact.REPLACEMENT_BACKUP,
    Effect.USE_NEXT_BACKUP: Fact.NEXT_BACKUP,
}


def next_state(record: Record, result: Result, observed: Observations, problem: str | None = None) -> NextState:
    """Return the state that follows the record's phase. `problem` describes a result that is a failure."""
    row = _matching_row(record, result, observed)
    following = row.following or record.phase
    if row.effect in _PROPOSED_BY:  # The proposal has dealt with the problem.
        proposed = observed.proposal(_PROPOSED_BY[row.effect])
        assert proposed is not None
        return NextState(replace(proposed, phase=following), row.effect)
    changed = _with_effect(record, row.effect, problem or "")
    reason = changed.reason or _reason(record, result, row, problem)
    changed = replace(changed, phase=following, reason=reason)

    # An incomplete restore would have set `rollback_error`. Without one, a failure in a rollback phase means that the
    # files are back, and that only the service does not work.
    if row.following is Phase.ROLLBACK_FAILED and problem and not changed.rollback_error:
        has_restored = record.phase in UNDO
        return NextState(replace(changed, rollback_error=problem), row.effect, is_restored=has_restored)
    return NextState(changed, row.effect)


def work_in_phase(record: Record, observed: Observations) -> Work:
    """Return what the workflow is to do in the record's phase."""
    for row in WORK:
        if record.phase in row.phases and _holds(row.when, record, observed):
            return row.work
    return Work.USUAL


def give_up(record: Record, why: str) -> Record:
    """Return the record after too many tries: a requested rollback reverts if it can, and an upgrade has a reason."""
    return next_state(record, Result.GAVE_UP, KnownFacts(), why).record


def withdraw(record: Record, *facts: Fact) -> Record:
    """Return the record of an attempt whose success no longer counts, at the phase with which its rollback begins."""
    return next_state(record, Result.WITHDRAWN, KnownFacts(frozenset(facts))).record


def _matching_row(record: Record, result: Result, observed: Observations) -> Row:
    table = ROLLBACK if record.plan.is_rollback else UPGRADE
    for row in table:
        if record.phase not in row.phases or result not in row.results:
            continue
        if not all(_holds(fact, record, observed) for fact in row.when):
            continue
        if not any(_holds(fact, record, observed) for fact in row.unless):
            return row
    raise AssertionError(f"{record.plan.operation.value} has no transition from {record.phase.value}: {result.value}")


def _holds(fact: Fact, record: Record, observed: Observations) -> bool:
    return _IN_RECORD[fact](record) if fact in _IN_RECORD else observed.holds(fact)


def _with_effect(record: Record, effect: Effect, problem: str) -> Record:
    match effect:
        case Effect.REFUSE | Effect.END_UNCHANGED:
            reason = f"{problem}; nothing was changed"
            record = replace(record, ended_unchanged=True)
            return begin_revert(record, reason) if record.plan.is_rollback else replace(record, reason=reason)
        case Effect.NOTE_UNDO:
            return replace(record, reason=record.reason or "a rollback was requested")
        case Effect.NOTE_RESTORE_ERROR:
            return replace(record, rollback_error=problem)
        case Effect.WITHDRAW_RESULT:
            return replace(record, result=None, reason=problem)
        case Effect.REPEAT_BEFORE_STOP:  # The service has been started again, so a new downtime begins.
            return replace(record, stopped_at=0.0)
        case Effect.REVERT:
            return begin_revert(record, problem)
    return record


def _reason(record: Record, result: Result, row: Row, problem: str | None) -> str:
    """Return the reason that the transition gives to an attempt that has none yet. It is empty if nothing failed."""
    is_upgrade = not record.plan.is_rollback
    if result is Result.INTERRUPTED:
        return _describe_interruption(record) if is_upgrade and row.following in UNDO else ""
    if result is Result.GAVE_UP:
        return problem if problem and is_upgrade else ""
    # A problem during a rollback is not why the attempt was rolled back.
    is_cause = record.phase not in UNDO and row.following is not None
    return problem if problem and is_cause else ""


def _describe_interruption(record: Record) -> str:
    operation = "upgrade" if record.plan.changes_program else "update"
    if record.starts > 1 and record.phase not in UNDO:
        return f"the {operation} was interrupted {record.starts - 1} times, last in {record.phase.value}"
    return f"the {operation} was interrupted"
