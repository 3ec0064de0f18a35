"""The hub limits how much it buffers for a node that stops reading, and for how long. Other nodes are unaffected.

The tests configure the timeout, which is 30 s by default.
"""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec
import pytest
from websockets.asyncio.client import ClientConnection

from beehive.config import Duration
from beehive.messages import wire
from beehive.messages.fleet import NodeOffline, NodeOnline, SendToNode
from modules.cloudhub.config import Config
from modules.cloudhub.ports.connection import MAX_UNSENT_BYTES, NodeConnection
from modules.edgehub import identity
from tests.support.hub.channel import anyio_backend, on_both_loops
from tests.support.hub.loopback import TASK, Hub, hub, raw
from tests.support.tools.waiting import until

__all__ = ["anyio_backend"]

KIB = 1024
IN_THE_KERNELS = (64 * 2 + 4 * 2 + 64) * KIB
"""The bytes that both ends' socket buffers can hold, plus a margin. The kernel doubles each requested size."""
BIG = msgspec.structs.replace(TASK, spec=msgspec.structs.replace(TASK.spec, image="x" * 4000))


class Deaf:
    """A node that reads from its socket only on request. Every method may block."""

    def __init__(self, server: str, directory: Path, receives: int) -> None:
        node, context = identity.load(directory)
        host, _, port = server.partition(":")
        narrow = socket.socket()
        narrow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receives)
        narrow.settimeout(10)
        narrow.connect((host, int(port)))
        self._socket = context.wrap_socket(narrow, server_hostname=host)
        lines = (
            f"GET /p/{node}/events HTTP/1.1", "Host: hub", f"node_id: {node}", "project_id: p", "ConnectionUse: msg",
            f"{wire.PROTOCOL_HEADER}: {wire.PROTOCOL}", "Upgrade: websocket", "Connection: Upgrade",
            "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==", "", "",
        )  # fmt: skip
        self._socket.sendall("\r\n".join(lines).encode())
        assert self._socket.recv(4096).startswith(b"HTTP/1.1 101 ")

    def beat(self) -> None:
        """Send a keepalive in a frame with a zero mask."""
        data = wire.keepalive("m", 1.0)
        self._socket.sendall(bytes((0x81, 0x80 | 126)) + len(data).to_bytes(2, "big") + bytes(4) + data)

    def read(self, seconds: float) -> int:
        """Read until nothing has arrived for `seconds`, and return the number of bytes."""
        self._socket.settimeout(seconds)
        found = 0
        with contextlib.suppress(TimeoutError):
            while data := self._socket.recv(65536):
                found += len(data)
        self._socket.settimeout(10)
        return found

    def close(self) -> None:
        self._socket.close()


@asynccontextmanager
async def two(
    directory: Path, receives: int = 4 * KIB, **settings: Any
) -> AsyncIterator[tuple[Hub, Deaf, NodeConnection, ClientConnection]]:
    """Yield a hub, the node `slow` that does not read, its connection in the hub, and the node `quick`."""
    async with hub(directory, **settings) as cloud:
        await cloud.lead()
        for node in ("slow", "quick"):
            await cloud.join(node, directory / node)
        slow = await asyncio.to_thread(Deaf, cloud.server, directory / "slow", receives)
        quick = await raw(cloud.server, directory / "quick")
        for _ in range(2):
            await cloud.peers.receive(NodeOnline)
        assert cloud.module.fleet is not None
        peer = cloud.module.fleet.peer("slow")
        assert peer is not None
        beating = asyncio.create_task(beat(slow))
        try:
            yield cloud, slow, peer, quick
        finally:
            beating.cancel()
            slow.close()
            await quick.close()


async def beat(slow: Deaf) -> None:
    """Send keepalives for the node that does not read.

    They are sent only once a second, because each one postpones the kernel's first zero-window probe, which is due
    after 0.2 s.
    """
    with contextlib.suppress(OSError):
        while True:
            slow.beat()
            await asyncio.sleep(1.0)


def lying(peer: NodeConnection) -> int:
    """Return the number of bytes that the event loop has buffered for this node."""
    size: int = peer._transport.underlying_transport.get_write_buffer_size() if peer._transport else 0
    return size


async def tell(cloud: Hub, while_true: Callable[[], bool]) -> int:
    """Send 8 KB messages to `slow` repeatedly, and return the number of bytes."""
    frame = len(wire.to_edge(BIG, "slow", "m" * 36, 1.0))
    sent_count = 0
    while while_true():
        await cloud.peers.send(SendToNode(node="slow", body=BIG))
        await asyncio.sleep(0.002)
        sent_count += frame
        assert sent_count < 4096 * KIB, "nobody stops it"
    return sent_count


@on_both_loops
async def test_send_buffer_is_limited_to_256_kib(tmp_path: Path) -> None:
    async with two(tmp_path) as (cloud, _, peer, quick):
        held = [0]

        def goes_on() -> bool:
            held.append(lying(peer))
            return cloud.counted("cut_slow") == 0

        sent_count = await tell(cloud, goes_on)
        assert (
            MAX_UNSENT_BYTES - 16 * KIB < max(held) <= MAX_UNSENT_BYTES + 9 * KIB
        )  # as the loop counts, plus one message
        assert sent_count <= 256 * KIB + IN_THE_KERNELS  # including the kernel's buffers
        assert (await cloud.peers.receive(NodeOffline)).node == "slow"
        await cloud.peers.send(SendToNode(node="quick", body=TASK))
        assert wire.from_cloud(str(await quick.recv()).encode()).body == TASK
        assert cloud.counted("cut_slow") == 1


@pytest.mark.exhaustive
@on_both_loops
async def test_node_below_buffer_limit_is_disconnected_after_timeout(tmp_path: Path) -> None:
    async with two(tmp_path, write_timeout=Duration(1.5)) as (cloud, _, peer, quick):
        await tell(cloud, lambda: lying(peer) < 20 * KIB)
        began = asyncio.get_running_loop().time()
        async with asyncio.timeout(30):
            while not cloud.peers.all_of(NodeOffline):
                await (await quick.ping())
                await asyncio.sleep(0.05)
        assert asyncio.get_running_loop().time() - began > 1.0, "it is not disconnected before its timeout"
        assert cloud.peers.all_of(NodeOffline)[0].node == "slow"
        assert cloud.counted("cut_mute") == 0


@pytest.mark.exhaustive
async def test_hub_disconnects_stalled_node_without_kernel_timeout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(socket, "TCP_USER_TIMEOUT", socket.TCP_KEEPINTVL)
    async with two(tmp_path, write_timeout=Duration(1.5)) as (cloud, _, peer, _):
        await tell(cloud, lambda: lying(peer) < 20 * KIB)
        assert (await cloud.peers.receive(NodeOffline)).node == "slow"
        assert (cloud.counted("cut_slow"), cloud.counted("cut_mute")) == (1, 0)


@pytest.mark.exhaustive
async def test_kernel_timeout_disconnects_node_when_hub_buffers_nothing(tmp_path: Path) -> None:
    """The node's receive window is closed, so `TCP_USER_TIMEOUT` ends the connection despite the keepalives."""
    async with two(tmp_path, write_timeout=Duration(1.5)) as (cloud, _, peer, _):
        for _ in range(12):
            await cloud.peers.send(SendToNode(node="slow", body=BIG))
        await until(lambda: cloud.counted("frames_out") == 12, "all was said")
        assert lying(peer) == 0
        assert (await cloud.peers.receive(NodeOffline, timeout=60)).node == "slow"
        assert (cloud.counted("cut_slow"), cloud.counted("cut_mute")) == (0, 0)


@pytest.mark.exhaustive
async def test_slow_reader_stays_connected(tmp_path: Path) -> None:
    async with two(tmp_path, receives=64 * KIB, write_timeout=Duration(3.0)) as (cloud, slow, peer, _):
        for _ in range(3):  # longer than the timeout in total
            await tell(cloud, lambda: lying(peer) < 20 * KIB)
            await asyncio.sleep(1.2)
            assert await asyncio.to_thread(slow.read, 1.0) > 20 * KIB
            await until(lambda: lying(peer) == 0, "it was read")
        assert cloud.counted("cut_slow") == 0
        assert cloud.peers.all_of(NodeOffline) == []


def test_default_timeout_is_thirty_seconds() -> None:
    assert Config().write_timeout == 30.0
