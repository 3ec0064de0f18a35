"""Authentication of nodes by certificate over real TLS, and by join token."""

import asyncio
import contextlib
import gzip
import ssl
import textwrap
import tracemalloc
from pathlib import Path

import pytest
from websockets.frames import Frame, Opcode

from beehive.config import Duration
from beehive.environment import Environment
from beehive.errors import RejectedError, UnavailableError
from beehive.messages import wire
from beehive.messages.fleet import NodeMessage, NodeOnline
from beehive.messages.uplink import CloudReached, LinkState
from beehive_cli.root import run
from modules.cloudhub.credentials import pki
from modules.cloudhub.ports import tls
from modules.edgehub import identity
from modules.edgehub.join import join
from tests.support.hub.channel import anyio_backend, forbidden, on_both_loops, trusting_any_hub
from tests.support.hub.loopback import edge, hub, raw, report
from tests.support.hub.peers import UPGRADE
from tests.support.tools.waiting import until

__all__ = ["anyio_backend"]
pytestmark = pytest.mark.usefixtures("topology")


# ---- identity ----------------------------------------------------------------------------------------------------


@on_both_loops
async def test_claiming_another_node_name_is_rejected(tmp_path: Path) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        for claims in ("edge-b", ""):
            assert "edge-a" in await forbidden(raw(cloud.server, tmp_path / "a", claims=claims))
        assert cloud.counted("refused_identity") == 2
        assert (await cloud.online()).sessions == ()
        assert cloud.peers.all_of(NodeOnline) == []


async def test_messages_of_rejected_peer_are_not_delivered(tmp_path: Path) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        context = trusting_any_hub(tmp_path / "a")
        reader, writer = await asyncio.open_connection("127.0.0.1", cloud.module.websocket_port, ssl=context)
        headers = "".join(f"{name}: {value}\r\n" for name, value in (UPGRADE | {"node_id": "edge-b"}).items())
        frame = Frame(Opcode.TEXT, wire.to_cloud(report(1), "edge-b", "m", 1.0)).serialize(mask=True)
        writer.write(f"GET / HTTP/1.1\r\n{headers}\r\n".encode() + frame)
        assert (await asyncio.wait_for(reader.read(), 10)).startswith(b"HTTP/1.1 403 ")
        writer.close()
        await until(lambda: cloud.counted("refused_identity") == 1, "the refusal is counted")
        assert cloud.peers.all_of(NodeMessage) == []


async def test_host_shows_rejection_even_if_standby_is_tried_last(tmp_path: Path) -> None:
    async with hub(tmp_path / "1") as cloud, hub(tmp_path / "2") as standby:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        await cloud.revoke("edge-a", "stolen")
        # uvloop logs an error if the agent stops just as a standby closes its connection, so there is one round only.
        delays = {"initial_backoff": Duration(3600), "max_backoff": Duration(3600)}
        async with edge(tmp_path / "a", cloud.server, standby.server, **delays) as (uplink, host):
            await until(lambda: uplink.counters["dial_failures"] > 1, "both were tried")
            assert "403: its certificate was revoked: stolen" in (await host.ask(LinkState())).trouble
            assert host.all_of(CloudReached) == []


@on_both_loops
async def test_foreign_or_missing_certificate_fails_handshake(tmp_path: Path) -> None:
    async with hub(tmp_path / "1") as cloud, hub(tmp_path / "2") as other:
        await cloud.lead()
        await other.lead()
        await cloud.join("edge-a", tmp_path / "a")
        await other.join("edge-a", tmp_path / "other")
        foreign = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        foreign.load_verify_locations(tmp_path / "a" / identity.CA)
        nothing = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        nothing.load_verify_locations(tmp_path / "a" / identity.CA)
        foreign.load_cert_chain(tmp_path / "other" / identity.PAIR)
        for context in (foreign, nothing):
            with pytest.raises((OSError, EOFError, Exception)) as refusal:
                await raw(cloud.server, tmp_path / "a", context=context)
            assert not isinstance(refusal.value, AssertionError)
        assert (await cloud.online()).sessions == ()
        # The edge does not trust a hub of another CA either.
        async with edge(tmp_path / "other", cloud.server) as (uplink, host):
            await until(lambda: uplink.counters["dial_failures"] > 1, "dials fail")
            assert "not trusted" in (await host.ask(LinkState())).trouble


async def test_hub_certificate_is_rejected_as_node_certificate(tmp_path: Path) -> None:
    """The hub's certificate is signed by the same CA, but only for server authentication."""
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        data = cloud.secrets.stored["beehive-hub"][1]
        chain = tmp_path / "server.pem"
        chain.write_bytes(pki.to_pem(data["cloudcoredata"]) + pki.key_to_pem(data["cloudcorekeydata"]))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(tmp_path / "a" / identity.CA)
        context.load_cert_chain(chain)
        with pytest.raises(Exception) as refusal:  # noqa: PT011 - the error depends on TLS 1.3 timing
            await raw(cloud.server, tmp_path / "a", context=context)
        assert not isinstance(refusal.value, AssertionError)
        assert (await cloud.online()).sessions == ()


async def test_upgrade_without_kubeedge_header_is_rejected(tmp_path: Path) -> None:
    from websockets.asyncio.client import connect  # noqa: PLC0415
    from websockets.exceptions import InvalidStatus  # noqa: PLC0415

    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        _, context = identity.load(tmp_path / "a")
        with pytest.raises(InvalidStatus) as refusal:
            await connect(f"wss://{cloud.server}/", ssl=context, additional_headers={"node_id": "edge-a"})
        assert refusal.value.response.status_code == 400


# ---- joining -----------------------------------------------------------------------------------------------------


async def test_token_of_another_cloud_is_detected_before_sending(tmp_path: Path) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        token = cloud.secrets.token()
        wrong = "0" * 64 + token[64:]
        with pytest.raises(RejectedError, match="failed to validate CA certificate"):
            await join(cloud.url, wrong, "edge-a", tmp_path / "a")
        assert cloud.counted("certificates") == 0
        with pytest.raises(UnavailableError, match="identity"):
            identity.load(tmp_path / "a")


async def test_lost_response_does_not_use_up_token(tmp_path: Path) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        token = cloud.secrets.token(uses=1)
        key = tmp_path / "a" / "node.key.pending"
        await join(cloud.url, token, "edge-a", tmp_path / "a")
        key.write_bytes((tmp_path / "a" / identity.PAIR).read_bytes())  # as if the response had been lost
        await join(cloud.url, token, "edge-a", tmp_path / "a")
        with pytest.raises(RejectedError, match="used up"):
            await join(cloud.url, token, "edge-b", tmp_path / "b")
        assert cloud.counted("certificates") == 2


async def test_identity_files_are_private(tmp_path: Path) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        modes = {path.name: path.stat().st_mode & 0o777 for path in (tmp_path / "a").iterdir()}
        assert modes == {"ca.crt": 0o600, "node.pem": 0o600, "identity.json": 0o600}
        assert (tmp_path / "a").stat().st_mode & 0o777 == 0o700


async def test_unjoined_edge_reports_waiting_and_connects_after_join(tmp_path: Path) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        async with edge(tmp_path / "a", cloud.server) as (_, host):
            await until(lambda: "beehive edge join" in host.module.waits_for, "it says what to do")
            await cloud.join("edge-a", tmp_path / "a")
            await host.receive(CloudReached)
            assert host.module.waits_for == ""


@pytest.mark.parametrize(
    ("url", "node", "text"),
    [
        ("http://127.0.0.1:1", "edge-a", "https://cloud.example.org:10002"),
        ("127.0.0.1:10002", "edge-a", "https://cloud.example.org:10002"),
        ("https://127.0.0.1:1", "Edge_A", "is not a valid node name"),
    ],
)
async def test_join_error_suggests_correction(tmp_path: Path, url: str, node: str, text: str) -> None:
    with pytest.raises(RejectedError, match=text):
        await join(url, "0" * 64 + ".a.b.c", node, tmp_path / "a")


@pytest.mark.parametrize("token", ["", "x", "a.b.c.d", "0" * 64, "0" * 64 + ".a.b", "é" * 64 + ".a.b.c"])
async def test_malformed_token_is_rejected(tmp_path: Path, token: str) -> None:
    with pytest.raises(RejectedError, match="four parts"):
        await join("https://127.0.0.1:1", token, "edge-a", tmp_path / "a")


async def test_unreachable_cloud_is_transient_error(tmp_path: Path) -> None:
    with pytest.raises(UnavailableError, match="is unreachable"):
        await join("https://127.0.0.1:1", "0" * 64 + ".a.b.c", "edge-a", tmp_path / "a")


@pytest.mark.parametrize("encoding", [b"gzip", b"identity"])
async def test_untrusted_server_cannot_exhaust_host_memory(tmp_path: Path, encoding: bytes) -> None:
    bomb = gzip.compress(bytes(48 << 20)) if encoding == b"gzip" else bytes(48 << 20)

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Encoding: %s\r\n\r\n" % encoding)
        with contextlib.suppress(OSError):
            for at in range(0, len(bomb), 1 << 16):
                writer.write(bomb[at : at + (1 << 16)])
                await writer.drain()
                await asyncio.sleep(0)
        writer.close()

    ca = pki.make_ca(Environment().now())
    context = tls.context(pki.Authority(ca), pki.make_server(ca, ["other"], Environment().now()), ssl.CERT_NONE)
    async with await asyncio.start_server(answer, "127.0.0.1", 0, ssl=context) as server:
        tracemalloc.start()
        with pytest.raises(RejectedError):
            await join(f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}", "0" * 64 + ".a.b.c", "a", tmp_path)
        most = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
    assert most < 16 << 20, f"{len(bomb)} bytes became {most >> 20} MiB"


@pytest.mark.parametrize(
    "saved",
    [
        lambda token: f"{token}\r\n".encode("utf-8-sig"),
        lambda token: f"{token}\r\n".encode("utf-16"),
        lambda token: textwrap.fill(token, 60, subsequent_indent="  ").encode(),
        lambda token: f'"{token}"'.encode(),
    ],
    ids=["byte order mark", "UTF-16", "wrapped", "quoted"],
)
async def test_token_file_as_editors_and_shells_save_it(tmp_path, saved):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        (tmp_path / "token").write_bytes(saved(cloud.secrets.token()))
        command = f"--set edgehub.identity={tmp_path}/a edge join --cloud {cloud.url} --node edge-a"
        assert await asyncio.to_thread(run, [*command.split(), f"--token-file={tmp_path}/token"]) == 0
    assert (tmp_path / "a/identity.json").exists()
