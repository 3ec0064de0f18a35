"""A Kubernetes API client that exchanges raw bytes. Every call has a timeout and returns its HTTP status.

The reflectors, the writers, leader election and the operator commands all use this client.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from urllib.parse import urlencode

import aiohttp
import msgspec
import yarl

from beehive.errors import UnavailableError
from modules.informer.connection import Connection, explain, untrusted
from modules.informer.deadline import Check, Grant, Limit
from modules.informer.direct import CONNECTING, METHODS, Direct
from modules.informer.responses import Reply, retry_after

JSON = "application/json"
JSON_PATCH = "application/json-patch+json"
MERGE_PATCH = "application/merge-patch+json"
STRATEGIC_PATCH = "application/strategic-merge-patch+json"

_LONGEST_LINE = 16 * 1024 * 1024
_HEADERS = {"Accept": JSON, "Accept-Encoding": "identity", "User-Agent": "beehive"}
_ERRORS = (aiohttp.ClientError, TimeoutError, OSError, ValueError)
_VERBS = {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}


class Stream:
    """An open watch. If the server rejected the watch, `refused` holds its response."""

    def __init__(self, response: aiohttp.ClientResponse, refused: Reply | None, where: str) -> None:
        self._response = response
        self.refused = refused
        self._where = where

    async def lines(self) -> AsyncIterator[list[bytes]]:
        """Yield the complete lines of each read as one batch. Raise UnavailableError if the connection breaks."""
        parts: list[bytes] = []
        size = 0
        try:
            async for chunk in self._response.content.iter_any():
                head, newline, tail = chunk.rpartition(b"\n")
                size = size + len(chunk) if not newline else len(tail)
                if size > _LONGEST_LINE:
                    raise UnavailableError(f"{self._where}: a line of the watch is longer than 16 MiB")
                if not newline:
                    parts.append(chunk)
                    continue
                yield [line for line in b"".join((*parts, head)).split(b"\n") if line]
                parts = [tail] if tail else []
        except _ERRORS as error:
            raise UnavailableError(f"{self._where}: {explain(error)}") from None


class Client:
    """A client for one API server. Each call returns a Reply, or raises UnavailableError if there is no response."""

    def __init__(self, connection: Connection, timeout: float, now: Callable[[], datetime] | None = None) -> None:
        self._connection = connection
        self._timeout = timeout
        self._now = now or (lambda: datetime.now(UTC))
        self.calls: Counter[tuple[str, ...]] = Counter()
        """The number of calls by verb and HTTP status. The status `none` means that there was no response."""

    @property
    def where(self) -> str:
        """A description of the server for use in messages."""
        return f"the API server at {self._connection.url}"

    async def get(self, path: str, timeout: float | None = None) -> Reply:
        """Read the current state of one object."""
        return await self._call("GET", path, timeout=timeout)

    async def list(
        self, path: str, limit: int = 0, token: str = "", selector: str = "", timeout: float | None = None
    ) -> Reply:
        """Read a list, or a page of at most `limit` objects. `token` is the previous page's `continue` value."""
        query = {"limit": str(limit) if limit else "", "continue": token, "labelSelector": selector}
        return await self._call("GET", path, query, timeout=timeout)

    async def create(self, path: str, body: bytes, timeout: float | None = None, grant: Grant | None = None) -> Reply:
        """Create an object in the collection at `path`. `grant` works as in `patch`."""
        return await self._call("POST", path, body=body, timeout=timeout, grant=grant)

    async def replace(self, path: str, body: bytes, timeout: float | None = None) -> Reply:
        """Replace an object. A `resourceVersion` in the body makes the call a compare-and-swap."""
        return await self._call("PUT", path, body=body, timeout=timeout)

    async def patch(
        self,
        path: str,
        body: bytes,
        kind: str,
        grant: Grant | None = None,
        patience: float = 1.0,
        query: Mapping[str, str] | None = None,
    ) -> Reply:
        """Patch an object, with `kind` as the content type.

        With `grant`, the request is neither sent nor awaited once leadership has expired. `patience` is a multiplier
        for the default timeout.
        """
        return await self._call("PATCH", path, query, body, kind, patience * self._timeout, grant)

    async def delete(self, path: str, body: bytes = b"") -> Reply:
        """Delete an object. The body may contain DeleteOptions."""
        return await self._call("DELETE", path, body=body)

    @asynccontextmanager
    async def watch(
        self, path: str, version: str, seconds: float, selector: str = "", name: str = ""
    ) -> AsyncIterator[Stream]:
        """Open a watch that the server ends after `seconds`. It fails after 1.5 times that long without data.

        With `name`, only the object of that name is watched.
        """
        query = {
            "watch": "true",
            "resourceVersion": version,
            "allowWatchBookmarks": "true",
            "timeoutSeconds": str(max(1, round(seconds))),
            "labelSelector": selector,
            "fieldSelector": f"metadata.name={name}" if name else "",
        }
        limits = aiohttp.ClientTimeout(
            total=None, connect=CONNECTING.sock_connect, sock_read=max(1, round(seconds)) * 1.5
        )
        generation = self._connection.generation
        response = await self._send("GET", path, query, b"", JSON, limits)
        try:
            refused = None if response.status == 200 else await self._reply(response)
            if refused and refused.status == 401:
                self._connection.renew(generation)
            yield Stream(response, refused, self.where)
        finally:
            _abandon(response)

    async def _call(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None = None,
        body: bytes = b"",
        kind: str = JSON,
        timeout: float | None = None,
        grant: Grant | None = None,
    ) -> Reply:
        """Send a request. Retry once after a 401, and honor the Retry-After of a 429 while the timeout allows."""
        loop = asyncio.get_running_loop()
        limit = Limit(loop, loop.time() + (self._timeout if timeout is None else timeout), grant)
        renewed = False
        while True:
            limit.deadline += await self._log_in(loop.time)
            limit.check_grant()
            generation, asked = self._connection.generation, loop.time()
            direct, call = self._connection.direct, (method, path, query or {}, body, kind, limit.check_grant)
            way = self._written(direct, *call) if direct and method in METHODS else self._answered(*call)
            try:
                reply = await limit.around(way)
            except TimeoutError as error:
                limit.check_grant()
                raise self._unanswered(_verb(method, query or {}), error) from None
            if reply.status == 401 and not renewed:
                renewed = True
                self._connection.renew(generation)
                continue
            pause = max(0.05, reply.retry_after or 1.0)
            if reply.status != 429 or loop.time() + pause >= limit.end():
                return msgspec.structs.replace(reply, took=loop.time() - asked)
            await asyncio.sleep(pause)

    async def _log_in(self, clock: Callable[[], float]) -> float:
        """Load the credentials if necessary and return the seconds spent.

        That time does not count against the call's timeout, because a credential plugin may wait for user input.
        """
        began = clock()
        try:
            await self._connection.session()
        except _ERRORS as error:
            raise UnavailableError(f"{self.where}: {explain(error)}") from None
        return clock() - began

    async def _written(
        self, direct: Direct, method: str, path: str, query: Mapping[str, str], body: bytes, kind: str, check: Check
    ) -> Reply:
        try:
            response = await direct.request(method, _target(path, query), self._headers(body, kind), body, check)
        except _ERRORS as error:
            raise self._unanswered(_VERBS[method], error) from None
        self.calls[_VERBS[method], str(response.status)] += 1
        return self._read(*response)

    async def _answered(
        self, method: str, path: str, query: Mapping[str, str], body: bytes, kind: str, check: Check
    ) -> Reply:
        response = await self._send(method, path, query, body, kind, CONNECTING, check)
        try:
            return await self._reply(response)
        finally:
            response.release()

    async def _send(
        self, method: str, path: str, query: Mapping[str, str], body: bytes, kind: str, limits: aiohttp.ClientTimeout,
        check: Check | None = None,
    ) -> aiohttp.ClientResponse:  # fmt: skip
        connection = self._connection
        verb = _verb(method, query)
        try:
            session = await connection.session()
            response = await session.request(
                method,
                yarl.URL(connection.url + _target(path, query), encoded=True),
                data=body or None,
                headers=self._headers(body, kind),
                timeout=limits,
                allow_redirects=False,
                server_hostname=connection.tls_name,
                proxy=connection.proxy,
                trace_request_ctx={"check": check},
            )
        except _ERRORS as error:
            raise self._unanswered(verb, error) from None
        self.calls[verb, str(response.status)] += 1
        return response

    def _headers(self, body: bytes, kind: str) -> dict[str, str]:
        return {**_HEADERS, **self._connection.headers(), **({"Content-Type": kind} if body else {})}

    def _unanswered(self, verb: str, error: Exception) -> UnavailableError:
        self.calls[verb, "none"] += 1
        if untrusted(error):
            self._connection.renew(self._connection.generation)
        return UnavailableError(f"{self.where}: {explain(error)}")

    async def _reply(self, response: aiohttp.ClientResponse) -> Reply:
        try:
            body = await response.read()
        except _ERRORS as error:
            raise UnavailableError(f"{self.where}: {explain(error)}") from None
        return self._read(response.status, response.headers, body)

    def _read(self, status: int, headers: Mapping[str, str], body: bytes) -> Reply:
        after = headers.get("Retry-After")
        return Reply(status, body, retry_after(after, self._now()) if after else None)


def _target(path: str, query: Mapping[str, str]) -> str:
    asked = urlencode({key: value for key, value in query.items() if value}) if query else ""
    return f"{path}{'&' if '?' in path else '?'}{asked}" if asked else path


def _verb(method: str, query: Mapping[str, str]) -> str:
    return _VERBS.get(method) or ("watch" if "watch" in query else "list" if "limit" in query else "get")


def _abandon(response: aiohttp.ClientResponse) -> None:
    """Close a watch synchronously, so that nothing can interrupt the cleanup of a cancelled watch.

    The TLS shutdown is skipped, because an unresponsive peer would keep the socket open for 30 seconds.
    """
    transport = response.connection.transport if response.connection else None
    response.close()
    if transport is not None:
        transport.abort()
