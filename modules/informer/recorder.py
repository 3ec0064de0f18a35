"""Write Kubernetes Events in the background, at a lower priority than other writes.

Events that do not fit in the queue are dropped and counted. Only the leader writes Events. Those still queued when
leadership ends are written in this process's next term.
"""

import asyncio
import logging
import socket
from collections.abc import Callable
from itertools import islice

import anyio
import msgspec

from beehive.environment import Environment
from beehive.errors import UnavailableError
from beehive.messages.kubernetes import RecordEvent
from modules.informer.events import NAMESPACE, AggregatedEvent, EventAggregator, Key, repeat_patch
from modules.kube.client import MERGE_PATCH, Client
from modules.kube.deadline import LeaderUntil
from modules.kube.responses import Reply, error_message, succeeded

_PATH = f"/api/v1/namespaces/{NAMESPACE}/events"
_MAX_QUEUED = 24_000
"""The queue limit, which allows two Events per node for more than 10,000 nodes that are upgraded at once."""
_YIELD_INTERVAL, _MAX_YIELDS = 0.05, 20
"""The interval in seconds and the number of times that a batch waits for more urgent writes. It is then written
regardless, so that Events still appear under load.
"""
_BATCH_SIZE, _BUSY_BATCH_SIZE = 16, 8
_MAX_ATTEMPTS = 3
_log = logging.getLogger("beehive.informer")


class Recorder:
    """The Event queue. `record` enqueues without blocking, and `run` writes, merging identical Events."""

    def __init__(
        self, client: Client, environment: Environment, leader_until: LeaderUntil, busy: Callable[[], bool]
    ) -> None:
        """Create a recorder. `busy` returns whether more urgent writes are in flight."""
        self.dropped = 0
        self._leader_until = leader_until
        self._busy = busy
        self._client = client
        self._environment = environment
        self._aggregator = EventAggregator("beehive", socket.gethostname())
        self._waiting: dict[Key, AggregatedEvent] = {}
        self._series = environment.new_id()[:14]
        self._wakeup = asyncio.Event()

    def record(self, event: RecordEvent) -> None:
        """Queue an Event, or drop it if the queue is full."""
        key, entry = self._aggregator.record(event, self._environment.now())
        if key not in self._waiting and len(self._waiting) >= _MAX_QUEUED:
            self.dropped += 1
            if self.dropped == 1:
                _log.warning("more than %d Events are queued; further Events are dropped", _MAX_QUEUED)
            return
        self._waiting[key] = entry
        self._wakeup.set()

    def wake(self) -> None:
        """Wake the write loop after a leadership change."""
        self._wakeup.set()

    async def run(self) -> None:
        """Write queued Events until cancelled."""
        while True:
            await self._wakeup.wait()
            self._wakeup.clear()
            while self._waiting and self._is_leader():
                await self._yield_to_other_writes()
                await self._write_batch()

    async def flush(self) -> None:
        """Write the queued Events now, if this process is the leader."""
        while self._waiting and self._is_leader():
            await self._write_batch()

    def _is_leader(self) -> bool:
        return self._leader_until() > anyio.current_time()

    async def _yield_to_other_writes(self) -> None:
        for _ in range(_MAX_YIELDS):
            if not self._busy():
                return
            await anyio.sleep(_YIELD_INTERVAL)

    async def _write_batch(self) -> None:
        if self._waiting:
            size = _BUSY_BATCH_SIZE if self._busy() else _BATCH_SIZE
            batch = [(key, self._waiting.pop(key)) for key in list(islice(self._waiting, size))]
            async with anyio.create_task_group() as writes:
                for key, entry in batch:
                    writes.start_soon(self._write, key, entry)

    async def _write(self, key: Key, entry: AggregatedEvent) -> None:
        reason = ""
        for attempt in range(_MAX_ATTEMPTS):
            try:
                reply = await self._send(entry)
            except UnavailableError as error:
                if not self._is_leader():
                    self._waiting.setdefault(key, entry)
                    return
                reason = error.reason
                await anyio.sleep((attempt + 1) * (0.5 + self._environment.random()))
                continue
            if succeeded(reply) or reply.status == 409:  # 409: an earlier attempt succeeded, but its response was lost
                return
            reason = error_message(reply)
            break
        self.dropped += 1
        _log.info("an Event was not written: %s %s %s: %s", key[0], entry.event.name, key[2], reason)

    async def _send(self, entry: AggregatedEvent) -> Reply:
        name = f"{entry.event.name[:200]}.{self._series}{entry.number:x}"
        if entry.count > 1:
            change = msgspec.json.encode(repeat_patch(entry))
            reply = await self._client.patch(f"{_PATH}/{name}", change, MERGE_PATCH, self._leader_until)
            if reply.status != 404:
                return reply
        return await self._client.create(
            _PATH, msgspec.json.encode(self._aggregator.body(entry, name)), leader_until=self._leader_until
        )
