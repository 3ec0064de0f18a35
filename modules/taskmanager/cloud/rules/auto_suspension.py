"""Suspends a job that nobody may expect to run: an old one that KubeEdge left behind, or a restored copy.

One patch sets `spec.suspend` and annotations. They stay, so that a released job is not suspended again. The reason of
the Suspended condition tells this from a later, ordinary suspension. That reason, the annotations and the messages say
"held", because they are released. In the code, only a node is held.
"""

from beehive.api.objects.kinds import reference
from beehive.api.objects.meta import condition
from beehive.api.objects.nodeupgradejob import COMPLETED, FAILURE, NEW, JobStatus, NodeUpgradeJob
from beehive.api.objects.restored import ORIGINAL_UID, is_copy
from beehive.api.objects.waits import WaitCode, WaitStatus, line_of, wait_of
from beehive.api.v1alpha1.convert import MAX_ANNOTATIONS_SIZE
from beehive.environment import from_rfc3339, rfc3339
from beehive.messages.kubernetes import PatchOperation
from modules.rules.job_retries import refuse_resume

HELD = "Held"
"""The reason of the conditions and of the Event."""
HELD_AT = "beehive/held-at"
HELD_UID = "beehive/held-uid"
"""The UID of the suspended copy. `ORIGINAL_UID` stays as it is, because a GitOps tool may own that annotation."""
_MAX_AGE_HOURS = 24


def uid_patch(job: NodeUpgradeJob) -> tuple[PatchOperation, ...]:
    """Return the patch that annotates the job with its UID, unless it has that annotation or no room for it."""
    annotations = {ORIGINAL_UID: job.metadata.uid, **(job.metadata.annotations or {})}
    size = sum(len(text.encode()) for pair in annotations.items() for text in pair)
    if annotations == job.metadata.annotations or size > MAX_ANNOTATIONS_SIZE:
        return ()
    return (PatchOperation(op="add", path="/metadata/annotations", value=annotations),)


def needs_auto_suspension(job: NodeUpgradeJob, now: float) -> bool:
    """Return whether Beehive must suspend this unfinished job before planning it.

    That applies to a restored copy, and to a job that is more than a day old when Beehive first sees it. Only the
    copy of a rollout's or a policy's job is suspended again, whoever has resumed it.
    """
    meta = job.metadata
    status = job.status
    if status.phase in (COMPLETED, FAILURE) or meta.deletion_timestamp:
        return False
    if not job.spec.suspend and refuse_resume(meta):
        return True
    if is_copy(job.metadata):
        return (meta.annotations or {}).get(HELD_UID) != meta.uid and not _has_own_status(job)

    # Only Beehive writes an observed generation, so it has seen this job before.
    if status.observed_generation or any(stored.observed_generation for stored in status.conditions or ()):
        return False
    if HELD_AT in (meta.annotations or {}):
        return False
    try:
        return now - from_rfc3339(meta.creation_timestamp or "") > _MAX_AGE_HOURS * 3600
    except ValueError:
        return False


def is_auto_suspended(job: NodeUpgradeJob) -> bool:
    """Return whether Beehive has suspended the job and nobody has resumed it."""
    if not job.spec.suspend or HELD_AT not in (job.metadata.annotations or {}):
        return False
    # Until Beehive has written a status, the suspension can only be its own. Afterwards the status says so.
    has_status = _has_own_status(job) if is_copy(job.metadata) else bool(job.status.observed_generation)
    return not has_status or shows_auto_suspension(job.status)


def _has_own_status(job: NodeUpgradeJob) -> bool:
    """Return whether a condition changed after the job's creation. Otherwise any status was restored with the job."""
    created = job.metadata.creation_timestamp or ""
    return any(stored.last_transition_time >= created for stored in job.status.conditions or ())


def shows_auto_suspension(status: JobStatus) -> bool:
    """Return whether this status reports the automatic suspension."""
    suspended = condition(status.conditions or (), "Suspended")
    return suspended is not None and suspended.reason == HELD


def suspension_wait(job: NodeUpgradeJob) -> WaitStatus:
    """Explain why the job is suspended and what to do about it."""
    if refusal := refuse_resume(job.metadata):
        remedy = "it cannot be resumed, so delete it"
        delete = f"beehive job delete {reference(job)}"
        return wait_of(WaitCode.RESTORED, f"held because {refusal}", remedy=remedy, command=delete)
    old = f"it was more than {_MAX_AGE_HOURS} hours old when Beehive first saw it"
    cause = "it is a restored copy of an earlier job" if is_copy(job.metadata) else old
    message = f"held because {cause}; no node is cordoned or started"
    resume = f"beehive job resume {reference(job)}"
    return wait_of(WaitCode.RESTORED, message, remedy="if it is still wanted, release it", command=resume)


def suspension_message(job: NodeUpgradeJob) -> str:
    return line_of([suspension_wait(job)])


def suspension_patch(job: NodeUpgradeJob, now: float) -> tuple[PatchOperation, ...]:
    """Return the patch that holds the job.

    The test fails for a Beehive job that was cached under KubeEdge's CRD, which hides `observedGeneration`.
    """
    unobserved = PatchOperation(op="test", path="/status/observedGeneration", value=0)
    annotations = {**(job.metadata.annotations or {}), HELD_AT: rfc3339(now)}
    if is_copy(job.metadata):
        annotations[HELD_UID] = job.metadata.uid
    operations = (
        PatchOperation(op="add", path="/metadata/annotations", value=annotations),
        PatchOperation(op="add", path="/spec/suspend", value=True),
    )
    if job.status.phase == NEW or is_copy(job.metadata):
        return operations
    return (unobserved, *operations)
