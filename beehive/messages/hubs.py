"""Topic `hubs`: what cloudhub and the bridge exchange when hubs run as separate processes (`--mode hub`).

An epoch in these messages is the hub's own. The controller's bridge gives each session another one for the fleet.
"""

from msgspec import Struct

from beehive.message import Command, Event, Request
from beehive.messages.fleet import Session


class SendSessions(Command, frozen=True, kw_only=True, gc=False, tag="hubs.send-sessions"):
    """Sent by the bridge when it has a new link to the leader. The hub reloads its Secrets and lists its sessions.

    If it is lost, the hub has failed, and the bridge then starts another link.
    """

    link: int


class SessionsListed(Event, frozen=True, kw_only=True, gc=False, tag="hubs.sessions-listed"):
    """Published by the hub after `SendSessions`, in order with its other events. If it is lost, start another link."""

    link: int
    sessions: tuple[Session, ...]


class ProbeSession(Command, frozen=True, kw_only=True, gc=False, tag="hubs.probe-session"):
    """Sent by the controller to have a session pinged, because another hub has one for the same node.

    If it is lost, the session is evicted and the node reconnects.
    """

    node: str
    epoch: int
    probe: int


class SessionAlive(Event, frozen=True, kw_only=True, gc=False, tag="hubs.session-alive"):
    """Published by the hub when a node answers a `ProbeSession`. If it is lost, the session is evicted."""

    node: str
    epoch: int
    probe: int


class EvictSession(Command, frozen=True, kw_only=True, gc=False, tag="hubs.evict-session"):
    """Sent by the controller to close a session that one on another hub has replaced.

    If it is lost, so is the link, and the next one lists the session again.
    """

    node: str
    epoch: int
    duplicate: bool = False
    """Whether both sessions have answered a probe, which proves that two hosts use the identity."""
    current_identity: int = 0
    """The name's current identity, which ends the earlier ones. With the epoch 0, the command only tells that."""


class ShareBandwidth(Command, frozen=True, kw_only=True, gc=False, tag="hubs.share-bandwidth"):
    """Sent by the bridge with the number of hubs that share the mirror's limit. If it is lost, so is the link."""

    hubs: int


class HandOverNodes(Command, frozen=True, kw_only=True, gc=False, tag="hubs.hand-over-nodes"):
    """Sent by the bridge when NATS has been unreachable for so long that the nodes should try other hubs.

    The hub stays closed until the next `SendSessions`. If it is lost, the hub has failed and has no nodes.
    """


class Grants(Struct, frozen=True, gc=False):
    """Images that the mirror may serve. Only cloudhub knows their encoding."""

    of_node: bytes
    of_all_jobs: bytes


class ListGrants(Request[Grants], frozen=True, kw_only=True, gc=False, tag="hubs.list-grants"):
    """A request from a hub's mirror for the images of one repository that a node may download."""

    node: str
    path: str
    host: str = ""
    fresh: bool = False
    """Whether the jobs must be listed from the API server first."""


class NodeExists(Request[bool], frozen=True, kw_only=True, gc=False, tag="hubs.node-exists"):
    """A request from a hub for whether a Node has this name."""

    name: str


class GetIdentity(Request[int], frozen=True, kw_only=True, gc=False, tag="hubs.get-identity"):
    """A request from a hub for what `Identities.for_hub` says of a name. The bridge answers it."""

    node: str
