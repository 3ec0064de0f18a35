"""What the health of a job's target means for the verification of a node whose host has reported success.

A finding counts only in the answer to a request, because any other may be from before the change.
"""

from beehive.api.health import NOT_CONNECTED, health_of
from beehive.api.inventory import HOST_UP, Health
from beehive.api.kinds import kind_of
from beehive.api.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.messages.health_requests import ANSWER_INTERVAL
from beehive.messages.tasks import WatchHealth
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
    """Return why the target is not known to have worked until that time, or None.

    With `until` 0, the host's own verification is enough, unless its agent knows better or is about to.
    """
    health = _health(job, entry, context)
    name = entry.node_name
    if health is None or job.spec.is_rollback:
        return None
    has_finding = health.is_broken or bool(health.failure)
    if name not in context.fleet.online:
        return NOT_CONNECTED if until or has_finding else None
    if not context.fleet.reported(name) or has_finding or health.asked_at < until:
        watch(job, entry, context)
        return "its agent has not answered"
    return None if health.is_working else codes.one_line(health.reason or "its agent gives no reason")


def explain_absence(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> str | None:
    """Return why the host may be the cause of a Node that is not healthy, or None. An older agent cannot tell."""
    health = _health(job, entry, context)
    name = entry.node_name
    if health is None or not health.host:
        return None
    if name not in context.fleet.online:
        return NOT_CONNECTED
    session = context.fleet.sessions.get(name)
    has_just_returned = session is not None and since(entry) < session.since > context.now - _RETURN_DELAY
    if health.host == HOST_UP and not has_just_returned:
        return None
    context.requeue_times.append(context.now + ANSWER_INTERVAL)
    return "its host has only just returned, or is going down"


def watch(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext, seconds: float = 0.0) -> None:
    """Ask the host to run all probes for `seconds`, or with 0 to report the target's health at once."""
    if context.fleet.reported(entry.node_name) and _health(job, entry, context):
        request = WatchHealth(
            job=job.metadata.name,
            uid=job.metadata.uid,
            target=job.spec.target or "",
            sent_at=context.now,
            seconds=seconds,
            needs_answer=not seconds,
        )
        context.health_requests.append((entry.node_name, request))
        context.requeue_times.append(context.now + ANSWER_INTERVAL)


def _health(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Health | None:
    node = context.nodes.get(entry.node_name)
    if node is None or not kind_of(job).needs_target:
        return None
    return health_of(node, job.spec.target, context.fleet.reported(entry.node_name))
