"""A fast path that sends PATCH and POST requests directly on a connection from aiohttp's pool.

A job makes four such requests per node. The pool, TLS and the response parser are still aiohttp's. The fast path skips
what a session builds for each request (URL, headers, payload and a sending task), which took a sixth of a job's CPU
time (DECISIONS.md). A session does not retry either method, so both paths behave the same.
`tests/unit/modules/informer/test_direct.py` verifies that.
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
    """A complete HTTP response."""

    status: int
    headers: Mapping[str, str]
    body: bytes


class Direct:
    """A client for the server at `url`, without a proxy. `tls_name` is the name to verify in its certificate."""

    def __init__(self, pool: aiohttp.BaseConnector, url: yarl.URL, tls_name: str | None) -> None:
        self._pool = pool
        self._where = aiohttp.ClientRequest("GET", url, loop=asyncio.get_running_loop(), server_hostname=tls_name)
        self._prefix, self._host = url.raw_path.rstrip("/"), self._where.headers["Host"]

    async def request(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes, check: Check
    ) -> Response:
        """Send a request to `target`, the encoded path and query. Call `check` immediately before sending.

        Raise the same errors as an aiohttp session, or the error that `check` raises.
        """
        message = self._head(method, target, headers, len(body)) + body
        connection = await self._pool.connect(self._where, [], CONNECTING)
        try:
            check()
            response = await _exchange(connection.protocol, message)
            connection.release()
            return response
        finally:
            connection.close()  # no effect after release; a late response must not reach another call

    def _head(self, method: str, target: str, headers: Mapping[str, str], length: int) -> bytes:
        lines = [f"{method} {self._prefix}{target} HTTP/1.1", f"Host: {self._host}", f"Content-Length: {length}"]
        lines += map(": ".join, headers.items())
        head = "\r\n".join((*lines, "", "")).encode()
        if len(head.translate(None, _PRINTABLE)) != 2 * len(lines) + 2:  # only the line endings may remain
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
