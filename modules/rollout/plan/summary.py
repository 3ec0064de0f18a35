"""Derive the counts, the phase, the waiting message and the conditions of a status."""

from collections.abc import Iterator, Sequence

import msgspec

from beehive.api import noderollout as api
from beehive.api.meta import Condition, set_condition
from beehive.api.noderollout import NodeRollout, RolloutStatus
from beehive.api.warnings import listed
from beehive.environment import rfc3339
from beehive.text import shortened
from modules.rollout.plan import model, rollback
from modules.rollout.plan.ledger import DECLINED, FAILED, PENDING, RUNNING, UPGRADED, Ledger
from modules.rollout.plan.model import Claim, Step

_MAX_MESSAGE_LENGTH = 1024
_STALLED = (api.FAILED, api.ROLLING_BACK, api.ROLLED_BACK, api.INVALID)
_replace = msgspec.structs.replace


def summarised(ledger: Ledger, status: RolloutStatus, step: Step, claim: Claim) -> RolloutStatus:
    """Return the status with everything that follows from its stages, its failure and the current step."""
    counts = ledger.counts()
    stage = next((row.name for row in status.stages or () if row.phase != api.PASSED), "")
    status = _replace(status, stage=stage)
    phase, reason, waiting = _state(ledger.rollout, status, step)
    status = _replace(
        status,
        phase=phase,
        reason=reason,
        waiting=one_line(waiting),
        total=len(ledger.selected),
        updated=counts[UPGRADED],
        in_progress=counts[RUNNING],
        pending=counts[PENDING],
        failed=counts[FAILED],
        skipped=counts[DECLINED],
        conflicts=len(claim.lost),
        done=f"{counts[UPGRADED]}/{len(ledger.selected)}",
    )
    return _with_conditions(ledger.rollout, status, claim, ledger.observed.now)


def invalid(rollout: NodeRollout, problems: Sequence[str], claim: Claim, now: float) -> RolloutStatus:
    """Return the status of an invalid rollout. It keeps its progress, so that it continues once it is corrected."""
    status = _replace(rollout.status, phase=api.INVALID, reason=api.INVALID, waiting=one_line("; ".join(problems)))
    return _with_conditions(rollout, status, claim, now)


def one_line(text: str) -> str:
    """Reduce a message, which may quote a node or Prometheus, to one printable line of limited length."""
    printable = text if text.isprintable() else "".join(one if one.isprintable() else " " for one in text)
    return shortened(printable, _MAX_MESSAGE_LENGTH)


def _state(rollout: NodeRollout, status: RolloutStatus, step: Step) -> tuple[str, str, str]:
    if failure := status.failure:
        phase = api.ROLLED_BACK if step.reason == rollback.DONE else api.ROLLING_BACK
        cause = failure.message if failure.reason == model.UNDONE else f"{failure.stage} failed: {failure.message}"
        suspended = "suspended" if rollout.spec.suspend and failure.roll_back and phase == api.ROLLING_BACK else ""
        waiting = "; ".join(filter(None, (cause, suspended, step.waiting)))
        return phase if failure.roll_back else api.FAILED, failure.reason, waiting
    if step.reason == model.UP_TO_DATE:
        return api.COMPLETED, step.reason, step.waiting
    waiting = f"{status.stage or api.CATCH_UP_STAGE}: {step.waiting}"
    if rollout.spec.suspend:
        return (
            api.SUSPENDED,
            api.SUSPENDED,
            f"suspended; to continue, run: beehive rollout resume {rollout.metadata.name}",
        )
    if not status.stage:
        return api.CATCHING_UP, step.reason, waiting
    return api.AWAITING_APPROVAL if step.reason == model.AWAITING_APPROVAL else api.PROGRESSING, step.reason, waiting


def _with_conditions(rollout: NodeRollout, status: RolloutStatus, claim: Claim, now: float) -> RolloutStatus:
    generation, conditions = rollout.metadata.generation, rollout.status.conditions or ()
    for type_, value, reason, message in _condition_values(rollout, status, claim):
        new = Condition(
            type=type_,
            status=str(value),
            reason=reason,
            message=message,
            last_transition_time=rfc3339(now),
            observed_generation=generation,
        )
        conditions = set_condition(conditions, new)
    return _replace(status, observed_generation=generation, conditions=conditions)


def _condition_values(
    rollout: NodeRollout, status: RolloutStatus, claim: Claim
) -> Iterator[tuple[str, bool, str, str]]:
    """Yield the conditions. Ready stays true during a catch-up, which may wait days for a window."""
    stalled = status.phase in _STALLED
    ready = not stalled and not status.stage
    passed = f"all stages passed; {status.done} nodes are at {rollout.spec.template.version}"
    yield api.READY, ready, status.reason, passed if ready else status.waiting
    reconciling = not stalled and not ready
    yield api.RECONCILING, reconciling, status.reason, status.waiting if reconciling else ""
    yield api.STALLED, stalled, status.reason, status.waiting if stalled else ""
    holders = listed(sorted(set(claim.lost.values())))
    lost = f"left to the older rollout {holders}, which has the same target: {listed(list(claim.lost))}"
    yield (api.CONFLICT, True, "OlderRollout", lost) if claim.lost else (api.CONFLICT, False, "NoConflict", "")
