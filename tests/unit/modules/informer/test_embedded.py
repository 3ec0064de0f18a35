"""The informer on the embedded API server."""

from collections.abc import AsyncIterator

import pytest

from beehive_demo.apiserver.server import Server
from modules.informer import Config
from tests.support.contracts.api_fixture import ApiFixture
from tests.support.contracts.informer import InformerContract
from tests.support.contracts.informer_others import InformerOthersContract


@pytest.fixture
async def kube(server: Server) -> AsyncIterator[ApiFixture]:
    async with ApiFixture(Config(server=server.address)) as opened:
        yield opened


class TestOnTheEmbeddedServer(InformerContract, InformerOthersContract):
    """The contract tests that tests/integration/informer/test_informer.py runs against kube-apiserver."""
