"""The server processes of `make bench NAME=hub`: CloudHub, the baselines in `hub_plain.py`, and bare TLS.

Each is started as `python -m benchmarks.hub_servers KIND DIRECTORY`. The driver (`hub.py`) writes the certificates into
the directory and then sends one command per line on stdin. `connected N` waits for N nodes, `push` sends every node a
task and waits for all replies, and `received N` waits for a total of N messages. The server responds to each command
with its total message count.
"""

import asyncio
import ssl
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Protocol

import msgspec
import uvloop
from picows import WSFrame, WSListener, WSMsgType, WSTransport, ws_create_server

from beehive.bus import Bus
from beehive.bus.router import Declaration
from beehive.config import Duration
from beehive.environment import Environment
from beehive.journal import Journal
from beehive.message import Draining, Lagged
from beehive.messages import wire
from beehive.messages.fleet import ListOnline, NodeMessage, NodeOffline, NodeOnline, PostResult, SendToNode
from beehive.messages.kubernetes import (
    GetSecret,
    LeadershipChanged,
    ListNodes,
    Nodes,
    Patched,
    PutSecret,
    Secret,
    SecretChanged,
)
from beehive.module import Endpoint
from beehive.runtime.gc_scheduler import GcScheduler
from benchmarks.hub_plain import Aiohttp, Websockets
from benchmarks.hub_task import TASK
from modules.clients.certificates import Pair
from modules.cloudhub.config import Config, Https, Websocket
from modules.cloudhub.credentials.pki import Authority
from modules.cloudhub.module import CloudHub
from modules.cloudhub.ports import tls

ON_UVLOOP = ", uvloop"
"""The name suffix of a baseline server that runs on uvloop, like CloudHub."""


class Keys(msgspec.Struct):
    """The CA and server certificate that the driver wrote."""

    ca: Pair
    server: Pair


class Server(Protocol):
    """The interface of a server under test."""

    port: int
    nodes: int
    """The number of connected nodes."""
    received: int
    """The number of messages received so far."""

    async def push(self) -> None:
        """Send a task to every node."""


class Beehive:
    """CloudHub on a bus, with one other module that consumes its messages."""

    port = nodes = received = 0

    def __init__(self, keys: Keys, directory: Path) -> None:
        self._secrets = {
            "beehive-ca": {"cadata": keys.ca.certificate, "cakeydata": keys.ca.key},
            "beehive-hub": {"cloudcoredata": keys.server.certificate, "cloudcorekeydata": keys.server.key},
        }
        here = {"address": "127.0.0.1", "port": 0}
        still = Duration(3600)  # the simulated nodes send no keepalives
        config = Config(websocket=Websocket(**here), https=Https(**here), keepalive=still)  # type: ignore[arg-type]
        self.hub = CloudHub(config, Environment(), Journal(directory / "journal"))
        output = (NodeMessage, NodeOnline, NodeOffline, GetSecret, PutSecret, ListNodes, Lagged)
        sends = (SendToNode, PostResult, LeadershipChanged, SecretChanged, Draining)
        declared = (
            Declaration("cloudhub", self.hub.accepts, self.hub.sends, self.hub.asks),
            Declaration("others", output, sends, (ListOnline,)),
        )
        self._bus = bus = Bus(declared, {"cloudhub": 1024, "others": 8192})
        self._others, self._end = Endpoint("others", bus), Endpoint("cloudhub", bus)
        self._online: set[str] = set()

    async def run(self, group: asyncio.TaskGroup) -> None:
        GcScheduler(self._bus, asyncio.get_running_loop())  # every cloud process has one
        group.create_task(self._listen())
        group.create_task(self.hub.run(self._end))
        await self._end.is_ready.wait()
        self._others.publish(LeadershipChanged(until=asyncio.get_running_loop().time() + 1e6))
        while not (await self._others.ask(ListOnline(), 10.0)).open_since:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        self.port = self.hub.websocket_port

    async def _listen(self) -> None:
        async for batch in self._others.batches():
            for envelope in batch:
                body = envelope.body
                if isinstance(body, NodeMessage):
                    self.received += 1
                elif isinstance(body, NodeOnline):
                    self._online.add(body.node)
                elif isinstance(body, NodeOffline):
                    self._online.discard(body.node)
                elif isinstance(body, ListNodes):
                    self._others.reply(envelope, Nodes(()))
                elif isinstance(body, GetSecret):
                    self._others.reply(envelope, Secret(self._secrets.get(body.name, {}), "1"))
                elif isinstance(body, PutSecret):
                    self._others.reply(envelope, Patched())
            self.nodes = len(self._online)

    async def push(self) -> None:
        for node in self._online:
            await self._others.send(SendToNode(node=node, body=TASK))


class BareLibrary:
    """picows, configured as in CloudHub, but without decoding, authentication or a bus.

    It measures the cost of TLS, the event loop and the kernel. Any cost above that is CloudHub's own.
    """

    port = nodes = received = 0

    def __init__(self, context: ssl.SSLContext) -> None:
        self._context = context
        self._open: set[WSTransport] = set()

    async def run(self, _: asyncio.TaskGroup) -> None:
        self._server = await ws_create_server(
            lambda _: _Counting(self), "127.0.0.1", 0, ssl=self._context, backlog=1024, use_aiofastnet=False,
            read_buffer_init_size=2048, websocket_handshake_timeout=60,
        )  # fmt: skip
        self.port = self._server.sockets[0].getsockname()[1]

    async def push(self) -> None:
        output = wire.to_edge(TASK, "edge-1", TASK.uid, 0.0)
        for transport in list(self._open):
            transport.send(WSMsgType.TEXT, output)


class _Counting(WSListener):
    def __init__(self, least: BareLibrary) -> None:
        super().__init__()
        self._least = least

    def on_ws_connected(self, transport: WSTransport) -> None:
        self._least._open.add(transport)
        self._least.nodes += 1

    def on_ws_frame(self, transport: WSTransport, frame: WSFrame) -> None:
        frame.get_payload_as_bytes()
        self._least.received += 1

    def on_ws_disconnected(self, transport: WSTransport) -> None:
        self._least._open.discard(transport)
        self._least.nodes -= 1


class Bare(asyncio.Protocol):
    """A server that only completes TLS handshakes, which gives the lower bound for accepting connections."""

    port = nodes = received = 0

    def __init__(self, context: ssl.SSLContext) -> None:
        self._context = context

    async def run(self, _: asyncio.TaskGroup) -> None:
        loop = asyncio.get_running_loop()
        server = await loop.create_server(
            lambda: self, "127.0.0.1", 0, ssl=self._context, backlog=1024, ssl_handshake_timeout=600
        )
        self.port = server.sockets[0].getsockname()[1]

    def connection_made(self, _: asyncio.BaseTransport) -> None:
        self.nodes += 1

    def connection_lost(self, _: Exception | None) -> None:
        self.nodes -= 1


def made(kind: str, directory: Path) -> Any:
    keys = msgspec.msgpack.decode((directory / "keys").read_bytes(), type=Keys)
    if kind == "hub":
        return Beehive(keys, directory / f"{kind}")
    context = tls.context(Authority(keys.ca), keys.server, ssl.CERT_REQUIRED)
    return {"websockets": Websockets, "aiohttp": Aiohttp, "picows alone": BareLibrary, "bare TLS": Bare}[
        kind.removesuffix(ON_UVLOOP)
    ](context)


@asynccontextmanager
async def _lines() -> AsyncIterator[Callable[[], Awaitable[bytes]]]:
    reader = asyncio.StreamReader()
    transport, _ = await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(reader), sys.stdin
    )
    yield reader.readline
    transport.close()


async def _until(measurement: Callable[[], int], wanted: int) -> None:
    while measurement() < wanted:  # noqa: ASYNC110 - polling needs no changes to the servers under test
        await asyncio.sleep(0.005)


async def _serve(server: Any) -> None:
    async with asyncio.TaskGroup() as group, _lines() as line:
        await server.run(group)
        print(server.port, flush=True)
        while arguments := (await line()).split():
            before = server.received
            if arguments[0] == b"connected":
                await _until(lambda: server.nodes, int(arguments[1]))
            elif arguments[0] == b"push":
                await server.push()
                await _until(lambda: server.received, before + server.nodes)
            else:
                await _until(lambda: server.received, int(arguments[1]))
            print(server.received, flush=True)
        raise SystemExit(0)


def _main(kind: str, directory: Path) -> None:
    """Run a server on uvloop. The baselines without the uvloop suffix use asyncio's default loop."""
    loop = None if kind in ("websockets", "aiohttp") else uvloop.new_event_loop
    with asyncio.Runner(loop_factory=loop) as runner:
        runner.run(_serve(made(kind, directory)))


if __name__ == "__main__":
    _main(sys.argv[1], Path(sys.argv[2]))
