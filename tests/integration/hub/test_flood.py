"""Clients that flood the hub or send slowly harm only themselves, and do not affect connected nodes."""

import asyncio
import contextlib
import ssl
import time
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed, InvalidHandshake

from beehive.config import Duration
from beehive.messages import wire
from beehive.messages.fleet import NodeMessage
from modules.cloudhub import module
from modules.cloudhub.ports import https_server
from modules.cloudhub.ports.fair_queue import Capacity
from modules.edgehub import identity
from tests.support.hub.certificates import client
from tests.support.hub.channel import anyio_backend, closed, forbidden
from tests.support.hub.loopback import hub, raw, report
from tests.support.hub.peers import connected, echo
from tests.support.tools.waiting import until

__all__ = ["anyio_backend"]


async def dumb(server: str, count: int, first: bytes = b"") -> list[asyncio.StreamWriter]:
    """Open TCP connections that send `first` and nothing else."""
    host, _, port = server.partition(":")
    made = []
    for _ in range(count):
        _, writer = await asyncio.open_connection(host, int(port))
        writer.write(first)
        made.append(writer)
    return made


@pytest.mark.exhaustive
async def test_thousand_handshakes_do_not_starve_connected_nodes(tmp_path: Path) -> None:
    """The clients' side of TLS runs in the hub's thread, so the load is higher than in production."""
    async with connected(tmp_path) as (cloud, websocket):
        await cloud.join("edge-b", tmp_path / "b")
        _, context = identity.load(tmp_path / "b")
        host, _, port = cloud.server.partition(":")

        async def shake_hands() -> int:
            with contextlib.suppress(OSError):
                _, writer = await asyncio.open_connection(host, int(port), ssl=context, ssl_handshake_timeout=60)
                writer.close()
                return 1
            return 0

        flood = [asyncio.create_task(shake_hands()) for _ in range(1000)]
        responses = 0
        while not all(task.done() for task in flood):
            await echo(websocket)
            responses += 1
            await asyncio.sleep(0.02)
        assert sum(task.result() for task in flood) == 1000
        assert responses > 5, "the connected node was served between the handshakes"


@pytest.mark.exhaustive
@pytest.mark.parametrize("first", [b"", b"\x16\x03\x01\x02\x00\x01"], ids=["mute", "half a ClientHello"])
async def test_slow_handshakes_occupy_only_their_address_slots(tmp_path: Path, first: bytes) -> None:
    settings: dict[str, Any] = {
        "max_handshakes": 20,
        "max_handshakes_per_address": 10,
        "handshake_timeout": Duration(2),
    }
    async with connected(tmp_path, **settings) as (cloud, websocket):
        dribblers = await dumb(cloud.server, 40, first)
        await echo(websocket)
        # Another address is accepted, although 40 connections are waiting.
        host, _, port = cloud.server.partition(":")
        _, context = identity.load(tmp_path / "a")
        _, writer = await asyncio.open_connection(host, int(port), ssl=context, local_addr=("127.0.0.2", 0))
        assert cloud.counted("handshakes_failed") < 40 - 10, "it waited for the others' timeouts"
        writer.close()
        # The stalled handshakes time out ten at a time, and then this address is accepted again.
        async with asyncio.timeout(20):
            again = await raw(cloud.server, tmp_path / "a", open_timeout=20)
        await (await again.ping())
        assert cloud.counted("handshakes_failed") >= 40 - 10
        for one in dribblers:
            one.close()


@pytest.mark.exhaustive
async def test_slow_http_client_occupies_only_its_address_slots(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(https_server, "CONNECTION_LIFETIME", 2.0)
    monkeypatch.setattr(module, "CAPACITY", Capacity(places=20, places_each=10))
    async with connected(tmp_path) as (cloud, _):
        host, _, port = cloud.url.removeprefix("https://").partition(":")
        _, context = identity.load(tmp_path / "a")
        dribblers = []
        for _ in range(10):
            _, writer = await asyncio.open_connection(host, int(port), ssl=context)
            writer.write(b"POST /nodeupgrade HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n{")
            dribblers.append(writer)
        reader, writer = await asyncio.open_connection(host, int(port), ssl=context, local_addr=("127.0.0.2", 0))
        writer.write(b"GET /ca.crt HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        assert (await reader.read()).startswith(b"HTTP/1.1 200 ")
        writer.close()
        async with client(cloud) as http:  # waits until this address has a free slot
            assert (await http.get("/ca.crt", timeout=10)).status_code == 200
        for one in dribblers:
            one.close()


async def test_connection_that_never_completes_its_request_is_ended(tmp_path, monkeypatch):
    async with connected(tmp_path) as (cloud, _):
        monkeypatch.setattr(https_server, "CONNECTION_LIFETIME", 1.0)
        host, _, port = cloud.url.removeprefix("https://").partition(":")
        reader, writer = await asyncio.open_connection(host, int(port), ssl=identity.load(tmp_path / "a")[1])
        writer.write(b"GET /ca.crt HTTP/1.1\r\n")
        try:
            with contextlib.suppress(ConnectionResetError):
                assert await asyncio.wait_for(reader.read(), 60) == b""
        finally:
            writer.close()


async def test_node_over_message_rate_is_throttled_without_loss(tmp_path: Path) -> None:
    async with connected(tmp_path, messages_per_second=500.0, message_burst=50) as (cloud, websocket):
        await cloud.join("edge-b", tmp_path / "b")
        other = await raw(cloud.server, tmp_path / "b")
        began = time.monotonic()

        async def talk() -> None:
            for revision in range(1, 1001):
                await websocket.send(wire.to_cloud(report(revision), "edge-a", f"m-{revision}", 1.0).decode())

        talking = asyncio.create_task(talk())
        await until(lambda: cloud.counted("throttled") > 0, "it is throttled")
        await echo(other)
        await until(lambda: len(cloud.peers.all_of(NodeMessage)) == 1000, "all was heard", 20)
        await talking
        assert time.monotonic() - began > 1.0  # 950 at 500 a second
        assert [received.body.revision for received in cloud.peers.all_of(NodeMessage)] == list(range(1, 1001))  # type: ignore[union-attr]
        assert cloud.counted("cut_mute") == 0


async def test_oversized_frame_is_rejected_at_its_header(tmp_path: Path) -> None:
    async with connected(tmp_path) as (cloud, websocket):
        head = bytes((0x81, 0xFF)) + (100 << 20).to_bytes(8, "big") + b"mask"
        websocket.transport.write(head + b"x" * 4096)
        end = await closed(websocket)
        assert end.rcvd is None or end.rcvd.code == 1009
        await until(lambda: not cloud.module.fleet or cloud.module.fleet.peer("edge-a") is None, "it is gone")


async def test_compression_is_not_negotiated(tmp_path: Path) -> None:
    async with connected(tmp_path) as (cloud, _):
        node, context = identity.load(tmp_path / "a")
        headers = {"node_id": node, "project_id": "p", "ConnectionUse": "msg"}
        websocket = await connect(f"wss://{cloud.server}/", ssl=context, additional_headers=headers, proxy=None)
        assert websocket.response is not None
        assert "Sec-WebSocket-Extensions" not in websocket.response.headers
        await websocket.close()


async def test_oversized_headers_abort_the_upgrade(tmp_path: Path) -> None:
    async with connected(tmp_path) as (cloud, _):
        node, context = identity.load(tmp_path / "a")
        good = {"node_id": node, "ConnectionUse": "msg"}
        upgrade = partial(connect, f"wss://{cloud.server}/", ssl=context, proxy=None)
        websocket = await upgrade(additional_headers=good | {"X": "x" * 1000})  # so only the size is wrong below
        for bomb in ({"X": "x" * 1_000_000}, {f"X-{number}": "x" * 100 for number in range(5000)}):
            with pytest.raises((InvalidHandshake, OSError, ConnectionClosed, EOFError)):
                await upgrade(additional_headers=good | bomb)
        assert (cloud.counted("sessions"), cloud.counted("refused_upgrade")) == (2, 0)
        await echo(websocket)


async def test_tls_1_1_is_rejected_and_no_session_ticket_is_issued(tmp_path: Path) -> None:
    async with connected(tmp_path) as (cloud, _):
        host, _, port = cloud.server.partition(":")
        old = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        old.load_verify_locations(tmp_path / "a" / identity.CA)
        old.load_cert_chain(tmp_path / "a" / identity.PAIR)
        with pytest.warns(DeprecationWarning, match="TLSv1_1"):
            old.minimum_version = old.maximum_version = ssl.TLSVersion.TLSv1_1
        old.set_ciphers("ALL:@SECLEVEL=0")  # otherwise the client would not offer TLS 1.1
        with pytest.raises((ssl.SSLError, ConnectionError)):
            await asyncio.open_connection(host, int(port), ssl=old)
        await until(lambda: cloud.counted("handshake_unsupported_protocol") == 1, "it is the hub that refuses")
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            _, context = identity.load(tmp_path / "a")
            context.minimum_version = context.maximum_version = version
            websocket = await raw(cloud.server, tmp_path / "a", context=context)  # TLS 1.3 sends its tickets late
            assert not websocket.transport.get_extra_info("ssl_object").session.has_ticket


@pytest.mark.parametrize("port", ["websocket", "https"])
async def test_tls_renegotiation_is_rejected(tmp_path: Path, port: str) -> None:
    """OpenSSL's client requests a TLS 1.2 renegotiation with `R`. Each one would cost the hub a handshake."""
    async with connected(tmp_path) as (cloud, websocket):
        address = cloud.server if port == "websocket" else cloud.url.removeprefix("https://")
        pair = str(tmp_path / "a" / identity.PAIR)
        command = ("openssl", "s_client", "-connect", address, "-tls1_2", "-cert", pair, "-key", pair)
        client = await asyncio.create_subprocess_exec(
            *command, stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT
        )
        assert client.stdin is not None
        assert client.stdout is not None
        try:
            async with asyncio.timeout(10):
                response = b""
                while b"Verify return code" not in response:
                    response += await client.stdout.read(65536)
                client.stdin.write(b"R\n")
                response = b""
                while part := await client.stdout.read(65536):
                    response += part
            assert b"RENEGOTIATING" in response
            assert b"no renegotiation" in response, response[-300:]
        finally:
            with contextlib.suppress(ProcessLookupError):
                client.kill()
            await client.wait()
        await echo(websocket)


async def test_repeated_rejections_are_logged_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        with caplog.at_level("WARNING", logger="modules.cloudhub.node_registry"):
            for _ in range(5):
                await forbidden(raw(cloud.server, tmp_path / "a", claims="edge-b"))
            for writer in await dumb(cloud.server, 5, b"GET / HTTP/1.1\r\n\r\n"):
                writer.close()
            await until(lambda: cloud.counted("handshakes_failed") == 5, "all have failed")
        assert cloud.counted("refused_identity") == 5
        messages = [record.getMessage() for record in caplog.records]
        assert [sum("edge-b" in text for text in messages), sum("TLS handshake with" in text for text in messages)] == [
            1,
            1,
        ]
