"""Pure logic for a requested rollback, which saves the version it replaces and reverts to it if the rollback fails."""

from pathlib import Path

from msgspec.structs import replace

from beehive.api.version import same
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Plan, Record
from modules.upgrader.host.layout import Layout


def rollback_transition(record: Record, phase: Phase, following: Phase, problem: str) -> tuple[Record, Phase]:
    """Return the updated record and next phase. `following` is what would come next in a failed upgrade."""
    if phase is Phase.PREPARE:
        return record, Phase.ROLLBACK_FAILED if problem else Phase.UNDO_STOP
    if phase is Phase.UNDO_STOP and record.kept is None:
        return record, Phase.UNDO_KEEP
    if problem and phase is Phase.UNDO_KEEP:  # Nothing has been changed yet.
        return begin_revert(record, problem), Phase.UNDO_START
    if problem and phase is not Phase.UNDO_STOP and can_revert(record):
        return begin_revert(record, problem), Phase.UNDO_STOP
    return record, following


def can_revert(record: Record) -> bool:
    """Return whether a requested rollback has saved the version it replaces and has not yet begun to revert."""
    return bool(record.kept) and not is_reverted(record.plan)


def give_up(record: Record, why: str) -> Record:
    """Update the record after too many tries: revert a requested rollback if possible, or set an upgrade's reason."""
    if can_revert(record):
        return replace(begin_revert(record, why), phase=Phase.UNDO_STOP)
    return record if record.plan.event == "Rollback" else replace(record, reason=record.reason or why)


def is_reverted(plan: Plan) -> bool:
    """Return whether a requested rollback was reverted. Older records show this only through their versions."""
    return plan.event == "Rollback" and (plan.reverting or plan.backup != plan.to_version)


def replaced_backup(layout: Layout, plan: Plan) -> Path:
    """Return where a requested rollback saves the files it replaces. This is never the backup being restored."""
    same_version = same(plan.from_version, plan.to_version)
    return layout.replaced if same_version else layout.backup(plan.from_version)


def begin_revert(record: Record, problem: str) -> Record:
    """Return the record changed to restore the version that was installed before the requested rollback."""
    plan = record.plan
    back = replace(
        plan, backup=plan.from_version, old_digest=plan.new_digest, new_digest=plan.old_digest, reverting=True
    )
    return replace(record, plan=back, reason=problem, rollback_error="")
