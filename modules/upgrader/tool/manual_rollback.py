"""Pure logic for a requested rollback, which saves the version it replaces and reverts to it if the rollback fails."""

from pathlib import Path

from msgspec.structs import replace

from beehive.api.version import same
from modules.upgrader.host.layout import Layout
from modules.upgrader.tool.phases import Phase
from modules.upgrader.tool.record import Order, Record


def on_the_way(record: Record, phase: Phase, following: Phase, problem: str) -> tuple[Record, Phase]:
    """Return the updated record and next phase. `following` is what would come next in a failed upgrade."""
    if phase is Phase.PREPARE:
        return record, Phase.ROLLBACK_FAILED if problem else Phase.UNDO_STOP
    if phase is Phase.UNDO_STOP and record.kept is None:
        return record, Phase.UNDO_KEEP
    if problem and phase is Phase.UNDO_KEEP:  # Nothing has been changed yet.
        return turned_round(record, problem), Phase.UNDO_START
    if problem and phase is not Phase.UNDO_STOP and has_way_back(record):
        return turned_round(record, problem), Phase.UNDO_STOP
    return record, following


def has_way_back(record: Record) -> bool:
    """Return whether a requested rollback has saved the version it replaces and has not yet begun to revert."""
    return bool(record.kept) and not came_back(record.order)


def given_up(record: Record, why: str) -> Record:
    """Update the record after too many tries: revert a requested rollback if possible, or set an upgrade's reason."""
    if has_way_back(record):
        return replace(turned_round(record, why), phase=Phase.UNDO_STOP)
    return record if record.order.event == "Rollback" else replace(record, reason=record.reason or why)


def came_back(order: Order) -> bool:
    """Return whether a requested rollback was reverted. Older records show this only through their versions."""
    return order.event == "Rollback" and (order.turned or order.backup != order.to_version)


def kept_in(layout: Layout, order: Order) -> Path:
    """Return where a requested rollback saves the files it replaces. This is never the backup being restored."""
    same_version = same(order.from_version, order.to_version)
    return layout.replaced if same_version else layout.backup(order.from_version)


def turned_round(record: Record, problem: str) -> Record:
    """Return the record changed to restore the version that was installed before the requested rollback."""
    order = record.order
    back = replace(
        order, backup=order.from_version, old_digest=order.new_digest, new_digest=order.old_digest, turned=True
    )
    return replace(record, order=back, reason=problem, undo_problem="")
