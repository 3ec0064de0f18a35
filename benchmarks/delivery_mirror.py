"""The mirror's part of `make bench NAME=delivery`. `python -m benchmarks.delivery_mirror` runs it alone.

A real cloud process serves images from a real docker-registry to 200 nodes at once, each with its own certificate.
These nodes hash what they receive instead of storing it. The hub's peak memory is compared between a small and a large
image, each in a new process with an empty cache, and one more node pings the hub over its websocket all the time.

Then the host's own image client downloads the large image over a link that is cut every few seconds. Every byte that
enters the link towards the host counts, including TLS and the bytes that are on their way at a cut.
"""

import asyncio
import contextlib
import hashlib
import json
import os
import re
import shutil
import ssl
import statistics
import tempfile
import time
from pathlib import Path
from typing import Any

import uvloop

from beehive_demo.children import wait_until
from benchmarks.measure import table, write
from modules.edgehub import identity
from modules.edgehub.join import join
from tests.support.fleets.real_agents import Fleet
from tests.support.hub.loopback import raw
from tests.support.hub.mirror import PROGRAM, VERSION, download
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.registry import Registry
from tests.support.servers.standins import standin

NODES = 200
SMALL, LARGE = 4_000_000, 32_000_000
LINK_RATE, LINK_DELAY, CUT_EVERY = 1_000_000, 0.1, 3.0
"""The link's bytes per second, its one-way delay in seconds, and the seconds between two cuts."""
_PIECE = 16384


def run(nodes: int = NODES) -> dict[str, Any]:
    """Run the measurements, print their table, and return the figures."""
    with tempfile.TemporaryDirectory(prefix="beehive-mirror-") as name, contextlib.ExitStack() as cleanup:
        directory = Path(name)
        for part in ("api", "registry"):
            (directory / part).mkdir()
        cleanup.callback((server := ApiServer.started(directory / "api")).remove)
        cleanup.callback((registry := Registry.started(directory / "registry")).remove)
        cleanup.callback((fleet := Fleet(server, registry, standin, directory)).end)
        identities = [directory / "nodes" / f"edge-{number}" for number in range(nodes + 1)]
        _prepare(fleet, identities)
        small, large = (_wave(fleet, identities, size) for size in (SMALL, LARGE))
        cut = uvloop.run(_over_a_bad_link(fleet, identities[0], large["payload"]))
    rows = [
        (text, *(f"{wave[key]:{form}}" for wave in (small, large)))
        for text, key, form in (
            ("bytes sent to the nodes", "sent", ","),
            ("most requests to the registry for one blob (goal: 1)", "pulls", "d"),
            ("memory of the hub before, MB", "idle_mb", ".0f"),
            ("peak memory of the hub, MB", "peak_mb", ".0f"),
            ("seconds", "seconds", ".1f"),
            ("median ping, ms", "median_ping_ms", ".1f"),
            ("slowest ping, ms", "slowest_ping_ms", ".0f"),
        )
    ]
    print(table((f"{nodes} nodes through the hub", *(f"{size / 1e6:.0f} MB image" for size in (SMALL, LARGE))), rows))
    print(f"\nPeak memory, large image / small image: {large['peak_mb'] / small['peak_mb']:.2f}")
    print(f"Bytes on a link that was cut {cut['cuts']} times / payload: {cut['ratio']:.3f} (goal: at most 1.1)")
    return {"small": small, "large": large, "cut link": cut}


def _prepare(fleet: Fleet, identities: list[Path]) -> None:
    """Turn the mirror on, and create and join the nodes."""
    cloud, address = fleet.cloud, fleet.registry.address
    settings = json.loads(cloud.config.read_text())
    settings["cloudhub"] |= {"mirror": {"enabled": True, "allow": [f"{address}/*"], "insecureHosts": [address]}}
    settings["cloudhub"] |= {"keepalive": "1h"}  # The pinging node sends none of KubeEdge's keepalives.
    settings["informer"].pop("lease")  # The shipped Lease outlasts the load that the nodes put on this machine.
    cloud.config.write_text(json.dumps(settings))
    labels = {"node-role.kubernetes.io/edge": ""}
    items = [
        {"apiVersion": "v1", "kind": "Node", "metadata": {"name": one.name, "labels": labels}} for one in identities
    ]
    fleet.server.apply(*items)
    cloud.start()
    cloud.wait_until_ready(120)
    token = cloud.join_token(len(identities))
    for one in identities:
        asyncio.run(join(f"https://127.0.0.1:{cloud.https_port}", token, one.name, one))


def _wave(fleet: Fleet, identities: list[Path], size: int) -> dict[str, Any]:
    """Let all nodes but the last download an image of this size at once."""
    cloud, registry, name = fleet.cloud, fleet.registry, f"image-{size}"
    registry.push(name, VERSION, [{PROGRAM: os.urandom(size)}])
    cloud.end()
    shutil.rmtree(cloud.directory / "data/cloudhub/mirror", ignore_errors=True)
    cloud.start()
    cloud.wait_until_ready(120)
    names = [one.name for one in identities]
    fleet.apply_job(name, image=f"{registry.address}/{name}", version=VERSION, nodeNames=names, suspend=True)
    wait_until(lambda: fleet.entries(name), 120, "the job lists its nodes")
    idle, began = _memory(cloud.process.pid, "VmRSS"), time.monotonic()
    sizes, pings = uvloop.run(_all_download(fleet, identities, name))
    seconds, log = time.monotonic() - began, registry.process.log.read_text()
    pulled = re.findall(rf'"GET /v2/{name}/blobs/(\S+) .*"beehive"', log)
    return {
        "payload": sizes[0], "sent": sum(sizes), "pulls": max(map(pulled.count, pulled)), "seconds": seconds,
        "idle_mb": idle, "peak_mb": _memory(cloud.process.pid, "VmHWM"),
        "median_ping_ms": statistics.median(pings) * 1000, "slowest_ping_ms": max(pings) * 1000,
    }  # fmt: skip


def _memory(pid: int, field: str) -> float:
    return int(re.findall(rf"{field}:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024 / 1e6


async def _all_download(fleet: Fleet, identities: list[Path], name: str) -> tuple[list[int], list[float]]:
    """Return the bytes that each node received, and the pings. The nodes have a thread, so that they delay no ping."""
    port, contexts = fleet.cloud.https_port, [identity.load(one)[1] for one in identities[:-1]]

    async def everyone() -> list[int]:
        return await asyncio.gather(*(_pull(port, context, name) for context in contexts))

    pings = []
    async with await raw(f"127.0.0.1:{fleet.cloud.websocket_port}", identities[-1]) as websocket:
        pulling = asyncio.create_task(asyncio.to_thread(uvloop.run, everyone()))
        while not pulling.done():
            pings.append(await (await websocket.ping()))
            await asyncio.sleep(0.1)
    return pulling.result(), pings


async def _pull(port: int, context: ssl.SSLContext, name: str) -> int:
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context, ssl_handshake_timeout=300)

    async def get(path: str) -> int:
        writer.write(f"GET /v2/{name}/{path} HTTP/1.1\r\nHost: hub\r\n\r\n".encode())
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        assert head.startswith("HTTP/1.1 200"), head
        return int(re.findall(r"content-length: (\d+)", head)[0])

    with contextlib.closing(writer):
        manifest = json.loads(await reader.readexactly(await get(f"manifests/{VERSION}")))
        blobs = (manifest["config"], *manifest["layers"])
        for blob in blobs:
            left, digest = await get(f"blobs/{blob['digest']}"), hashlib.sha256()
            while left:
                digest.update(data := await reader.readexactly(min(left, 1 << 16)))
                left -= len(data)
            assert f"sha256:{digest.hexdigest()}" == blob["digest"]
    return sum(blob["size"] for blob in blobs)


class _Link:
    """A relay to the hub with a rate and a delay towards the host."""

    def __init__(self, port: int) -> None:
        self._port = port
        self.entered = self.cuts = 0
        self._transports: list[asyncio.WriteTransport] = []

    async def relay(self, from_host: asyncio.StreamReader, to_host: asyncio.StreamWriter) -> None:
        from_hub, to_hub = await asyncio.open_connection("127.0.0.1", self._port)
        self._transports += [to_host.transport, to_hub.transport]
        await asyncio.gather(self._up(from_host, to_hub), self._down(from_hub, to_host), return_exceptions=True)

    async def _up(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with contextlib.closing(sink):
            while data := await source.read(_PIECE):
                sink.write(data)

    async def _down(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        while (data := await source.read(_PIECE)) and not sink.is_closing():
            self.entered += len(data)
            asyncio.get_running_loop().call_later(LINK_DELAY, lambda data=data: sink.is_closing() or sink.write(data))
            await asyncio.sleep(len(data) / LINK_RATE)

    async def keep_cutting(self) -> None:
        while True:
            await asyncio.sleep(CUT_EVERY)
            self.cuts += 1
            while self._transports:
                self._transports.pop().abort()


async def _over_a_bad_link(fleet: Fleet, node: Path, payload: int) -> dict[str, Any]:
    link = _Link(fleet.cloud.https_port)
    server = await asyncio.start_server(link.relay, "127.0.0.1", 0)
    cutting = asyncio.create_task(link.keep_cutting())
    address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    assert len(await download(address, node, f"{fleet.registry.address}/image-{LARGE}", pause=0.5)) == LARGE
    cutting.cancel()
    server.close()
    return {"cuts": link.cuts, "bytes": link.entered, "ratio": link.entered / payload}


if __name__ == "__main__":
    write("delivery_mirror", run())
