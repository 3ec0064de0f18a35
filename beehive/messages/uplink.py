"""Topic `uplink`, owned by edgehub: the connection to the cloud."""

from msgspec import Struct

from beehive.message import Command, Event, Request
from beehive.messages.tasks import Upstream


class HubMirror(Struct, frozen=True, kw_only=True, gc=False):
    """How this host reaches the image mirror on the hub's HTTPS port."""

    addresses: tuple[str, ...]
    """The `host:port` to try, in order."""
    ca_files: tuple[str, ...]
    """The PEM files with the CAs to trust for the hub."""
    certificate: str
    """The PEM file with the node's certificate and key."""
    valid_from: float = 0.0
    """The start of that certificate's validity, in seconds since the epoch."""


class CloudReached(Event, frozen=True, kw_only=True, gc=False, tag="uplink.cloud-reached"):
    """Published by edgehub when a session with the cloud starts. If it is lost, request LinkState."""

    url: str
    mirror: HubMirror | None = None
    """The hub's image mirror, if it has announced one."""
    hub_age: float | None = None
    """For how many seconds the hub has accepted nodes, if it says so."""


class CloudLost(Event, frozen=True, kw_only=True, gc=False, tag="uplink.cloud-lost"):
    """Published by edgehub when the session ends, with a message in `reason`. If it is lost, request LinkState."""

    reason: str
    is_planned: bool = False
    """Whether the hub or the agent has ended it on purpose, as for a restart or a new certificate."""


class SendToCloud(Command, frozen=True, kw_only=True, gc=False, tag="uplink.say"):
    """A message for edgehub to send to the cloud.

    edgehub keeps the newest report of each (uid, attempt) on disk, and resends it after each reconnect until
    `ReportAck` arrives. It does not keep a `LeaseRequest` or a `PrefetchReport`. The task manager itself keeps the last
    20 results, to respond to a repeated StartTask. If a report is lost, the task manager repeats it from its journal.
    """

    body: Upstream


class Link(Struct, frozen=True, gc=False):
    """The state of the connection to the cloud."""

    connected: bool
    since: float
    """When the connection entered this state, in seconds since the epoch."""
    url: str
    waiting: int
    """The number of unacknowledged reports."""
    trouble: str = ""
    """Why the node is not connected."""
    node: str = ""
    """The host's node name. It is empty if the host has not joined the cluster."""
    certificate_ends: float = 0.0
    """When the node's certificate expires, in seconds since the epoch, or 0 if that is unknown."""
    joined: float = 0.0
    """When the node joined with a token, in seconds since the epoch, or 0 if that was not recorded."""
    latency: float = 0.0
    """The round-trip time of the last ping in seconds, or 0 before the first pong."""
    clock_is_ahead: bool = False
    """Whether the hub's time has shown that the host's clock is ahead, so that certificates only seem expired."""


class LinkState(Request[Link], frozen=True, kw_only=True, gc=False, tag="uplink.link-state"):
    """A request for the state of the connection. control sends it for `beehive edge status`."""
