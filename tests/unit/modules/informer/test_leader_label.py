"""The label `beehive/role: leader` must be on the leader's Pod only. The tests use the embedded API server."""

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator
from typing import Any

from beehive_demo.apiserver.server import Server
from modules.clients.kube.client import Client
from modules.clients.kube.connection import Connection
from modules.informer.config import Config
from modules.informer.leader_label import LeaderLabel
from tests.support.informer.helpers import Pods
from tests.support.tools.waiting import until


@contextlib.asynccontextmanager
async def pods(server: Server) -> AsyncIterator[Pods]:
    async with Connection(Config(server=server.address)) as connection:
        yield Pods(Client(connection, 10))


@contextlib.asynccontextmanager
async def running(role: LeaderLabel) -> AsyncIterator[None]:
    task = asyncio.create_task(role.run())
    try:
        yield
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


async def leaders_become(known, wanted):
    async def are_labelled():
        return await known.leaders() == wanted

    await until(are_labelled, f"the leaders are {wanted}")


async def test_label_follows_leadership(server: Server) -> None:
    async with pods(server) as known:
        await known.made("one", "leader")
        await known.made("two")
        one, two = (LeaderLabel(known.client, "kubeedge", name, lambda: math.inf) for name in ("one", "two"))
        async with running(one), running(two):
            await leaders_become(known, [])
            one.set_leader(True)
            await leaders_become(known, ["one"])
            one.set_leader(False)
            two.set_leader(True)
            await leaders_become(known, ["two"])
            two.set_leader(False)
            await leaders_become(known, [])


async def test_new_leader_removes_label_from_dead_pod(server: Server) -> None:
    async with pods(server) as known:
        await known.made("dead", "leader")
        await known.made("new")
        role = LeaderLabel(known.client, "kubeedge", "new", lambda: math.inf)
        async with running(role):
            role.set_leader(True)
            await leaders_become(known, ["new"])


async def test_labeling_is_retried_until_pod_exists(server: Server, monkeypatch: Any, caplog: Any) -> None:
    monkeypatch.setattr("modules.informer.leader_label._RETRY_DELAY", 0.01)
    async with pods(server) as known:
        role = LeaderLabel(known.client, "kubeedge", "late", lambda: math.inf)
        async with running(role):
            role.set_leader(True)
            async with asyncio.timeout(10):
                while "may not find the leader" not in caplog.text:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)
            await known.made("late")
            await leaders_become(known, ["late"])
        assert caplog.text.count("may not find the leader") == 1, "the same trouble is said once"
