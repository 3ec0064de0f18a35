"""After the last stage, upgrade the nodes that join, return, get the label or have lost the version."""

import msgspec

from beehive.api.noderollout import CATCH_UP_STAGE
from beehive.api.tolerance import tolerance
from beehive.api.warnings import listed
from modules.rollout.plan import model
from modules.rollout.plan.ledger import FAILED, Ledger
from modules.rollout.plan.model import Step
from modules.rollout.plan.upgrading import continued, job_failure, upgrade_spec


def advance(ledger: Ledger) -> Step:
    """Return the next step. Only available nodes get a job, so an offline node causes none until it returns.

    The tolerance is a share of all selected nodes, because a catch-up job often has a single node.
    """
    total, failed = len(ledger.selected), ledger.in_state(CATCH_UP_STAGE, FAILED)
    failed = [name for name in failed if name in ledger.selected and not ledger.has_version(name)]
    tolerated = tolerance(ledger.template.failure_tolerate).max_failures(total)
    if failure := job_failure(ledger, CATCH_UP_STAGE, failed, tolerated, total):
        return Step(reason=failure.reason, failure=failure)
    now = ledger.observed.now
    step = _next(
        ledger, [*ledger.due, *(name for name, at in ledger.reverted.items() if at <= now)], tolerated - len(failed)
    )
    times = (step.wake_at, *(at for at in ledger.reverted.values() if at > now))
    return msgspec.structs.replace(step, wake_at=min(filter(None, times), default=None))


def _next(ledger: Ledger, due: list[str], tolerated: int) -> Step:
    names = [name for name in due if ledger.is_available(name)]
    if not names and not ledger.open_jobs(CATCH_UP_STAGE):
        return Step(
            reason=model.UP_TO_DATE, waiting=f"waiting for offline nodes to return: {listed(due)}" if due else ""
        )
    step = continued(ledger, CATCH_UP_STAGE, tolerated, (lambda: upgrade_spec(ledger, names)) if names else None)
    return msgspec.structs.replace(step, reason=model.CATCHING_UP) if step.reason == model.UPGRADING else step
