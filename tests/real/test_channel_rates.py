"""Rates: of an address's handshakes that show no node, and of a node's messages over all its connections."""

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
from modules.cloudhub.fair_queue import Room
from modules.edgehub import identity
from tests.modules.cloudhub.ends import raw, until
from tests.real.channel import anyio_backend, on_both_loops
from tests.real.test_channel_flood import connected, echo

__all__ = ["anyio_backend"]


SLOW: dict[str, Any] = {"handshakes_per_address": 2, "anonymous_per_second": 10.0, "anonymous_burst": 2}


async def knock(port: int, context: ssl.SSLContext | None, address: str = "127.0.0.1") -> None:
    """Says something that is neither TLS nor HTTP, and waits for the end."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context, local_addr=(address, 0))
    writer.write(b"nonsense\r\n\r\n")
    with contextlib.closing(writer), contextlib.suppress(OSError):
        await reader.read()


@pytest.mark.parametrize(("port", "shakes"), [("websocket_port", False), ("https_port", False), ("https_port", True)])
async def test_handshakes_that_show_no_node_have_a_rate(
    tmp_path: Path, port: str, shakes: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "ROOM", Room(places=20, places_each=2))
    async with connected(tmp_path, **SLOW) as (cloud, _):
        context = ssl.create_default_context(cafile=tmp_path / "a" / identity.CA) if shakes else None
        began = time.monotonic()
        await asyncio.gather(*(knock(getattr(cloud.module, port), context) for _ in range(16)))
        assert time.monotonic() - began > 1.0


async def test_nodes_other_addresses_and_who_gave_up_waiting_pay_nothing(tmp_path: Path) -> None:
    async with connected(tmp_path, **SLOW | {"anonymous_per_second": 0.01}) as (cloud, _first), asyncio.timeout(10):
        port = cloud.module.websocket_port
        for _ in range(4):
            await knock(port, None, "127.0.0.2")
        for _ in range(20):
            socket.create_connection(("127.0.0.1", port)).close()
        for _ in range(20):
            await raw(cloud.server, tmp_path / "a")


@on_both_loops
@pytest.mark.parametrize("way", ["replaced", "closed"])
async def test_a_new_connection_brings_no_new_allowance(tmp_path: Path, way: str) -> None:
    async with connected(tmp_path, messages_per_second=0.01, message_burst=10) as (cloud, first):
        for _ in range(6):
            await echo(first)
        if way == "closed":
            await first.close()
            await cloud.peers.heard(NodeOffline)
        second = await raw(cloud.server, tmp_path / "a")
        for _ in range(6):
            await second.pong()
        await until(lambda: cloud.counted("throttled") == 1, "it has used up what was left", 2)
        with pytest.raises(InvalidStatus, match="429"):  # what comes together with an upgrade would be read
            await raw(cloud.server, tmp_path / "a")


async def test_what_a_name_has_said_too_much_is_soon_forgiven(tmp_path: Path) -> None:
    """Or who had a node's certificate for a minute would silence its owner for an hour."""
    async with connected(tmp_path, messages_per_second=100.0, message_burst=10) as (cloud, _first):
        assert cloud.module.fleet
        peer = cloud.module.fleet.peer("edge-a")
        assert peer
        peer.allowance = -1e6
        peer.cut()
        await cloud.peers.heard(NodeOffline)
        await asyncio.sleep(0.2)  # earns 20
        async with asyncio.timeout(5):
            await echo(await raw(cloud.server, tmp_path / "a"))
