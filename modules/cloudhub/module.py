"""CloudHub's message loop, which opens and closes both ports as leadership changes and forwards messages."""

import asyncio
import contextlib
import logging

from msgspec import Struct

from beehive.environment import Environment
from beehive.errors import PeerFailedError, RequestTimeoutError, RuntimeFailedError
from beehive.journal import Journal
from beehive.message import Envelope, Lagged
from beehive.messages.fleet import ListOnline, NodeMessage, NodeOffline, NodeOnline, Online, PostResult, SendToNode
from beehive.messages.kubernetes import GetSecret, LeadershipChanged, ListNodes, PutSecret, SecretChanged
from beehive.messages.runtime import Draining
from beehive.module import Endpoint
from beehive.module_metrics import CERTIFICATE_EXPIRY, ModuleMetrics
from modules.cloudhub import metrics as shown
from modules.cloudhub.cert_store import CertStore
from modules.cloudhub.config import Config
from modules.cloudhub.enrolment import Enrolment
from modules.cloudhub.fair_queue import Room
from modules.cloudhub.handshake import Reception
from modules.cloudhub.https_server import ROOM, Web
from modules.cloudhub.listener import Listener
from modules.cloudhub.node_registry import TURN, NodeRegistry, Pace
from modules.cloudhub.pending_posts import PendingPosts
from modules.cloudhub.rate_limit import HandshakeLimiter
from modules.cloudhub.routes import Services, application
from modules.cloudhub.secret_store import SecretStore
from modules.cloudhub.secret_watcher import SecretWatcher
from modules.cloudhub.sessions import BLOCK, Sessions, first_epoch

log = logging.getLogger(__name__)

_EPOCHS = "epochs"


class Epochs(Struct, frozen=True):
    """The hub's only journal record. No session epoch above `reserved` has been issued."""

    reserved: int


class CloudHub:
    """The module that owns the websocket and HTTPS ports for nodes."""

    accepts = (SendToNode, PostResult, ListOnline, LeadershipChanged, SecretChanged, Lagged, Draining)
    sends = (NodeMessage, NodeOnline, NodeOffline)
    asks = (GetSecret, PutSecret, ListNodes)

    def __init__(self, config: Config, world: Environment, journal: Journal) -> None:
        self._config = config
        self._world = world
        self._journal = journal
        self.fleet: NodeRegistry | None = None
        """The registry of connected nodes, once the module runs."""
        self.websocket_port = 0
        self.https_port = 0
        """The actual port numbers, once the ports are bound."""
        self._gates: list[Listener] = []
        self.figures = ModuleMetrics(*shown.ALL)

    @property
    def counters(self) -> dict[str, int]:
        """The hub's internal counters of frames, rejections and disconnects. They only increase until a restart."""
        fleet = self.fleet
        return dict(fleet.counters, frames_in=fleet.frames_in, frames_out=fleet.frames_out) if fleet else {}

    @property
    def warning(self) -> str:
        """A warning for `/readyz?verbose` while an upstream EdgeCore is connected."""
        return self.fleet.warning if self.fleet else ""

    def claim(self) -> None:
        """Bind both ports, which stay shut until this process leads. Raise RuntimeFailedError if one is in use."""
        if self._gates:
            return
        config = self._config
        try:
            for which, where in (("websocket", config.websocket), ("https", config.https)):
                self._gates.append(Listener(which, where.address, where.port))
        except RuntimeFailedError:
            self.release()
            raise
        for gate in self._gates:
            gate.shut()
        self.websocket_port, self.https_port = (gate.port for gate in self._gates)
        log.info("websocket on port %d, HTTPS on port %d", self.websocket_port, self.https_port)

    def release(self) -> None:
        """Release both ports."""
        while self._gates:
            self._gates.pop().close()

    async def run(self, endpoint: Endpoint) -> None:
        """Run until the inbox is closed. Raise RuntimeFailedError if a port is in use."""
        self.claim()
        try:
            async with asyncio.TaskGroup() as group:
                await _Running(self, endpoint, self._gates, group).loop()
        finally:
            self.release()


class _Running:
    """The state of one run of the hub, which must not survive a restart of the module."""

    def __init__(self, hub: CloudHub, endpoint: Endpoint, gates: list[Listener], group: asyncio.TaskGroup) -> None:
        self._config, self._world, self._journal = hub._config, hub._world, hub._journal
        self._endpoint = endpoint
        self._group = group
        self._gates = gates
        self._clock = asyncio.get_running_loop().time
        self._vault = SecretStore(endpoint.ask, self._config.secrets)
        self._keyring = CertStore(self._vault, self._config, self._world)
        noted = self._journal.load(_EPOCHS, Epochs)
        first = first_epoch(self._world.now(), noted.reserved if noted else 0)
        pace = Pace(self._config.messages_per_second, float(self._config.message_burst))
        self._fleet = hub.fleet = NodeRegistry(endpoint, self._world, Sessions(first), group.create_task, pace)
        self._tickets = PendingPosts(endpoint, self._fleet.counters, self._fleet.leads)
        lifetime, fleet = self._config.certificate_lifetime, self._fleet
        self._enrolment = Enrolment(self._vault, self._keyring, self._world, lifetime, fleet.counters, fleet.say)
        self._show(hub.figures)
        self._reserved = 0
        self._open_since = 0.0
        self._next_sweep = 0.0
        self._draining = False
        self._one_opening = asyncio.Lock()
        self._opening: asyncio.Task[None] | None = None
        self._other_time = asyncio.Event()
        """Set when the end of the leader lease changes."""
        self._followers = [SecretWatcher(one, self._cannot_load) for one in (self._load_revocations, self._load_pki)]
        self._web: Web | None = None

    def _show(self, figures: ModuleMetrics) -> None:
        """Register the metrics that are computed at scrape time."""
        fleet, keyring, now = self._fleet, self._keyring, self._world.now
        figures.derived(shown.CONNECTED, lambda: shown.connected(fleet.sessions.all()))
        figures.derived(
            shown.REFUSED,
            lambda: shown.refused(dict(fleet.counters), sum(gate.turned_away for gate in self._gates)),
        )
        figures.derived(shown.FRAMES, lambda: {("in",): fleet.frames_in, ("out",): fleet.frames_out})
        figures.derived(CERTIFICATE_EXPIRY, lambda: {(name,): end - now() for name, end in keyring.ends.items()})

    async def loop(self) -> None:
        self._shut()
        self._reserve()
        self._endpoint.ready()
        clock = self._group.create_task(self._watch_the_clock())
        try:
            async for batch in self._endpoint.batches():
                for nth, envelope in enumerate(batch, 1):
                    self._take(envelope)
                    if nth % TURN == 0:
                        await asyncio.sleep(0)
                self._look()
        finally:
            clock.cancel()
            self._close("this process stops")

    def _take(self, envelope: Envelope) -> None:
        match envelope.body:
            case SendToNode() as tell:
                self._fleet.tell(tell)
            case PostResult() as answer:
                self._tickets.answer(answer)
            case ListOnline():
                self._endpoint.reply(envelope, Online(self._fleet.sessions.all(), self._open_since))
            case LeadershipChanged(until=until):
                self._fleet.until = until
                self._other_time.set()
                if self._fleet.leads() and self._opening is None and not self._draining:
                    self._opening = self._group.create_task(self._lead())
            case SecretChanged(name=self._config.secrets.tokens):
                self._enrolment.tokens_changed()
            case SecretChanged(name=name) if name not in self._keyring.names:
                pass
            case SecretChanged() | Lagged():
                for follower in self._followers:
                    follower.stale.set()
            case Draining():
                self._draining = True
                self._close("this process stops")

    # ---- timers -----------------------------------------------------------------------------------------------------

    async def _watch_the_clock(self) -> None:
        """Run the periodic checks in their own task, so that a burst of messages does not read the clock for each."""
        while True:
            self._other_time.clear()
            at = self._clock() + 1.0 if self._opening is None else min(self._next_sweep, self._fleet.until)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(at):
                    await self._other_time.wait()
            self._look()

    def _look(self) -> None:
        if self._opening is not None and not self._fleet.leads():
            self._close("this process does not lead now")
        now = self._clock()
        if now >= self._next_sweep:
            self._next_sweep = now + min(1.0, self._config.keepalive / 4)
            self._fleet.sweep(self._config.keepalive, self._config.write_timeout)
        if self._fleet.sessions.last_epoch > self._reserved - BLOCK // 2:
            self._reserve()

    def _reserve(self) -> None:
        """Reserve a block of epochs in the journal before issuing them, so that a later process starts above them."""
        self._reserved = self._fleet.sessions.last_epoch + BLOCK
        self._journal.save(_EPOCHS, Epochs(self._reserved))

    # ---- opening and closing ----------------------------------------------------------------------------------------

    async def _lead(self) -> None:
        """Load the PKI, open the ports, and keep the PKI up to date until `_close`. Only one call runs at a time."""
        async with self._one_opening, asyncio.TaskGroup() as group:
            for follower in self._followers:
                await follower.catch_up()
                group.create_task(follower.follow())
            self._endpoint.ready()
            self._open()

    async def _load_revocations(self) -> None:
        self._fleet.revoke(await self._keyring.load_revocations())

    async def _load_pki(self) -> None:
        known = self._keyring.generation()
        if await self._keyring.load():
            self._fleet.send_away("a certificate authority is trusted no more")
        if self._keyring.generation() != known:
            await self._fleet.tell_ca(self._keyring.generation())

    def _cannot_load(self, trouble: str) -> None:
        """Report a failure to load a Secret. An open hub stays open and ready with the data that it already has."""
        self._fleet.counters["keyring_failures"] += 1
        if self._open_since:
            self._fleet.say(trouble, f"certificates or revocations are those of before: {trouble}")
        else:
            self._endpoint.waiting_for(f"its certificates in the API server: {trouble}")

    def _open(self) -> None:
        config, fleet = self._config, self._fleet
        timeout = float(config.handshake_timeout)
        services = Services(self._enrolment, self._keyring, self._tickets, self._knows, self._world, fleet.refused)
        web = self._web = Web(application(services), self._keyring.https, timeout, fleet.handshake_failed)
        reception = Reception(fleet, self._keyring, timeout, config.write_timeout)
        websocket, https = self._gates
        pace = Pace(config.anonymous_per_second, config.anonymous_burst)
        room = Room(config.max_handshakes, config.max_handshakes_per_address)
        websocket.open(room, HandshakeLimiter(reception.receive, pace, fleet.handshake_failed).receive)
        https.open(ROOM, HandshakeLimiter(web.receive, pace, fleet.handshake_failed).receive)
        self._open_since = self._world.now()
        log.info("open for edges")

    async def _knows(self, node: str) -> bool | None:
        try:
            nodes = await self._endpoint.ask(ListNodes(), 5.0)
        except (RequestTimeoutError, PeerFailedError):
            return None
        return any(one.metadata.name == node for one in nodes.items)

    def _close(self, why: str) -> None:
        """Disconnect all nodes and reject new connections."""
        if self._opening is None:
            return
        self._opening.cancel()
        self._opening = None
        self._fleet.until = 0.0
        self._tickets.give_up()
        self._shut()
        if self._web is not None:
            self._web.stop()
            self._web = None
        self._fleet.send_away(why)
        self._open_since = 0.0
        self._endpoint.ready()
        log.info("closed for edges: %s", why)

    def _shut(self) -> None:
        for gate in self._gates:
            gate.shut()
