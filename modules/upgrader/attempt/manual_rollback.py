"""Pure logic for a requested rollback, which saves the version it replaces and reverts to it if the rollback fails."""

from pathlib import Path

from msgspec.structs import replace

from beehive.api.values.version import same
from modules.upgrader.attempt.record import Plan, Record
from modules.upgrader.host.layout import Layout


def can_revert(record: Record) -> bool:
    """Return whether a requested rollback has saved the version it replaces and has not yet begun to revert."""
    return bool(record.kept) and not is_reverted(record.plan)


def is_reverted(plan: Plan) -> bool:
    """Return whether a requested rollback was reverted. Older records show this only through their versions."""
    return plan.operation.is_revert or (plan.is_rollback and plan.backup != plan.to_version)


def replaced_backup(layout: Layout, plan: Plan) -> Path:
    """Return where a requested rollback saves the files it replaces. This is never the backup being restored."""
    same_version = same(plan.from_version, plan.to_version)
    return layout.replaced if same_version else layout.backup(plan.from_version)


def begin_revert(record: Record, problem: str) -> Record:
    """Return the record changed to restore the version that was installed before the requested rollback.

    The rollback phases restore the version `backup`, whose program has `old_digest`. Pointing these at the replaced
    version makes the same phases undo the rollback.
    """
    plan = record.plan
    back = replace(
        plan,
        operation=plan.operation.reverted,
        odd_flags=None,
        backup=plan.from_version,
        old_digest=plan.new_digest,
        new_digest=plan.old_digest,
    )
    return replace(record, plan=back, reason=problem, rollback_error="")
