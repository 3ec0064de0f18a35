"""What the API client sends, and how it handles complete and broken responses."""

import asyncio
import contextlib
import gzip
import math
import re
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import trustme

from beehive.errors import UnavailableError
from modules.clients.kube.client import JSON_PATCH, Client
from modules.clients.kube.config import Config
from modules.clients.kube.connection import Connection
from tests.support.informer.helpers import kubeconfig

HEAD = b"HTTP/1.1 200 OK\r\n"
CHUNKED = HEAD + b"Transfer-Encoding: chunked\r\n\r\n"
CUT, LATE = b"<cut>", b"<late>"
"""Markers in a scripted response. CUT closes the connection, and LATE delays the rest past the client's timeout."""


def ok(body: bytes, more: bytes = b"") -> bytes:
    return HEAD + more + b"Content-Length: %d\r\n\r\n%s" % (len(body), body)


class Scripted:
    """A server that sends scripted responses in order and records the requests."""

    def __init__(self, *answers: bytes) -> None:
        self.answers, self.asked, self.connections = list(answers), list[bytes](), 0

    @asynccontextmanager
    async def listening(self, tls: ssl.SSLContext | None = None) -> AsyncIterator[int]:
        """Listen on loopback and yield the port."""
        async with asyncio.TaskGroup() as group:

            def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                group.create_task(self._serve(reader, writer))

            with contextlib.closing(await asyncio.start_server(serve, "127.0.0.1", 0, ssl=tls)) as server:
                yield server.sockets[0].getsockname()[1]

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        with contextlib.closing(writer), contextlib.suppress(EOFError, OSError):
            while head := await reader.readuntil(b"\r\n\r\n"):
                self.asked.append(head + await reader.readexactly(int(re.findall(rb"Length: (\d+)", head)[0])))
                answer = self.answers.pop(0)
                now, late, rest = answer.removesuffix(CUT).partition(LATE)
                writer.write(now)
                await asyncio.sleep(1.2 if late else 0)
                writer.write(rest)
                if answer.endswith(CUT):
                    return


Way = Callable[[Scripted], AbstractAsyncContextManager[Client]]


@pytest.fixture
def way(tmp_path: Path) -> Way:
    token = tmp_path / "token"
    token.write_text("ours")

    @asynccontextmanager
    async def client(script: Scripted) -> AsyncIterator[Client]:
        async with script.listening() as port:
            config = Config(server=f"http://127.0.0.1:{port}/k8s/c-1", token_file=str(token))
            async with Connection(config, {}) as connection:
                yield Client(connection, 5)

    return client


async def test_request_line_headers_and_body(way: Way) -> None:
    async with way(script := Scripted(ok(b""))) as client:
        await client.patch("/nodes/a%2Fb", b"[]", JSON_PATCH, query={"a": "b c", "empty": ""})
    first, *headers, _, body = script.asked[0].decode().split("\r\n")
    assert (first, body) == ("PATCH /k8s/c-1/nodes/a%2Fb?a=b+c HTTP/1.1", "[]")
    assert sorted(headers) == [
        "Accept-Encoding: identity", "Accept: application/json", "Authorization: Bearer ours", "Content-Length: 2",
        f"Content-Type: {JSON_PATCH}", f"Host: {client.where.split('/')[2]}", "User-Agent: beehive",
    ]  # fmt: skip
    assert client.calls == {("patch", "200"): 1}


WHOLE = {
    "plain": (ok(b"one"), b"one", 1),
    "large": (ok(b"x" * 3_000_000), b"x" * 3_000_000, 1),
    "chunked": (CHUNKED + b"1\r\no\r\n2\r\nne\r\n0\r\n\r\n", b"one", 1),
    "packed unasked": (ok(gzip.compress(b"one"), b"Content-Encoding: gzip\r\n"), b"one", 1),
    "after a hint": (b"HTTP/1.1 103 Early Hints\r\n\r\n" + ok(b"one"), b"one", 1),
    "empty": (b"HTTP/1.1 204 No Content\r\n\r\n", b"", 1),
    "the last on its connection": (ok(b"one", b"Connection: close\r\n"), b"one", 2),
    "ended by the connection's end": (b"HTTP/1.0 200 OK\r\n\r\none" + CUT, b"one", 2),
    "one too many": (ok(b"one") + ok(b"stray"), b"one", 2),
}
BROKEN = {
    "nothing": CUT,
    "half a head": HEAD + CUT,
    "half a body": ok(b"one")[:-1] + CUT,
    "no last chunk": CHUNKED + b"1\r\no\r\n" + CUT,
    "no chunk": CHUNKED + b"zz\r\n",
    "no HTTP": b"SSH-2.0-OpenSSH_9.2\r\n\r\n",
    "late": LATE + ok(b"one"),
    "its body is late": ok(b"one")[:-1] + LATE + b"e",
}


@pytest.mark.parametrize("kind", WHOLE)
async def test_complete_response_is_read_and_connection_reused(way: Way, kind: str) -> None:
    answer, body, connections = WHOLE[kind]
    async with way(script := Scripted(answer, ok(b"two"))) as client:
        assert [(await client.create("/events", b"{}")).body for _ in range(2)] == [body, b"two"]
    assert script.connections == connections


@pytest.mark.parametrize("kind", BROKEN)
async def test_broken_response_is_not_retried_or_leaked_to_next_call(way: Way, kind: str) -> None:
    async with way(script := Scripted(ok(b""), BROKEN[kind], ok(b"two"))) as client:
        await client.create("/events", b"0")
        with pytest.raises(UnavailableError, match="the API server at"):
            await client.create("/events", b"1", timeout=0.5)
        assert (await client.create("/events", b"2")).body == b"two"
    assert [one[-1:] for one in script.asked] == [b"0", b"1", b"2"]


@pytest.mark.parametrize(("token", "path"), [("a\x01b", "/events"), ("a", "/events\x00")])
async def test_control_characters_are_not_sent(way: Way, tmp_path: Path, token: str, path: str) -> None:
    (tmp_path / "token").write_text(token)
    async with way(script := Scripted(ok(b""))) as client:
        with pytest.raises(UnavailableError, match="control character"):
            await client.create(path, b"{}")
    assert not script.asked


async def test_nothing_is_sent_if_leadership_ends_while_connecting(way: Way, monkeypatch: pytest.MonkeyPatch) -> None:
    """A process may be paused during a handshake and resume as a deposed leader before any timer fires."""
    connect, until = aiohttp.TCPConnector.connect, [math.inf]

    async def deposed(*given: Any, **named: Any) -> object:
        connection = await connect(*given, **named)
        until.append(0.0)
        return connection

    monkeypatch.setattr(aiohttp.TCPConnector, "connect", deposed)
    async with way(script := Scripted(ok(b""))) as client:
        with pytest.raises(UnavailableError, match="not the leader"):
            await client.patch("/nodes/a", b"[]", JSON_PATCH, lambda: until[-1])
        await asyncio.sleep(0.05)
    assert not script.asked


@pytest.mark.parametrize(("name", "known", "passes"), [("kube", 1, True), ("other", 1, False), ("kube", 0, False)])
async def test_write_uses_kubeconfig_tls_settings(tmp_path: Path, name: str, known: int, passes: bool) -> None:
    ca, tls = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("kube").configure_cert(tls)
    ca.configure_trust(tls)
    tls.verify_mode = ssl.CERT_REQUIRED
    (ca if known else trustme.CA()).cert_pem.write_to_path(trusted := str(tmp_path / "ca"))
    ca.issue_cert("us").private_key_and_cert_chain_pem.write_to_path(ours := str(tmp_path / "us"))
    async with (script := Scripted(ok(b""))).listening(tls) as port:
        cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": trusted, "tls-server-name": name}
        config = kubeconfig(tmp_path, cluster, {"client-certificate": ours, "client-key": ours})
        async with Connection(config, {}) as connection:
            with contextlib.nullcontext() if passes else pytest.raises(UnavailableError, match="not trusted"):
                await Client(connection, 5).create("/events", b"{}")
    assert len(script.asked) == passes


def certificate(tmp_path):
    """Return a TLS context for a server on loopback, and the file of its CA."""
    ca, tls = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("127.0.0.1").configure_cert(tls)
    ca.cert_pem.write_to_path(trusted := str(tmp_path / "ca"))
    return tls, trusted


@pytest.mark.parametrize("anyio_backend", ["asyncio", ("asyncio", {"use_uvloop": True})], ids=["asyncio", "uvloop"])
@pytest.mark.parametrize("sent", [b"", CHUNKED], ids=["no response", "no body"])
async def test_cancelled_request_leaves_no_socket_open_to_a_stalled_server(tmp_path, anyio_backend, sent):
    tls, trusted = certificate(tmp_path)
    with tls.wrap_socket(socket.create_server(("127.0.0.1", 0)), server_side=True) as listener:
        listener.settimeout(60)
        address = listener.getsockname()
        async with Connection(Config(server=f"https://127.0.0.1:{address[1]}", ca_file=trusted), {}) as connection:
            request = asyncio.create_task(Client(connection, 60).get("/version"))
            peer, _ = await asyncio.to_thread(listener.accept)
            await asyncio.to_thread(peer.recv)
            peer.sendall(sent)
            await asyncio.sleep(0.05)
            request.cancel()
            await asyncio.wait([request])
        with socket.socket(fileno=peer.detach()) as plain, contextlib.suppress(ConnectionResetError):
            plain.settimeout(10)
            with plain.makefile("rb") as stream:
                stream.read()  # It raises TimeoutError while the client's socket is open.
        assert request.cancelled()


@pytest.mark.parametrize("answer", [b"no HTTP\r\n\r\n", CHUNKED + b"no length\r\n", CUT, CHUNKED + CUT])
async def test_broken_response_over_tls_is_an_outage(tmp_path, answer):
    tls, trusted = certificate(tmp_path)
    async with (
        Scripted(answer).listening(tls) as port,
        Connection(Config(server=f"https://127.0.0.1:{port}", ca_file=trusted), {}) as connection,
    ):
        with pytest.raises(UnavailableError):
            await Client(connection, 5).create("/events", b"{}")
