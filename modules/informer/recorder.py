"""Write Kubernetes Events in the background, at a lower priority than other writes.

Events that do not fit in the queue are dropped and counted. Only the leader writes Events. Those still queued when
leadership ends are written in this process's next term.
"""

import asyncio
import logging
import socket
from collections.abc import Callable
from itertools import islice

import msgspec

from beehive.environment import Environment
from beehive.errors import UnavailableError
from beehive.messages.kubernetes import RecordEvent
from modules.informer.client import MERGE_PATCH, Client
from modules.informer.deadline import Grant
from modules.informer.events import NAMESPACE, EventAggregator, Key, Line, again
from modules.informer.responses import Reply, sentence, succeeded

_PATH = f"/api/v1/namespaces/{NAMESPACE}/events"
_MOST_WAITING = 24_000
"""The queue limit, which allows two Events per node in the largest supported fleet of 10,000 nodes."""
_GLANCE, _GLANCES = 0.05, 20
"""The interval in seconds and the number of times that a batch waits for more urgent writes. It is then written
regardless, so that Events still appear under load.
"""
_AT_ONCE, _WHILE_BUSY = 16, 8
_TRIES = 3
_log = logging.getLogger("beehive.informer")


class Recorder:
    """The Event queue. `record` enqueues without blocking, and `run` writes, merging identical Events."""

    def __init__(self, client: Client, world: Environment, grant: Grant, busy: Callable[[], bool]) -> None:
        """Create a recorder. `busy` returns whether more urgent writes are in flight."""
        self.dropped = 0
        self._grant = grant
        self._busy = busy
        self._client = client
        self._world = world
        self._ledger = EventAggregator("beehive", socket.gethostname())
        self._waiting: dict[Key, Line] = {}
        self._series = world.new_id()[:14]
        self._news = asyncio.Event()

    def record(self, said: RecordEvent) -> None:
        """Queue an Event, or drop it if the queue is full."""
        key, line = self._ledger.record(said, self._world.now())
        if key not in self._waiting and len(self._waiting) >= _MOST_WAITING:
            self.dropped += 1
            if self.dropped == 1:
                _log.warning("more than %d Events wait to be written; the rest is dropped", _MOST_WAITING)
            return
        self._waiting[key] = line
        self._news.set()

    def granted(self) -> None:
        """Wake the write loop after a leadership change."""
        self._news.set()

    async def run(self) -> None:
        """Write queued Events until cancelled."""
        while True:
            await self._news.wait()
            self._news.clear()
            while self._waiting and self._leads():
                await self._give_way()
                await self._write_some()

    async def flush(self) -> None:
        """Write the queued Events now, if this process is the leader."""
        while self._waiting and self._leads():
            await self._write_some()

    def _leads(self) -> bool:
        return self._grant() > asyncio.get_running_loop().time()

    async def _give_way(self) -> None:
        for _ in range(_GLANCES):
            if not self._busy():
                return
            await asyncio.sleep(_GLANCE)

    async def _write_some(self) -> None:
        if self._waiting:
            most = _WHILE_BUSY if self._busy() else _AT_ONCE
            batch = [(key, self._waiting.pop(key)) for key in list(islice(self._waiting, most))]
            await asyncio.gather(*(self._write(key, line) for key, line in batch))

    async def _write(self, key: Key, line: Line) -> None:
        why = ""
        for attempt in range(_TRIES):
            try:
                reply = await self._say(line)
            except UnavailableError as error:
                if not self._leads():
                    self._waiting.setdefault(key, line)
                    return
                why = error.reason
                await asyncio.sleep((attempt + 1) * (0.5 + self._world.random()))
                continue
            if succeeded(reply) or reply.status == 409:  # 409: an earlier attempt succeeded, but its response was lost
                return
            why = sentence(reply)
            break
        self.dropped += 1
        _log.info("an Event was not written: %s %s %s: %s", key[0], line.said.name, key[2], why)

    async def _say(self, line: Line) -> Reply:
        name = f"{line.said.name[:200]}.{self._series}{line.number:x}"
        if line.count > 1:
            change = msgspec.json.encode(again(line))
            reply = await self._client.patch(f"{_PATH}/{name}", change, MERGE_PATCH, self._grant)
            if reply.status != 404:
                return reply
        return await self._client.create(_PATH, msgspec.json.encode(self._ledger.body(line, name)), grant=self._grant)
