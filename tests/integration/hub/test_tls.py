"""Resumed TLS sessions and kept-alive connections do not outlast the validity of their certificate."""

import asyncio
import contextlib
import http.client
import socket
import ssl
from pathlib import Path

import pytest

from beehive.config import Duration
from beehive.environment import Environment
from modules.cloudhub.credentials import pki
from tests.support.hub.certificates import csr
from tests.support.hub.channel import anyio_backend, closed, trusting_any_hub
from tests.support.hub.loopback import Hub, hub, raw
from tests.support.hub.peers import UPGRADE, change_ca

__all__ = ["anyio_backend"]


def shaken(port: int, context: ssl.SSLContext, session: ssl.SSLSession | None = None) -> ssl.SSLSocket:
    plain = socket.create_connection(("127.0.0.1", port), timeout=5)
    return context.wrap_socket(plain, session=session)


REQUESTS = {
    "renewal": ("GET", "/edge.crt", csr(), {"NodeName": "edge-a"}),
    "report": ("POST", "/nodeupgrade", b"{", {}),
    "upgrade": ("GET", "/", None, UPGRADE),
}


def status(link: ssl.SSLSocket, what: str) -> int:
    """Return the status of the response, or 0 if there is none."""
    asking = http.client.HTTPConnection("cloud")
    asking.sock = link
    with link, contextlib.suppress(OSError):
        asking.request(*REQUESTS[what])
        with asking.getresponse() as answer:
            return answer.status
    return 0


class Holder:
    """A client that completes a handshake while its certificate is valid, and sends requests later."""

    def __init__(self, cloud: Hub, directory: Path, what: str) -> None:
        self.what = what
        self.port = cloud.module.websocket_port if what == "upgrade" else cloud.module.https_port
        self.context = trusting_any_hub(directory)
        self.context.maximum_version = ssl.TLSVersion.TLSv1_2
        self.at_first = status(shaken(self.port, self.context), what)
        self.kept = shaken(self.port, self.context)

    def later(self) -> tuple[int, int]:
        """Return the response status in a resumed session and on the kept-alive connection."""
        resumed = 0
        with contextlib.suppress(OSError):
            resumed = status(shaken(self.port, self.context, self.kept.session), self.what)
        return resumed, status(self.kept, self.what)


@pytest.mark.parametrize("end", ["expired", "retired"])
async def test_earlier_handshake_is_rejected_once_certificate_is_invalid(tmp_path: Path, end: str) -> None:
    async with hub(tmp_path, certificate_lifetime=Duration(4 if end == "expired" else 3600)) as cloud:
        await cloud.lead()
        directory = await cloud.join("edge-a", tmp_path / "a")
        holders = [await asyncio.to_thread(Holder, cloud, directory, what) for what in REQUESTS]
        assert [one.at_first for one in holders] == [200, 400, 101]
        standing = await raw(cloud.server, directory)
        if end == "retired":
            await change_ca(cloud, lambda one: pki.retire(pki.rotate(one, Environment().now())))
        await closed(standing)
        found = [await asyncio.to_thread(one.later) for one in holders]
        assert found == ([(401, 401), (403, 403), (403, 403)] if end == "expired" else [(0, 0), (0, 0), (0, 503)])
        assert (cloud.counted("certificates"), cloud.counted("sessions")) == (2, 2)
        assert cloud.counted("refused_expired") == (4 if end == "expired" else 0)
