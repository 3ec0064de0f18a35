"""Have the next stage's nodes download the image while the current stage soaks or awaits its approval.

That is done by suspended jobs, because the hub's mirror serves a node only the images that a job names for it. They
record no upgrade, so they are deleted when the soak ends. The stage's own jobs finish the remaining downloads.
"""

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from beehive.api.objects import noderollout as api
from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.noderollout import RolloutStatus
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from modules.rollout.plan.jobs import JOB_SIZE, MAX_OPEN, has_template, prefetch_job_name
from modules.rollout.plan.next_job import annotate_job, build_upgrade_spec
from modules.rollout.plan.nodes.allocation import Share, choose, is_candidate
from modules.rollout.plan.nodes.classify import Snapshot

_replace = msgspec.structs.replace


class Prefetching(NamedTuple):
    """What the prefetch of the next stage needs now."""

    status: RolloutStatus
    create: NodeUpgradeJob | None
    delete: tuple[NodeUpgradeJob, ...]


def plan_prefetch(snapshot: Snapshot, status: RolloutStatus, shares: Sequence[Share]) -> Prefetching:
    """Return the status with the next stage's count, and the prefetch jobs to create and to delete."""
    own = [
        job
        for job in snapshot.other_jobs
        if _label(job, api.UID_LABEL) == snapshot.rollout.metadata.uid and _stage_of(job)
    ]
    rows = status.stages or ()
    index = _next_stage(snapshot, status)

    # The `current` jobs prefetch for that stage, with the present revision and template. All others are deleted.
    wanted = None if index is None else (str(status.revision), rows[index].name)
    current = [job for job in own if (_label(job, api.REVISION_LABEL), _stage_of(job)) == wanted]
    current = [job for job in current if has_template(job, status)]
    delete = tuple(job for job in own if job not in current and not job.metadata.deletion_timestamp)
    count = sum(job.status.prefetched or 0 for job in current)
    stages = tuple(_replace(row, prefetched=count if at == index else None) for at, row in enumerate(rows))
    create = None
    if index is not None and len(current) < MAX_OPEN:
        create = _build_next_job(snapshot, shares[index], current, own)
    return Prefetching(_replace(status, stages=stages), create, delete)


def _next_stage(snapshot: Snapshot, status: RolloutStatus) -> int | None:
    """Return the index of the stage to prefetch, if there is one."""
    rows = status.stages or ()
    remaining = [index for index, row in enumerate(rows) if row.phase != api.PASSED]
    if (
        snapshot.template.prefetch is None
        or status.failure is not None
        or status.is_auto_suspended
        or len(remaining) < 2
    ):
        return None
    current, following = remaining[:2]
    return following if rows[current].phase in (api.SOAKING, api.AWAITING_APPROVAL) else None


def _build_next_job(
    snapshot: Snapshot, share: Share, current: list[NodeUpgradeJob], own: list[NodeUpgradeJob]
) -> NodeUpgradeJob | None:
    """Return a prefetch job for the stage's nodes that the `current` ones do not cover, or None if there are none.

    `own` are all prefetch jobs of the rollout, whose names must not be used again.
    """
    covered = {name for job in current for name in job.spec.node_names or ()}
    if sum(is_candidate(snapshot, share, name) for name in covered) >= share.wanted:
        return None
    rollout = snapshot.rollout
    revision = snapshot.status.revision

    # Among one more number than there are jobs, at least one gives an unused name.
    taken = {job.metadata.name for job in own}
    names = (prefetch_job_name(rollout, revision, number) for number in range(1, len(taken) + 2))
    labels = {
        api.ROLLOUT_LABEL: rollout.metadata.name,
        api.UID_LABEL: rollout.metadata.uid,
        api.REVISION_LABEL: str(revision),
        api.PREFETCH_LABEL: share.stage.name,
    }
    spec = build_upgrade_spec(
        snapshot, [name for name in choose(snapshot, share, len(covered) + JOB_SIZE) if name not in covered]
    )
    return NodeUpgradeJob(
        metadata=ObjectMeta(
            name=next(name for name in names if name not in taken),
            labels=labels,
            annotations=annotate_job(snapshot, ()),
        ),
        spec=_replace(spec, suspend=True, failure_tolerate="100%", drain=None, verify=None, windows=None),
    )


def _stage_of(job: NodeUpgradeJob) -> str:
    return _label(job, api.PREFETCH_LABEL)


def _label(job: NodeUpgradeJob, key: str) -> str:
    return (job.metadata.labels or {}).get(key, "")
