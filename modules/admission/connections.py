"""Additions to uvicorn: a connection lifetime, no signal handling, and a clear error if the port is in use."""

import contextlib
import socket
from collections.abc import Iterator
from typing import Any

import uvicorn
from uvicorn.protocols.http.h11_impl import H11Protocol

from beehive.errors import RuntimeFailedError

_CONNECTION_LIFETIME = 60.0


class Protocol(H11Protocol):
    """A connection that closes after a minute, unless a review is being processed, so slow clients cannot keep it."""

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        self.loop.call_later(_CONNECTION_LIFETIME, self._end)

    def _end(self) -> None:
        cycle: Any = self.cycle  # None before the first request, despite uvicorn's annotation
        if cycle is not None and not cycle.response_complete and not cycle.more_body:
            self.loop.call_later(1.0, self._end)
        else:
            self.transport.close()


class Server(uvicorn.Server):
    """A uvicorn server that leaves signal handling to the process."""

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield


def bound(address: str, port: int) -> socket.socket:
    """Bind the port without listening, so that connections are refused at once until there is a certificate.

    Raise RuntimeFailedError if the port cannot be bound.
    """
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    # IPPROTO_TCP is explicit because asyncio sets TCP_NODELAY only on sockets that have it.
    made = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        made.bind((address, port))
    except OSError as error:
        made.close()
        text = error.strerror or error
        raise RuntimeFailedError(f"Port {port} on {address} cannot be used: {text}. Set admission.port.") from None
    return made
