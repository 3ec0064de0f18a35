"""Patches and creations, of which a job makes four for each node, straight on a connection of aiohttp's pool.

Pool, TLS and the parser of answers are the library's. Left out is what its session builds anew for each request (URL,
headers, payload, a task to send it), which was a sixth of a job's CPU (DECISIONS.md). The session repeats neither verb,
so both ways behave alike: `tests/modules/informer/test_direct.py` holds them to that.
"""

import asyncio
from collections.abc import Mapping
from typing import NamedTuple

import aiohttp
import yarl
from aiohttp.client_proto import ResponseHandler
from aiohttp.http import HttpProcessingError

from modules.informer.deadline import Check

METHODS = ("PATCH", "POST")
CONNECTING = aiohttp.ClientTimeout(total=None, sock_connect=10.0)
_PRINTABLE = bytes((*range(0x20, 0x7F), *range(0x80, 0x100)))


class Response(NamedTuple):
    """A whole answer."""

    status: int
    headers: Mapping[str, str]
    body: bytes


class Direct:
    """The server at `url`, reached without a proxy; `tls_name` is the name that its certificate must have."""

    def __init__(self, pool: aiohttp.BaseConnector, url: yarl.URL, tls_name: str | None) -> None:
        self._pool = pool
        self._where = aiohttp.ClientRequest("GET", url, loop=asyncio.get_running_loop(), server_hostname=tls_name)
        self._prefix, self._host = url.raw_path.rstrip("/"), self._where.headers["Host"]

    async def request(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes, check: Check
    ) -> Response:
        """`target` is path and query, encoded; `check` is the last thing before it is sent.

        Raises what `check` or a session raises.
        """
        message = self._head(method, target, headers, len(body)) + body
        connection = await self._pool.connect(self._where, [], CONNECTING)
        try:
            check()
            response = await _exchange(connection.protocol, message)
            connection.release()
            return response
        finally:
            connection.close()  # unless it was released: what is still on its way must reach no other call

    def _head(self, method: str, target: str, headers: Mapping[str, str], length: int) -> bytes:
        lines = [f"{method} {self._prefix}{target} HTTP/1.1", f"Host: {self._host}", f"Content-Length: {length}"]
        lines += map(": ".join, headers.items())
        head = "\r\n".join((*lines, "", "")).encode()
        if len(head.translate(None, _PRINTABLE)) != 2 * len(lines) + 2:  # nothing but the ends of lines is left
            raise ValueError("the address or the token holds a control character")
        return head


async def _exchange(protocol: ResponseHandler | None, message: bytes) -> Response:
    if protocol is None or protocol.transport is None or protocol.transport.is_closing():
        raise aiohttp.ServerDisconnectedError
    protocol.set_response_params(read_until_eof=True)
    protocol.transport.write(message)
    try:
        head, content = await protocol.read()
        while head.code < 200:
            head, content = await protocol.read()
        return Response(head.code, head.headers, await content.read())
    except HttpProcessingError as error:
        raise aiohttp.ClientError(f"its answer is no HTTP: {error.message}") from None
