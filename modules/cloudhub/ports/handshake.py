"""Turn an accepted socket into a node's connection: the TLS handshake, then the websocket upgrade (picows)."""

import asyncio
import contextlib
import logging
import math
import socket
import ssl
import time
import weakref
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from picows import WSAutoPingStrategy, WSUpgradeRequest, WSUpgradeResponse, WSUpgradeResponseWithListener
from picows.picows import WSProtocol  # type: ignore[attr-defined]  # the protocol behind ws_create_server

from beehive.api.nodes.identities import EndedError
from beehive.errors import RejectedError
from beehive.messages import wire
from beehive.messages.tasks import FEATURES, MIRROR_FEATURE
from beehive.messages.wire.protocol import AGE_HEADER, HEARTBEAT_HEADER, MAX_HEARTBEAT
from modules.cloudhub.credentials import identity
from modules.cloudhub.credentials.cert_store import CertStore
from modules.cloudhub.node_registry import NodeRegistry
from modules.cloudhub.ports.connection import NodeConnection
from modules.cloudhub.ports.tls import Contexts

Failed = Callable[[str, str], None]
"""A callback that takes the address and the reason of a failed TLS handshake."""

_QUIET = logging.Logger("picows.hub", level=logging.CRITICAL)
_READ_BUFFER = 2048
_SEND_BUFFER = 65536
"""The kernel's send buffer size. By default it could grow to 4 MB for a node that reads nothing."""
SHUTDOWN_TIMEOUT = 1.0
"""Seconds that a closing connection waits for the peer's TLS shutdown. The default is 30."""


_NO_PROTOCOL = asyncio.BufferedProtocol()
"""A placeholder protocol for connections that have ended."""

Upgrade = Callable[[WSUpgradeRequest, Mapping[str, Any]], WSUpgradeResponseWithListener]
"""A callback that responds to an upgrade request, given the client's certificate."""


class _Websocket(WSProtocol):  # type: ignore[misc]
    """picows' protocol, extended to make the client certificate available before the upgrade is answered."""

    __slots__ = ("__weakref__",)

    def __init__(self, upgrade: Upgrade, timeout: float) -> None:
        weak_self = weakref.proxy(self)

        def answer(request: WSUpgradeRequest) -> WSUpgradeResponseWithListener:  # picows drops this after calling it
            return upgrade(request, weak_self.transport.underlying_transport.get_extra_info("peercert") or {})

        super().__init__(
            host_port=None,
            ws_path=None,
            is_client_side=False,
            ws_listener_factory=answer,
            logger=_QUIET,
            disconnect_on_exception=True,
            websocket_handshake_timeout=timeout,
            enable_auto_ping=False,
            auto_ping_idle_timeout=0.0,
            auto_ping_reply_timeout=0.0,
            auto_ping_strategy=WSAutoPingStrategy.PING_WHEN_IDLE,
            enable_auto_pong=False,
            max_frame_size=wire.MAX_BYTES,
            extra_headers=None,
            read_buffer_init_size=_READ_BUFFER,
        )

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        with contextlib.suppress(AttributeError):  # asyncio drops the TLS layer after a second close
            self.transport.underlying_transport.set_protocol(_NO_PROTOCOL)  # breaks a reference cycle of about 50 KB


class HandshakeHandler:
    """The handshake handler of the websocket port, created each time the hub opens.

    `timeout` limits the handshake. A node that reads nothing for `unread` seconds is disconnected. TCP_USER_TIMEOUT
    enforces that when the unsent data is small enough to fit entirely into the kernel's buffer.
    """

    def __init__(
        self,
        fleet: NodeRegistry,
        cert_store: CertStore,
        timeout: float,
        unread: float,
        *,
        has_mirror: bool = False,
        max_nodes: int = 0,
    ) -> None:
        self._max_nodes = max_nodes
        self._opened_at = time.monotonic()
        self._features = (*FEATURES, MIRROR_FEATURE) if has_mirror else FEATURES
        self._registry = fleet
        self._cert_store = cert_store
        self._timeout = timeout
        self._unread = unread
        self._contexts = cert_store.websocket
        self._failed = fleet.handshake_failed

    async def receive(self, accepted: socket.socket, address: str) -> bool:
        """Perform the TLS handshake and return whether it succeeded. The upgrade follows with its own `timeout`."""
        accepted.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SEND_BUFFER)
        accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(self._unread * 1000))
        return (
            await received(self._protocol, accepted, address, self._contexts, self._timeout, self._failed) is not None
        )

    def _protocol(self) -> asyncio.BaseProtocol:
        return _Websocket(partial(self._upgrade, self._contexts.retirements), self._timeout)

    def _upgrade(
        self, retirements: int, request: WSUpgradeRequest, certificate: Mapping[str, Any]
    ) -> WSUpgradeResponseWithListener:
        """Validate an upgrade request on any path. As in KubeEdge, a connection needs the ConnectionUse header.

        `retirements` is how often a CA had lost its trust when the TLS handshake began. If that has happened again
        since, the certificate may have been verified against a CA that is no longer trusted.
        """
        if request.headers.get("ConnectionUse", "") not in ("msg", "str"):
            self._registry.counters["refused_upgrade"] += 1
            return _refusal(400, "the header ConnectionUse: msg is missing")
        if retirements != self._contexts.retirements:
            return _refusal(503, "a certificate authority is no longer trusted; connect again")
        return self._admit(NodeConnection(self._registry, request), certificate)

    def _admit(self, peer: NodeConnection, certificate: Mapping[str, Any]) -> WSUpgradeResponseWithListener:
        """Accept the upgrade, unless the certificate is refused, the node is over its rate limit or the hub is full."""
        try:
            holder = self._cert_store.holder(certificate)
            identity.check_claim(holder.node, peer.claims)
        except RejectedError as error:
            text = f"a connection as {peer.claims[:60]!r} was refused: {error}"
            self._registry.refused(identity.counter_of(error), identity.subject_of(certificate), text)
            if not isinstance(error, EndedError):  # The refusal of a replaced box says nothing about its successor.
                with contextlib.suppress(RejectedError):  # TLS has verified the name, if the certificate has one.
                    self._registry.rejected.add(identity.node_of(certificate))
            return _refusal(403, error.reason)
        if self._registry.allowance_of(holder.node) < 1.0:  # frames sent with the request bypass the throttle
            self._registry.counters["throttled"] += 1
            return _refusal(429, "this node has exceeded cloudhub.messagesPerSecond; connect again later")
        is_full = 0 < self._max_nodes <= len(self._registry.sessions)
        if is_full and self._registry.peer(holder.node) is None:  # A node may always replace its own session.
            self._registry.refused_as_full(holder.node)
            return _refusal(503, "this hub has as many nodes as it can hold; connect to another")
        peer.identity = holder.identity
        peer.begins = holder.begins
        peer.ends = holder.ends
        response_headers = {
            wire.PROTOCOL_HEADER: wire.PROTOCOL,
            wire.FEATURES_HEADER: ",".join(self._features),
            wire.CA_HEADER: self._cert_store.generation(),
            AGE_HEADER: str(math.ceil(time.monotonic() - self._opened_at)),
            HEARTBEAT_HEADER: str(MAX_HEARTBEAT),
        }
        return WSUpgradeResponseWithListener(WSUpgradeResponse.create_101_response(response_headers), peer)


def _refusal(status: int, why: str) -> WSUpgradeResponseWithListener:
    return WSUpgradeResponseWithListener(WSUpgradeResponse.create_error_response(status, f"{why}\n".encode()), None)


async def received(
    protocol: Callable[[], asyncio.BaseProtocol],
    accepted: socket.socket,
    address: str,
    contexts: Contexts,
    timeout: float,
    failed: Failed,
) -> asyncio.BaseProtocol | None:
    """Perform TLS on an accepted socket. Return the connected protocol, or None if the handshake fails."""
    loop = asyncio.get_running_loop()
    try:
        _, connected = await loop.connect_accepted_socket(
            protocol,
            accepted,
            ssl=contexts.current,
            ssl_handshake_timeout=timeout,
            ssl_shutdown_timeout=SHUTDOWN_TIMEOUT,
        )
    except ssl.SSLError as error:
        failed(address, getattr(error, "verify_message", "") or error.reason or str(error))
    except (OSError, TimeoutError) as error:
        failed(address, error.strerror or str(error) or type(error).__name__)
    else:
        return connected
    return None
