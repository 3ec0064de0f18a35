"""Pure functions that decide what must be written to a Node, given what the hub knows about its agent."""

from msgspec.structs import replace

from beehive.api.nodes.identities import IDENTITY, PREVIOUS_IDENTITY, identity_on
from beehive.api.nodes.inventory import AGENT_CONNECTED, INVENTORY, connection_of, inventory_of, is_connected, parsed
from beehive.api.nodes.node import OFFLINE_LABEL, Node, NodeCondition, is_ready
from beehive.api.nodes.outages import OUTAGES, after_report, encode_outages, outages_on
from beehive.api.nodes.stray_agents import ConnectionReason
from beehive.environment import rfc3339
from beehive.messages.fleet import Session
from beehive.messages.kubernetes import PatchNode, PatchNodeCondition, PatchOperation
from beehive.messages.tasks import TARGETS_FEATURE
from modules.rules.attention import absence
from modules.rules.health import may_be_broken, without_answers

_PATH = "/metadata/annotations/" + INVENTORY.replace("/", "~1")
_IDENTITY_PATH = "/metadata/annotations/" + IDENTITY.replace("/", "~1")
_PREVIOUS_PATH = "/metadata/annotations/" + PREVIOUS_IDENTITY.replace("/", "~1")
_OUTAGES_PATH = "/metadata/annotations/" + OUTAGES.replace("/", "~1")
REJECTED = "the hub rejects its certificate, which is revoked, has expired, or is for another name"
NO_ROOM = "the hubs have no room for it; add hubs, or raise cloudhub.maxNodes"
_LABEL_PATH = "/metadata/labels/" + OFFLINE_LABEL.replace("/", "~1")


def needs_same_patches(old: Node, new: Node) -> bool:
    """Return whether two states of a Node are equal in all that decides whether it needs a patch from here."""
    return _inputs(old) == _inputs(new)


def _inputs(node: Node) -> tuple[object, ...]:
    meta = node.metadata
    annotations = meta.annotations or {}
    ours = annotations.get(INVENTORY), annotations.get(OUTAGES), annotations.get(IDENTITY)
    return meta.uid, meta.labels, ours, node.status.conditions


def identity_patch(node: Node, current: int) -> PatchNode | None:
    """Return the patch that records the latest identity that has connected, unless the Node has it or a later one."""
    meta = node.metadata
    if current <= identity_on(node) or (meta.annotations or {}).get(IDENTITY) == str(current):
        return None
    if meta.annotations is None:
        operations = [PatchOperation("add", "/metadata/annotations", {IDENTITY: str(current)})]
    else:
        operations = [PatchOperation("add", _IDENTITY_PATH, str(current))]
    if previous := identity_on(node):
        operations.append(PatchOperation("add", _PREVIOUS_PATH, str(previous)))
    return PatchNode(name=meta.name, uid=meta.uid, resource_version=meta.resource_version, operations=tuple(operations))


def inventory_patch(node: Node, session: Session | None, now: float) -> PatchNode | None:
    """Return the patch that stores the session's inventory and its outages on the Node, or None if it has them.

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
    if reported and TARGETS_FEATURE in session.features:
        operations += _outage_operations(node, reported, now, is_news=bool(operations))
    if not operations:
        return None
    return PatchNode(name=meta.name, uid=meta.uid, resource_version=meta.resource_version, operations=operations)


def _outage_operations(node: Node, reported: str, now: float, *, is_news: bool) -> tuple[PatchOperation, ...]:
    """A Node that already has the inventory is written only to bring an entry up to date, and never to open one."""
    may_change = OUTAGES in (node.metadata.annotations or {}) or (is_news and may_be_broken(reported))
    inventory = parsed(reported) if may_change else None
    if inventory is None:
        return ()
    outages = after_report(node, inventory, now)
    if outages:
        return () if outages == outages_on(node) else (PatchOperation("add", _OUTAGES_PATH, encode_outages(outages)),)
    return (PatchOperation("remove", _OUTAGES_PATH),) if OUTAGES in (node.metadata.annotations or {}) else ()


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


def connected_patch(node: Node, session: Session, now: float) -> PatchNodeCondition | None:
    """Return the patch that marks the agent as connected, or as a duplicate, unless the Node already says so."""
    stored = connection_of(node)
    was_connected = stored is not None and stored.status == "True"
    if stored and was_connected and (stored.reason == ConnectionReason.DUPLICATE) == session.duplicate:
        return None
    reason, message = ConnectionReason.CONNECTED, "Beehive's agent has a session with the hub"
    if session.duplicate:
        reason, message = ConnectionReason.DUPLICATE, "two hosts connect with this node's identity"
    if stored and was_connected:
        return _restated(node, stored, reason, message, now)
    return _condition(node, "True", reason, message, session.since)


def disconnected_patch(node: Node, since: float) -> PatchNodeCondition:
    """Return the patch that marks the agent as absent since this time, in seconds since the epoch."""
    return _condition(
        node, "False", ConnectionReason.NOT_CONNECTED, "Beehive's agent has no session with the hub", since
    )


def refused_patch(node: Node, why: str, now: float) -> PatchNodeCondition | None:
    """Return the patch that says why an absent agent has no session, unless the Node already says so."""
    stored = connection_of(node)
    if stored is None:
        return _condition(node, "False", ConnectionReason.REFUSED, why, now)
    return None if stored.message == why else _restated(node, stored, ConnectionReason.REFUSED, why, now)


def overdue_at(node: Node) -> float | None:
    """Return when the absent agent of a Ready Node is overdue, or None if there is no such thing to record."""
    stored = connection_of(node)
    if stored is None or stored.reason != ConnectionReason.NOT_CONNECTED or not is_ready(node):
        return None
    inventory = inventory_of(node)
    return None if inventory and inventory.is_uninstalled else absence.moved_at(node) + absence.allowance(node)


def overdue_patch(node: Node, now: float) -> PatchNodeCondition | None:
    """Return the patch that records such an agent, so that its problem lasts through its host's nights."""
    stored = connection_of(node)
    message = "Beehive's agent has been away for longer than usual while the Node was Ready"
    return _restated(node, stored, ConnectionReason.AWAY, message, now) if stored else None


def _restated(node: Node, stored: NodeCondition, reason: str, message: str, now: float) -> PatchNodeCondition:
    """Keep the transition time, which says when the agent has come or gone."""
    condition = replace(stored, reason=str(reason), message=message, last_heartbeat_time=rfc3339(now))
    return PatchNodeCondition(name=node.metadata.name, condition=condition)


def _condition(node: Node, status: str, reason: str, message: str, since: float) -> PatchNodeCondition:
    at = rfc3339(since)
    condition = NodeCondition(
        type=AGENT_CONNECTED,
        status=status,
        reason=str(reason),
        message=message,
        last_heartbeat_time=at,
        last_transition_time=at,
    )
    return PatchNodeCondition(name=node.metadata.name, condition=condition)
