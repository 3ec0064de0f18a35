"""All connected nodes: who is admitted, what is passed on, what is said to them. Counters, not exceptions."""

import asyncio
import itertools
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

import msgspec
from msgspec import Struct
from picows import WSCloseCode

from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary
from beehive.errors import InboxFullError, RejectedError, UndeliverableError
from beehive.messages import wire
from beehive.messages.fleet import Heard, NodeOffline, NodeOnline, Tell
from beehive.messages.tasks import StartTask
from beehive.module import Endpoint
from modules.cloudhub import identity
from modules.cloudhub.connection import MOST_REFUSED, NodeConnection
from modules.cloudhub.revocations import Revocations
from modules.cloudhub.sessions import Sessions

log = logging.getLogger(__name__)

_A_MINUTE = 60.0
_RETURNS_PER_SECOND = 300.0
"""TLS handshakes that a hub can do: over so many seconds a fleet that is sent away is asked to spread itself."""

TURN = 128
"""Messages after which sockets and others come to their turn: a thousand words in one go held the loop for 100 ms."""


def message_ids(first: str) -> Callable[[], str]:
    """Ids in the form of a UUID, each a little different from `first`: a real one costs as much as the message."""
    return map(f"{first[:24]}%012x".__mod__, itertools.count(1)).__next__


class Pace(Struct, frozen=True):
    """How quickly one node is read, or one address received."""

    rate: float
    """So many a second."""
    burst: float
    """So many at once."""


class NodeRegistry:
    """Holds the peers; `until` is the end of our leadership on the loop's clock, looked at for every frame."""

    def __init__(
        self, endpoint: Endpoint, world: Environment, sessions: Sessions, start: Callable[[Any], object], pace: Pace
    ) -> None:
        self.until = 0.0
        self.revocations = Revocations()
        """The last that were applied to the open sessions."""
        self.counters: Counter[str] = Counter()
        self.frames_in = self.frames_out = 0
        self.sessions = sessions
        self._endpoint = endpoint
        self._world = world
        self._seam = ErrorBoundary("a message of a node", world, log)
        self._unencodable = ErrorBoundary("a message for a node", world, log)
        self._start = start
        self._pace = pace
        self._refilled_at = 0.0
        self._new_id = message_ids(world.new_id())
        self._clock = asyncio.get_running_loop().time
        self._peers: dict[str, NodeConnection] = {}
        self._told: dict[str, tuple[str, int]] = {}
        """What each legacy node was told last: it must not hear the same twice."""
        self._left: dict[str, tuple[float, float]] = {}
        """The allowance with which a node went, and when: coming again earns it nothing."""
        self._said: dict[str, float] = {}
        self._edgecores: set[str] = set()
        """The nodes whose current session is a KubeEdge EdgeCore."""
        self._edgecore_logged = False

    @property
    def warning(self) -> str:
        """A warning while any EdgeCore is connected; otherwise empty."""
        if not self._edgecores:
            return ""
        others = f" and {len(self._edgecores) - 1:,} more" if len(self._edgecores) > 1 else ""
        return (
            f"KubeEdge's EdgeCore is connected to this hub as node {min(self._edgecores)}{others}. This hub cannot "
            "keep its Node Ready or run its Pods. Connect EdgeCore to CloudCore and the Beehive agent to this hub; "
            "see docs/beside-kubeedge.md"
        )

    def peer(self, node: str) -> NodeConnection | None:
        """The node's newest session."""
        return self._peers.get(node)

    def leads(self) -> bool:
        """May a frame be sent or taken now?"""
        return self._clock() < self.until

    # ---- coming and going --------------------------------------------------------------------------------------

    def allowance_of(self, node: str) -> float:
        """Messages that a new session of it may begin with. It inherits a debt of one burst at most."""
        now, former, burst = self._clock(), self._peers.get(node), self._pace.burst
        left, since = (former.allowance, now) if former else self._left.get(node, (burst, now))
        return min(burst, max(-burst, left) + (now - since) * self._pace.rate)

    def arrived(self, peer: NodeConnection) -> None:
        """It is who it claims to be (`reception.py`): its session begins, if we still lead."""
        if not self.leads():
            self.counters["refused_without_leadership"] += 1
            peer.close(WSCloseCode.SERVICE_RESTART, wire.spread_reason(0.0, "this process does not lead"))
            return
        self._begin(peer, peer.claims)

    def _begin(self, peer: NodeConnection, node: str) -> None:
        session, replaced = self.sessions.begin(node, self._world.now(), peer.legacy)
        former = self._peers.get(node)
        peer.admitted(node, session.epoch)
        peer.allowance = self.allowance_of(node)
        self._left.pop(node, None)
        self._peers[node] = peer
        self.counters["sessions"] += 1
        if replaced is not None and former is not None:
            self.counters["replaced"] += 1
            former.close(WSCloseCode.POLICY_VIOLATION, "a newer connection of the same node took its place")
        self._endpoint.publish(NodeOnline(node=node, epoch=session.epoch, legacy=peer.legacy))
        if not peer.legacy:
            self._edgecores.discard(node)
            return
        self._edgecores.add(node)
        if not self._edgecore_logged:
            self._edgecore_logged = True
            log.warning("%s", self.warning)

    def gone(self, peer: NodeConnection) -> None:
        """Its connection ended; only the end of the newest means that the node is offline."""
        if peer.node and self.sessions.end(peer.node, peer.epoch):
            del self._peers[peer.node]
            self._edgecores.discard(peer.node)
            self._left[peer.node] = peer.allowance, self._clock()
            self._endpoint.publish(NodeOffline(node=peer.node, epoch=peer.epoch))

    def revoke(self, revocations: Revocations) -> None:
        """End the open sessions of these certificates."""
        self.revocations = revocations
        for peer in list(self._peers.values()):
            try:
                revocations.check(peer.node, peer.begins)
            except RejectedError as refusal:
                self._dismiss(peer, "cut_revoked", refusal.reason)

    def _dismiss(self, peer: NodeConnection, counter: str, why: str) -> None:
        self.counters[counter] += 1
        self.say(peer.node, f"the session of node {peer.node} was ended: {why}")
        peer.close(WSCloseCode.POLICY_VIOLATION, why)
        self.gone(peer)

    def sweep(self, keepalive: float, unread: float) -> None:
        """End the session of who was mute for `keepalive` seconds, has not read for `unread`, or has expired."""
        now, wall = self._clock(), self._world.now()
        passed, self._refilled_at = min(1.0, now - self._refilled_at), now
        for peer in list(self._peers.values()):
            peer.refill(passed * self._pace.rate, self._pace.burst)
            if wall > peer.ends:
                self._dismiss(peer, "cut_expired", identity.EXPIRED)
            elif peer.unread_since and now - peer.unread_since > unread:
                self.counters["cut_slow"] += 1
                peer.cut()
            elif peer.is_mute(now, keepalive):
                self.counters["cut_mute"] += 1
                peer.cut()
        self._said = {key: when for key, when in self._said.items() if now - when < _A_MINUTE}

    def send_away(self, why: str) -> None:
        """Close every session with 1012; each edge comes back at its own moment."""
        spread = max(0.2, len(self._peers) / _RETURNS_PER_SECOND)
        for peer in list(self._peers.values()):
            peer.close(WSCloseCode.SERVICE_RESTART, wire.spread_reason(spread, why))
            self.gone(peer)

    # ---- from the nodes ----------------------------------------------------------------------------------------

    def frame(self, peer: NodeConnection, data: bytes) -> None:
        """One message from a peer; whatever it does spoils only itself (the seam of architecture.md 9)."""
        self.frames_in += 1
        node = peer.node
        try:
            read = wire.from_edge(data, node)
            body = read.body
            if isinstance(body, wire.Other):
                self._other(peer, read, body)
            elif read.node != node:
                self._set_aside(peer, read, "about_another_node", f"{node} may not speak for {read.node}")
            elif self._clock() >= self.until:
                self.counters["without_leadership"] += 1
            else:
                peer.hand_on(Heard(node=node, epoch=peer.epoch, body=body, message_id=read.message_id))
        except RejectedError as refusal:
            self._set_aside(peer, None, "refused_frames", refusal.reason)
        except Exception as error:  # a `with` costs a tenth of a message
            self._set_aside(peer, None, "failed", f"internal error {self._seam.sets_aside(error, node=node)}")

    def _other(self, peer: NodeConnection, read: wire.FromEdge, other: wire.Other) -> None:
        """Keepalives are life and nothing else; control operations are answered; the rest nobody knows here."""
        if other.operation == wire.KEEPALIVE:
            return
        if other.operation in wire.CONTROL:
            self._answer(peer, read, wire.RESPONSE, "ack")
            return
        self.counters["unknown_operations"] += 1
        if not peer.legacy and other.operation not in (wire.RESPONSE, wire.ERROR):
            self._answer(peer, read, wire.ERROR, f"the operation {other.operation[:60]!r} is not known here")

    def _set_aside(self, peer: NodeConnection, read: wire.FromEdge | None, counter: str, reason: str) -> None:
        self.counters[counter] += 1
        peer.refused += 1
        self.say(peer.node, f"a message of node {peer.node} was set aside: {reason}")
        if peer.refused > MOST_REFUSED:
            self.counters["cut_refused"] += 1
            peer.close(WSCloseCode.POLICY_VIOLATION, f"{MOST_REFUSED} messages could not be used; the last: {reason}")
        elif not peer.legacy:
            nothing = wire.Other("", "", wire.Frame())
            self._answer(peer, read or wire.Read("", "", "", nothing), wire.ERROR, reason)

    def _answer(self, peer: NodeConnection, read: wire.FromEdge, operation: str, text: str) -> None:
        if self.leads():
            self._write(peer, wire.answer(read, operation, text, self._new_id(), self._world.now()))

    def _write(self, peer: NodeConnection, data: bytes) -> None:
        if peer.unread_since and not peer.has_room():
            self.counters["cut_slow"] += 1
            peer.cut()
        elif peer.write(data):
            self.frames_out += 1

    def take_in(self, heard: Heard) -> Awaitable[None] | None:
        """To taskmanager; something to wait for when its inbox is full."""
        try:
            sent = self._endpoint.send(heard)
        except UndeliverableError:
            self.counters["undeliverable"] += 1
            return None
        return None if sent.done() else self._patiently(sent, heard)

    async def _patiently(self, sent: Awaitable[None], heard: Heard) -> None:
        self.counters["paused"] += 1
        while True:
            try:
                await sent
            except InboxFullError:
                sent = self._endpoint.send(heard, patience=60.0)
            except UndeliverableError:
                self.counters["undeliverable"] += 1
                return
            else:
                return

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Run it beside the hub's loop."""
        self._start(work)

    # ---- to the nodes ------------------------------------------------------------------------------------------

    def tell(self, tell: Tell) -> None:
        """Say it to the node's newest session. Without one it is dropped: the next look says it again."""
        peer = self._peers.get(tell.node)
        if not self.leads():
            self.counters["tell_without_leadership"] += 1
        elif peer is None:
            self.counters["tell_without_session"] += 1
        else:
            try:
                if peer.legacy:
                    self._tell_legacy(peer, tell)
                else:
                    self._write(
                        peer, wire.to_edge(tell.body, tell.node, self._new_id(), self._world.now(), tell.answers)
                    )
            except (TypeError, ValueError, OverflowError, msgspec.EncodeError) as error:
                # Only this attempt suffers: the node stays silent, and its deadline ends it.
                self.counters["unencodable"] += 1
                self._unencodable.sets_aside(error, node=tell.node, job=tell.body.job)

    async def tell_ca(self, digest: str) -> None:
        """To all of our own edges that are connected: they renew, for what they have is not believed for ever."""
        data = wire.ca_changed(digest, self._new_id(), self._world.now())
        for nth, peer in enumerate([one for one in self._peers.values() if not one.legacy], 1):
            self._write(peer, data)
            if nth % TURN == 0:
                await asyncio.sleep(0)

    def _tell_legacy(self, peer: NodeConnection, tell: Tell) -> None:
        if not isinstance(tell.body, StartTask) or self._told.get(tell.node) == (tell.body.uid, tell.body.attempt):
            self.counters["kept_from_legacy"] += 1
            return
        self._told[tell.node] = (tell.body.uid, tell.body.attempt)
        self._write(peer, wire.to_legacy_edge(tell.body, tell.node, self._new_id(), self._world.now()))

    def refused(self, counter: str, whom: str, text: str) -> None:
        """Somebody who may not speak: counted, and said."""
        self.counters[counter] += 1
        self.say(whom, text)

    def handshake_failed(self, address: str, why: str) -> None:
        """TLS did not come about: a certificate that does not count, or somebody who is no node."""
        reason = "_".join(why.lower().split())[:60]
        self.counters["handshakes_failed"] += 1
        self.counters[f"handshake_{reason}"] += 1
        self.say(address, f"TLS with {address} did not come about: {why}")

    def say(self, whom: str, text: str) -> None:
        """At most once a minute about each, and about at most a thousand."""
        now = self._clock()
        if whom not in self._said and len(self._said) < 1000:
            self._said[whom] = now
            log.warning("%s", text)
