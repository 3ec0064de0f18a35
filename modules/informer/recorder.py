"""Write Kubernetes Events in the background.

Warnings and the few Events of jobs and rollouts are written at once. The Normal Events of Nodes give way to other
writes, and those that do not fit in their queue are summed up in one Event for each reason. Only the leader writes
Events. Those still queued when leadership ends are written in this process's next term.
"""

import asyncio
import logging
import socket
from collections.abc import Callable
from itertools import islice

import anyio
import msgspec

from beehive.backoff import doubling
from beehive.environment import Environment
from beehive.errors import UnavailableError
from beehive.messages.kubernetes import RecordEvent
from modules.clients.kube.client import MERGE_PATCH, Client
from modules.clients.kube.deadline import LeaderUntil
from modules.clients.kube.responses import Reply, error_message, succeeded
from modules.informer.events import NAMESPACE, AggregatedEvent, EventAggregator, repeat_patch

_PATH = f"/api/v1/namespaces/{NAMESPACE}/events"
_MAX_QUEUED = 24_000
"""The limit for Normal Events of Nodes. It allows two each for more than 10,000 nodes that are upgraded at once."""
_MAX_URGENT = 250_000
"""The limit for all other Events. It allows two warnings for each node of the largest fleet."""
_YIELD_INTERVAL = 0.05
"""Seconds for which a batch waits for more urgent writes."""
_MAX_YIELDS = 20
"""How often a batch waits. It is then written regardless, so that Events still appear under load."""
_BATCH_SIZE = 16
_BUSY_BATCH_SIZE = 8
_FIRST_BACKOFF = 1.0
_MAX_BACKOFF = 15.0
_MAX_AGE = 3600.0
"""Seconds for which a write is repeated. By default, the API server keeps an Event no longer than that."""
_Queue = dict[int, AggregatedEvent]
"""The Events that have yet to be written, by their number."""
_log = logging.getLogger("beehive.informer")


class Recorder:
    """The Event queue. `record` enqueues without blocking, and `run` writes, merging identical Events."""

    def __init__(
        self, client: Client, environment: Environment, leader_until: LeaderUntil, busy: Callable[[], bool]
    ) -> None:
        """Create a recorder. `busy` returns whether more urgent writes are in flight."""
        self.dropped = self.dropped_warnings = self.summed_up = 0
        self._leader_until = leader_until
        self._busy = busy
        self._client = client
        self._environment = environment
        self._aggregator = EventAggregator("beehive", socket.gethostname())
        self._urgent: _Queue = {}
        """The warnings, and all Events of objects other than Nodes."""
        self._routine: _Queue = {}
        """The Normal Events of Nodes, which are written only while no urgent one is queued."""
        self._sums: dict[str, tuple[int, RecordEvent]] = {}
        """By reason, how many Events did not fit in `_routine`, and the last of them."""
        self._series = environment.new_id()[:14]
        """A random part of the Events' names, which keeps their numbers apart from those of other runs."""
        self._wakeup = asyncio.Event()

    def record(self, event: RecordEvent) -> None:
        """Queue an Event."""
        _, entry = self._aggregator.record(event, self._environment.now())
        is_urgent = event.warning or event.kind != "Node"
        queue, limit = (self._urgent, _MAX_URGENT) if is_urgent else (self._routine, _MAX_QUEUED)
        # A repeat of an Event that is still queued replaces it, and so needs no room.
        if entry.number in queue or len(queue) < limit:
            queue[entry.number] = entry
        elif is_urgent:
            self._drop(entry, "too many are queued")
        else:
            self._sum_up(event)
        self._wakeup.set()

    def _sum_up(self, event: RecordEvent) -> None:
        """Count a Normal Event for which the queue has no room, so that one summary for its reason is written later."""
        if not self._sums:
            _log.warning("%d Normal Events of Nodes are queued, so further ones are summed up", _MAX_QUEUED)
        count, _ = self._sums.get(event.reason, (0, event))
        self._sums[event.reason] = count + 1, event
        self.summed_up += 1

    def _queue_sums(self) -> None:
        """Queue one summary Event for each reason that `_sum_up` has counted."""
        for count, event in self._sums.values():
            note = f"(the last of {count:,} such Events of Nodes that were summed up) {event.note}"
            entry = self._aggregator.single(event, note, self._environment.now())
            self._routine[entry.number] = entry
        self._sums.clear()

    def _drop(self, entry: AggregatedEvent, why: str) -> None:
        event = entry.event
        self.dropped += 1
        self.dropped_warnings += event.warning
        _log.info("an Event was not written: %s %s %s: %s", event.kind, event.name, event.reason, why)

    def wake(self) -> None:
        """Wake the write loop after a leadership change."""
        self._wakeup.set()

    async def run(self) -> None:
        """Write queued Events until cancelled."""
        while True:
            await self._wakeup.wait()
            self._wakeup.clear()
            await self._write_all(gives_way=True)

    async def flush(self) -> None:
        """Write the queued Events now, if this process is the leader."""
        await self._write_all(gives_way=False)

    async def _write_all(self, *, gives_way: bool) -> None:
        """Write batches until the queues are empty or leadership ends, backing off after errors.

        With `gives_way`, a batch of routine Events first waits briefly while many writes to Nodes are in flight.
        """
        delays = doubling(_FIRST_BACKOFF, _MAX_BACKOFF)
        while self._has_queued() and self._leader_until() > anyio.current_time():
            if gives_way:
                await self._yield_to_other_writes()
            is_written = await self._write_batch()
            if is_written:
                delays = doubling(_FIRST_BACKOFF, _MAX_BACKOFF)
            else:
                await anyio.sleep(next(delays))

    def _has_queued(self) -> bool:
        return bool(self._urgent or self._routine or self._sums)

    async def _yield_to_other_writes(self) -> None:
        for _ in range(_MAX_YIELDS):
            if self._urgent or not self._busy():
                return
            await anyio.sleep(_YIELD_INTERVAL)

    async def _write_batch(self) -> bool:
        """Write the next few Events, and return False if any must be tried again."""
        if not self._routine:
            self._queue_sums()
        queue = self._urgent or self._routine
        numbers = list(islice(queue, _BUSY_BATCH_SIZE if self._busy() else _BATCH_SIZE))
        async with asyncio.TaskGroup() as group:  # noqa: TID251 - anyio's cost for each task shows in `wave`
            writes = [group.create_task(self._write(queue.pop(number), queue)) for number in numbers]
        return all(write.result() for write in writes)

    async def _write(self, entry: AggregatedEvent, queue: _Queue) -> bool:
        """Write one Event. After a transient error, put it back into the queue and return False."""
        try:
            reply = await self._send(entry)
        except UnavailableError as error:
            why = error.reason
            is_transient = True
        else:
            if succeeded(reply) or reply.status == 409:  # 409: an earlier attempt or an earlier leader has stored it
                return True
            why = error_message(reply)
            is_transient = reply.status in (401, 429) or reply.status >= 500
        if is_transient and self._environment.now() - entry.last < _MAX_AGE:
            # If the Event has occurred again meanwhile, the queue already has it with a higher count.
            queue.setdefault(entry.number, entry)
            return False
        self._drop(entry, why)
        return True

    async def _send(self, entry: AggregatedEvent) -> Reply:
        """Update the count of a repeated Event, or create the Event if it is new or no longer stored."""
        suffix = entry.event.id or f"{self._series}{entry.number:x}"
        name = f"{entry.event.name[:200]}.{suffix}"
        if entry.count > 1:
            change = msgspec.json.encode(repeat_patch(entry))
            reply = await self._client.patch(f"{_PATH}/{name}", change, MERGE_PATCH, self._leader_until)
            if reply.status != 404:
                return reply
        return await self._client.create(
            _PATH, msgspec.json.encode(self._aggregator.body(entry, name)), leader_until=self._leader_until
        )
