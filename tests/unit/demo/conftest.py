"""Fixtures that run the embedded API server in its own thread."""

import ssl
from collections.abc import Iterator

import pytest

from beehive.api.crd.upgrade_job_crd import crd
from beehive_demo.apiserver.server import Config
from tests.support.contracts.api import Api, Forget
from tests.support.contracts.rollout import CRD
from tests.support.servers.embedded_apiserver import TOKEN, Embedded, embedded


@pytest.fixture(scope="module")
def running() -> Iterator[Embedded]:
    """Run a server with the contract tests' CRD and Beehive's."""
    with embedded(Config(crds=[CRD, crd()], token=TOKEN)) as server:
        yield server


@pytest.fixture(scope="module")
def _client(running: Embedded) -> Iterator[Api]:
    with running.client() as client:
        yield Api(client, ssl.create_default_context())


@pytest.fixture
def api(_client: Api) -> Iterator[Api]:
    """Yield a client, and delete the objects that it created afterwards."""
    yield _client
    _client.tidy()


@pytest.fixture
def forget(running: Embedded) -> Forget:
    """Return a function that discards the server's history."""
    return running.forget
