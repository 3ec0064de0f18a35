"""An in-memory network between one cloud and its nodes. It carries real frames, and can cut, lose or repeat them.

`MemoryHub` replaces cloudhub and `MemoryUplink` replaces edgehub. `tests/integration` covers the same over real
sockets.
"""

import asyncio
from collections.abc import Callable
from typing import Any

from beehive.api.nodes.inventory import Inventory, encoded
from beehive.environment import Environment
from beehive.message import Lagged
from beehive.messages import wire
from beehive.messages.fleet import (
    InventoryReported,
    ListOnline,
    NodeMessage,
    NodeOffline,
    NodeOnline,
    Online,
    PostResult,
    PresenceChanged,
    SendToNode,
    Session,
)
from beehive.messages.kubernetes import LeadershipChanged
from beehive.messages.tasks import FEATURES, CancelTask, RejectTask, ReportAck, RollBackTask, StartTask, TaskReport
from beehive.messages.uplink import CloudLost, CloudReached, Link, LinkState, SendToCloud
from beehive.module import Endpoint

_INVENTORY = encoded(Inventory(agent_version="v1.0.0"))
"""It has no real version, so that a release does not change the transcripts."""


class Wire:
    """The connections between the hub and the nodes, and a log of their frames."""

    def __init__(self, environment: Environment) -> None:
        self.environment = environment
        self.hub: MemoryHub | None = None
        self.uplinks: dict[str, MemoryUplink] = {}
        self.frames: list[tuple[str, str, bytes]] = []
        """The direction (`down` or `up`), node and content of every frame."""
        self.lose: Callable[[str, str], bool] = lambda direction, node: False
        """A hook that is called for each frame. True drops the frame."""
        self.repeat: Callable[[str, str], bool] = lambda direction, node: False
        """A hook that is called for each frame. True delivers the frame twice."""
        self._epochs = 0

    def connect(self, node: str) -> None:
        """Start a new session if both the hub and the node are running."""
        uplink = self.uplinks.get(node)
        if self.hub and uplink:
            self._epochs += 1
            uplink.epoch = self._epochs
            self.hub.opened(node, self._epochs)
            uplink.opened()

    def cut(self, node: str) -> None:
        """End the node's session on both sides."""
        uplink = self.uplinks.get(node)
        if uplink and uplink.epoch:
            if self.hub:
                self.hub.closed(node, uplink.epoch)
            uplink.epoch = 0
            uplink.closed()

    def copies(self, direction: str, node: str, frame: bytes) -> int:
        """Log a frame, and return how many copies of it are delivered."""
        self.frames.append((direction, node, frame))
        if self.lose(direction, node):
            return 0
        return 2 if self.repeat(direction, node) else 1


class MemoryHub:
    """A fake `cloudhub` module on a `Wire`."""

    accepts = (SendToNode, PostResult, ListOnline, LeadershipChanged)
    sends = (NodeOnline, InventoryReported, NodeOffline, NodeMessage, PresenceChanged)
    asks = ()

    def __init__(self, wire_: Wire) -> None:
        self.wire = wire_
        self.sessions: dict[str, Session] = {}
        self.endpoint: Endpoint | None = None
        self._opened = 0.0
        self._waiting: asyncio.Queue[NodeMessage] = asyncio.Queue()

    async def run(self, endpoint: Endpoint) -> None:
        self.endpoint, self._opened = endpoint, self.wire.environment.now()
        self.wire.hub = self
        endpoint.ready()
        pump = asyncio.ensure_future(self._pump(endpoint))
        for node in list(self.wire.uplinks):
            self.wire.connect(node)
        try:
            async for envelope in endpoint.messages():
                if isinstance(envelope.body, SendToNode):
                    self._tell(envelope.body)
                elif isinstance(envelope.body, ListOnline):
                    endpoint.reply(envelope, Online(tuple(self.sessions.values()), self._opened))
        finally:
            pump.cancel()
            self.wire.hub = None
            for node in list(self.sessions):
                self.wire.cut(node)

    async def _pump(self, endpoint: Endpoint) -> None:
        while True:
            await endpoint.send(await self._waiting.get(), timeout=3600)

    def opened(self, node: str, epoch: int) -> None:
        assert self.endpoint is not None
        self.sessions[node] = Session(node, epoch, self.wire.environment.now(), features=FEATURES, inventory=_INVENTORY)
        self.endpoint.publish(NodeOnline(node=node, epoch=epoch, features=FEATURES))
        self.endpoint.publish(InventoryReported(node=node, epoch=epoch, inventory=_INVENTORY))

    def closed(self, node: str, epoch: int) -> None:
        found = self.sessions.get(node)
        if found and found.epoch == epoch and self.endpoint:
            del self.sessions[node]
            self.endpoint.publish(NodeOffline(node=node, epoch=epoch))

    def hear(self, node: str, epoch: int, frame: bytes) -> None:
        found = wire.from_edge(frame)
        if isinstance(found.body, wire.Other) or self.wire.hub is not self:
            return
        self._waiting.put_nowait(NodeMessage(node=node, epoch=epoch, body=found.body, message_id=found.message_id))

    def _tell(self, tell: SendToNode) -> None:
        uplink = self.wire.uplinks.get(tell.node)
        if tell.node not in self.sessions or uplink is None:
            return
        environment = self.wire.environment
        frame = wire.to_edge(tell.body, tell.node, environment.new_id(), environment.now(), tell.answers)
        for _ in range(self.wire.copies("down", tell.node, frame)):
            uplink.hear(frame)


class MemoryUplink:
    """A fake `edgehub` module for one node on a `Wire`."""

    accepts = (SendToCloud, LinkState, Lagged)
    sends = (CloudReached, CloudLost, StartTask, CancelTask, RejectTask, RollBackTask, ReportAck)
    asks = ()

    def __init__(self, node: str, wire_: Wire, kept: dict[tuple[str, int], TaskReport]) -> None:
        self.node, self.wire, self.kept = node, wire_, kept
        self.epoch = 0
        self.endpoint: Endpoint | None = None
        self._waiting: asyncio.Queue[Any] = asyncio.Queue()

    async def run(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.wire.uplinks[self.node] = self
        endpoint.ready()
        pump = asyncio.ensure_future(self._pump(endpoint))
        self.wire.connect(self.node)
        try:
            async for envelope in endpoint.messages():
                if isinstance(envelope.body, SendToCloud):
                    self._keep_and_send(envelope.body)
                elif isinstance(envelope.body, LinkState):
                    link = Link(bool(self.epoch), self.wire.environment.now(), "memory", len(self.kept))
                    endpoint.reply(envelope, link)
        finally:
            pump.cancel()
            self.wire.cut(self.node)
            self.wire.uplinks.pop(self.node, None)

    async def _pump(self, endpoint: Endpoint) -> None:
        while True:
            body = await self._waiting.get()
            if isinstance(body, ReportAck):
                self._seen(body)
            await endpoint.send(body, timeout=3600)

    def _seen(self, seen: ReportAck) -> None:
        report = self.kept.get((seen.uid, seen.attempt))
        if report and report.revision <= seen.revision:
            del self.kept[seen.uid, seen.attempt]

    def _keep_and_send(self, command: SendToCloud) -> None:
        if isinstance(command.body, TaskReport):
            self.kept[command.body.uid, command.body.attempt] = command.body
        self._send(command.body)

    def _send(self, body: Any) -> None:
        hub = self.wire.hub
        if not self.epoch or hub is None:
            return
        environment = self.wire.environment
        frame = wire.to_cloud(body, self.node, environment.new_id(), environment.now())
        for _ in range(self.wire.copies("up", self.node, frame)):
            hub.hear(self.node, self.epoch, frame)

    def opened(self) -> None:
        assert self.endpoint is not None
        self.endpoint.publish(CloudReached(url="memory"))
        for report in list(self.kept.values()):
            self._send(report)

    def closed(self) -> None:
        if self.endpoint and not self.endpoint.inbox.closed:
            self.endpoint.publish(CloudLost(reason="the wire was cut"))

    def hear(self, frame: bytes) -> None:
        found = wire.from_cloud(frame)
        if not isinstance(found.body, wire.Other):
            self._waiting.put_nowait(found.body)
