"""What the health of a job's target means for the verification of a node whose host has reported success.

A finding counts only in the answer to a request, because any other may be from before the change.
"""

from beehive.api.nodes.inventory import HOST_UP, Health
from beehive.api.objects.kinds import kind_of
from beehive.api.objects.nodeupgradejob import NodeEntry, NodeUpgradeJob
from modules.rules.health import NOT_CONNECTED, health_of
from modules.rules.health_requests import ANSWER_INTERVAL
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.entries import since
from modules.taskmanager.cloud.rules.model import PlanContext

_RETURN_DELAY = 60.0
"""Seconds that a Node has to become Ready after its agent has connected again."""


def find_failure(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> str | None:
    """Return how the target has failed since the change, or None."""
    health = _health(job, entry, context)
    if health is None or not (health.is_broken or health.failure):
        return None
    if health.asked_at < since(entry):
        watch(job, entry, context)
        return None
    return codes.one_line(f"{job.spec.target or 'the service'} {health.failure or health.reason}")


def find_doubt(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext, until: float) -> str | None:
    """Return why the target's health is not confirmed yet, or None if the verification may succeed.

    `until` is the end of `minReadySeconds`. The agent must have answered a health request that was sent at that
    time or later.
    `until` is 0 if the job has no such period. The host's own verification then suffices, even if the agent has
    disconnected, unless the agent has reported a failure. A connected agent must also have sent its inventory, and
    that must show a working target.
    """
    health = _health(job, entry, context)
    name = entry.node_name
    if health is None or job.spec.is_rollback:
        return None
    reports_failure = health.is_broken or bool(health.failure)
    if name not in context.fleet.online:
        return NOT_CONNECTED if until or reports_failure else None
    if not context.fleet.reported(name) or reports_failure or health.asked_at < until:
        watch(job, entry, context)
        return "its agent has not answered"
    return None if health.is_working else codes.one_line(health.reason or "its agent gives no reason")


def explain_absence(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> str | None:
    """Return why the host, and not the new release, may be the reason that its Node is unhealthy, or None.

    The host may be disconnected, may have just come back, or may be shutting down.
    """
    health = _health(job, entry, context)
    name = entry.node_name
    if health is None or not health.host:
        return None
    if name not in context.fleet.online:
        return NOT_CONNECTED
    session = context.fleet.sessions.get(name)
    # A session counts as new if it began after the verification did, and less than `_RETURN_DELAY` seconds ago.
    new_after = max(since(entry), context.now - _RETURN_DELAY)
    has_just_returned = session is not None and session.since > new_after
    if health.host == HOST_UP and not has_just_returned:
        return None
    context.requeue_times.append(context.now + ANSWER_INTERVAL)
    return "its host has only just returned, or is going down"


def watch(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext, seconds: float = 0.0) -> None:
    """Queue a health request for the node, if its agent reports the target's health, and repeat it."""
    if context.fleet.reported(entry.node_name) and _health(job, entry, context):
        context.request_health(job, entry.node_name, job.spec.target or "", seconds)
        context.requeue_times.append(context.now + ANSWER_INTERVAL)


def _health(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Health | None:
    node = context.nodes.get(entry.node_name)
    if node is None or not kind_of(job).needs_target:
        return None
    return health_of(node, job.spec.target, context.fleet.reported(entry.node_name))
