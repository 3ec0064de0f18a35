"""Build the commands for a node from the job's stored status."""

import math
from collections.abc import Mapping

from beehive.api.node import Node
from beehive.api.nodeupgradejob import DEFAULT_IMAGE, DEFAULT_TIMEOUT, NodeEntry, NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.api.version import canonical
from beehive.messages.tasks import CancelTask, RollBackTask, StartTask, TaskSpec
from modules.taskmanager.cloud.plan.deadline import deadline
from modules.taskmanager.cloud.plan.windows import seconds_left


def start_task(job: NodeUpgradeJob, entry: NodeEntry, now: float, node: Node | None = None) -> StartTask:
    """Build the command that starts or continues an attempt. `node` gives the time zone of the job's windows.

    The lease is rounded down to tenths of a second, so that nodes that start together get identical commands, which
    CloudHub encodes only once.
    """
    return StartTask(
        job=job.metadata.name,
        uid=job.metadata.uid,
        attempt=entry.attempt,
        spec=task_spec(job.spec, job.status.digests, entry.node_name),
        lease_seconds=math.floor(10 * lease(job, entry, now, node)) / 10,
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


def lease(job: NodeUpgradeJob, entry: NodeEntry, now: float, node: Node | None = None) -> float:
    """Return the seconds in which the node may still begin `Upgrade`: until its deadline or the end of its window."""
    return max(0.0, min(deadline(entry, job.spec) - now, seconds_left(job, node, now)))


def task_spec(spec: NodeUpgradeJobSpec, digests: Mapping[str, str] | None = None, node: str = "") -> TaskSpec:
    """Return the part of the spec that a node needs. It never includes the node list or a registry's host or token.

    `digests` are those that the cloud looked up for the job. Digests in the spec take precedence.
    """
    pins = spec.image_digest_gatter.by_architecture() if spec.image_digest_gatter else {}
    pins = pins or dict(digests or {})
    return TaskSpec(
        version=canonical(spec.version_for(node)),
        image=spec.image or DEFAULT_IMAGE,
        digests=pins or None,
        check_items=spec.check_items or (),
        require_confirmation=spec.require_confirmation,
        allow_downgrade=spec.allow_downgrade or spec.rollback is not None,
        upgrade_tool=spec.upgrade_tool,
        timeout_seconds=spec.timeout_seconds or DEFAULT_TIMEOUT,
        rollback=spec.rollback is not None,
    )
