"""Serve the connections of the HTTPS port with uvicorn's protocol. The handlers are in `routes.py`."""

import asyncio
import logging
import socket
from typing import Any

import uvicorn
from starlette.applications import Starlette
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.server import ServerState

from modules.cloudhub.fair_queue import Capacity
from modules.cloudhub.handshake import Failed, received
from modules.cloudhub.routes import MAX_HEADER_BYTES
from modules.cloudhub.tls import Contexts

CAPACITY = Capacity(places=1000, places_each=128)
"""The limits on concurrent connections. A slow client holds one of its own address's slots for at most a minute."""
CONNECTION_LIFETIME = 60.0
"""Seconds after which any connection is aborted. No request needs longer."""
_GRACE = 1.0


class _Protocol(H11Protocol):
    """uvicorn's protocol, extended with the client certificate and a limit on the connection's lifetime."""

    def __init__(self, config: uvicorn.Config, state: ServerState, contexts: Contexts) -> None:
        super().__init__(config=config, server_state=state, app_state={})
        self.ended = asyncio.Event()
        self._contexts, self._retirements = contexts, contexts.retirements

    def connection_made(self, transport: Any) -> None:
        self.app_state = {"certificate": transport.get_extra_info("peercert")}
        self._deadline = self.loop.call_later(CONNECTION_LIFETIME, transport.abort)
        super().connection_made(transport)

    def data_received(self, data: bytes) -> None:
        if self._retirements == self._contexts.retirements:
            super().data_received(data)
        else:
            self.transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._deadline.cancel()
        self.ended.set()
        super().connection_lost(exc)


class HttpsServer:
    """The HTTPS server, which handles connections from its creation until `stop`."""

    def __init__(self, app: Starlette, contexts: Contexts, timeout: float, failed: Failed) -> None:
        self._contexts, self._timeout, self._failed = contexts, timeout, failed
        self._state = ServerState()
        self._open: set[_Protocol] = set()
        self._config = uvicorn.Config(
            app,
            http=_Protocol,
            ws="none",
            lifespan="off",
            log_config=None,
            log_level=logging.CRITICAL,
            access_log=False,
            server_header=False,
            date_header=False,
            proxy_headers=False,
            h11_max_incomplete_event_size=MAX_HEADER_BYTES,
        )
        self._config.load()

    async def receive(self, one: socket.socket, address: str) -> bool:
        """Serve a connection until it ends. Return whether it presented a trusted client certificate."""
        protocol = _Protocol(self._config, self._state, self._contexts)
        if await received(lambda: protocol, one, address, self._contexts, self._timeout, self._failed):
            self._open.add(protocol)
            try:
                await protocol.ended.wait()
            finally:
                if protocol.ended.is_set():
                    self._open.discard(protocol)
        return bool(protocol.app_state.get("certificate"))

    def stop(self) -> None:
        """Give the current requests one second to finish, then abort all connections."""
        for connection in list(self._state.connections):
            connection.shutdown()
        asyncio.get_running_loop().call_later(_GRACE, self._abort)

    def _abort(self) -> None:
        for protocol in self._open:
            protocol.transport.abort()
