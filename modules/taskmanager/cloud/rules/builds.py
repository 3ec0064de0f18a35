"""Bind a job without digests to the first build that a node of each architecture reports.

A moved tag or a stale mirror then cannot give its nodes different programs. A node that is not bound yet waits before
it stops its service. The jobs of a rollout's attempt share their builds if they install the same version.
"""

import re
from collections.abc import Iterator, Sequence

from beehive.api.nodes.rollout_records import release_of
from beehive.api.objects.noderollout import ATTEMPT_LABEL, REVISION_LABEL, UID_LABEL
from beehive.api.objects.nodeupgradejob import IN_PROGRESS, KIND, SUCCESSFUL, Build, NodeEntry, NodeUpgradeJob
from beehive.api.values import limits
from beehive.api.values.version import canonical
from modules.taskmanager.cloud.rules.entries import entries_of
from modules.taskmanager.cloud.rules.jobs import rollout_of
from modules.taskmanager.cloud.rules.model import PlanContext

_ARCHITECTURE = re.compile(r"[a-z0-9]{1,16}(/[a-z0-9]{1,8})?")
_DIGEST = re.compile(r"sha256:[0-9a-f]{64}")


def needs_binding(job: NodeUpgradeJob) -> bool:
    """Return whether several nodes may download the job's image, and no digest says which one that is."""
    pins = job.spec.image_digest_gatter
    is_pinned = bool(job.status.digests or (pins and pins.by_architecture()))
    has_image = job.kind == KIND and not job.spec.is_rollback
    return has_image and not is_pinned and (job.status.total > 1 or bool(rollout_of(job)))


def bind_builds(job: NodeUpgradeJob, context: PlanContext) -> tuple[Build, ...] | None:
    """Return the job's builds, with those that its nodes or its rollout's other jobs have resolved since."""
    if not needs_binding(job):
        return None
    builds = context.once((bind_builds, _attempt_of(job)), lambda: _find_stored(job, context))
    for build in _list_reported(job, context):
        if len(builds) < limits.MAX_ARCHITECTURES:
            builds.setdefault(build.architecture, build)
    return tuple(builds[architecture] for architecture in sorted(builds)) or None


def has_users(entries: Sequence[NodeEntry]) -> bool:
    """Return whether a node has the job's build or is getting it. If none has, a retry accepts a corrected image."""
    return any(entry.phase in (SUCCESSFUL, IN_PROGRESS) for entry in entries)


def _attempt_of(job: NodeUpgradeJob) -> tuple[str | None, ...]:
    """Return a key that is equal for the jobs that share their builds."""
    if not rollout_of(job):
        return (job.metadata.uid,)
    labels = job.metadata.labels or {}
    return *map(labels.get, (UID_LABEL, REVISION_LABEL, ATTEMPT_LABEL)), job.spec.image, canonical(job.spec.version)


def _find_stored(job: NodeUpgradeJob, context: PlanContext) -> dict[str, Build]:
    """Return the builds that the job and its siblings have stored, or may have stored, by architecture."""
    attempt = _attempt_of(job)
    siblings = [
        sibling for sibling in context.by_rollout.get(rollout_of(job), (job,)) if _attempt_of(sibling) == attempt
    ]
    by_architecture: dict[str, Build] = {}
    for sibling in siblings:
        statuses = (sibling.status, *context.updates.unanswered.get(sibling.metadata.uid, ()))
        builds = list(release_of(sibling).builds)
        for status in statuses:
            builds += status.builds or ()
        for build in builds:
            by_architecture.setdefault(build.architecture, build)
    return by_architecture


def _list_reported(job: NodeUpgradeJob, context: PlanContext) -> Iterator[Build]:
    """Yield the valid builds in the unwritten reports of the nodes in progress. A report is untrusted input."""
    reports = context.updates.reports.get(job.metadata.uid, {})
    reported = [
        (node, report.attempt, report.build)
        for node, node_reports in reports.items()
        for report in node_reports
        if report.build
    ]
    if not reported:
        return
    running = {(entry.node_name, entry.attempt) for entry in entries_of(job.status) if entry.phase == IN_PROGRESS}
    for node, attempt, build in reported:
        digests = (build.program, *filter(None, (build.manifest, build.index)))
        is_valid = _ARCHITECTURE.fullmatch(build.architecture) and all(map(_DIGEST.fullmatch, digests))
        if is_valid and (node, attempt) in running:
            yield build
