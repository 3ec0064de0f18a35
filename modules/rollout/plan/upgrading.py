"""What a stage and the catch-up have in common: opening the next job, and noticing that the jobs have failed."""

from collections.abc import Callable, Sequence

import msgspec

from beehive.api.meta import condition
from beehive.api.noderollout import Failure
from beehive.api.nodeupgradejob import ImageDigests, NodeUpgradeJobSpec
from beehive.api.warnings import listed
from modules.rollout.plan import model
from modules.rollout.plan.jobs import CLOSE, JOB_SIZE, OwnedJob, new_job, next_job_at
from modules.rollout.plan.ledger import Ledger
from modules.rollout.plan.model import Step


def continued(ledger: Ledger, stage: str, tolerated: int, spec: Callable[[], NodeUpgradeJobSpec] | None) -> Step:
    """Return the step of a stage that has open jobs or nodes left. `spec` builds its next job, if nodes are left."""
    open_jobs, now = ledger.open_jobs(stage), ledger.observed.now
    at = next_job_at(open_jobs, ledger.template.concurrency, now) if spec and not ledger.rollout.spec.suspend else None
    if spec is None or at is None or at > now:
        return Step(reason=model.UPGRADING, waiting=described(open_jobs), wake_at=at)
    job = new_job(ledger.rollout, ledger.status, ledger.jobs, stage, spec(), tolerated)
    if rejection := ledger.observed.rejection:
        return Step(reason=model.JOB_REJECTED, waiting=f"its next job was rejected: {rejection}", create=job)
    return Step(reason=model.UPGRADING, waiting=described(open_jobs), create=job)


def upgrade_spec(ledger: Ledger, names: Sequence[str]) -> NodeUpgradeJobSpec:
    """Return the template for as many of these nodes as one job takes.

    Digests that an earlier job looked up apply to the whole revision, so that later nodes get the canary's image.
    """
    looked_up = next(filter(None, (one.job.status.digests for one in ledger.jobs)), None)
    pins = ImageDigests(digests=looked_up) if looked_up else ledger.template.image_digest_gatter
    return msgspec.structs.replace(ledger.template, node_names=tuple(names[:JOB_SIZE]), image_digest_gatter=pins)


def described(open_jobs: Sequence[OwnedJob]) -> str:
    """Say what the oldest open job is waiting for."""
    if not open_jobs:
        return "its next job has not started"
    more = f" (and {len(open_jobs) - 1} more)" if len(open_jobs) > 1 else ""
    return f"job {open_jobs[0].name}{more}: {open_jobs[0].job.status.waiting or 'starting'}"


def job_failure(ledger: Ledger, stage: str, failed: Sequence[str], tolerated: int, total: int) -> Failure | None:
    """Return the failure if too many nodes failed, or if a job of this attempt was invalid or aborted by hand."""
    if len(failed) > tolerated:
        limit = f"more than the {tolerated:,} tolerated" if tolerated else "and no failure is tolerated"
        message = f"{len(failed):,} of {total:,} nodes failed, {limit}: {failed_nodes(ledger, failed)}"
        return Failure(stage=stage, reason=model.TOO_MANY_FAILURES, message=message)
    for owned in ledger.jobs:
        job = owned.job
        if (owned.stage, owned.attempt) != (stage, ledger.status.attempt):
            continue
        if job.spec.abort and owned.stopped != CLOSE:
            return Failure(stage=stage, reason=model.JOB_ABORTED, message=f"job {owned.name} was aborted")
        if job.status.reason == "Invalid" and not owned.is_open:
            accepted = condition(job.status.conditions or (), "Accepted")
            message = f"job {owned.name} is invalid: {accepted.message if accepted else 'no reason was given'}"
            return Failure(stage=stage, reason=model.JOB_INVALID, message=message)
    return None


def failed_nodes(ledger: Ledger, failed: Sequence[str]) -> str:
    """Name some of the nodes, and say why the first one failed."""
    entry = ledger.records[failed[0]].entry
    return f"{listed(failed)} ({': '.join(filter(None, (entry.reason_code, entry.reason))) or entry.phase})"
