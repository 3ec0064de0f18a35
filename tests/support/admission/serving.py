"""Helpers that run the webhook on a real bus with TLS on loopback, against in-memory API objects."""

import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import httpx

from beehive.config import Duration
from beehive.environment import Environment
from beehive.messages.kubernetes import (
    Conflict,
    GetSecret,
    Jobs,
    ListJobs,
    ListNodes,
    Nodes,
    Patched,
    PutSecret,
    Secret,
    Unreachable,
)
from modules.admission.config import Config
from modules.admission.module import Admission
from tests.support.fakes.peers import Peers, alone
from tests.support.tools.waiting import until

ENVIRONMENT = Environment()


class Secrets:
    """One in-memory Secret with compare-and-swap semantics."""

    def __init__(self, **data: bytes) -> None:
        self.data, self.version = dict(data), 1 if data else 0
        self.away = 0
        """The number of reads that fail before the API server responds."""
        self.stale = 0
        """The number of writes that get a conflict."""

    def get(self, _: GetSecret) -> Secret | Unreachable:
        if self.away:
            self.away -= 1
            return Unreachable("the API server at https://127.0.0.1:6443: connection refused")
        return Secret(dict(self.data), str(self.version) if self.version else "")

    def put(self, wanted: PutSecret) -> Patched | Conflict:
        if self.stale:
            self.stale -= 1
            self.version += 1
            return Conflict()
        assert wanted.resource_version == (str(self.version) if self.version else "")
        self.data, self.version = dict(wanted.data), self.version + 1
        return Patched()


def config(**more: Any) -> Config:
    return Config(address="127.0.0.1", port=0, initial_backoff=Duration(0.01), max_backoff=Duration(0.05), **more)


def answering(peers: Peers, secrets: Secrets, nodes: Nodes = Nodes(()), jobs: Jobs = Jobs(())) -> None:  # noqa: B008
    """Register the fake informer's responses."""
    peers.answer(GetSecret, secrets.get)
    peers.answer(PutSecret, secrets.put)
    peers.answer(ListNodes, lambda _: nodes)
    peers.answer(ListJobs, lambda _: jobs)


@asynccontextmanager
async def serving(module: Admission, secrets: Secrets) -> AsyncIterator[Peers]:
    """Run the module, and yield once its webhook is listening."""
    async with alone(module, name="admission", environment=ENVIRONMENT) as peers:
        answering(peers, secrets)
        await until(lambda: module.ca and not peers.module.waits_for and listens(module.port))
        yield peers


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def client(module: Admission) -> httpx.AsyncClient:
    """Return an HTTP client that trusts only the module's CA, as the API server does."""
    trust = ssl.create_default_context(cadata=module.ca.decode())
    return httpx.AsyncClient(verify=trust, base_url=f"https://127.0.0.1:{module.port}", trust_env=False)


JSON = {"content-type": "application/json"}
