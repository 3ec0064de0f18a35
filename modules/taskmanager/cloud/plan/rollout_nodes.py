"""What the task manager does for the nodes of a rollout's job: record each attempt on the Node, and guard its start."""

from collections.abc import Callable

import msgspec
from msgspec.structs import replace

from beehive.api.health import latest_inventory
from beehive.api.installation import SUCCEEDED, Installation
from beehive.api.inventory import inventory_of, running_version
from beehive.api.node import Node
from beehive.api.nodeupgradejob import SKIPPED, NodeEntry, NodeUpgradeJob
from beehive.api.rollout_records import installation_key, installation_of, installation_on, release_of
from beehive.api.version import same
from beehive.messages.tasks import TARGETS_FEATURE
from modules.taskmanager import codes
from modules.taskmanager.cloud.plan.cordon import Owner, Patch, annotate, cordon_of, is_applied
from modules.taskmanager.cloud.plan.entries import parse_time
from modules.taskmanager.cloud.plan.model import ALLOW, Decision, End, PlanContext, Wait

_INVENTORY_DELAY = 10.0
"""Seconds after a new session or a new Node in which the inventory is expected."""
FindEntry = Callable[[str, str], tuple[NodeUpgradeJob, NodeEntry] | None]
"""Returns the job with a UID and its entry for a node."""


def record_patch(node: Node, owner: Owner | None, find_entry: FindEntry) -> Patch:
    """Return the operations that record the attempt whose cordon ends, and then the one whose cordon begins.

    They are part of the cordon's patch, so the record is stored before the host is told anything.
    """
    if owner and is_applied(node, owner):
        return ()
    operations: Patch = ()
    for attempt in (cordon_of(node), owner):
        found = attempt and find_entry(attempt.uid, node.metadata.name)
        if attempt and found and found[1].attempt == attempt.attempt:
            operations += _record(node, *found)
    return operations


def _record(node: Node, job: NodeUpgradeJob, entry: NodeEntry) -> Patch:
    record = installation_of(job, entry)
    if record is None:
        return ()
    key = installation_key(node, job.spec.target)
    if record.rollback and (undone := installation_on(node, key)) and undone.rollout == record.rollout:
        record = replace(record, stage=undone.stage)
    return (annotate(key, msgspec.json.encode(_with_shown(record, node, job)).decode()),)


def _with_shown(record: Installation, node: Node, job: NodeUpgradeJob) -> Installation:
    is_shown = record.result == SUCCEEDED and same(running_version(node, job.spec.target), record.runs)
    return replace(record, shown=is_shown)


def not_withdrawn(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Skip a host from which somebody has taken the rollout's version, unless the rollout knew that.

    The rollout cannot know it while a Node that was recreated has no inventory.
    """
    release, name = release_of(job), entry.node_name
    if not release.id or job.spec.rollback is not None or name in release.reinstall:
        return ALLOW
    node, session = context.nodes[name], context.fleet.sessions.get(name)
    if session and TARGETS_FEATURE in session.features and inventory_of(node) is None:
        until = max(session.since, parse_time(node.metadata.creation_timestamp or "")) + _INVENTORY_DELAY
        if context.now < until:
            return Wait("its agent's inventory is not on the Node yet", until)
    inventory = latest_inventory(node, context.fleet.reported(name))
    target = inventory.target(job.spec.target) if inventory else None
    if target and same(target.withdrawn, job.spec.version):
        return End(SKIPPED, codes.CHANGED_BY_HAND, codes.explain(SKIPPED, codes.CHANGED_BY_HAND, job.spec.version))
    return ALLOW
