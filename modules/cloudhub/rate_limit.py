"""The rate of an address's handshakes that show no node: those that fail, and those without a certificate.

Beyond it each keeps its place (`line.py`) until it is paid for, so the next of that address wait. Good certificates
are not charged, nor is who gave up in the queue: or a long queue would make itself ever slower.
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable

from modules.cloudhub.handshake import Failed
from modules.cloudhub.node_registry import Pace

_MOST_ADDRESSES = 4096
_ESTABLISHED = b"\x01"
"""`tcpi_state`, with which Linux's `struct tcp_info` begins."""


class HandshakeLimiter:
    """Around one port's `receive`, which says whether a certificate of ours was shown."""

    def __init__(self, receive: Callable[[socket.socket, str], Awaitable[bool]], pace: Pace, failed: Failed) -> None:
        self._receive, self._pace, self._failed = receive, pace, failed
        self._paid_at: dict[str, float] = {}
        """When an address owes nothing any more, on the loop's clock; the one that was charged last stands last."""

    async def receive(self, one: socket.socket, address: str) -> None:
        """Until its place may be taken again."""
        if one.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) != _ESTABLISHED:
            one.close()
            self._failed(address, "it hung up before its turn")
        elif not await self._receive(one, address) and self._pace.rate > 0:
            await asyncio.sleep(self._charge(address, asyncio.get_running_loop().time()))

    def _charge(self, address: str, now: float) -> float:
        """Seconds to wait."""
        paid_at = self._paid_at[address] = max(now, self._paid_at.pop(address, now)) + 1 / self._pace.rate
        if len(self._paid_at) > _MOST_ADDRESSES:
            del self._paid_at[next(iter(self._paid_at))]
        return max(0.0, paid_at - now - self._pace.burst / self._pace.rate)
