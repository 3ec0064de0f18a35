"""After the last stage, upgrade the nodes that join, return or get the label."""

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
    names = [name for name in ledger.due if ledger.is_available(name)]
    if not names and not ledger.open_jobs(CATCH_UP_STAGE):
        waiting = f"waiting for offline nodes to return: {listed(ledger.due)}" if ledger.due else ""
        return Step(reason=model.UP_TO_DATE, waiting=waiting)
    spec = (lambda: upgrade_spec(ledger, names)) if names else None
    step = continued(ledger, CATCH_UP_STAGE, tolerated - len(failed), spec)
    return msgspec.structs.replace(step, reason=model.CATCHING_UP) if step.reason == model.UPGRADING else step
