"""Handles one connection to the cloud: dispatches commands, resends unacknowledged reports and checks liveness.

A message over 1 MiB or an invalid websocket frame closes the connection (codes 1009 and 1002). A message that is not
JSON, is malformed, is for another node, has an unknown operation or triggers a bug is counted and dropped, and the
connection stays open; a Beehive cloud also gets an `error` response. If such a message names an attempt, the attempt
fails at once. KubeEdge's other task kinds get a failure report in their own format. The socket is not read while
taskmanager's inbox is full.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable

import anyio

from beehive.api.nodes.inventory import Inventory
from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary
from beehive.errors import InboxFullError, RejectedError, UnavailableError, UndeliverableError
from beehive.messages import wire
from beehive.messages.tasks import TARGETS_FEATURE, Downstream, RejectTask, ReportAck, Upstream
from beehive.module import Endpoint
from modules.edgehub import outbox, unsupported_tasks
from modules.edgehub.client import Connection
from modules.edgehub.config import Config
from modules.edgehub.outbox import Outbox
from modules.edgehub.outbox_store import OutboxStore

log = logging.getLogger(__name__)

_BETWEEN_LEGACY_REPORTS = 0.5
"""The delay between reports in seconds. KubeEdge's CloudCore reorders reports that arrive close together."""

_CLOUDCORE_KEEPALIVE = 30.0
"""The seconds of silence after which CloudCore disconnects a host by default."""
_PING_TIMEOUT = 25.0
"""The ping timeout in seconds if `deadAfter` leaves none. The default settings give the same."""
_SHORT_PING_TIMEOUT = 5.0
"""The shorter ping timeout, in seconds, used after a local network change."""


class Session:
    """The state of one connection. `ca_announced` is called with the CA's digest whenever the cloud announces it."""

    def __init__(
        self,
        node: str,
        connection: Connection,
        pending: Outbox,
        store: OutboxStore,
        environment: Environment,
        counters: Counter[str],
        ca_announced: Callable[[str], None],
    ) -> None:
        self._node = node
        self._connection = connection
        self._outbox = pending
        self._store = store
        self._environment = environment
        self._counters = counters
        self._ca_announced = ca_announced
        self._boundary = ErrorBoundary("a message from the cloud", environment, log)
        self._message_queued = asyncio.Event()
        """Set whenever a message is submitted for the cloud. It wakes the loop that sends the outbox's reports."""
        self._delivering = 0
        """The number of deliveries to taskmanager in progress. A delivery can keep the socket, and so a pong, unread.
        """
        self._close_requested = asyncio.Event()
        self._network_changed = asyncio.Event()
        self._ping_timeout: anyio.CancelScope | None = None
        """The timeout of the ping in progress."""
        self.latency = 0.0
        """The round-trip time of the last ping in seconds, or 0 before the first pong."""

    async def run(self, endpoint: Endpoint, config: Config) -> None:
        """Process messages until the connection closes."""
        self._ca_announced(self._connection.ca)
        async with anyio.create_task_group() as group:
            work = (self._heartbeat(config), self._repeat(endpoint, config), self._close_on_request())
            tasks = [group.create_task(coroutine) for coroutine in work]
            try:
                async for data in self._connection.frames():
                    await self._handle(endpoint, data)
            finally:
                for task in tasks:
                    task.cancel()

    async def end(self) -> None:
        """Close the connection because the agent is shutting down."""
        await self._connection.close()

    def leave(self) -> None:
        """Request that the connection be closed, so that a new one is opened."""
        self._close_requested.set()

    @property
    def has_left(self) -> bool:
        """Whether `leave` has ended the session."""
        return self._close_requested.is_set()

    def recheck(self) -> None:
        """Check the peer's liveness now with a short timeout, which also applies to a ping already in progress."""
        self._network_changed.set()
        soon = asyncio.get_running_loop().time() + _SHORT_PING_TIMEOUT
        if self._ping_timeout is not None:
            self._ping_timeout.deadline = min(soon, self._ping_timeout.deadline)

    async def _close_on_request(self) -> None:
        await self._close_requested.wait()
        await self._connection.close()

    # ---- To the cloud -----------------------------------------------------------------------------------------------

    async def send_message(self, body: Upstream) -> None:
        """Send a message once, and wake the loop that sends the outbox's reports. Only that loop sends to a CloudCore.

        Send errors are ignored, because the read loop detects a broken connection.
        """
        self._message_queued.set()
        if not self._connection.legacy:
            await self._send(wire.to_cloud(body, self._node, self._environment.new_id(), self._environment.now()))

    async def send_inventory(self, inventory: Inventory) -> None:
        """Send the inventory, if the cloud understands it."""
        if TARGETS_FEATURE in self._connection.features:
            await self._send(wire.inventory_frame(inventory, self._environment.new_id(), self._environment.now()))

    async def _send(self, data: bytes) -> bool:
        try:
            await self._connection.send(data)
        except UnavailableError:
            return False
        self._counters["frames_out"] += 1
        return True

    async def _repeat(self, endpoint: Endpoint, config: Config) -> None:
        """Send all unacknowledged reports now and every `resend_interval`. Sleep while the outbox is empty."""
        if self._connection.legacy:
            await self._send_to_cloudcore(endpoint)  # This never returns.
        while True:
            for report in self._outbox.all():
                await self.send_message(report)
            self._message_queued.clear()

            # A new report is sent once by `send_message` itself, so after waking, this loop first waits a whole
            # interval.
            if not len(self._outbox):
                await self._message_queued.wait()
            await asyncio.sleep(config.resend_interval)

    async def _send_to_cloudcore(self, endpoint: Endpoint) -> None:
        """Send each result to KubeEdge's CloudCore once, in order and with a pause, as it acknowledges nothing."""
        while True:
            for report in self._outbox.all():
                await self._send_results(endpoint, outbox.key(report))
            await self._message_queued.wait()
            self._message_queued.clear()

    async def _send_results(self, endpoint: Endpoint, of: outbox.Key) -> None:
        """Send one attempt's unsent results to a CloudCore, and acknowledge in its place once the attempt is over."""
        while unsent := self._outbox.unsent(of):
            report, result = unsent
            data = wire.to_legacy_cloud(report, result, self._node, self._environment.new_id(), self._environment.now())
            if not await self._send(data):
                return
            self._store.save(self._outbox.mark_sent(of))
            await asyncio.sleep(_BETWEEN_LEGACY_REPORTS)
        if seen := self._outbox.over(of):
            await self._acknowledge(endpoint, seen)

    async def _heartbeat(self, config: Config) -> None:
        """Send KubeEdge's keepalive and a websocket ping periodically, and abort the connection if no pong arrives."""
        # A ping follows up to `heartbeat` seconds after the last sign of life, so it has the rest of `dead_after`.
        rest = config.dead_after - config.heartbeat
        timeout = max(1.0, rest) if rest > 0 else _PING_TIMEOUT
        interval = self._heartbeat_interval(config)
        while True:
            began = asyncio.get_running_loop().time()
            limit = min(timeout, _SHORT_PING_TIMEOUT) if self._network_changed.is_set() else timeout
            self._network_changed.clear()  # A network change during this ping triggers another ping.
            if not await self._is_alive(limit):
                self._counters["dead_peers"] += 1
                self._connection.cut()
                return
            with anyio.move_on_at(began + interval):
                await self._network_changed.wait()

    def _heartbeat_interval(self, config: Config) -> float:
        """Return the seconds between heartbeats, and warn if the hub may not honour the setting."""
        limit = self._connection.max_heartbeat
        if 0 < limit < config.heartbeat:
            log.warning("edgehub.heartbeat is longer than the hub allows, so this agent uses %d s", limit)
            return limit
        if self._connection.legacy and config.heartbeat >= _CLOUDCORE_KEEPALIVE:
            log.warning("CloudCore ignores edgehub.heartbeat, and by default disconnects a host after 30 s of silence")
        return config.heartbeat

    async def _is_alive(self, timeout: float) -> bool:
        """Ping the peer. A missing pong is not a failure while reading is paused because taskmanager is full."""
        answered = False
        clock = asyncio.get_running_loop().time
        try:
            with anyio.fail_after(timeout) as self._ping_timeout:
                await self._send(wire.keepalive(self._environment.new_id(), self._environment.now()))
                pinged = clock()
                answered = await self._connection.alive()
                if answered:
                    self.latency = clock() - pinged
        except TimeoutError:
            pass
        finally:
            self._ping_timeout = None
        return answered or self._delivering > 0

    # ---- From the cloud ---------------------------------------------------------------------------------------------

    async def _handle(self, endpoint: Endpoint, data: bytes) -> None:
        """Handle one message from the cloud. An exception drops only that message."""
        self._counters["frames_in"] += 1
        with self._boundary.guarding() as guard:
            await self._handle_frame(endpoint, data)
        if guard.incident:
            await self._drop("failed", f"internal error {guard.incident}", wire.Read("", "", "", _NOTHING))

    async def _handle_frame(self, endpoint: Endpoint, data: bytes) -> None:
        try:
            read = wire.from_cloud(data)
        except RejectedError as error:
            await self._drop("refused_frames", error.reason, wire.Read("", "", "", _NOTHING))
            await self._reject(endpoint, data, error.reason)
            return
        if isinstance(read.body, wire.Other):
            await self._handle_non_task(endpoint, data, read, read.body)
        elif read.node != self._node:
            await self._drop("about_another_node", f"this is {self._node}, not {read.node}", read)
        elif isinstance(read.body, ReportAck):
            await self._acknowledge(endpoint, read.body)
        else:
            await self._deliver(endpoint, read.body)

    async def _reject(self, endpoint: Endpoint, data: bytes, reason: str) -> None:
        """Fail the attempt that an unusable frame names, so that the cloud does not wait for its deadline."""
        if rejection := wire.rejection(data, self._node, reason):
            await self._deliver(endpoint, rejection)

    async def _acknowledge(self, endpoint: Endpoint, seen: ReportAck) -> None:
        """Pass an acknowledgement to taskmanager before deleting the report, or taskmanager would submit it again."""
        await self._deliver(endpoint, seen)
        if self._outbox.seen(seen):
            self._store.forget(outbox.key(seen))

    async def _deliver(self, endpoint: Endpoint, body: Downstream | RejectTask) -> None:
        """Deliver a message to taskmanager, waiting while its inbox is full. The socket is not read meanwhile."""
        self._delivering += 1
        try:
            while not await self._try_deliver(endpoint, body):
                self._counters["paused"] += 1
        finally:
            self._delivering -= 1

    async def _try_deliver(self, endpoint: Endpoint, body: Downstream | RejectTask) -> bool:
        """Return False if the inbox stayed full, so that the caller retries. An undeliverable message is dropped."""
        try:
            await endpoint.send(body, timeout=10.0)
        except InboxFullError:
            return False
        except UndeliverableError:
            self._counters["undeliverable"] += 1
        return True

    async def _handle_non_task(
        self, endpoint: Endpoint, data: bytes, read: wire.FromCloud, message: wire.Other
    ) -> None:
        """Handle a message that is no command for taskmanager: a reply, a notice, or an unsupported task."""
        message_id = self._environment.new_id()
        now = self._environment.now()
        if message.operation in (wire.ERROR, wire.RESPONSE):  # Replying could start an endless exchange.
            self._counters["errors_from_cloud"] += message.operation == wire.ERROR
            return
        if message.operation == wire.CA_CHANGED:
            self._ca_announced(wire.ca_in(message))
            return
        failed = unsupported_tasks.answer(message, self._node, message_id, now)
        if failed is not None:
            self._counters["foreign_tasks"] += 1
            await self._send(failed)
        elif message.operation in wire.CONTROL:
            await self._send(wire.answer(read, wire.RESPONSE, "ack", message_id, now))
        else:
            reason = f"the operation {message.operation[:60]!r} is unknown"
            await self._drop("unknown_operations", reason, read)
            await self._reject(endpoint, data, reason)

    async def _drop(self, counter: str, reason: str, read: wire.FromCloud) -> None:
        """Count and log a message that cannot be used, and send an error response unless the peer is a CloudCore."""
        self._counters[counter] += 1
        log.warning("dropped a message from the cloud: %s", reason)
        if not self._connection.legacy:
            await self._send(wire.answer(read, wire.ERROR, reason, self._environment.new_id(), self._environment.now()))


_NOTHING = wire.Other("", "", wire.Frame())
"""The placeholder for the body of a message that could not be read, for use in the error response."""
