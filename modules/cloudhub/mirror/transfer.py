"""Sends blobs in small pieces, one piece at a time for all nodes together, within the hub's bandwidth limit.

The event loop also serves the websockets. Because transfers take turns, it encrypts at most one piece between two
checks of the other sockets, however many nodes download.
"""

import asyncio
import contextlib
import os
from collections.abc import Callable
from io import FileIO

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from beehive.errors import BeehiveError
from modules.clients.net.allowance import Allowance
from modules.cloudhub.metrics import MirrorUsage
from modules.cloudhub.mirror.blob import Blob

_MIN_PIECE = 256
_MAX_PIECE = 64 * 1024
_MAX_CREDIT = 0.1
"""The seconds of unused allowance that may be caught up on, since timers fire late."""


class Pacer:
    """Gives the transfers their turns, in the order in which they ask. A `rate` of 0 means no limit."""

    def __init__(self, rate: int, usage: MirrorUsage) -> None:
        self._total = rate
        self._rate = rate
        self._usage = usage
        self._turn = asyncio.Lock()
        self._waiting = 0
        self._allowance = Allowance(rate, _MAX_CREDIT)

    def share(self, hubs: int) -> None:
        """Use an equal share of the limit, because it applies to this many hubs together."""
        if self._total:
            self._rate = max(1, self._total // max(1, hubs))
            self._allowance.rate = self._rate

    async def read(self, file: int, offset: int, wanted: int) -> bytes:
        """Wait for a turn, and read at most `wanted` bytes to send. Raises OSError."""
        self._waiting += 1
        try:
            async with self._turn:
                size = min(wanted, self._piece())
                await self._pace(size)
                data = await asyncio.to_thread(os.pread, file, size, offset)
        finally:
            self._waiting -= 1
        self._usage.sent += len(data)
        return data

    def _piece(self) -> int:
        """Return how many bytes a transfer may send at a time.

        The size lets every waiting transfer send once a second, so that no node's read times out.
        """
        return max(_MIN_PIECE, min(_MAX_PIECE, self._rate // self._waiting)) if self._rate else _MAX_PIECE

    async def _pace(self, size: int) -> None:
        if self._rate:
            now = asyncio.get_running_loop().time()
            await asyncio.sleep(self._allowance.reserve(size, now) - now)


class BlobResponse(Response):
    """A response with a part of a blob. It ends early if the blob fails or `may_continue` returns False.

    The node then asks for the rest, and the response to that request gives the reason.
    """

    def __init__(self, blob: Blob, part: range | None, pacer: Pacer, may_continue: Callable[[], bool]) -> None:
        self._blob = blob
        self._pacer = pacer
        self._may_continue = may_continue
        self._part = range(blob.size) if part is None else part
        headers = {"Content-Length": str(len(self._part)), "Docker-Content-Digest": blob.digest}
        if part is not None:
            headers["Content-Range"] = f"bytes {part.start}-{part.stop - 1}/{blob.size}"
        status = 200 if part is None else 206
        super().__init__(None, status, {**headers, "Accept-Ranges": "bytes"}, "application/octet-stream")

    async def __call__(self, scope: Scope, _: Receive, send: Send) -> None:
        self._blob.readers += 1
        try:
            await send({"type": "http.response.start", "status": self.status_code, "headers": self.raw_headers})
            with contextlib.suppress(BeehiveError, OSError):
                is_complete = True if scope["method"] == "HEAD" else await self._send_body(send)
                if is_complete:  # Without this last message, the server closes the connection.
                    await send({"type": "http.response.body", "body": b""})
        finally:
            self._blob.readers -= 1

    async def _send_body(self, send: Send) -> bool:
        """Send the requested bytes as they become available. Return False if the transfer ended early."""
        blob = self._blob
        offset = self._part.start
        end = self._part.stop
        with await asyncio.to_thread(FileIO, blob.path) as file:
            while offset < end:
                await send({"type": "http.response.body", "body": b"", "more_body": True})  # Waits for a slow node.
                await blob.wait_for(offset)
                if not self._may_continue():
                    return False
                data = await self._pacer.read(file.fileno(), offset, min(end, blob.available) - offset)
                if not data:
                    return False
                await send({"type": "http.response.body", "body": data, "more_body": True})
                offset += len(data)
        return True
