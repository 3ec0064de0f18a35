"""How an agent reaches the hub: through an HTTP proxy, after a route change, and after a leader change."""

import asyncio
import contextlib
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from beehive.config import Duration
from beehive.errors import UnavailableError
from beehive.messages.fleet import NodeOffline, NodeOnline
from beehive.messages.uplink import CloudLost, CloudReached, LinkState
from modules.edgehub.identity import CA, load, read
from modules.edgehub.join import join
from modules.edgehub.netlink import Routes
from tests.support.hub.channel import anyio_backend
from tests.support.hub.loopback import Secrets, edge, hub
from tests.support.tools.waiting import until

__all__ = ["anyio_backend"]


class Proxy:
    """An HTTP proxy that supports only CONNECT."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.url = ""

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        method, target, _ = head.split(maxsplit=2)
        self.asked.append(f"{method} {target}")
        host, _, port = target.partition(":")
        there, way = await asyncio.open_connection(host, int(port))
        writer.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
        await asyncio.wait(
            [asyncio.create_task(self._pass(reader, way)), asyncio.create_task(self._pass(there, writer))]
        )

    @staticmethod
    async def _pass(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(data)
        writer.close()


@asynccontextmanager
async def proxy() -> AsyncIterator[Proxy]:
    made = Proxy()
    server = await asyncio.start_server(made.handle, "127.0.0.1", 0)
    made.url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    try:
        yield made
    finally:
        server.close()


async def test_join_command_uses_proxy_from_agent_configuration(tmp_path: Path) -> None:
    """The host can reach the cloud only through a proxy."""
    file, token = tmp_path / "edge.yaml", tmp_path / "token"
    async with hub(tmp_path) as cloud, proxy() as through:
        await cloud.lead()
        token.write_text(cloud.secrets.token())
        file.write_text(f"edgehub: {{identity: {tmp_path / 'a'}, proxy: '{through.url}'}}\n")
        command = ("-m", "beehive_cli", "edge", "join", "--cloud", cloud.url, "--node", "edge-a")
        process = await asyncio.create_subprocess_exec(
            sys.executable, *command, "--config", str(file), "--token-file", str(token)
        )
        assert await process.wait() == 0
        assert read(tmp_path / "a").node == "edge-a"
        assert through.asked, "it went through the proxy"


async def test_socks_proxy_is_rejected_with_clear_message(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A SOCKS proxy must not crash the join, or a renewal months later."""
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        monkeypatch.setenv("HTTPS_PROXY", "socks5://127.0.0.1:9")
        with pytest.raises(UnavailableError, match=r"SOCKS.*edgehub\.proxy"):
            await join("https://hub.test", cloud.secrets.token(), "edge-a", tmp_path / "a")


async def test_error_names_missing_ca_file_instead_of_identity(tmp_path: Path) -> None:
    missing = tmp_path / "company.pem"
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        with pytest.raises(UnavailableError, match=rf"edgehub\.caFile: {missing} cannot be used: No such file"):
            await join(cloud.url, cloud.secrets.token(), "edge-a", tmp_path / "a", ca_file=str(missing))
        await cloud.join("edge-a", tmp_path / "a")
        missing.write_text("no certificate")
        with pytest.raises(UnavailableError, match=r"holds no certificates in PEM"):
            load(tmp_path / "a", ca_file=str(missing))


async def test_error_names_unreachable_proxy(tmp_path: Path) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))  # bound, but not listening
        away = f"http://127.0.0.1:{taken.getsockname()[1]}"
        async with hub(tmp_path) as cloud:
            await cloud.lead()
            await cloud.join("edge-a", tmp_path / "a")
            async with edge(tmp_path / "a", cloud.server, proxy=away) as (uplink, host):
                await until(lambda: uplink.counters["dial_failures"] > 0, "the dial fails")
                assert "refused" in (await host.ask(LinkState())).trouble.lower()


async def test_configured_ca_file_is_trusted(tmp_path: Path) -> None:
    async with hub(tmp_path / "1") as cloud, hub(tmp_path / "2") as other:
        for one in (cloud, other):
            await one.lead()
        await cloud.join("edge-a", tmp_path / "a")
        await other.join("edge-a", tmp_path / "other")
        more = tmp_path / "more.crt"
        (tmp_path / "a" / CA).rename(more)
        (tmp_path / "other" / CA).rename(tmp_path / "a" / CA)  # replace the CA from the join with another
        async with edge(tmp_path / "a", cloud.server) as (uplink, host):
            await until(lambda: uplink.counters["dial_failures"] > 0, "the dial fails")
            assert "is not trusted" in (await host.ask(LinkState())).trouble
        async with edge(tmp_path / "a", cloud.server, ca_file=str(more)) as (_, host):
            await host.receive(CloudReached)


@pytest.mark.usefixtures("own_network")
async def test_new_local_address_triggers_immediate_reconnect() -> None:
    """The notification comes from the kernel. In the shared network, it would abort a browser test's requests."""
    address = "127.86.0.1/32"
    changed = asyncio.Event()
    with contextlib.closing(Routes(changed.set)):
        await asyncio.sleep(0)
        subprocess.run(("ip", "address", "add", address, "dev", "lo"), check=True)
        try:
            async with asyncio.timeout(60):
                await changed.wait()
        finally:
            subprocess.run(("ip", "address", "del", address, "dev", "lo"), check=True)


async def test_fleet_moves_to_new_leader(tmp_path: Path) -> None:
    """With two replicas and 40 nodes, the leader hangs until its lease expires, dies, and restarts in place."""
    secrets, names = Secrets(), [f"edge-{number}" for number in range(40)]
    async with hub(tmp_path / "1", secrets) as one, hub(tmp_path / "2", secrets) as two:
        await one.lead()
        for name in names:
            await one.join(name, tmp_path / name)
        assert len({read(tmp_path / name).ca for name in names}) == 1
        async with contextlib.AsyncExitStack() as edges:
            hosts = []
            for name in names:
                quick = {"max_backoff": Duration(1)}
                _, host = await edges.enter_async_context(edge(tmp_path / name, one.server, two.server, **quick))
                hosts.append(host)
            for leader, follower in ((one, two), (two, one)):
                async with asyncio.timeout(20):
                    for host in hosts:
                        await host.receive(CloudReached)
                assert len((await leader.online()).sessions) == len(names)
                assert (await follower.online()).sessions == ()
                leader.grant(0.2)  # not renewed, so the hub must step down by itself
                async with asyncio.timeout(5):
                    for host in hosts:
                        await host.receive(CloudLost)
                await follower.lead()
            async with asyncio.timeout(20):
                for host in hosts:
                    await host.receive(CloudReached)
            epochs = [online.epoch for online in one.peers.all_of(NodeOnline)]
            assert epochs == sorted(epochs)
            assert sorted(online.node for online in one.peers.all_of(NodeOnline)) == sorted(names * 2)
            assert sorted(gone.node for gone in one.peers.all_of(NodeOffline)) == sorted(names)
