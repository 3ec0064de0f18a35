"""The limits that the jobs of a rollout share: one concurrency for all, and one failure tolerance for each stage.

A failed node stays in `PlanContext.taken` until its failure is stored. Its slot therefore reaches another job only
together with the failure.
"""

import math
from collections.abc import Sequence
from typing import NamedTuple

from beehive.api.objects.noderollout import ATTEMPT_LABEL, MAX_FAILURES_LABEL, REVISION_LABEL, STAGE_LABEL
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from modules.taskmanager.cloud.rules.jobs import rollout_of
from modules.taskmanager.cloud.rules.model import PlanContext


class Limits(NamedTuple):
    """What the other jobs of a rollout leave to one job."""

    concurrency: int | None
    failures: float
    """The job starts no node while it has more failures than this."""


def limits_of(job: NodeUpgradeJob, context: PlanContext) -> Limits:
    """Return the job's share of the limits. A job outside a rollout has only its own."""
    siblings = [sibling for sibling in context.by_rollout.get(rollout_of(job), ()) if sibling is not job]
    if not siblings:
        return Limits(None, math.inf)
    uids = {sibling.metadata.uid for sibling in siblings}
    in_flight = sum(holder.uid in uids for holder in context.taken.values())
    return Limits(job.spec.concurrency - in_flight, _failures_left(job, siblings))


def _failures_left(job: NodeUpgradeJob, siblings: Sequence[NodeUpgradeJob]) -> float:
    max_failures = (job.metadata.labels or {}).get(MAX_FAILURES_LABEL, "")
    stage = _stage(job)
    failed = sum(sibling.status.failed + sibling.status.unknown for sibling in siblings if _stage(sibling) == stage)
    return int(max_failures) - failed if max_failures.isdecimal() else math.inf


def _stage(job: NodeUpgradeJob) -> tuple[str | None, ...]:
    return tuple(map((job.metadata.labels or {}).get, (REVISION_LABEL, ATTEMPT_LABEL, STAGE_LABEL)))
