"""From an accepted socket to a connected node: TLS, then the websocket's upgrade (picows)."""

import asyncio
import contextlib
import logging
import socket
import ssl
import weakref
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from picows import WSAutoPingStrategy, WSUpgradeRequest, WSUpgradeResponse, WSUpgradeResponseWithListener
from picows.picows import WSProtocol  # type: ignore[attr-defined] # what ws_create_server makes of each connection

from beehive.errors import RejectedError
from beehive.messages import wire
from modules.cloudhub import identity
from modules.cloudhub.cert_store import CertStore
from modules.cloudhub.connection import NodeConnection
from modules.cloudhub.node_registry import NodeRegistry
from modules.cloudhub.tls import Contexts

Failed = Callable[[str, str], None]
"""Told the address and why TLS did not come about."""

_QUIET = logging.Logger("picows.hub", level=logging.CRITICAL)
_READ_BUFFER = 2048
_SEND_BUFFER = 65536
"""Of the kernel, which by itself would take up to 4 MB for a node that reads nothing."""
GOODBYE = 1.0
"""Seconds that a closing connection waits for the other end's goodbye; by default TLS waits 30."""


_NOBODY = asyncio.BufferedProtocol()
"""Whom a connection that has ended speaks to."""

Upgrade = Callable[[WSUpgradeRequest, Mapping[str, Any]], WSUpgradeResponseWithListener]
"""Answers the request of who has shown this certificate."""


class _Websocket(WSProtocol):  # type: ignore[misc]
    """picows' protocol, which by itself does not show the certificate before it has answered the upgrade."""

    __slots__ = ("__weakref__",)

    def __init__(self, upgrade: Upgrade, timeout: float) -> None:
        this = weakref.proxy(self)

        def answer(request: WSUpgradeRequest) -> WSUpgradeResponseWithListener:  # picows forgets it once it has asked
            return upgrade(request, this.transport.underlying_transport.get_extra_info("peercert") or {})

        super().__init__(
            None, None, False, answer, _QUIET, True, timeout,
            False, 0.0, 0.0, WSAutoPingStrategy.PING_WHEN_IDLE, False,
            wire.MOST_BYTES, None, _READ_BUFFER,
        )  # fmt: skip

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        with contextlib.suppress(AttributeError):  # asyncio's transport has let go of TLS when it was closed twice
            self.transport.underlying_transport.set_protocol(_NOBODY)  # or TLS and picows keep each other, some 50 KB


class Reception:
    """For one opening of the hub.

    `timeout` is for the handshake; a node that reads nothing for `unread` seconds is gone, which the kernel sees too
    when what it was told is too little to lie here.
    """

    def __init__(self, fleet: NodeRegistry, keyring: CertStore, timeout: float, unread: float) -> None:
        self._fleet, self._keyring, self._timeout, self._unread = fleet, keyring, timeout, unread
        self._contexts, self._failed = keyring.websocket, fleet.handshake_failed

    async def receive(self, one: socket.socket, address: str) -> bool:
        """Until TLS is done (True) or has failed: that must not come all at once. The upgrade has its own `timeout`."""
        one.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SEND_BUFFER)
        one.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(self._unread * 1000))
        return await received(self._protocol, one, address, self._contexts, self._timeout, self._failed) is not None

    def _protocol(self) -> asyncio.BaseProtocol:
        return _Websocket(partial(self._upgrade, self._contexts.retirements), self._timeout)

    def _upgrade(
        self, retirements: int, request: WSUpgradeRequest, certificate: Mapping[str, Any]
    ) -> WSUpgradeResponseWithListener:
        """Any path. Without KubeEdge's header for messages nothing would ever be read (spec/kubeedge.md 5.2)."""
        if request.headers.get("ConnectionUse", "") not in ("msg", "str"):
            self._fleet.counters["refused_upgrade"] += 1
            return _refusal(400, "the header ConnectionUse: msg is missing")
        if retirements != self._contexts.retirements:
            return _refusal(503, "a certificate authority is trusted no more; connect again")
        return self._admit(NodeConnection(self._fleet, request), certificate)

    def _admit(self, peer: NodeConnection, certificate: Mapping[str, Any]) -> WSUpgradeResponseWithListener:
        try:
            holder = self._keyring.holder(certificate)
            identity.check_claim(holder.node, peer.claims)
        except RejectedError as refusal:
            text = f"a connection as {peer.claims[:60]!r} was refused: {refusal}"
            self._fleet.refused(identity.counter_of(refusal), identity.subject_of(certificate), text)
            return _refusal(403, refusal.reason)
        if self._fleet.allowance_of(holder.node) < 1.0:  # frames that come with the request would be read in any case
            self._fleet.counters["throttled"] += 1
            return _refusal(429, "this node has said more than cloudhub.messagesPerSecond allows; connect again later")
        peer.begins, peer.ends = holder.begins, holder.ends
        own = {wire.PROTOCOL_HEADER: wire.PROTOCOL, wire.CA_HEADER: self._keyring.generation()}
        return WSUpgradeResponseWithListener(WSUpgradeResponse.create_101_response(own), peer)


def _refusal(status: int, why: str) -> WSUpgradeResponseWithListener:
    return WSUpgradeResponseWithListener(WSUpgradeResponse.create_error_response(status, f"{why}\n".encode()), None)


async def received(
    protocol: Callable[[], asyncio.BaseProtocol],
    one: socket.socket,
    address: str,
    contexts: Contexts,
    timeout: float,
    failed: Failed,
) -> asyncio.BaseProtocol | None:
    """TLS on an accepted socket; None when it does not come about."""
    loop = asyncio.get_running_loop()
    try:
        _, made = await loop.connect_accepted_socket(
            protocol, one, ssl=contexts.current, ssl_handshake_timeout=timeout, ssl_shutdown_timeout=GOODBYE
        )  # fmt: skip
    except ssl.SSLError as error:
        failed(address, getattr(error, "verify_message", "") or error.reason or str(error))
    except (OSError, TimeoutError) as error:
        failed(address, error.strerror or str(error) or type(error).__name__)
    else:
        return made
    return None
