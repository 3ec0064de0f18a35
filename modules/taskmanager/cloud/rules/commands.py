"""Build the commands for a node from the job's stored status."""

import math

from msgspec.structs import replace

from beehive.api.nodes.inventory import inventory_of
from beehive.api.nodes.node import Node
from beehive.api.nodes.rollout_records import origin_of, release_of
from beehive.api.objects.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.messages.tasks import CancelTask, RollBackTask, StartTask, TaskSpec
from modules.rules.agent_versions import takes_settings_for_data
from modules.taskmanager.cloud.rules.builds import needs_binding
from modules.taskmanager.cloud.rules.entries import deadline
from modules.taskmanager.cloud.rules.task_spec import task_spec
from modules.taskmanager.cloud.rules.windows import seconds_left


def start_task(job: NodeUpgradeJob, entry: NodeEntry, now: float, node: Node | None = None) -> StartTask:
    """Build the command that starts or continues an attempt. `node` gives the time zone of the job's windows.

    The lease is rounded down to tenths of a second, so that nodes that start together get identical commands, which
    CloudHub encodes only once.
    """
    return StartTask(
        job=job.metadata.name,
        uid=job.metadata.uid,
        attempt=entry.attempt,
        spec=spec_for(job, entry.node_name, node),
        lease_seconds=math.floor(10 * lease(job, entry, now, node)) / 10,
    )


def spec_for(job: NodeUpgradeJob, name: str, node: Node | None) -> TaskSpec:
    """Return what this node checks and does."""
    spec = replace(
        task_spec(job.spec, job.status.digests, name),
        origin=origin_of(job, name),
        has_offered_digests=release_of(job).has_offered_digests,
        minimum_version=release_of(job).minimum,
        needs_build=needs_binding(job),
        builds=job.status.builds or (),
    )
    if spec.rollback_keeping_data and node and takes_settings_for_data(inventory_of(node), job.spec.target):
        return replace(spec, rollback=True, rollback_keeping_data=False)
    return spec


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
