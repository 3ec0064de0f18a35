"""The bridge of a hub. It keeps one link to the leader, and stands in for the controller's modules."""

import asyncio
import itertools
import logging
import re
import socket
from collections import Counter
from collections.abc import Awaitable
from typing import get_args

import anyio
from anyio.abc import TaskGroup
from anyio.lowlevel import checkpoint_if_cancelled

from beehive.bus.inbox import fail
from beehive.bus.router import Kinds
from beehive.environment import Environment
from beehive.errors import ConfigError, Problem
from beehive.message import Command, Envelope, Lagged, ModuleFailed
from beehive.messages.fleet import (
    InventoryReported,
    NodeMessage,
    NodeOffline,
    NodeOnline,
    NodesRefused,
    NodesRejected,
    PostResult,
    SendToNode,
)
from beehive.messages.hubs import (
    EvictSession,
    HandOverNodes,
    ProbeSession,
    SendSessions,
    SessionAlive,
    SessionsListed,
    ShareBandwidth,
)
from beehive.messages.kubernetes import RecordEvent, SecretChanged
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.bridge import codec, metrics
from modules.bridge.config import Config
from modules.bridge.connection import Connection
from modules.bridge.link import MAX_BACKLOG, SUSPECT_AFTER, TICK, Link, Side, deliver
from modules.bridge.roster import ISOLATED_AFTER

log = logging.getLogger(__name__)

_SESSIONS_PER_MESSAGE = 500
_FLUSH_TIMEOUT = 3.0
_NO_LEADER = "no leader responds through NATS"


class HubBridge:
    """The module that connects a hub to the leader."""

    accepts: Kinds = (
        NodeMessage,
        NodeOnline,
        NodeOffline,
        NodesRefused,
        NodesRejected,
        InventoryReported,
        SessionsListed,
        SessionAlive,
        RecordEvent,
        *get_args(codec.HubRequest),
        Lagged,
        ModuleFailed,
    )
    sends: Kinds = (
        SendToNode,
        PostResult,
        SendSessions,
        ProbeSession,
        EvictSession,
        ShareBandwidth,
        HandOverNodes,
        SecretChanged,
    )
    asks: Kinds = ()

    def __init__(self, config: Config, environment: Environment) -> None:
        self._config = config
        self._environment = environment
        self.counters: Counter[str] = Counter()
        self._run: _Run | None = None
        self.metrics = ModuleMetrics(metrics.CONNECTED, metrics.LINKED, metrics.MESSAGES, metrics.RETRANSMISSIONS)
        self.metrics.derived(metrics.CONNECTED, lambda: float(bool(self._run and self._run.connection.is_connected)))
        self.metrics.derived(metrics.LINKED, lambda: float(bool(self._run and self._run.is_linked)))
        metrics.export(self.metrics, self.counters)

    @property
    def warning(self) -> str:
        """Why the leader cannot be reached, or an empty string."""
        return self._run.problem if self._run else ""

    async def run(self, endpoint: Endpoint) -> None:
        """Run until the inbox is closed. Raise ConfigError if no server is configured."""
        if not self._config.servers:
            advice = "must be set for --mode hub, which reaches the controller through NATS"
            raise ConfigError("the configuration", [Problem("default", "bridge.servers", advice)])
        async with anyio.create_task_group() as group:
            self._run = _Run(self._config, self._environment, endpoint, group, self.counters)
            await self._run.loop()


class _Run:
    """The state of one run. Its hub ID is new, so the leader cannot confuse its links with those of an earlier run."""

    def __init__(
        self,
        config: Config,
        environment: Environment,
        endpoint: Endpoint,
        group: TaskGroup,
        counters: Counter[str],
    ) -> None:
        self._endpoint = endpoint
        self._group = group
        self._counters = counters
        hostname = re.sub("[^A-Za-z0-9]", "-", socket.gethostname())
        self._id = f"{hostname[:64]}-{environment.new_id()[-12:]}"
        self.connection = Connection(config, f"hub {self._id}", self._receive, environment.random())
        self.connection.subject = codec.hub_subject(self._id)
        self._side = Side(group, counters, self._publish, codec.to_hub, self._handle_remote)
        self._link = Link(self._side, self._id, 1)
        self._is_synced = False
        """Whether the sessions have been listed on this link. Earlier events are older than that list."""
        self._hubs: tuple[str, ...] = ()
        """The IDs of all hubs, as last sent by a leader. They tell the next leader which hubs to wait for."""
        self._calls: dict[int, Envelope] = {}
        """The local requests that wait for the leader's response, by the number of their `Call`."""
        self._numbers = itertools.count(1)

    @property
    def is_linked(self) -> bool:
        return bool(self._link.token) and self._link.silence < SUSPECT_AFTER

    @property
    def problem(self) -> str:
        return "" if self.is_linked else self.connection.problem or _NO_LEADER

    async def loop(self) -> None:
        self._group.create_task(self.connection.run())
        checks = self._group.create_task(self._check_periodically())
        self._endpoint.ready()
        try:
            async for envelope in self._endpoint.messages():
                self._handle_local(envelope)
            await self._leave()
        finally:
            checks.cancel()
            self._end_link()
            self.connection.close()

    async def _leave(self) -> None:
        """Tell the leader that this hub has no nodes left, so that it does not wait for the hub to return."""
        link = self._link
        link.send(codec.Leaving())
        with anyio.move_on_after(_FLUSH_TIMEOUT):
            while self.is_linked and link is self._link and link.stream.backlog:  # noqa: ASYNC110 - only at exit
                await asyncio.sleep(0.02)

    # ---- the link ---------------------------------------------------------------------------------------------------

    async def _publish(self, _: Link, payload: bytes) -> None:
        await self.connection.publish(codec.LEADER_SUBJECT, payload)

    def _receive(self, payload: bytes) -> None:
        """Handle a NATS message from the leader. Its first message on a link brings the link's token."""
        try:
            header, data = codec.unpack(payload)
        except codec.INVALID:
            self._counters["invalid"] += 1
            return
        link = self._link
        # Ignore a message for an earlier link, for one that is about to be replaced, or with another leader's token.
        if header.link != link.number or link.is_dead or link.token not in ("", header.token):
            return
        if header.reset:
            self._start_link()
            return
        if not link.token:
            link.token = header.token
            log.info("linked to the leader as hub %s", self._id)
            self._tell_hub(SendSessions(link=link.number))
        link.receive(header, data)

    def _start_link(self) -> None:
        """Replace the link with a new one, on which the sessions will be listed again."""
        self._end_link()
        self._link = Link(self._side, self._id, self._link.number + 1)
        self._is_synced = False

    def _end_link(self) -> None:
        self._link.close()
        while self._calls:
            _, envelope = self._calls.popitem()
            fail(envelope, "the link to the leader has ended")

    async def _check_periodically(self) -> None:
        """Replace a dead link, and have the hub hand its nodes over once NATS has been unreachable for too long."""
        seconds_without_nats = 0.0
        while True:
            await asyncio.sleep(TICK)
            await checkpoint_if_cancelled()  # A link that started during the shutdown would never be closed.
            self._link.silence += TICK
            if self._link.is_dead:
                self._start_link()
            seconds_before_tick = seconds_without_nats
            seconds_without_nats = 0.0 if self.connection.is_connected else seconds_without_nats + TICK
            # This holds only in the tick that crosses the limit, so it happens once in each outage.
            if seconds_before_tick < ISOLATED_AFTER <= seconds_without_nats:
                self._start_link()
                self._tell_hub(HandOverNodes())

    def _tell_hub(self, command: Command) -> None:
        pending = deliver(self._endpoint, command)
        if pending is not None:
            self._group.create_task(_awaited(pending))

    # ---- messages ---------------------------------------------------------------------------------------------------

    def _handle_local(self, envelope: Envelope) -> None:
        """Pass a message from the hub's bus to the leader.

        Until the sessions have been listed on this link, events and reports are dropped. The list supersedes the
        session events, and nodes repeat their reports.
        """
        body = envelope.body
        link = self._link
        if envelope.answer_to is not None:
            self._call(envelope)
        elif isinstance(body, SessionsListed):
            if body.link == link.number:
                self._send_sessions(body)
        elif isinstance(body, Lagged | ModuleFailed):
            # The leader's view of the sessions may be wrong now. A new link makes the hub list them again.
            self._start_link()
        elif isinstance(body, NodesRefused | NodesRejected):
            self._report_refused(body)
        elif isinstance(body, NodeMessage):
            self._forward_report(body)
        elif self._is_synced:
            link.send(body)

    def _send_sessions(self, listed: SessionsListed) -> None:
        for start in range(0, len(listed.sessions), _SESSIONS_PER_MESSAGE):
            self._link.send(codec.SomeSessions(listed.sessions[start : start + _SESSIONS_PER_MESSAGE]))
        self._link.send(codec.Synced(self._hubs))
        self._is_synced = True

    def _forward_report(self, message: NodeMessage) -> None:
        """Send a node's message to the leader, or drop it if the link cannot take it now. The node repeats it."""
        if self._is_synced and self._link.stream.backlog < MAX_BACKLOG:
            self._link.send(message)
            return
        self._counters["dropped"] += 1
        if message.ticket:
            self._tell_hub(PostResult(ticket=message.ticket, outcome="not-yet"))

    def _report_refused(self, refusal: NodesRefused | NodesRejected) -> None:
        epoch = codec.REFUSED_EPOCH if isinstance(refusal, NodesRefused) else codec.REJECTED_EPOCH
        for node in refusal.nodes:
            if self._is_synced and self._link.stream.backlog < MAX_BACKLOG:  # Otherwise its next try is reported.
                self._link.send(NodeOffline(node=node, epoch=epoch))

    def _call(self, envelope: Envelope) -> None:
        """Forward a request ahead of the queued reports, so that a revocation does not wait behind them."""
        if not self.is_linked:
            fail(envelope, self.problem)
            return
        number = next(self._numbers)
        self._calls[number] = envelope
        self._link.send(codec.Call(number, envelope.body), urgent=True)

    def _handle_remote(self, _: Link, message: codec.ToHub) -> Awaitable[None] | None:
        if isinstance(message, Command):
            return deliver(self._endpoint, message)
        if isinstance(message, codec.Hubs):
            self._hubs = message.hubs
            return deliver(self._endpoint, ShareBandwidth(hubs=len(message.hubs)))
        if isinstance(message, SecretChanged):
            self._endpoint.publish(message)
        elif envelope := self._calls.pop(message.number, None):
            self._reply(envelope, message)
        return None

    def _reply(self, envelope: Envelope, result: codec.Result) -> None:
        if result.error:
            fail(envelope, result.error)
            return
        try:
            self._endpoint.reply(envelope, codec.response_in(result, type(envelope.body)))
        except codec.INVALID:
            self._counters["invalid"] += 1
            fail(envelope, "the leader's response cannot be decoded")


async def _awaited(pending: Awaitable[None]) -> None:
    await pending
