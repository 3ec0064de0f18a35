"""The Event recorder yields to more urgent writes, but still makes progress under load."""

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, cast

import pytest

from beehive.environment import Environment
from modules.informer.recorder import Recorder
from modules.kube.client import Client
from modules.kube.responses import Reply
from tests.support.informer import numbered_event

pytestmark = pytest.mark.virtual_time


class Server:
    """A fake client that accepts every Event and records the time."""

    where = "the API server at nowhere"

    def __init__(self) -> None:
        self.at: list[float] = []

    async def create(self, path: str, body: bytes, leader_until: object) -> Reply:
        self.at.append(asyncio.get_running_loop().time())
        return Reply(201, body)


@asynccontextmanager
async def recording(environment: Environment, busy: Any) -> AsyncIterator[tuple[Recorder, Server]]:
    server = Server()
    recorder = Recorder(cast("Client", server), environment, lambda: math.inf, busy)
    task = asyncio.create_task(recorder.run())
    yield recorder, server
    task.cancel()


async def test_events_wait_for_urgent_writes(environment: Environment) -> None:
    loop = asyncio.get_running_loop()
    async with recording(environment, lambda: loop.time() < 0.7) as (recorder, server):
        recorder.record(numbered_event(0))
        await asyncio.sleep(5)
    assert 0.7 <= server.at[0] <= 0.8


async def test_small_batches_are_written_under_constant_load(environment: Environment) -> None:
    async with recording(environment, lambda: True) as (recorder, server):
        for number in range(100):
            recorder.record(numbered_event(number))
        await asyncio.sleep(3.5)
        assert 16 <= len(server.at) <= 32, "a batch a second"
        await recorder.flush()
        assert len(server.at) == 100, "who ends does not wait"


async def test_queue_holds_events_of_largest_fleet(environment: Environment) -> None:
    """Queue two Events for each of 10,000 nodes before any is written."""
    async with recording(environment, lambda: True) as (recorder, server):
        for number in range(20_000):
            recorder.record(numbered_event(number))
        await recorder.flush()
    assert (len(server.at), recorder.dropped) == (20_000, 0)
