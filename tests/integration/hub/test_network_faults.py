"""No task or result is lost and no step runs twice when toxiproxy disrupts the network between edge and cloud.

`pytest tests/integration/hub/test_network_faults.py -s` prints a table. "Lost" counts upgrades whose result never
reached the cloud. "Doubled" counts steps that a host started again. "Repeated" counts reports that the cloud received
again, which is expected after a lost acknowledgement.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import httpx
import pytest
from msgspec.structs import replace

from beehive.config import Duration
from beehive.messages.fleet import NodeMessage, NodeOffline, NodeOnline, SendToNode
from beehive.messages.tasks import ReportAck, TaskReport
from beehive.messages.uplink import CloudLost, CloudReached
from modules.cloudhub.ports.handshake import SHUTDOWN_TIMEOUT
from tests.support.hub.channel import anyio_backend
from tests.support.hub.edge_host import Host
from tests.support.hub.loopback import TASK, Hub, edge, hub
from tests.support.servers.toxiproxy import Proxy, toxiproxy
from tests.support.tools.waiting import until

__all__ = ["anyio_backend"]

Fault = Callable[[Proxy], Awaitable[None]]
UPGRADES = tuple(f"upgrade-{number}" for number in range(10))
pytestmark = [pytest.mark.exhaustive]


async def nothing(_: Proxy) -> None:
    """Inject no fault, as a baseline."""


async def slow(proxy: Proxy) -> None:
    proxy.add("latency", "both", latency=200, jitter=100)
    await asyncio.sleep(2)


async def narrow(proxy: Proxy) -> None:
    proxy.add("bandwidth", "both", rate=4)
    await asyncio.sleep(2)


async def sliced(proxy: Proxy) -> None:
    proxy.add("slicer", "both", average_size=7, size_variation=3, delay=100)
    await asyncio.sleep(2)


async def cut_in_a_frame(proxy: Proxy) -> None:
    for _ in range(3):
        proxy.add("limit_data", "both", bytes=700)
        await asyncio.sleep(0.4)
        proxy.clear()


async def reset(proxy: Proxy) -> None:
    for _ in range(3):
        proxy.add("reset_peer", "both", timeout=0)
        await asyncio.sleep(0.3)
        proxy.clear()
        await asyncio.sleep(0.5)


async def half_open(proxy: Proxy) -> None:
    """Drop all traffic without notifying either end."""
    proxy.add("timeout", "both", timeout=0)
    await asyncio.sleep(4)


async def acknowledgements_lost(proxy: Proxy) -> None:
    proxy.add("timeout", "downstream", timeout=0)
    await asyncio.sleep(4)


async def reports_lost(proxy: Proxy) -> None:
    proxy.add("timeout", "upstream", timeout=0)
    await asyncio.sleep(4)


async def down(proxy: Proxy) -> None:
    proxy.enable(False)
    await asyncio.sleep(2)


async def flapping(proxy: Proxy) -> None:
    for _ in range(8):
        proxy.enable(False)
        await asyncio.sleep(0.1)
        proxy.enable(True)
        await asyncio.sleep(0.2)


FAULTS: tuple[Fault, ...] = (
    nothing, slow, narrow, sliced, cut_in_a_frame, reset, half_open, acknowledgements_lost, reports_lost, down,
    flapping,
)  # fmt: skip


@pytest.fixture(scope="module")
def proxies(tmp_path_factory: pytest.TempPathFactory) -> Iterator[httpx.Client]:
    with toxiproxy(tmp_path_factory.mktemp("toxiproxy")) as api:
        yield api


@pytest.fixture(scope="module")
def rows() -> Iterator[list[str]]:
    found: list[str] = []
    yield found
    head = f"{'fault':<24}{'seen by cloud':<26}{'seen by edge':<36}lost doubled repeated"
    sys.stdout.write("\n" + "\n".join((head, *found)) + "\n")


async def acknowledge(cloud: Hub) -> None:
    """Acknowledge each report, as taskmanager does."""
    while True:
        received = await cloud.peers.receive(NodeMessage, timeout=3600)
        if isinstance(received.body, TaskReport):
            body = received.body
            seen = ReportAck(job=body.job, uid=body.uid, attempt=body.attempt, revision=body.revision)
            await cloud.peers.send(SendToNode(node=received.node, body=seen, answers=received.message_id))


def reports(cloud: Hub) -> list[TaskReport]:
    return [one.body for one in cloud.peers.all_of(NodeMessage) if isinstance(one.body, TaskReport)]


async def upgrade(cloud: Hub) -> None:
    """Run upgrades one after another as taskmanager does, resending each only until the node reports on it."""
    for uid in UPGRADES:
        while not any(one.uid == uid and one.action for one in reports(cloud)):
            await cloud.peers.send(SendToNode(node="edge-a", body=replace(TASK, uid=uid)))
            await asyncio.sleep(0.05)


@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.__name__)
async def test_nothing_is_lost_and_nothing_done_twice(
    fault: Fault, tmp_path: Path, proxies: httpx.Client, rows: list[str]
) -> None:
    loop = asyncio.get_running_loop()
    quick = {"heartbeat": Duration(0.5), "dead_after": Duration(2), "max_backoff": Duration(1)}
    async with hub(tmp_path, keepalive=Duration(2)) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        proxy = Proxy(proxies, fault.__name__, cloud.server)
        async with edge(tmp_path / "a", proxy.address, **quick) as (uplink, peers):
            host = Host(peers, takes=0.02)
            beside = [asyncio.create_task(one) for one in (host.listen(), acknowledge(cloud))]
            await until(lambda: peers.all_of(CloudReached), "the edge is connected")
            upgrading = asyncio.create_task(upgrade(cloud))
            await asyncio.sleep(0.3)
            await fault(proxy)
            proxy.clear()
            proxy.enable(True)
            over = loop.time()
            await until(upgrading.done, "every upgrade is begun", 20)
            await until(host.has_reported_all, "every report is acknowledged", 20)
            took = loop.time() - over
            for task in beside:
                task.cancel()
            received = reports(cloud)
            lost = set(UPGRADES) - {one.uid for one in received if one.final and not one.code}
            doubled = len(host.begun) - len(set(host.begun))
            repeated = len(received) - len({(one.uid, one.revision) for one in received})
            online, offline = len(cloud.peers.all_of(NodeOnline)), len(cloud.peers.all_of(NodeOffline))
            links, breaks = len(peers.all_of(CloudReached)), len(peers.all_of(CloudLost))
            rows.append(
                f"{fault.__name__:<24}{f'{online} sessions, {offline} times gone':<26}"
                f"{f'{links} links, {breaks} lost; all seen +{took:.1f} s':<36}"
                f"{len(lost):<5}{doubled:<8}{repeated}"
            )
            assert (lost, doubled) == (set(), 0)
            assert len(host.begun) == 3 * len(UPGRADES)
            assert uplink.counters["refused_frames"] == cloud.counted("refused_frames") == 0
    await asyncio.sleep(SHUTDOWN_TIMEOUT + 0.2)  # TLS waits this long for a vanished peer to close
