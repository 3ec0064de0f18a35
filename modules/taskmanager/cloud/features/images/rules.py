"""The gate that starts a node of an ImagePrePullJob only with the logins that the job names."""

from beehive.api.nodeupgradejob import FAILURE, NodeEntry, NodeUpgradeJob, RegistryAPI
from beehive.api.validate import problems
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.jobs import begins
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, End, PlanContext, Wait


def has_logins(job: NodeUpgradeJob, _entry: NodeEntry, context: PlanContext) -> Decision:
    """Wait while the pull Secrets are being read, and fail the node if one of them cannot be used."""
    missing = context.updates.missing_logins.get(job.metadata.uid)
    if missing is None:
        return ALLOW
    if missing.is_transient:
        return Wait(missing.problem)
    return End(FAILURE, codes.PULL_SECRET_UNUSABLE, codes.one_line(missing.problem))


def registry_to_query(job: NodeUpgradeJob) -> RegistryAPI | None:
    """Return the registry to query, if a valid new job names one instead of digests. Such a job never runs unpinned."""
    pins = job.spec.image_digest_gatter
    if not begins(job) or pins is None or pins.by_architecture():
        return None
    return None if job.metadata.deletion_timestamp or problems(job.spec) else pins.registry_api
