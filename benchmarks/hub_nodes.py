"""The simulated nodes of `make bench NAME=hub`. Each has a certificate, a report and a websocket that replies."""

import asyncio
import ssl
import time
from pathlib import Path

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from picows import WSFrame, WSListener, WSMsgType, WSTransport, ws_connect

from beehive.api.objects.nodeupgradejob import ActionResult
from beehive.messages import wire
from beehive.messages.tasks import TaskReport
from benchmarks.hub_servers import Keys
from benchmarks.hub_task import TASK
from modules.clients.certificates import Pair
from modules.cloudhub.credentials import pki


class Fleet:
    """The names, TLS contexts and encoded reports of all nodes."""

    def __init__(self, count: int, directory: Path) -> None:
        now = time.time()
        ca = pki.make_ca(now)
        keys = Keys(ca, pki.make_server(ca, ("127.0.0.1", "localhost"), now))
        (directory / "keys").write_bytes(msgspec.msgpack.encode(keys))
        self.names = [f"edge-{number}" for number in range(count)]
        self.contexts = self._contexts(ca, directory, now)
        self.reports = [self._report(name) for name in self.names]

    def _contexts(self, ca: Pair, directory: Path, now: float) -> list[ssl.SSLContext]:
        key = ec.generate_private_key(ec.SECP256R1())
        private = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
        csr = x509.CertificateSigningRequestBuilder(x509.Name([])).sign(key, hashes.SHA256())
        der, pem, found = csr.public_bytes(Encoding.DER), pki.to_pem(ca.certificate).decode(), []
        for name in self.names:
            path = directory / "node.pem"
            path.write_bytes(pki.to_pem(pki.sign_node(ca, der, name, now, 86400.0)) + private)
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(cadata=pem)
            context.load_cert_chain(path)
            found.append(context)
        return found

    @staticmethod
    def _report(name: str) -> bytes:
        done = ActionResult(action="Check", status="True", time="2026-01-01T00:00:05Z")
        report = TaskReport(job="job-1", uid=TASK.uid, attempt=0, revision=2, action="Check", results=(done,))
        return wire.to_cloud(report, name, "11111111-1111-4111-8111-111111111112", time.time())


class Node(WSListener):
    """A websocket listener that replies to every message with its report."""

    def __init__(self, report: bytes) -> None:
        super().__init__()
        self._report = report

    def on_ws_frame(self, transport: WSTransport, frame: WSFrame) -> None:
        if frame.msg_type == WSMsgType.TEXT:
            transport.send(WSMsgType.TEXT, self._report)


async def connect(fleet: Fleet, port: int) -> list[WSTransport]:
    """Connect all nodes, at most 100 at a time."""
    places = asyncio.Semaphore(100)

    async def one(index: int) -> WSTransport:
        name = fleet.names[index]
        headers = {"node_id": name, "project_id": "p", "ConnectionUse": "msg", wire.PROTOCOL_HEADER: wire.PROTOCOL}
        async with places:
            transport, _ = await ws_connect(
                lambda: Node(fleet.reports[index]), f"wss://127.0.0.1:{port}/p/{name}/events", extra_headers=headers,
                ssl_context=fleet.contexts[index], websocket_handshake_timeout=60, ssl_handshake_timeout=60,
                read_buffer_init_size=2048, use_aiofastnet=False,
            )  # fmt: skip
        return transport

    return await asyncio.gather(*(one(index) for index in range(len(fleet.names))))
