"""Topic `fleet`, owned by cloudhub: the connected nodes and the messages exchanged with them."""

from msgspec import Struct

from beehive.api.nodes.identities import Identity
from beehive.message import Command, Event, Request
from beehive.messages.tasks import Downstream, Upstream


class NodeOnline(Event, frozen=True, kw_only=True, gc=False, tag="fleet.node-online"):
    """Published by cloudhub when a node's session starts, and again with the same epoch when a flag changes.

    If it is lost, request ListOnline.
    """

    node: str
    epoch: int
    """A number that increases with each of the node's sessions, so that the end of an older one can be ignored."""
    legacy: bool = False
    """Whether the node is an upstream EdgeCore, which is sent one `Check` per attempt and nothing else."""
    features: tuple[str, ...] = ()
    """What the agent has announced of `tasks.FEATURES`."""
    duplicate: bool = False
    """Whether two hosts have recently been connected with this node's identity. Neither may be upgraded."""
    identity: Identity | None = None
    """That of the session's certificate."""
    is_contested: bool = False
    """Whether an earlier box of this name may be connected too, so that `identity` does not end it yet."""


class NodeOffline(Event, frozen=True, kw_only=True, gc=False, tag="fleet.node-offline"):
    """Published by cloudhub when a node's newest session ends. If it is lost, request ListOnline."""

    node: str
    epoch: int


class NodesRefused(Event, frozen=True, kw_only=True, gc=False, tag="fleet.nodes-refused"):
    """Published by cloudhub with the nodes that it had no room for. If it is lost, their next tries cause another."""

    nodes: tuple[str, ...]


class NodesRejected(Event, frozen=True, kw_only=True, gc=False, tag="fleet.nodes-rejected"):
    """Published by cloudhub with the nodes whose certificates it has rejected. If it is lost, they try again."""

    nodes: tuple[str, ...]


class InventoryReported(Event, frozen=True, kw_only=True, gc=False, tag="fleet.inventory-reported"):
    """Published by cloudhub when an agent reports a new inventory. If it is lost, request ListOnline."""

    node: str
    epoch: int
    inventory: str
    """The sanitised inventory, encoded as it is stored on the Node."""


class PresenceChanged(Event, frozen=True, kw_only=True, gc=False, tag="fleet.presence-changed"):
    """Published when `Online.open_since` changes, or many sessions do at once. If it is lost, request ListOnline."""

    open_since: float
    relist: bool = False
    """Whether sessions have begun or ended without their own events, so that subscribers must request ListOnline."""


class SendToNode(Command, frozen=True, kw_only=True, gc=False, tag="fleet.tell"):
    """A message from taskmanager for cloudhub to send to a node.

    If it is lost or the node has no session, a later reconcile sends it again.
    """

    node: str
    body: Downstream
    answers: str = ""
    """The ID of the node's message that this one responds to. It is sent as `parent_msg_id`."""


class PostResult(Command, frozen=True, kw_only=True, gc=False, tag="fleet.answer"):
    """Sent by taskmanager with the outcome of a POSTed report. If it is lost, the POST gets a 503 after 10 s."""

    ticket: int
    outcome: str
    """One of `seen`, `unknown` and `not-yet`."""


class NodeMessage(Command, frozen=True, kw_only=True, gc=False, tag="fleet.heard"):
    """A message from a node, which cloudhub passes to taskmanager.

    It is a command, so that a full inbox pauses reading from the socket and nothing is lost. `node` comes from the
    node's certificate, regardless of what the message claims.
    """

    node: str
    epoch: int
    body: Upstream
    message_id: str = ""
    """The ID that the acknowledgement must refer to."""
    ticket: int = 0
    """Nonzero if the message came by HTTP POST and the request is waiting for a `PostResult`."""


class Session(Struct, frozen=True, gc=False):
    """The session of a connected node."""

    node: str
    epoch: int
    since: float
    """When the session started, in seconds since the epoch."""
    legacy: bool = False
    features: tuple[str, ...] = ()
    duplicate: bool = False
    inventory: str = ""
    """As in `InventoryReported`, or empty if the agent has not reported one in this session."""
    identity: Identity | None = None
    is_contested: bool = False


def announcement_of(session: Session) -> NodeOnline:
    return NodeOnline(
        node=session.node,
        epoch=session.epoch,
        legacy=session.legacy,
        features=session.features,
        duplicate=session.duplicate,
        identity=session.identity,
        is_contested=session.is_contested,
    )


class Online(Struct, frozen=True, gc=False):
    """All current sessions."""

    sessions: tuple[Session, ...]
    open_since: float
    """Since when a node without a session is known to be absent, in seconds since the epoch. No node counts as offline
    until `offlineAfter` later. It is 0.0 while the hub is closed or one of several is unreachable, and it advances
    while the fleet is still reconnecting.
    """


class ListOnline(Request[Online], frozen=True, kw_only=True, gc=False, tag="fleet.list-online"):
    """A request for all sessions, after a start, a restart or missed events."""
