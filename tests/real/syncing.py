"""A process that is an informer and nothing else, so that its memory can be measured.

It takes the folder that says how to reach the API server, runs until the first lists are read, and prints `Found`.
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
from modules.informer import Config
from modules.informer.client import Client
from modules.informer.connection import Connection
from modules.informer.module import Informer
from tests.fakes.alone import alone

PAGE = 500


class Found(Struct, frozen=True):
    """Of one process."""

    nodes: int
    plain: float
    """Seconds that the bare reading of all pages took, with nothing done about them."""
    plain_bytes: int
    sync: float
    """Seconds from the start to ready: all is listed."""
    before: int
    """Resident bytes before the start; the pages were read once by then, so the client's own memory is in it."""
    after: int


async def found(config: Config) -> Found:
    """Read everything plainly, then as an informer."""
    plain, size = await _plainly(config)
    gc.collect()
    before, began = resident(), time.monotonic()
    async with alone(Informer(config, Environment())) as peers:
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
    """Bytes of this process in memory."""
    return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


class _Meta(Struct, rename={"continue_": "continue"}):
    continue_: str = ""


class _Page(Struct):
    metadata: _Meta


if __name__ == "__main__":
    sys.stdout.buffer.write(
        msgspec.json.encode(asyncio.run(found(msgspec.json.decode(Path(sys.argv[1]).read_bytes(), type=Config))))
    )
