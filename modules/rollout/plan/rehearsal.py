"""Rehearse a revision before its first control plane is upgraded, because that step cannot be undone.

The rehearsal is a job. One that has found too many obstacles is deleted after a while, and so runs again.
"""

from msgspec.structs import replace

from beehive.api.nodes.inventory import target_of
from beehive.api.objects import noderollout as api
from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.nodeupgradejob import COMPLETED, FAILURE, NodeUpgradeJob, Rehearse
from beehive.api.objects.rehearsal import OBSTACLE, RehearsalStatus
from beehive.api.objects.rollout_reasons import RolloutReason
from beehive.api.objects.waits import wait_of
from beehive.api.values.limits import MAX_NODES
from beehive.api.values.tolerance import weigh
from beehive.environment import parse_time
from modules.rollout.plan.jobs import has_template, rehearsal_job_name
from modules.rollout.plan.model import Step, waiting_step
from modules.rollout.plan.next_job import annotate_job, build_upgrade_spec
from modules.rollout.plan.nodes.classify import DUE, IN_PROGRESS, QUEUED, SILENT, UPDATED, Snapshot

_REPEAT_AFTER = 300.0
_MAX_NAMED = 3


def find_hold(snapshot: Snapshot) -> Step | None:
    """Return the step of a revision that waits for its rehearsal, or for the obstacles to be removed."""
    servers = _list_first_servers(snapshot)
    if not servers or snapshot.is_paused:
        return None
    job = _find_job(snapshot)
    step = waiting_step(RolloutReason.REHEARSING, "its nodes run their checks, as a control plane cannot go back")
    if job is None:  # What cannot be checked holds nothing.
        return None if snapshot.observed.rejection else replace(step, create=_build_job(snapshot, servers))
    if (
        job.status.phase not in (COMPLETED, FAILURE)
        or job.metadata.deletion_timestamp
        or not _is_current(snapshot, job)
    ):
        return step
    result = job.status.rehearsal
    if result is None or _is_tolerated(snapshot, result):
        return None
    obstacles = [finding for finding in result.findings if finding.verdict == OBSTACLE][:_MAX_NAMED]
    name = snapshot.rollout.metadata.name
    remedy = "it goes on by itself once the obstacles are gone; to see all of them"
    waits = [wait_of(RolloutReason.OBSTACLES_FOUND, finding.message, finding.nodes) for finding in obstacles]
    waits[-1] = replace(waits[-1], remedy=remedy, command=f"beehive rollout plan {name} --rehearse")
    return Step(reason=RolloutReason.OBSTACLES_FOUND, waits=waits, wake_at=_repeat_at(job))


def list_outdated(snapshot: Snapshot) -> list[NodeUpgradeJob]:
    """Return the rehearsal if it must run again. The task manager deletes any other after its TTL."""
    job = _find_job(snapshot)
    if job is None or job.metadata.deletion_timestamp:
        return []
    result = job.status.rehearsal if job.status.phase == COMPLETED else None
    is_due = result is not None and not _is_tolerated(snapshot, result) and snapshot.observed.now >= _repeat_at(job)
    return [job] if is_due or not _is_current(snapshot, job) else []


def _list_first_servers(snapshot: Snapshot) -> list[str]:
    """Return the control planes that are due, unless the upgrade of any has begun. It must then be finished."""
    servers = [name for name in snapshot.claim.control_plane if name in snapshot.selected]
    servers = [name for name in servers if snapshot.nodes[name].is_control_plane]
    by_state = snapshot.index.by_state
    for name in servers:
        target = target_of(snapshot.selected[name], snapshot.template.target)
        if (target and target.unfinished) or any(
            name in by_state[state] for state in (UPDATED, SILENT, IN_PROGRESS, QUEUED)
        ):
            return []
    return [name for name in servers if name in by_state[DUE]]


def _find_job(snapshot: Snapshot) -> NodeUpgradeJob | None:
    name = rehearsal_job_name(snapshot.rollout)
    return next((job for job in snapshot.other_jobs if job.metadata.name == name and job.spec.rehearse), None)


def _labels(snapshot: Snapshot) -> dict[str, str]:
    meta = snapshot.rollout.metadata
    return {
        api.ROLLOUT_LABEL: meta.name,
        api.UID_LABEL: meta.uid,
        api.REVISION_LABEL: str(snapshot.status.revision),
        api.ATTEMPT_LABEL: str(snapshot.status.attempt),
    }


def _is_current(snapshot: Snapshot, job: NodeUpgradeJob) -> bool:
    return _labels(snapshot).items() <= (job.metadata.labels or {}).items() and has_template(job, snapshot.status)


def _repeat_at(job: NodeUpgradeJob) -> float:
    return parse_time(job.status.completion_time) + _REPEAT_AFTER


def _is_tolerated(snapshot: Snapshot, result: RehearsalStatus) -> bool:
    blocked = {name for finding in result.findings if finding.verdict == OBSTACLE for name in finding.nodes}
    has_server = any(name in snapshot.nodes and snapshot.nodes[name].is_control_plane for name in blocked)
    return weigh(
        snapshot.template.failure_tolerate, result.blocked, result.total, has_control_plane=has_server
    ).is_within


def _build_job(snapshot: Snapshot, servers: list[str]) -> NodeUpgradeJob:
    spec = build_upgrade_spec(snapshot, servers)
    names = tuple(dict.fromkeys((*servers, *sorted(snapshot.selected))))[:MAX_NODES]
    return NodeUpgradeJob(
        metadata=ObjectMeta(
            name=rehearsal_job_name(snapshot.rollout), labels=_labels(snapshot), annotations=annotate_job(snapshot, ())
        ),
        spec=replace(spec, node_names=None, label_selector=None, rehearse=Rehearse(node_names=names)),
    )
