"""The Event recorder yields to more urgent writes, but still makes progress under load."""

import asyncio
import json
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, cast

import pytest
from msgspec.structs import replace

from beehive.environment import Environment
from beehive.errors import UnavailableError
from modules.clients.kube.client import Client
from modules.clients.kube.responses import Reply
from modules.informer import recorder as recorder_module
from modules.informer.recorder import Recorder
from tests.support.informer.helpers import numbered_event

pytestmark = pytest.mark.virtual_time


class Server:
    """A fake client that accepts every Event and records the time."""

    where = "the API server at nowhere"

    def __init__(self) -> None:
        self.at: list[float] = []
        self.events: list[dict[str, Any]] = []
        self.failure: int | Exception | None = None

    async def create(self, path: str, body: bytes, leader_until: object) -> Reply:
        if isinstance(self.failure, Exception):
            raise self.failure
        if self.failure:
            return Reply(self.failure, b"")
        self.events.append(json.loads(body))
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


def warning(number, **fields):
    return replace(numbered_event(number), warning=True, reason="Failed", **fields)


async def test_full_queue_sums_up_normal_events_and_writes_warnings_first(environment, monkeypatch):
    monkeypatch.setattr(recorder_module, "_MAX_QUEUED", 50)
    async with recording(environment, lambda: True) as (recorder, server):
        for number in range(200):
            recorder.record(numbered_event(number))
            recorder.record(warning(number))
        await asyncio.sleep(0.01)
        assert [one["type"] for one in server.events] == ["Warning"] * 200
        await asyncio.sleep(60)
    assert (len(server.events), recorder.summed_up, recorder.dropped) == (251, 150, 0)
    assert server.events[-1]["message"].startswith("(the last of 150 ")


@pytest.mark.parametrize("failure", [UnavailableError("connection refused"), 401, 429, 500, 503], ids=str)
async def test_warning_outlasts_an_outage(environment, failure):
    async with recording(environment, lambda: False) as (recorder, server):
        server.failure = failure
        recorder.record(warning(0))
        await asyncio.sleep(900)
        recorder.record(warning(0))  # It is too late to be counted as a repetition.
        server.failure = None
        await asyncio.sleep(60)
    assert (len(server.events), recorder.dropped) == (2, 0)


async def test_warning_that_is_forbidden_is_counted(environment):
    async with recording(environment, lambda: False) as (recorder, server):
        server.failure = 403
        recorder.record(warning(0))
        recorder.record(numbered_event(1))
        await asyncio.sleep(60)
    assert (recorder.dropped, recorder.dropped_warnings) == (2, 1)


async def test_event_with_an_id_has_the_same_name_in_every_process(environment):
    written = set()
    for _ in range(2):
        async with recording(environment, lambda: False) as (recorder, server):
            recorder.record(warning(0, id="abc"))
            recorder.record(warning(0, id="abc"))
            await recorder.flush()
        written |= {(one["metadata"]["name"], one["count"]) for one in server.events}
    assert written == {("n0.abc", 1)}
