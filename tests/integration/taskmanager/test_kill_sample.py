"""Repeat twenty kill points of `test_kill_matrix.py` on a real kube-apiserver, as the shipped ServiceAccount.

A proxy counts the cloud's requests and cuts the cloud off.
"""

import asyncio
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest
from aiohttp import web

from beehive.environment import Environment
from modules.clients.kube.client import MERGE_PATCH, Client
from modules.clients.kube.connection import Connection
from modules.informer.config import Config
from tests.support.contracts.api_fixture import JOBS, NODES
from tests.support.contracts.faults import Proxy, breaks
from tests.support.fakes.killable_cloud import CloudHarness, EffectLog, Timing
from tests.support.fleets.scripted_agents import LEASE, RolloutEnvironment
from tests.support.servers.apiserver import ApiServer
from tests.support.taskmanager.kill_points import FAILING, TWENTY, assert_consistent

pytestmark = pytest.mark.exhaustive


_POINTS = 20
_PACE = Timing(work=0.3, repeat=0.5, look=0.2, flush=0.2)


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Start a server with the CRD and the shipped RBAC rules, and yield the directory with its connection settings."""
    directory = tmp_path_factory.mktemp("kill-sample")
    server = ApiServer.started(tmp_path_factory.mktemp("kill-apiserver"))
    try:
        RolloutEnvironment(server, directory, ())
        (directory / "url").write_text(server.url)
        (directory / "ca").write_bytes(server.ca_file.read_bytes())
        yield directory
    finally:
        server.remove()


class RealHarness(CloudHarness):
    """The kill scenario on a real API server."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        super().__init__(Environment(), TWENTY, FAILING, _PACE)

    def _open(self) -> Client:
        url, ca = (self._directory / "url").read_text(), str(self._directory / "ca")
        self.connection = Connection(
            Config(server=url, ca_file=ca, token_file=str(self._directory / "admin-token"), namespace="kubeedge")
        )
        return Client(self.connection, 30)

    def client_of(self, effects: EffectLog) -> type[Client]:
        del effects  # the proxy counts them
        return Client

    async def clear(self) -> None:
        """Delete the jobs, the Nodes and the Lease."""
        await self.admin.patch(f"{JOBS}/north", b'{"metadata":{"finalizers":null}}', MERGE_PATCH)
        for path in (JOBS, NODES, LEASE):
            await self.admin.delete(path)


def through(proxy: Proxy, effects: EffectLog) -> None:
    """Count the cloud's requests, and block all of them from the kill point on."""

    async def act(request: web.Request) -> web.StreamResponse:
        if effects.killed.is_set():
            return await breaks(request)
        if request.method == "GET" or not effects.begins(f"{request.method} {request.path}"):
            return await proxy.forward(request)
        effects.killed.set()
        return await (proxy.forward(request) if effects.after else breaks(request))

    proxy.heal()
    proxy.fail(lambda _: True, act)


async def played(directory: Path, kill_at: int, after: bool) -> list[str]:
    """Run and check one scenario. Return the first cloud's requests."""
    harness = RealHarness(directory)
    trust = ssl.create_default_context(cafile=str(directory / "ca"))
    async with harness.connection, Proxy((directory / "url").read_text(), trust) as proxy:
        harness.reach = Config(server=proxy.address, token_file=str(directory / "token"), namespace="kubeedge")
        await harness.furnish(concurrency=7)
        effects, rest = EffectLog(kill_at, after), EffectLog(0, False)
        try:
            through(proxy, effects)
            if not await harness.life(effects, 60):
                await harness.admin.delete(LEASE)  # as if the Lease had expired
                through(proxy, rest)
                assert await harness.life(rest, 60)
            await assert_consistent(harness, f"killed {'after' if after else 'before'} {effects.done[-1]} ({kill_at})")
        finally:
            await harness.clear()
        return effects.done


def test_killed_at_twenty_points(place: Path) -> None:
    everything = asyncio.run(played(place, 0, False))
    assert len(everything) >= 100
    for turn in range(_POINTS):
        kill_at = 1 + turn * (len(everything) - 20) // _POINTS
        asyncio.run(played(place, kill_at, turn % 2 == 1))
