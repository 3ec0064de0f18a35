"""Writes Kubernetes Events, never in anybody's way: behind what must be written, and what is too much is dropped and
counted. Like every write they need the grant; what is left at its end waits for the next."""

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
"""Two for each node of the largest fleet, 10,000."""
_GLANCE, _GLANCES = 0.05, 20
"""A batch waits so long for more urgent writes, in seconds and times; then it goes, for busy must not mean silent."""
_AT_ONCE, _WHILE_BUSY = 16, 8
_TRIES = 3
_log = logging.getLogger("beehive.informer")


class Recorder:
    """`record` takes an Event in without waiting; `run` writes them, equal ones in one write."""

    def __init__(self, client: Client, world: Environment, grant: Grant, busy: Callable[[], bool]) -> None:
        """`busy`: are there more urgent writes now?"""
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
        """Take it in, or drop it when too many wait already."""
        key, line = self._ledger.record(said, self._world.now())
        if key not in self._waiting and len(self._waiting) >= _MOST_WAITING:
            self.dropped += 1
            if self.dropped == 1:
                _log.warning("more than %d Events wait to be written; the rest is dropped", _MOST_WAITING)
            return
        self._waiting[key] = line
        self._news.set()

    def granted(self) -> None:
        """The grant has changed."""
        self._news.set()

    async def run(self) -> None:
        """For ever."""
        while True:
            await self._news.wait()
            self._news.clear()
            while self._waiting and self._leads():
                await self._give_way()
                await self._write_some()

    async def flush(self) -> None:
        """Write what waits, now."""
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
            if succeeded(reply) or reply.status == 409:  # an earlier try stands, and its answer was lost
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
