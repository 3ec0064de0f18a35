"""Observe a stage after its jobs have ended: the health of its nodes, its checks, and then its approval.

Health and checks still count while the stage waits for its approval.
"""

from collections.abc import Sequence

import msgspec

from beehive.api import noderollout as api
from beehive.api.node import Node, is_ready, ready_changed_at
from beehive.api.noderollout import Failure, Stage, StageStatus
from beehive.api.warnings import listed
from beehive.environment import rfc3339
from modules.rollout.plan import model
from modules.rollout.plan.jobs import seconds
from modules.rollout.plan.ledger import Ledger
from modules.rollout.plan.model import Step

_MAX_NAMED = 200
_CLOCK_SKEW = 30.0
"""Seconds by which a node's clock may be ahead, without its return from the upgrade looking like a later one."""
_replace = msgspec.structs.replace


def advance(ledger: Ledger, stage: Stage, row: StageStatus, witnesses: Sequence[str], tolerated: int) -> Step:
    """Return the next step of a stage whose soak has begun. `tolerated` of its nodes may fail or be unhealthy."""
    now, begun = ledger.observed.now, seconds(row.soak_start_time)
    known, period = set(row.unhealthy_nodes or ()), (rfc3339(begun + _CLOCK_SKEW), rfc3339(now))
    unhealthy = [name for name in witnesses if name in known or _lapsed(ledger.observed.nodes[name], *period)]
    row = _replace(
        row, phase=api.SOAKING, unhealthy=len(unhealthy), unhealthy_nodes=tuple(unhealthy[:_MAX_NAMED]) or None
    )
    if failure := _health_failure(row, unhealthy, len(witnesses), tolerated) or _check_failure(ledger, stage, begun):
        return Step(reason=failure.reason, row=row, failure=failure)
    end = begun + stage.soak_seconds
    step = Step(reason="", row=row, queries=tuple(check.query for check in stage.checks or ()), soak_end=end)
    results = [(check.name, ledger.observed.checks.get(check.query)) for check in stage.checks or ()]
    wake_at = end if now < end else None
    for name, result in results:
        if result is not None and result.error:
            waiting = f"check {name} has no result: {result.error}"
            return _replace(step, reason=model.CHECK_UNAVAILABLE, waiting=waiting, wake_at=wake_at)
    if now < end:
        return _replace(step, reason=model.SOAKING, waiting=f"soaking until {rfc3339(end)}", wake_at=end)
    if unanswered := [name for name, result in results if result is None or result.asked_at < end]:
        return _replace(step, reason=model.CHECKING, waiting=f"waiting for the checks {listed(unanswered)}")
    if stage.approval == api.MANUAL and not api.is_approved(ledger.rollout, ledger.status, stage.name):
        waiting = f"to continue, run: beehive rollout approve {ledger.rollout.metadata.name} {stage.name}"
        return _replace(
            step, reason=model.AWAITING_APPROVAL, waiting=waiting, row=_replace(row, phase=api.AWAITING_APPROVAL)
        )
    return Step(reason="", row=_replace(row, phase=api.PASSED, unhealthy_nodes=None, completion_time=rfc3339(now)))


def _lapsed(node: Node, start: str, now: str) -> bool:
    """Return whether the Node is not Ready, or became Ready again, which also reveals a lapse that no leader saw."""
    return not is_ready(node) or start < ready_changed_at(node) <= now


def _health_failure(row: StageStatus, unhealthy: Sequence[str], observed: int, tolerated: int) -> Failure | None:
    """Fail the stage if its failed and unhealthy nodes together exceed the tolerance, or if no node stayed Ready."""
    if len(unhealthy) + row.failed <= tolerated and len(unhealthy) < observed:
        return None
    message = f"{len(unhealthy):,} of {observed:,} nodes did not stay Ready after their upgrade: {listed(unhealthy)}"
    return Failure(stage=row.name, reason=model.NODES_UNHEALTHY, message=message)


def _check_failure(ledger: Ledger, stage: Stage, begun: float) -> Failure | None:
    for check in stage.checks or ():
        result = ledger.observed.checks.get(check.query)
        if result is not None and result.found and result.asked_at >= begun - 1:  # the start was rounded up
            message = f"check {check.name} returned {result.found}"
            return Failure(stage=stage.name, reason=model.CHECK_FAILED, message=message)
    return None
