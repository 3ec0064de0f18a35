"""Rate limits on anonymous handshakes per address, and on messages per node across all of its connections."""

import asyncio
import contextlib
import socket
import ssl
import time
from pathlib import Path
from typing import Any

import pytest
from websockets.exceptions import InvalidStatus

from beehive.messages.fleet import NodeOffline
from modules.cloudhub import module
from modules.cloudhub.ports.fair_queue import Capacity
from modules.edgehub import identity
from tests.support.hub.channel import anyio_backend, on_both_loops
from tests.support.hub.loopback import raw
from tests.support.hub.peers import connected, echo
from tests.support.tools.waiting import until

__all__ = ["anyio_backend"]


SLOW: dict[str, Any] = {"max_handshakes_per_address": 2, "anonymous_per_second": 10.0, "anonymous_burst": 2}


async def knock(port: int, context: ssl.SSLContext | None, address: str = "127.0.0.1") -> None:
    """Send data that is neither TLS nor HTTP, and wait for the connection to close."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context, local_addr=(address, 0))
    writer.write(b"nonsense\r\n\r\n")
    with contextlib.closing(writer), contextlib.suppress(OSError):
        await reader.read()


@pytest.mark.parametrize(("port", "shakes"), [("websocket_port", False), ("https_port", False), ("https_port", True)])
async def test_anonymous_handshakes_are_rate_limited(
    tmp_path: Path, port: str, shakes: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "CAPACITY", Capacity(places=20, places_each=2))
    async with connected(tmp_path, **SLOW) as (cloud, _):
        context = ssl.create_default_context(cafile=tmp_path / "a" / identity.CA) if shakes else None
        began = time.monotonic()
        await asyncio.gather(*(knock(getattr(cloud.module, port), context) for _ in range(16)))
        assert time.monotonic() - began > 1.0


async def test_other_addresses_and_abandoned_connections_do_not_limit_nodes(tmp_path: Path) -> None:
    async with connected(tmp_path, **SLOW | {"anonymous_per_second": 0.01}) as (cloud, _first), asyncio.timeout(10):
        port = cloud.module.websocket_port
        for _ in range(4):
            await knock(port, None, "127.0.0.2")
        for _ in range(20):
            socket.create_connection(("127.0.0.1", port)).close()
        for _ in range(20):
            await raw(cloud.server, tmp_path / "a")


@pytest.mark.exhaustive
@on_both_loops
@pytest.mark.parametrize("way", ["replaced", "closed"])
async def test_reconnecting_does_not_reset_message_allowance(tmp_path: Path, way: str) -> None:
    async with connected(tmp_path, messages_per_second=0.01, message_burst=10) as (cloud, first):
        for _ in range(6):
            await echo(first)
        if way == "closed":
            await first.close()
            await cloud.peers.receive(NodeOffline)
        second = await raw(cloud.server, tmp_path / "a")
        for _ in range(6):
            await second.pong()
        await until(lambda: cloud.counted("throttled") == 1, "it has used up what was left", 2)
        with pytest.raises(InvalidStatus, match="429"):  # otherwise data sent with the upgrade would be read
            await raw(cloud.server, tmp_path / "a")


async def test_negative_allowance_recovers_quickly(tmp_path: Path) -> None:
    """Otherwise, using a stolen certificate for a minute could silence the real node for an hour."""
    async with connected(tmp_path, messages_per_second=100.0, message_burst=10) as (cloud, _first):
        assert cloud.module.fleet
        peer = cloud.module.fleet.peer("edge-a")
        assert peer
        peer.allowance = -1e6
        peer.cut()
        await cloud.peers.receive(NodeOffline)
        await asyncio.sleep(0.2)  # adds 20 messages to the allowance
        async with asyncio.timeout(60):
            await echo(await raw(cloud.server, tmp_path / "a"))
