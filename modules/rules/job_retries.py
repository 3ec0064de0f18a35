"""How a job's nodes are tried again. A rollout or a reboot policy does that in new jobs, whose results it observes."""

from beehive.api.objects import noderebootpolicy, noderollout
from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.restored import is_copy


def policy_of(job: ObjectMeta) -> str:
    """Return the name of the reboot policy that created the job with this metadata, or an empty string."""
    labels = job.labels or {}
    return labels.get(noderebootpolicy.POLICY_LABEL, "") if noderebootpolicy.UID_LABEL in labels else ""


def refuse_retry(job: ObjectMeta) -> str:
    """Return why a job that has an owner cannot be retried, or an empty string for any other job."""
    if policy := policy_of(job):
        return f"it belongs to reboot policy {policy}, which tries hosts again in new jobs; run: {retry_command(job)}"
    return noderollout.refuse_retry(job)


def refuse_resume(job: ObjectMeta) -> str:
    """Return why a restored copy of an owner's job can never run, or an empty string for any other job."""
    if not is_copy(job) or not (policy_of(job) or noderollout.owner_of(job)):
        return ""
    owner = "reboot policy" if policy_of(job) else "rollout"
    return f"it is a restored copy of a {owner}'s job, and would run without its checks"


def retry_command(job: ObjectMeta, reference: str = "") -> str:
    """Return the command that tries the job's failed nodes again."""
    policy = policy_of(job)
    return f"beehive reboot-policy resume {policy}" if policy else noderollout.retry_command(job, reference)
