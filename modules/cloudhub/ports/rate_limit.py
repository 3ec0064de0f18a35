"""Limit each address's rate of anonymous handshakes, which are those that fail or present no certificate.

A handshake over the limit keeps its slot in the fair queue until the rate allows it, so later connections from that
address wait. Valid certificates are not charged. Neither are clients that hung up while queued, or a long queue would
keep slowing itself down.

A whole fleet can share one address and must be able to reconnect at once, so peers with a certificate, even a revoked
one, are limited only in number. By default, one address can join 25 hosts a second after the first 500.
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable

from modules.cloudhub.node_registry import RateLimit
from modules.cloudhub.ports.handshake import Failed

_MAX_ADDRESSES = 4096
_ESTABLISHED = b"\x01"
"""The ESTABLISHED value of `tcpi_state`, the first byte of Linux's `struct tcp_info`."""


class HandshakeLimiter:
    """A rate-limiting wrapper for a port's `receive`, which returns whether a trusted certificate was presented."""

    def __init__(
        self, receive: Callable[[socket.socket, str], Awaitable[bool]], limit: RateLimit, failed: Failed
    ) -> None:
        self._receive = receive
        self._limit = limit
        self._failed = failed
        self._paid_at: dict[str, float] = {}
        """When each address's debt is paid off, on the event loop's clock. The most recently charged address is
        last.
        """

    async def receive(self, accepted: socket.socket, address: str) -> None:
        """Handle a connection, and return only when its slot may be reused."""
        if accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) != _ESTABLISHED:
            why = "the peer gave up while it was queued" if _has_sent(accepted) else "the peer disconnected"
            self._failed(address, why)
            accepted.close()
            return
        has_certificate = await self._receive(accepted, address)
        if not has_certificate and self._limit.rate > 0:
            await asyncio.sleep(self._charge(address, asyncio.get_running_loop().time()))

    def _charge(self, address: str, now: float) -> float:
        """Charge the address for one handshake, and return the seconds that it must wait.

        Each handshake adds `1 / rate` seconds to the address's debt. It waits for the part that exceeds one burst.
        """
        previous = self._paid_at.pop(address, now)  # Inserting it again makes it the most recent.
        paid_at = max(now, previous) + 1 / self._limit.rate
        self._paid_at[address] = paid_at
        if len(self._paid_at) > _MAX_ADDRESSES:
            del self._paid_at[next(iter(self._paid_at))]
        return max(0.0, paid_at - now - self._limit.burst / self._limit.rate)


def _has_sent(connection: socket.socket) -> bool:
    """Return whether the peer sent any data before it closed the connection."""
    try:
        return bool(connection.recv(1, socket.MSG_DONTWAIT))
    except OSError:
        return False
