"""Many scripted edge nodes with real certificates, websockets and frames, but without a host or disk.

Like a real agent, each node runs an attempt once and repeats its final report until that is acknowledged. The nodes
record what ran, so that a test can check it after killing the cloud. Run as a process, this module reads a `Settings`
file, prints `ready` once all nodes are connected, and writes the records when its stdin closes.
"""

import asyncio
import contextlib
import itertools
import random
import ssl
import sys
import time
from collections.abc import Callable, Coroutine, Sequence
from pathlib import Path
from typing import Any

import aiohttp
import msgspec
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID
from msgspec import Struct

from beehive.api.nodes.inventory import Inventory
from beehive.api.nodes.node import EDGE_LABEL
from beehive.environment import Environment
from beehive.errors import UnavailableError
from beehive.messages import wire
from beehive.messages.tasks import CancelTask, ReportAck, StartTask, TaskReport
from modules.clients.certificates import Pair
from modules.cloudhub.credentials import pki
from modules.edgehub.client import Dial, Uplink, dial
from modules.edgehub.reconnect import dial_order
from tests.support.fakes.jobs import AGENT, OLD, a_report, rolled_back, success

_AGAIN = 0.1
_DIALS = 32
"""The limit on concurrent connection attempts, which spreads out a fleet that reconnects at once."""


class Settings(Struct, frozen=True):
    """The settings of one process of fake nodes."""

    servers: tuple[str, ...]
    """The `host:port` of each replica's hub. Only the leader accepts connections."""
    identities: str
    nodes: tuple[str, ...]
    work: float = 0.1
    """The duration of an upgrade, in seconds."""
    steps: bool = False
    """Whether nodes also report the start of Check, BackUp and Upgrade, as the agent does, for four reports in all."""
    failing: tuple[str, ...] = ()
    words: dict[str, tuple[str, str, str]] = {}
    """By node, the code, reason and version of a final report that is neither a success nor a rollback."""
    silent: tuple[str, ...] = ()
    """The nodes that run their upgrade but send no final report."""
    repeat: float = 1.0
    """Seconds between two transmissions of an unacknowledged report."""
    keepalive_every: int = 1
    """A node sends a keepalive once in so many of these intervals."""
    dead_after: float = 0.0
    """Seconds without a pong after which a node drops the connection, as edgehub does. 0 disables the check."""
    linger: float = 0.0
    """Seconds that the process waits at exit for outstanding acknowledgements."""
    records: str = ""
    """The path to which the records are written."""
    api_server: tuple[str, str, str] | None = None
    """The URL, CA file and token file with which a node that takes `steps` writes its new version to its Node."""
    upgraded: tuple[str, ...] = ()
    """For `benchmarks/hosts.py`, the nodes that have the new version from the start."""
    heartbeats: float = 0.0
    """For `benchmarks/hosts.py`, how many kubelets renew their Lease and write their status each second."""
    bridge: dict[str, Any] | None = None
    """For `benchmarks/hosts.py`, the `bridge` settings with which the process stands in for a hub too."""
    ca_digest: str = ""
    """For `benchmarks/hosts.py`, the digest of the CA that the hosts report as trusted."""
    gate: str | None = None
    """For `benchmarks/hosts.py`, the directory of the `WaveGate` at which each host waits before its upgrade."""


class ReceivedCommand(Struct, frozen=True):
    """One command that a node received."""

    at: float
    """The time of receipt, by `time.monotonic()`."""
    node: str
    order: str
    uid: str
    attempt: int
    server: str
    digests: dict[str, str] | None = None
    """The image digests, if the command is a StartTask."""


class Records(Struct):
    """What all nodes received and did."""

    orders: list[ReceivedCommand] = []
    runs: list[tuple[str, str, int]] = []
    """The node, job UID and attempt of each upgrade that actually began."""
    unseen: int = 0
    """The number of unacknowledged final reports."""
    reports: int = 0
    """The number of reports sent, of any kind."""
    acknowledgements: int = 0
    """The number of acknowledgements received, for reports of any kind."""
    ended: dict[str, float] = {}
    """When each node's last upgrade ended, by `time.monotonic()`."""
    acknowledged: dict[str, float] = {}
    """When each node's final report was first acknowledged."""

    connections: dict[str, list[str]] = {}
    """By node, the server of each of its sessions."""

    def ran(self) -> dict[str, int]:
        """Return the number of upgrades that each node began."""
        return {node: sum(one[0] == node for one in self.runs) for node in {one[0] for one in self.runs}}

    def starts(self) -> list[ReceivedCommand]:
        return [one for one in self.orders if one.order == "StartTask"]


def issue(directory: Path, nodes: Sequence[str], ca: Pair) -> None:
    """Write an identity for each node. They share one key, since the hub identifies nodes by their certificates."""
    directory.mkdir(parents=True, exist_ok=True)
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "many")])
    csr = x509.CertificateSigningRequestBuilder().subject_name(name).sign(key, hashes.SHA256())
    request, now = csr.public_bytes(Encoding.DER), time.time()
    private = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    (directory / "ca.pem").write_bytes(pki.to_pem(ca.certificate))
    for node in nodes:
        certificate = pki.sign_node(ca, request, node, now, 86400.0)
        (directory / f"{node}.pem").write_bytes(pki.to_pem(certificate) + private)


def _trusting(ca_file: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(ca_file)
    return context


class Edges:
    """All fake nodes of one process, running on one event loop."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.records = Records()
        self.online: set[str] = set()
        self.changed = asyncio.Event()
        self._latest_reports: dict[tuple[str, str, int], TaskReport] = {}
        self._unseen: dict[str, set[tuple[str, str, int]]] = {}
        """The unacknowledged reports, grouped by node so that thousands of nodes do not scan each other's."""
        self._ran: set[tuple[str, str, int]] = set()
        self._links: dict[str, Uplink] = {}
        self._environment = Environment()
        self._dialling = asyncio.Semaphore(_DIALS)
        self._contexts: list[ssl.SSLContext] = []
        self._working: set[asyncio.Task[None]] = set()
        self.kubelets: aiohttp.ClientSession | None = None

    async def run(self) -> None:
        """Run all nodes until cancelled."""
        async with contextlib.AsyncExitStack() as stack:
            if self.settings.api_server:
                url, ca_file, token_file = self.settings.api_server
                headers = {"Authorization": f"Bearer {Path(token_file).read_text()}"}
                connector = aiohttp.TCPConnector(ssl=ssl.create_default_context(cafile=ca_file), limit=_DIALS)
                session = aiohttp.ClientSession(url, headers=headers, connector=connector)
                self.kubelets = await stack.enter_async_context(session)
            await self._connect_all(self.settings.nodes)

    async def _connect_all(self, nodes: Sequence[str]) -> None:
        async with asyncio.TaskGroup() as group:
            for node in nodes:
                group.create_task(self._live(node))

    async def all_online(self) -> None:
        """Wait until every node has a session."""
        while len(self.online) < len(self.settings.nodes):
            self.changed.clear()
            await self.changed.wait()

    async def _dial(self, node: str, server: str) -> Uplink:
        """Connect with a shared TLS context, to save memory. A connection keeps the certificate that it began with."""
        directory = Path(self.settings.identities)
        async with self._dialling:
            context = self._contexts.pop() if self._contexts else _trusting(directory / "ca.pem")
            try:
                context.load_cert_chain(directory / f"{node}.pem")
                link = await dial(Dial(server, node, "p", 10.0), context)
            finally:
                self._contexts.append(context)
        assert isinstance(link, Uplink)
        return link

    async def _live(self, node: str) -> None:
        first = hash(node) % len(self.settings.servers)
        servers = (*self.settings.servers[first:], *self.settings.servers[:first])
        while True:
            for server in dial_order(servers, random.random):
                try:
                    await self._talk(node, server, await self._dial(node, server))
                except UnavailableError:
                    await asyncio.sleep(_AGAIN)

    async def _talk(self, node: str, server: str, link: Uplink) -> None:
        self._links[node] = link
        self.online.add(node)
        self.records.connections.setdefault(node, []).append(server)
        self.changed.set()
        speaking = asyncio.create_task(self._speak(node, link))
        try:
            async for frame in link.frames():
                self._hear(node, server, wire.from_cloud(frame).body)
        finally:
            speaking.cancel()
            self.online.discard(node)
            link.cut()

    async def _speak(self, node: str, link: Uplink) -> None:
        """Send the inventory, and then periodically a keepalive and all unacknowledged reports."""
        with contextlib.suppress(UnavailableError):
            await self._send_inventory(node)
            for turn in itertools.count():
                if turn % self.settings.keepalive_every == 0:
                    await link.send(wire.keepalive(self._environment.new_id(), self._environment.now()))
                for key in list(self._unseen.get(node, ())):
                    await self._send_report(node, self._latest_reports[key])
                await asyncio.sleep(self.settings.repeat)
                if self.settings.dead_after and not await self._answers(link):
                    link.cut()
                    return

    async def _send_inventory(self, node: str) -> None:
        """Report the agent's version, and no target."""
        inventory = Inventory(agent_version=AGENT)
        await self._links[node].send(
            wire.inventory_frame(inventory, self._environment.new_id(), self._environment.now())
        )

    async def _answers(self, link: Uplink) -> bool:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self.settings.dead_after):
                return await link.alive()
        return False

    async def _send_report(self, node: str, report: TaskReport) -> None:
        self.records.reports += 1
        with contextlib.suppress(UnavailableError):
            await self._links[node].send(
                wire.to_cloud(report, node, self._environment.new_id(), self._environment.now())
            )

    def _hear(self, node: str, server: str, body: object) -> None:
        if not isinstance(body, StartTask | CancelTask | ReportAck):
            return
        key = (node, body.uid, body.attempt)
        seen = ReceivedCommand(time.monotonic(), node, type(body).__name__, body.uid, body.attempt, server)
        if isinstance(body, ReportAck):
            self.records.acknowledgements += 1
            if key in self._latest_reports and body.revision >= self._latest_reports[key].revision:
                self._unseen.get(node, set()).discard(key)
                self.records.acknowledged.setdefault(node, seen.at)
            return
        if isinstance(body, StartTask):
            seen = msgspec.structs.replace(seen, digests=body.spec.digests)
        self.records.orders.append(seen)
        if isinstance(body, StartTask):
            self._start(key, body)

    def _start(self, key: tuple[str, str, int], order: StartTask) -> None:
        """Run an attempt once. Respond to a repeated start with the final report, if there is one."""
        if key in self._latest_reports:
            self._unseen.setdefault(key[0], set()).add(key)
            self._later(self._send_report(key[0], self._latest_reports[key]))
        elif key not in self._ran:
            self._ran.add(key)
            self.records.runs.append(key)
            self._later(self._work(key, order))

    def _later(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(work)
        self._working.add(task)
        task.add_done_callback(self._working.discard)

    async def _work(self, key: tuple[str, str, int], order: StartTask) -> None:
        node, uid, attempt = key
        about: dict[str, Any] = {"job": order.job, "uid": uid, "attempt": attempt}
        steps = self.settings.steps
        await (self._take_steps(node, about, order.spec.version) if steps else asyncio.sleep(self.settings.work))
        self.records.ended[node] = time.monotonic()
        if node in self.settings.silent:
            return
        make: Callable[..., TaskReport] = rolled_back if node in self.settings.failing else success
        if make is success:
            about["to_version"] = order.spec.version
        if node in self.settings.words:
            code, reason, version = self.settings.words[node]
            about |= {"code": code, "reason": reason, "to_version": version}
        self._latest_reports[key] = make(4, **about)
        self._unseen.setdefault(node, set()).add(key)
        await self._send_report(node, self._latest_reports[key])

    async def _take_steps(self, node: str, about: dict[str, Any], version: str) -> None:
        flow, begun = success().results, time.monotonic()
        for done, step in enumerate(flow):
            versions = {"from_version": OLD, "to_version": OLD} if done else {}
            await self._send_report(
                node, a_report(done + 1, action=step.action, results=flow[:done], **versions, **about)
            )
            if self.kubelets and step is flow[-1]:  # A kubelet writes its status while its host still watches it.
                await show_version(self.kubelets, node, version)
            await asyncio.sleep(begun + (done + 1) * self.settings.work / len(flow) - time.monotonic())

    def saw(self) -> Records:
        """Return the records so far."""
        self.records.unseen = sum(map(len, self._unseen.values()))
        return self.records


async def show_version(session: aiohttp.ClientSession, node: str, version: str) -> None:
    """Write the version to the Node's status."""
    patch = [{"op": "add", "path": "/status/nodeInfo/kubeletVersion", "value": f"v1.30.7-kubeedge-{version}"}]
    headers = {"Content-Type": "application/json-patch+json"}
    async with session.patch(f"/api/v1/nodes/{node}/status", json=patch, headers=headers) as answer:
        assert answer.status == 200, await answer.read()
        await answer.read()


def edge_node(name: str) -> dict[str, Any]:
    """Build a Node object as its kubelet would register it."""
    empty = ("machineID", "systemUUID", "bootID", "kernelVersion", "osImage", "containerRuntimeVersion")
    info = dict.fromkeys((*empty, "kubeProxyVersion"), "")
    info |= {"kubeletVersion": f"v1.30.7-kubeedge-{OLD}", "architecture": "amd64", "operatingSystem": "linux"}
    moment = "2026-01-01T00:00:00Z"
    ready = {"type": "Ready", "status": "True", "reason": "KubeletReady", "message": ""}
    ready |= {"lastHeartbeatTime": moment, "lastTransitionTime": moment}
    return {
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": {EDGE_LABEL: ""}},
        "status": {"conditions": [ready], "nodeInfo": info},
    }  # fmt: skip


def names(count: int) -> tuple[str, ...]:
    """Return this many node names."""
    return tuple(f"edge-{number:04}" for number in range(count))


async def serve(path: Path, make: Callable[[Settings], Edges] = Edges) -> None:
    """Run the nodes of a `Settings` file until stdin closes."""
    settings = msgspec.json.decode(path.read_bytes(), type=Settings)
    edges = make(settings)
    running = asyncio.create_task(edges.run())
    running.add_done_callback(lambda task: task.cancelled() or task.result())  # The loop logs an error at once.
    await edges.all_online()
    sys.stdout.write("ready\n")
    sys.stdout.flush()
    await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)
    over = time.monotonic() + settings.linger
    while edges.saw().unseen and time.monotonic() < over:  # noqa: ASYNC110 - runs only once, at exit
        await asyncio.sleep(_AGAIN)
    running.cancel()
    Path(settings.records).write_bytes(msgspec.json.encode(edges.saw()))


if __name__ == "__main__":
    import uvloop

    uvloop.run(serve(Path(sys.argv[1])))
