"""Pure functions that decide what must be written to a Node, given what the hub knows about its agent."""

from beehive.api.health import without_answers
from beehive.api.inventory import AGENT_CONNECTED, INVENTORY, is_connected
from beehive.api.node import OFFLINE_LABEL, Node, NodeCondition
from beehive.environment import rfc3339
from beehive.messages.fleet import Session
from beehive.messages.kubernetes import PatchNode, PatchNodeCondition, PatchOperation
from beehive.messages.tasks import TARGETS_FEATURE

_PATH = "/metadata/annotations/" + INVENTORY.replace("/", "~1")
_LABEL_PATH = "/metadata/labels/" + OFFLINE_LABEL.replace("/", "~1")


def needs_same_patches(old: Node, new: Node) -> bool:
    """Return whether two states of a Node are equal in all that decides whether it needs a patch from here."""
    return _inputs(old) == _inputs(new)


def _inputs(node: Node) -> tuple[object, ...]:
    meta = node.metadata
    return meta.uid, meta.labels, (meta.annotations or {}).get(INVENTORY), node.status.conditions


def inventory_patch(node: Node, session: Session | None) -> PatchNode | None:
    """Return the patch that stores the session's inventory on the Node, or None if nothing is to be written.

    If the agent is too old to report an inventory, the patch removes the stored one. The last inventory stays while
    the agent is away, until it reports, and while two hosts claim the node.
    """
    meta = node.metadata
    stored = (meta.annotations or {}).get(INVENTORY)
    operations: tuple[PatchOperation, ...] = ()
    if session is None or session.duplicate:
        return None
    # Leave out the timestamps that change with every health request, or each of those would cause a write.
    reported = without_answers(session.inventory)
    if TARGETS_FEATURE not in session.features:
        operations = () if stored is None else (PatchOperation("remove", _PATH),)
    # A JSON Patch cannot add a key to a map that does not exist.
    elif reported and meta.annotations is None:
        operations = (PatchOperation("add", "/metadata/annotations", {INVENTORY: reported}),)
    elif reported and reported != stored:
        operations = (PatchOperation("add", _PATH, reported),)
    if not operations:
        return None
    return PatchNode(name=meta.name, uid=meta.uid, resource_version=meta.resource_version, operations=operations)


def label_patch(node: Node, *, may_add: bool) -> PatchNode | None:
    """Return the patch that adds or removes the offline label, or None if there is nothing to write.

    A host is offline if both its kubelet and its agent are silent. The label is added only with `may_add`.

    The label keeps the installer's DaemonSet off such hosts. Otherwise their Pods, which are not Ready, would count
    against `maxUnavailable` and hold up an update of the others. A toleration cannot do this, because it cannot exclude
    a single taint.
    """
    meta = node.metadata
    is_silent = any(
        condition.status == "Unknown" and condition.type == "Ready" for condition in node.status.conditions or ()
    )
    is_offline = is_silent and not is_connected(node)
    has_label = OFFLINE_LABEL in (meta.labels or {})
    if has_label and not is_offline:
        operation = PatchOperation("remove", _LABEL_PATH)
    elif is_offline and not has_label and may_add and meta.labels:  # The DaemonSet selects no Node without labels.
        operation = PatchOperation("add", _LABEL_PATH, "true")
    else:
        return None
    return PatchNode(name=meta.name, uid=meta.uid, resource_version=meta.resource_version, operations=(operation,))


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
