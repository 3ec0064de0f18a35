"""A rollback that was asked for keeps what it replaces, and goes back to it when the wanted version fails. Pure."""

from pathlib import Path

from msgspec.structs import replace

from beehive.api.version import same
from modules.upgrader.host.layout import Layout
from modules.upgrader.tool.phases import Phase
from modules.upgrader.tool.record import Order, Record


def on_the_way(record: Record, phase: Phase, following: Phase, problem: str) -> tuple[Record, Phase]:
    """What follows `phase`, where for a failed upgrade that would be `following`."""
    if phase is Phase.PREPARE:
        return record, Phase.ROLLBACK_FAILED if problem else Phase.UNDO_STOP
    if phase is Phase.UNDO_STOP and record.kept is None:
        return record, Phase.UNDO_KEEP
    if problem and phase is Phase.UNDO_KEEP:  # nothing was changed
        return turned_round(record, problem), Phase.UNDO_START
    if problem and phase is not Phase.UNDO_STOP and has_way_back(record):
        return turned_round(record, problem), Phase.UNDO_STOP
    return record, following


def has_way_back(record: Record) -> bool:
    """Has a rollback that was asked for saved what it replaces, and not turned round yet?"""
    return bool(record.kept) and not came_back(record.order)


def given_up(record: Record, why: str) -> Record:
    """Tried often enough: what is to be undone says why, and what was asked for turns round if it can."""
    if has_way_back(record):
        return replace(turned_round(record, why), phase=Phase.UNDO_STOP)
    return record if record.order.event == "Rollback" else replace(record, reason=record.reason or why)


def came_back(order: Order) -> bool:
    """Did a rollback that was asked for turn round? Older records say it by their versions alone."""
    return order.event == "Rollback" and (order.turned or order.backup != order.to_version)


def kept_in(layout: Layout, order: Order) -> Path:
    """Where a rollback that was asked for keeps what it replaces; never in the place of what it puts back."""
    same_version = same(order.from_version, order.to_version)
    return layout.replaced if same_version else layout.backup(order.from_version)


def turned_round(record: Record, problem: str) -> Record:
    """From here on it is the rollback of a failed attempt: to what was there before."""
    order = record.order
    back = replace(
        order, backup=order.from_version, old_digest=order.new_digest, new_digest=order.old_digest, turned=True
    )
    return replace(record, order=back, reason=problem, undo_problem="")
