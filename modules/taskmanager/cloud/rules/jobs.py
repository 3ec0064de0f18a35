"""Questions about a job as a whole."""

from beehive.api.noderollout import UID_LABEL
from beehive.api.nodeupgradejob import KIND, NEW, NodeUpgradeJob
from modules.taskmanager import codes


def begins(job: NodeUpgradeJob) -> bool:
    """Return whether the job has yet to select its nodes: it is new, or it was Invalid and is being retried."""
    return job.status.phase == NEW or (job.status.reason == codes.INVALID and is_retried(job))


def is_retried(job: NodeUpgradeJob) -> bool:
    """Return whether spec.retry was raised and the status does not reflect that yet.

    A rollout's job is never retried, because that would erase the failures for which the rollout has stopped.
    """
    return job.spec.retry > job.status.observed_retry and not job.spec.abort and not rollout_of(job)


def rollout_of(job: NodeUpgradeJob) -> str:
    """Return the UID of the job's rollout, or an empty string."""
    return (job.metadata.labels or {}).get(UID_LABEL, "") if job.kind == KIND else ""


def age(job: NodeUpgradeJob) -> tuple[str, str]:
    """Return the sort key that puts older jobs first: creationTimestamp, then UID."""
    return job.metadata.creation_timestamp or "", job.metadata.uid
