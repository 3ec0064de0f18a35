"""Helpers shared by the tests of the connection between cloudhub and edgehub."""

import asyncio
import ssl
from collections.abc import Awaitable
from pathlib import Path

import pytest
from websockets.asyncio.client import ClientConnection
from websockets.exceptions import ConnectionClosed, InvalidStatus

from modules.edgehub import identity

on_both_loops = pytest.mark.parametrize("anyio_backend", ["asyncio", "uvloop"], indirect=True)
in_one_process = pytest.mark.parametrize("topology", ["one process"], indirect=True)
"""For what only a hub in the leader's process does, such as closing when the lease ends."""
always_on_both_topologies = pytest.mark.parametrize("topology", ["one process", "separate hub"], indirect=True)
"""For the tests whose run with a separate hub is a part of `make test-system`."""


@pytest.fixture
def anyio_backend(request: pytest.FixtureRequest) -> tuple[str, dict[str, object]]:
    """Select the event loop. The product runs on uvloop, but also supports asyncio's default loop."""
    return "asyncio", {"use_uvloop": getattr(request, "param", "uvloop") == "uvloop"}


async def closed(websocket: ClientConnection, timeout: float = 10.0) -> ConnectionClosed:
    """Read until the connection ends."""
    async with asyncio.timeout(timeout):
        while True:
            try:
                await websocket.recv()
            except ConnectionClosed as end:
                return end


async def forbidden(connecting: Awaitable[ClientConnection]) -> str:
    """Return the message of the 403 response to a WebSocket upgrade."""
    with pytest.raises(InvalidStatus) as refusal:
        await connecting
    assert refusal.value.response.status_code == 403
    return refusal.value.response.body.decode().strip()


def trusting_any_hub(directory: Path) -> ssl.SSLContext:
    """Return a TLS context that presents this identity and trusts any hub, so that only the hub can reject."""
    _, context = identity.load(directory)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context
