"""The hold on a job that is already old when Beehive first sees it, such as one that KubeEdge left behind.

One patch sets `spec.suspend` and an annotation. The annotation stays, so that a released job is never held again.
The reason of the Suspended condition tells the hold from a later, ordinary suspension.
"""

from beehive.api.meta import condition
from beehive.api.nodeupgradejob import COMPLETED, FAILURE, NEW, JobStatus, NodeUpgradeJob
from beehive.environment import from_rfc3339, rfc3339
from beehive.messages.kubernetes import PatchOperation

HELD = "Held"
"""The reason of the conditions and of the Event."""
HELD_AT = "beehive/held-at"
_MAX_AGE_HOURS = 24


def needs_hold(job: NodeUpgradeJob, now: float) -> bool:
    """Return whether the job is open and old, and Beehive has neither written its status nor held it before."""
    meta, status = job.metadata, job.status
    if status.observed_generation or any(one.observed_generation for one in status.conditions or ()):
        return False
    if status.phase in (COMPLETED, FAILURE) or meta.deletion_timestamp or HELD_AT in (meta.annotations or {}):
        return False
    try:
        return now - from_rfc3339(meta.creation_timestamp or "") > _MAX_AGE_HOURS * 3600
    except ValueError:
        return False


def is_on_hold(job: NodeUpgradeJob) -> bool:
    """Return whether the hold was applied and has not been released."""
    if not job.spec.suspend or HELD_AT not in (job.metadata.annotations or {}):
        return False
    return not job.status.observed_generation or shows_hold(job.status)


def shows_hold(status: JobStatus) -> bool:
    """Return whether this status reports the hold."""
    suspended = condition(status.conditions or (), "Suspended")
    return suspended is not None and suspended.reason == HELD


def hold_message(job: NodeUpgradeJob) -> str:
    """Return the message that explains why the job is held and how to release it."""
    return (
        f"held because it was more than {_MAX_AGE_HOURS} hours old when Beehive first saw it; "
        f"no node is cordoned or started. To release it, run: beehive job resume {job.metadata.name}"
    )


def hold_patch(job: NodeUpgradeJob, now: float) -> tuple[PatchOperation, ...]:
    """Return the patch that holds the job.

    The test fails for a Beehive job that was cached under KubeEdge's CRD, which hides `observedGeneration`.
    """
    unobserved = PatchOperation(op="test", path="/status/observedGeneration", value=0)
    annotations = {**(job.metadata.annotations or {}), HELD_AT: rfc3339(now)}
    return (
        *(() if job.status.phase == NEW else (unobserved,)),
        PatchOperation(op="add", path="/metadata/annotations", value=annotations),
        PatchOperation(op="add", path="/spec/suspend", value=True),
    )
