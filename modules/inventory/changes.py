"""Pure functions that decide what must be written to a Node, given what the hub knows about its agent."""

from beehive.api.inventory import AGENT_CONNECTED, INVENTORY, is_connected
from beehive.api.node import Node, NodeCondition
from beehive.environment import rfc3339
from beehive.messages.fleet import Session
from beehive.messages.kubernetes import PatchNode, PatchNodeCondition, PatchOperation
from beehive.messages.tasks import TARGETS_FEATURE

_PATH = "/metadata/annotations/" + INVENTORY.replace("/", "~1")


def inventory_patch(node: Node, session: Session | None) -> PatchNode | None:
    """Return the patch that stores the session's inventory, or removes that of an agent that an older one replaced.

    The last inventory stays while the agent is away, until it reports, and while two hosts claim the node.
    """
    meta = node.metadata
    stored = (meta.annotations or {}).get(INVENTORY)
    operations: tuple[PatchOperation, ...] = ()
    if session is None or session.duplicate:
        return None
    if TARGETS_FEATURE not in session.features:
        operations = () if stored is None else (PatchOperation("remove", _PATH),)
    elif session.inventory and meta.annotations is None:
        operations = (PatchOperation("add", "/metadata/annotations", {INVENTORY: session.inventory}),)
    elif session.inventory and session.inventory != stored:
        operations = (PatchOperation("add", _PATH, session.inventory),)
    if not operations:
        return None
    return PatchNode(name=meta.name, uid=meta.uid, resource_version=meta.resource_version, operations=operations)


def connected_patch(node: Node, session: Session) -> PatchNodeCondition | None:
    """Return the patch that marks the agent as connected, unless the Node already says so."""
    if is_connected(node):
        return None
    return _condition(node, "True", "Connected", "Beehive's agent has a session with the hub", session.since)


def disconnected_patch(node: Node, since: float) -> PatchNodeCondition:
    """Return the patch that marks the agent as absent since this time, in seconds since the epoch."""
    return _condition(node, "False", "NotConnected", "Beehive's agent has no session with the hub", since)


def _condition(node: Node, status: str, reason: str, message: str, since: float) -> PatchNodeCondition:
    at = rfc3339(since)
    condition = NodeCondition(
        type=AGENT_CONNECTED,
        status=status,
        reason=reason,
        message=message,
        last_heartbeat_time=at,
        last_transition_time=at,
    )
    return PatchNodeCondition(name=node.metadata.name, condition=condition)
