"""A job that names a registry begins only with its digests, and a node pulls images only with the job's logins."""

from collections.abc import Mapping

from msgspec import Struct

from beehive.api.objects.nodeupgradejob import FAILURE, NodeEntry, NodeUpgradeJob, RegistryAPI
from beehive.api.objects.waits import WaitCode
from beehive.api.validation.job_rules import problems
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.jobs import begins
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, End, PlanContext, Wait
from modules.taskmanager.cloud.rules.result import Failed, Ok, Pending, Result


class DigestFacts(Struct, frozen=True):
    """By UID of a new job, the digests by architecture from its registry."""

    digests: Mapping[str, Result[Mapping[str, str]]] = {}


class LoginFacts(Struct, frozen=True):
    """By job UID, why the logins in its pull Secrets are not available."""

    missing_logins: Mapping[str, Pending | Failed] = {}


def has_logins(job: NodeUpgradeJob, _entry: NodeEntry, context: PlanContext) -> Decision:
    """Wait while the pull Secrets are being read, and fail the node if one of them cannot be used."""
    missing = context.facts(LoginFacts).missing_logins.get(job.metadata.uid)
    if missing is None:
        return ALLOW
    if isinstance(missing, Pending):
        return Wait(WaitCode.PREPARING, missing.reason or "reading the pull Secrets")
    return End(FAILURE, codes.PULL_SECRET_UNUSABLE, codes.one_line(missing.reason))


def registry_to_query(job: NodeUpgradeJob) -> RegistryAPI | None:
    """Return the registry to query, if a valid new job names one instead of digests. Such a job never runs unpinned."""
    pins = job.spec.image_digest_gatter
    if not begins(job) or pins is None or pins.by_architecture():
        return None
    return None if job.metadata.deletion_timestamp or problems(job.spec) else pins.registry_api


def digests_for(job: NodeUpgradeJob, context: PlanContext) -> Result[Mapping[str, str]]:
    """Return the digests to store in a new job's status. There are none unless it names a registry."""
    lookup = context.facts(DigestFacts).digests.get(job.metadata.uid, Pending() if registry_to_query(job) else Ok({}))
    return Failed(f"spec.imageDigestGatter.registryAPI: {lookup.reason}") if isinstance(lookup, Failed) else lookup
