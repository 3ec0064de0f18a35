"""Build the commands for a node from the job's stored status."""

import math
from collections.abc import Mapping

from beehive.api.nodeupgradejob import DEFAULT_IMAGE, DEFAULT_TIMEOUT, NodeEntry, NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.api.version import normalised
from beehive.messages.tasks import CancelTask, RollBackTask, StartTask, TaskSpec
from modules.taskmanager.cloud.plan.deadline import deadline


def start_task(job: NodeUpgradeJob, entry: NodeEntry, now: float) -> StartTask:
    """Build the command that starts or continues an attempt. Its lease is the time left until the node's deadline.

    The lease is rounded down to tenths of a second, so that nodes that start together get identical commands, which
    CloudHub encodes only once.
    """
    return StartTask(
        job=job.metadata.name,
        uid=job.metadata.uid,
        attempt=entry.attempt,
        spec=task_spec(job.spec, job.status.digests, entry.node_name),
        lease_seconds=math.floor(10 * lease(job, entry, now)) / 10,
    )


def roll_back_task(job: NodeUpgradeJob, entry: NodeEntry) -> RollBackTask:
    """Build the command that undoes an attempt whose Node has failed its verification."""
    return RollBackTask(
        job=job.metadata.name,
        uid=job.metadata.uid,
        attempt=entry.attempt,
        revision=entry.revision,
        spec=task_spec(job.spec, job.status.digests, entry.node_name),
        from_version=entry.historic_version,
        reason=entry.reason,
    )


def cancel_task(job: str, uid: str, attempt: int, reason: str) -> CancelTask:
    """Build the command that stops an attempt unless its `Upgrade` action has begun."""
    return CancelTask(job=job, uid=uid, attempt=attempt, reason=reason)


def lease(job: NodeUpgradeJob, entry: NodeEntry, now: float) -> float:
    """Return the seconds in which the node may still begin `Upgrade`, or 0.0 after its deadline."""
    return max(0.0, deadline(entry, job.spec) - now)


def task_spec(spec: NodeUpgradeJobSpec, digests: Mapping[str, str] | None = None, node: str = "") -> TaskSpec:
    """Return the part of the spec that a node needs. It never includes the node list or a registry's host or token.

    `digests` are those that the cloud looked up for the job. Digests in the spec take precedence.
    """
    pins = spec.image_digest_gatter.by_architecture() if spec.image_digest_gatter else {}
    pins = pins or dict(digests or {})
    return TaskSpec(
        version=normalised(spec.version_for(node)),
        image=spec.image or DEFAULT_IMAGE,
        digests=pins or None,
        check_items=spec.check_items or (),
        require_confirmation=spec.require_confirmation,
        allow_downgrade=spec.allow_downgrade or spec.rollback is not None,
        upgrade_tool=spec.upgrade_tool,
        timeout_seconds=spec.timeout_seconds or DEFAULT_TIMEOUT,
        rollback=spec.rollback is not None,
    )
