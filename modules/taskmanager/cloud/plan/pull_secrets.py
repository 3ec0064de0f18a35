"""The gate that starts a node of an ImagePrePullJob only with the logins that the job names."""

from beehive.api.nodeupgradejob import FAILURE, NodeEntry, NodeUpgradeJob
from modules.taskmanager import codes
from modules.taskmanager.cloud.plan.model import ALLOW, Decision, End, PlanContext, Wait


def has_logins(job: NodeUpgradeJob, _entry: NodeEntry, context: PlanContext) -> Decision:
    """Wait while the pull Secrets are being read, and fail the node if one of them cannot be used."""
    missing = context.updates.missing_logins.get(job.metadata.uid)
    if missing is None:
        return ALLOW
    if missing.is_transient:
        return Wait(missing.problem)
    return End(FAILURE, codes.PULL_SECRET_UNUSABLE, codes.one_line(missing.problem))
