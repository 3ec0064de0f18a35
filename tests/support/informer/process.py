"""A process that runs only an informer, so that its memory use can be measured.

Its argument is a file with the informer's configuration. It runs until the initial lists are read, and prints `Found`.
"""

import asyncio
import gc
import os
import sys
import time
from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.environment import Environment
from beehive.messages.kubernetes import ListJobs, ListNodes
from modules.clients.kube.client import Client
from modules.clients.kube.connection import Connection
from modules.informer import Config
from modules.informer.module import Informer
from tests.support.fakes.peers import alone

PAGE = 500


class Found(Struct, frozen=True):
    """The measurements of one process."""

    nodes: int
    plain: float
    """Seconds taken to read all pages without processing them."""
    plain_bytes: int
    sync: float
    """Seconds from the informer's start until it has listed everything and is ready."""
    before: int
    """Resident bytes before the informer starts. This includes the client, which has already read the pages once."""
    after: int


async def found(config: Config) -> Found:
    """Measure a plain read of all pages, and then the informer's initial sync."""
    plain, size = await _plainly(config)
    gc.collect()
    before, began = resident(), time.monotonic()
    async with alone(Informer(config, Environment(), secrets=("beehive-tokens",))) as peers:
        sync = time.monotonic() - began
        nodes = await peers.ask(ListNodes())
        await peers.ask(ListJobs())
        gc.collect()
        return Found(len(nodes.items), plain, size, sync, before, resident())


async def _plainly(config: Config) -> tuple[float, int]:
    began, size, at = time.monotonic(), 0, ""
    async with Connection(config) as connection:
        client = Client(connection, 60)
        while True:
            reply = await client.list("/api/v1/nodes", PAGE, at)
            assert reply.status == 200, reply
            size += len(reply.body)
            at = msgspec.json.decode(reply.body, type=_Page).metadata.continue_
            if not at:
                return time.monotonic() - began, size


def resident() -> int:
    """Return the resident memory of this process in bytes."""
    return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


class _Meta(Struct, rename={"continue_": "continue"}):
    continue_: str = ""


class _Page(Struct):
    metadata: _Meta


if __name__ == "__main__":
    sys.stdout.buffer.write(
        msgspec.json.encode(asyncio.run(found(msgspec.json.decode(Path(sys.argv[1]).read_bytes(), type=Config))))
    )
