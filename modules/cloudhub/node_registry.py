"""The registry of connected nodes, which admits sessions and routes messages. Failures are counted, not raised."""

import asyncio
import contextlib
import itertools
import logging
import math
from collections import Counter
from collections.abc import Callable
from typing import Any

import msgspec
from anyio.lowlevel import checkpoint_if_cancelled
from msgspec import Struct
from picows import WSCloseCode

from beehive.api.nodes.identities import ENDED, Identities
from beehive.api.nodes.inventory import encoded
from beehive.environment import Environment, rfc3339
from beehive.error_boundary import ErrorBoundary
from beehive.errors import InboxFullError, RejectedError, UndeliverableError
from beehive.messages import wire
from beehive.messages.fleet import (
    InventoryReported,
    NodeMessage,
    NodeOffline,
    NodesRefused,
    NodesRejected,
    SendToNode,
    Session,
    announcement_of,
)
from beehive.messages.hubs import EvictSession, ProbeSession
from beehive.messages.kubernetes import RecordEvent
from beehive.messages.leadership import Leadership
from beehive.messages.tasks import TARGETS_FEATURE, RollBackTask, StartTask
from beehive.module import Endpoint
from modules.cloudhub.credentials import identity
from modules.cloudhub.credentials.revocations import Revocations
from modules.cloudhub.duplicates import DuplicateDetector, close_replaced
from modules.cloudhub.forwarder import Forwarder
from modules.cloudhub.ports.connection import MAX_INVALID_FRAMES, NodeConnection
from modules.cloudhub.sessions import Sessions

log = logging.getLogger(__name__)
_HUNG_UP = ("reset", "broken_pipe", "disconnected", "not_connected", "unexpected_eof")
"""Parts of the errors for a peer that has closed its connection, as the health checks of load balancers do all day."""

_MINUTE = 60.0
_HANDSHAKES_PER_SECOND = 300.0
"""The TLS handshakes per second that a hub can handle. It determines how widely nodes spread their reconnects."""
_HANDOVER_PER_SECOND = 100.0
_MAX_HANDOVER = 40.0
"""A hub hands over `_HANDOVER_PER_SECOND` nodes per second, or more if that would take longer than these seconds."""
_HANDOVER_STEP = 0.1

YIELD_EVERY = 128
"""The number of messages between yields to the event loop. A thousand without a yield blocked it for 100 ms."""


def message_ids(first: str) -> Callable[[], str]:
    """Return a function that returns a new UUID-shaped ID on each call.

    The IDs are the start of the UUID `first` followed by a counter, because generating a real UUID costs as much as
    sending a message.
    """
    prefix = first[:-12]  # The counter replaces the UUID's last group of twelve digits.
    numbers = itertools.count(1)
    return lambda: f"{prefix}{next(numbers):012x}"


class RateLimit(Struct, frozen=True):
    """A rate limit on one node's messages or one address's handshakes."""

    rate: float
    """The sustained number per second."""
    burst: float
    """The number allowed at once."""


class NodeRegistry:
    """All connected nodes. The leader lease is checked for every frame."""

    def __init__(
        self,
        endpoint: Endpoint,
        environment: Environment,
        sessions: Sessions,
        start: Callable[[Any], object],
        limit: RateLimit,
        identities: Identities,
    ) -> None:
        self._identities = identities
        self.ends_identities = True
        """False in a separate hub, which cannot know whether an earlier box is connected to another hub."""
        self._contested: set[str] = set()
        """The nodes with a later box that may not be the only one of its name."""
        self.leadership = Leadership()
        self.revocations = Revocations()
        """The revocation list that was last applied to the open sessions."""
        self.counters: Counter[str] = Counter()
        self.frames_in = 0
        self.frames_out = 0
        self.sessions = sessions
        self._endpoint = endpoint
        self._environment = environment
        self._boundary = ErrorBoundary("a message from a node", environment, log)
        self._unencodable = ErrorBoundary("a message for a node", environment, log)
        self._start = start
        self.forwarder = Forwarder(endpoint, self.counters, start)
        self._limit = limit
        self._refilled_at = 0.0
        self._new_id = message_ids(environment.new_id())
        self._clock = asyncio.get_running_loop().time
        self.duplicates = DuplicateDetector(self._clock)
        self._peers: dict[str, NodeConnection] = {}
        """The connection of each node's newest session."""
        self._sent_to_legacy: dict[str, tuple[str, int]] = {}
        """The job UID and attempt last sent to each upstream EdgeCore, which must never get the same task twice."""
        self._left: dict[str, tuple[float, float]] = {}
        """Each disconnected node's remaining allowance and time of disconnect, so that reconnecting does not reset
        it.
        """
        self._without_room: set[str] = set()
        """The nodes that were refused since the last sweep, because the hub was full."""
        self.rejected: set[str] = set()
        """The nodes whose certificates were rejected since the last sweep."""
        self._logged_at: dict[str, float] = {}
        """When `warn` last logged about each peer. `sweep` removes the entries that are older than a minute."""
        self._edgecores: set[str] = set()
        """The nodes whose current session is from an upstream EdgeCore."""
        self._edgecore_logged = False
        self.on_probe_answered: Callable[[str, int, int], None] = lambda node, epoch, probe: None

    @property
    def warning(self) -> str:
        """A warning while any upstream EdgeCore is connected, and otherwise an empty string."""
        if not self._edgecores:
            return ""
        others = f" and {len(self._edgecores) - 1:,} more" if len(self._edgecores) > 1 else ""
        return (
            f"KubeEdge's EdgeCore is connected to this hub as node {min(self._edgecores)}{others}. This hub cannot "
            "keep its Node Ready or run its Pods. Connect EdgeCore to CloudCore and the Beehive agent to this hub; "
            "see docs/install/beside-kubeedge.md"
        )

    def peer(self, node: str) -> NodeConnection | None:
        """Return the connection of the node's newest session."""
        return self._peers.get(node)

    def leads(self) -> bool:
        """Return whether the leader lease is valid, so that frames may be sent and accepted."""
        return self.leadership.is_held()

    # ---- connecting and disconnecting -------------------------------------------------------------------------------

    def allowance_of(self, node: str) -> float:
        """Return how many messages the node's new session may send before it is throttled.

        The allowance carries over from the previous session, plus what has accrued since, so reconnecting does not
        reset the rate limit. A negative allowance carries over too, but only down to minus one burst.
        """
        now = self._clock()
        former = self._peers.get(node)
        burst = self._limit.burst
        if former:
            remaining, since = former.allowance, now
        else:
            remaining, since = self._left.get(node, (burst, now))
        accrued = (now - since) * self._limit.rate
        return min(burst, max(-burst, remaining) + accrued)

    def arrived(self, peer: NodeConnection) -> None:
        """Start a session for a connection that `handshake.py` has authenticated, if this process still leads."""
        if not self.leads():
            self.counters["refused_without_leadership"] += 1
            peer.close(WSCloseCode.SERVICE_RESTART, wire.spread_reason(0.0, "this replica is not the leader"))
            return
        self._begin(peer, peer.claims)

    def _begin(self, peer: NodeConnection, node: str) -> None:
        """Make a connection the node's current session, and ping the connection that it replaces, if any."""
        session, replaced = self.sessions.begin(
            node, self._environment.now(), peer.legacy, peer.features, node in self.duplicates, peer.identity
        )
        former = self._peers.get(node)
        peer.admitted(node, session.epoch)
        peer.allowance = self.allowance_of(node)
        self._left.pop(node, None)
        self._peers[node] = peer
        self.counters["sessions"] += 1
        if replaced is not None and former is not None:
            self.counters["replaced"] += 1
            self.duplicates.probe(former)
        if self.duplicates.is_suspected(node) and self._identities.is_later(node, peer.identity):
            self._contested.add(node)
            self._announce(self.sessions.set_contested(node, True))
        else:
            self._announce(session)
        if not peer.legacy:
            self._edgecores.discard(node)
            return
        self._edgecores.add(node)
        if not self._edgecore_logged:
            self._edgecore_logged = True
            log.warning("%s", self.warning)

    def _announce(self, session: Session | None) -> None:
        if session is None:
            return
        if self.ends_identities:
            self._identities.connected(session.node, session.identity, is_contested=session.is_contested)
        self._endpoint.publish(announcement_of(session))

    def still_alive(self, peer: NodeConnection) -> None:
        """Handle a response from a replaced connection, which proves that two hosts use the node's identity."""
        node = peer.node
        if self.duplicates.responded(peer):
            note = (
                f"Two hosts are connected as node {node}, so neither is upgraded. If one was cloned from the other, "
                "join it under its own node name."
            )
            log.warning("%s", note)
            self._announce(self.sessions.set_duplicate(node, True))
            self._start(self._record(node, note))

    async def _record(self, node: str, note: str) -> None:
        """Record a DuplicateIdentity Event on the Node, if the informer can take it."""
        # As the kubelet does, use the name as the UID, which `kubectl describe node` also looks for.
        event = RecordEvent(kind="Node", name=node, uid=node, warning=True, reason="DuplicateIdentity", note=note)
        with contextlib.suppress(InboxFullError, UndeliverableError):
            await self._endpoint.send(event)

    def probe(self, command: ProbeSession) -> None:
        """Ping a session, because another hub has one for the same node."""
        peer = self._peers.get(command.node)
        if peer and peer.epoch == command.epoch:
            peer.probe(command.probe)

    def probe_answered(self, peer: NodeConnection, number: int) -> None:
        """Handle the response to `probe`."""
        self.on_probe_answered(peer.node, peer.epoch, number)

    def evict(self, command: EvictSession) -> None:
        """Close a session because the node has a newer one on another hub, or because its box was replaced."""
        self._identities.advance(command.node, command.current_identity)
        peer = self._peers.get(command.node)
        if peer and self._identities.has_ended(command.node, peer.identity):
            self._close_session(peer, "cut_ended", ENDED)
            return
        if peer is None or peer.epoch != command.epoch:
            return
        self.counters["replaced"] += 1
        # If both sessions have answered the leader's pings, treat this one like a replaced connection that responded.
        if command.duplicate:
            self.still_alive(peer)
        else:
            close_replaced(peer)
        self.gone(peer)

    def gone(self, peer: NodeConnection) -> None:
        """Handle the end of a connection. The node is offline only if that was its newest session."""
        for command in self.duplicates.disconnected(peer):
            self.send(command)
        if not peer.node:  # It was never admitted.
            return
        was_newest = self.sessions.end(peer.node, peer.epoch)
        if was_newest:
            del self._peers[peer.node]
            self._edgecores.discard(peer.node)
            self._left[peer.node] = peer.allowance, self._clock()
            self._endpoint.publish(NodeOffline(node=peer.node, epoch=peer.epoch))

    def revoke(self, revocations: Revocations) -> None:
        """Close the open sessions whose certificates are revoked."""
        self.revocations = revocations
        for peer in list(self._peers.values()):
            try:
                revocations.check(peer.node, peer.begins)
            except RejectedError as error:
                self._close_session(peer, "cut_revoked", error.reason)

    def _close_session(self, peer: NodeConnection, counter: str, why: str) -> None:
        self.counters[counter] += 1
        self.warn(peer.node, f"closed the session of node {peer.node}: {why}")
        peer.close(WSCloseCode.POLICY_VIOLATION, why)
        self.gone(peer)

    def sweep(self, keepalive: float, unread: float) -> None:
        """Refill the message allowances, disconnect the nodes that must go, and end overdue duplicate checks.

        A node must go if its certificate has expired, if it has not read what the hub sent for `unread` seconds, or if
        it has sent nothing for `keepalive` seconds.
        """
        now = self._clock()
        wall_clock_now = self._environment.now()
        elapsed = min(1.0, now - self._refilled_at)
        self._refilled_at = now
        for peer in list(self._peers.values()):
            peer.refill(elapsed * self._limit.rate, self._limit.burst)
            if wall_clock_now > peer.ends:
                self._close_session(peer, "cut_expired", identity.EXPIRED)
            elif peer.unread_since and now - peer.unread_since > unread:
                self.counters["cut_slow"] += 1
                peer.cut()
            elif peer.is_silent(now, keepalive):
                self.counters["cut_mute"] += 1
                log.info("cut the session of node %s, which was silent for %.0f s", peer.node, now - peer.received_at)
                peer.cut()
        self._end_suspicions()
        if self._without_room:
            self._endpoint.publish(NodesRefused(nodes=tuple(self._without_room)))
            self._without_room.clear()
        if self.rejected:
            self._endpoint.publish(NodesRejected(nodes=tuple(self.rejected)))
            self.rejected.clear()
        self._logged_at = {key: when for key, when in self._logged_at.items() if now - when < _MINUTE}

    def _end_suspicions(self) -> None:
        """Announce the sessions whose nodes have turned out to have only one host, and send what was held for them."""
        for node in self.duplicates.expired():
            self._announce(self.sessions.set_duplicate(node, False))
        for command in self.duplicates.timed_out():
            self.send(command)
        for node in [node for node in self._contested if not self.duplicates.is_suspected(node)]:
            self._contested.remove(node)
            self._announce(self.sessions.set_contested(node, False))

    def disconnect_all(self, why: str) -> None:
        """Close every session with code 1012 and a time span over which the nodes should spread their reconnects."""
        spread = max(0.2, len(self._peers) / _HANDSHAKES_PER_SECOND)
        for peer in list(self._peers.values()):
            peer.close(WSCloseCode.SERVICE_RESTART, wire.spread_reason(spread, why))
            self.gone(peer)

    async def hand_over(self, why: str) -> None:
        """Close the sessions a few at a time, so that the other hubs keep up and each node is away only briefly.

        For example, 2,000 nodes leave at 100 a second within 20 seconds, and 10,000 at 250 a second within 40 seconds.
        """
        per_step = math.ceil(max(_HANDOVER_PER_SECOND, len(self._peers) / _MAX_HANDOVER) * _HANDOVER_STEP)
        next_step_at = self._clock()
        while self._peers:
            for peer in list(itertools.islice(self._peers.values(), per_step)):
                peer.close(WSCloseCode.SERVICE_RESTART, wire.spread_reason(2 * _HANDOVER_STEP, why))
                self.gone(peer)
            next_step_at += _HANDOVER_STEP
            await asyncio.sleep(next_step_at - self._clock())
            await checkpoint_if_cancelled()  # The hub stays open if its link has just returned.

    # ---- messages from nodes ----------------------------------------------------------------------------------------

    def frame(self, peer: NodeConnection, data: bytes) -> None:
        """Handle one message from a node. Any exception affects only this message."""
        self.frames_in += 1
        node = peer.node
        try:
            decoded = wire.from_edge(data, node)
            body = decoded.body
            if isinstance(body, wire.Other):
                self._handle_non_task(peer, decoded, body)
            elif decoded.node != node:
                self._drop_frame(peer, decoded, "about_another_node", f"{node} may not report for {decoded.node}")
            elif self._clock() >= self.leadership.until:
                self.counters["without_leadership"] += 1
            else:
                self.forwarder.forward(
                    peer, NodeMessage(node=node, epoch=peer.epoch, body=body, message_id=decoded.message_id)
                )
        except RejectedError as error:
            self._drop_frame(peer, None, "refused_frames", error.reason)
        except Exception as error:  # a `with` block would add a tenth to the cost of a message
            self._drop_frame(peer, None, "failed", f"internal error {self._boundary.record_failure(error, node=node)}")

    def _handle_non_task(self, peer: NodeConnection, read: wire.FromEdge, message: wire.Other) -> None:
        """Handle a non-task frame: ignore keepalives, keep inventories, acknowledge control, and reject the rest."""
        if message.operation == wire.KEEPALIVE:
            return
        if message.operation == wire.INVENTORY and not peer.legacy:
            reported = wire.inventory_in(message)
            if reported.certificate_ends == rfc3339(peer.ends):
                reported = msgspec.structs.replace(reported, certificate_begins=int(peer.begins))
            inventory = encoded(reported)
            if self.sessions.set_inventory(peer.node, peer.epoch, inventory):
                self._endpoint.publish(InventoryReported(node=peer.node, epoch=peer.epoch, inventory=inventory))
            return
        if message.operation in wire.CONTROL:
            self._answer(peer, read, wire.RESPONSE, "ack")
            return
        self.counters["unknown_operations"] += 1
        # An upstream EdgeCore reads no responses. A response or an error is never answered, or the two sides could keep
        # answering each other.
        if not peer.legacy and message.operation not in (wire.RESPONSE, wire.ERROR):
            self._answer(peer, read, wire.ERROR, f"the operation {message.operation[:60]!r} is unknown")

    def _drop_frame(self, peer: NodeConnection, read: wire.FromEdge | None, counter: str, reason: str) -> None:
        """Count an invalid frame and answer it with an error, or close the connection after too many."""
        self.counters[counter] += 1
        peer.refused += 1
        self.warn(peer.node, f"dropped a message from node {peer.node}: {reason}")
        if peer.refused > MAX_INVALID_FRAMES:
            self.counters["cut_refused"] += 1
            peer.close(
                WSCloseCode.POLICY_VIOLATION, f"{MAX_INVALID_FRAMES} messages were invalid; the last one: {reason}"
            )
        elif not peer.legacy:
            if read is None:  # The frame could not be decoded, so the error refers to no message.
                read = wire.Read("", "", "", wire.Other("", "", wire.Frame()))
            self._answer(peer, read, wire.ERROR, reason)

    def _answer(self, peer: NodeConnection, read: wire.FromEdge, operation: str, text: str) -> None:
        if self.leads():
            self._write(peer, wire.answer(read, operation, text, self._new_id(), self._environment.now()))

    def _write(self, peer: NodeConnection, data: bytes) -> None:
        """Send a frame, or abort the connection if too much unread data is already waiting for the node."""
        if peer.unread_since and not peer.has_room():
            self.counters["cut_slow"] += 1
            peer.cut()
        elif peer.write(data):
            self.frames_out += 1

    # ---- messages to nodes ------------------------------------------------------------------------------------------

    def send(self, command: SendToNode) -> None:
        """Send a message to the node's newest session. Without a session, drop it; a later reconcile resends it."""
        peer = self._peers.get(command.node)
        if not self.leads():
            self.counters["tell_without_leadership"] += 1
        elif peer is None:
            self.counters["tell_without_session"] += 1
        elif isinstance(command.body, StartTask | RollBackTask) and not _understands(peer, command.body):
            self.counters["kept_from_old_agent"] += 1  # The agent was replaced after the node had been assigned.
        elif isinstance(command.body, StartTask | RollBackTask) and self.duplicates.hold_back(command):
            self.counters["held_for_duplicate"] += 1
        else:
            try:
                if peer.legacy:
                    self._send_legacy(peer, command)
                else:
                    self._write(
                        peer,
                        wire.to_edge(
                            command.body, command.node, self._new_id(), self._environment.now(), command.answers
                        ),
                    )
            except (TypeError, ValueError, OverflowError, msgspec.EncodeError) as error:
                # Only this attempt is affected: the node stays silent, and its deadline ends the attempt.
                self.counters["unencodable"] += 1
                self._unencodable.record_failure(error, node=command.node, job=command.body.job)

    async def announce_ca(self, digest: str) -> None:
        """Notify all connected Beehive agents of a new CA, so that they renew before the old one is retired."""
        data = wire.ca_changed(digest, self._new_id(), self._environment.now())
        for nth, peer in enumerate([connection for connection in self._peers.values() if not connection.legacy], 1):
            self._write(peer, data)
            if nth % YIELD_EVERY == 0:
                await asyncio.sleep(0)

    def _send_legacy(self, peer: NodeConnection, command: SendToNode) -> None:
        """Send a task to an upstream EdgeCore, unless it was just sent that attempt. Drop other commands."""
        task = command.body
        if not isinstance(task, StartTask) or self._sent_to_legacy.get(command.node) == (task.uid, task.attempt):
            self.counters["kept_from_legacy"] += 1
            return
        self._sent_to_legacy[command.node] = (task.uid, task.attempt)
        self._write(peer, wire.to_legacy_edge(task, command.node, self._new_id(), self._environment.now()))

    def refused(self, counter: str, peer_name: str, text: str) -> None:
        """Count and log the rejection of a peer."""
        self.counters[counter] += 1
        self.warn(peer_name, text)

    def refused_as_full(self, node: str) -> None:
        """Record that there was no room for an authenticated node, so that the controller does not count it absent."""
        self._without_room.add(node)
        self.refused(
            "refused_full", "full", "this hub refuses nodes; add hubs, or raise cloudhub.maxNodes and LimitNOFILE"
        )

    def handshake_failed(self, address: str, why: str) -> None:
        """Count and log a failed TLS handshake."""
        reason = "_".join(why.lower().split())[:60]
        self.counters["handshakes_failed"] += 1
        self.counters[f"handshake_{reason}"] += 1
        if any(part in reason for part in _HUNG_UP):
            log.debug("%s closed its connection before the end of the TLS handshake", address)
        else:
            self.warn(address, f"TLS handshake with {address} failed: {why}")

    def warn(self, peer_name: str, text: str) -> None:
        """Log a warning at most once a minute per peer, and for at most a thousand peers a minute."""
        now = self._clock()
        if peer_name not in self._logged_at and len(self._logged_at) < 1000:
            self._logged_at[peer_name] = now
            log.warning("%s", text)


def _understands(peer: NodeConnection, task: StartTask | RollBackTask) -> bool:
    """Return False if the peer knows no targets, as KubeEdge's EdgeCore, and would take the task for its upgrade."""
    return TARGETS_FEATURE in peer.features or task.spec.is_plain_upgrade
