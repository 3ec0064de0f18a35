"""Fixtures for an embedded API server per test and a fault-injecting proxy in front of it."""

from collections.abc import AsyncIterator

import pytest

from beehive.api.crd.upgrade_job_crd import crd
from beehive_demo.apiserver.server import Config as ServerConfig
from beehive_demo.apiserver.server import Server
from modules.informer import Config
from tests.support.contracts.api_fixture import ApiFixture
from tests.support.contracts.faults import Proxy


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    async with Server(ServerConfig(crds=[crd()], namespaces=["kubeedge"])) as running:
        yield running


@pytest.fixture
async def proxy(server: Server) -> AsyncIterator[Proxy]:
    async with Proxy(server.address) as running:
        yield running


@pytest.fixture
async def kube(server: Server, proxy: Proxy) -> AsyncIterator[ApiFixture]:
    """Connect the admin client directly to the server, and the informer through the proxy."""
    async with ApiFixture(Config(server=server.address), Config(server=proxy.address)) as opened:
        yield opened
