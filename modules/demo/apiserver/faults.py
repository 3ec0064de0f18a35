"""Fault injection for tests: responses that fail, are delayed, are truncated or never arrive.

``POST /faults`` adds a `Fault` given as JSON, ``GET /faults`` lists the pending ones, and ``DELETE /faults`` clears
them. The endpoint exists only if the server was started with faults enabled.
"""

import asyncio
import re
from typing import Annotated, Literal

import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from modules.demo.apiserver.status import StatusError

_REASONS = {409: "Conflict", 410: "Expired", 429: "TooManyRequests", 500: "InternalError", 503: "ServiceUnavailable"}
_PATH = "/faults"


class Fault(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """A fault to inject into the next matching requests."""

    method: str = ""
    """The HTTP method to match. An empty string matches any method."""
    path: str = ""
    """A regular expression to search for in the path and query."""
    skip: Annotated[int, msgspec.Meta(ge=0)] = 0
    """The number of matching requests to let through first."""
    times: Annotated[int, msgspec.Meta(ge=1)] = 1
    """The number of requests to affect before the fault is removed."""
    delay: Annotated[float, msgspec.Meta(ge=0)] = 0
    """Seconds to wait before handling the request."""
    status: int = 0
    """The error status to respond with. The request then has no effect."""
    drop: Literal["", "request", "answer"] = ""
    """Close the connection before the request is applied, or after it is applied but before the response."""
    cut_after: Annotated[int, msgspec.Meta(ge=0)] = 0
    """Close the connection after this many bytes of the response body, even in the middle of a line."""

    def fits(self, method: str, path: str) -> bool:
        """Return whether the fault matches this request."""
        return self.method in {"", method} and re.search(self.path, path) is not None


class Protocol(HttpToolsProtocol):
    """uvicorn's HTTP protocol, extended so that a fault can abort the connection."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        self.app_state = {**self.app_state, "abort": transport.abort}
        super().connection_made(transport)


class Faults:
    """The ASGI middleware that injects faults."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._waiting: list[Fault] = []

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve ``/faults``, or pass the request on with the next matching fault applied."""
        if scope["type"] == "http" and scope["path"] == _PATH:
            response = await self._control(Request(scope, receive))
            await response(scope, receive, send)
            return
        fault = self._next(scope["method"], f"{scope['path']}?{scope['query_string'].decode()}")
        if fault is None:
            await self._app(scope, receive, send)
        else:
            await self._inject(fault, scope, receive, send)

    async def _control(self, request: Request) -> Response:
        if request.method == "POST":
            try:
                self._waiting.append(msgspec.json.decode(await request.body(), type=Fault))
            except msgspec.DecodeError as error:
                return Response(str(error), 400)
        elif request.method == "DELETE":
            self._waiting.clear()
        return Response(msgspec.json.encode(self._waiting), media_type="application/json")

    def _next(self, method: str, path: str) -> Fault | None:
        for fault in self._waiting:
            if not fault.fits(method, path):
                continue
            if fault.skip:
                fault.skip -= 1
                continue
            fault.times -= 1
            if not fault.times:
                self._waiting.remove(fault)
            return fault
        return None

    async def _inject(self, fault: Fault, scope: Scope, receive: Receive, send: Send) -> None:
        if fault.delay:
            await asyncio.sleep(fault.delay)
        if fault.drop == "request":
            scope["state"]["abort"]()
        elif fault.status:
            await _status_error(fault.status)(scope, receive, send)
        else:
            await self._app(scope, receive, _Cutter(fault, scope, send))


def _status_error(code: int) -> Response:
    details = {"retryAfterSeconds": 1} if code in {429, 503} else {}
    status_error = StatusError(code, _REASONS.get(code, ""), f"injected fault {code}", details)
    return Response(msgspec.json.encode(status_error.body()), code, status_error.headers, "application/json")


class _Cutter:
    """An ASGI ``send`` callable that drops or truncates the response."""

    def __init__(self, fault: Fault, scope: Scope, send: Send) -> None:
        self._left = 0 if fault.drop == "answer" else fault.cut_after
        self._cuts = bool(fault.cut_after) or fault.drop == "answer"
        self._abort = scope["state"]["abort"]
        self._send = send
        self._cut = False

    async def __call__(self, message: Message) -> None:
        if self._cut:
            return
        body = message.get("body", b"")
        if not self._cuts or (self._left and len(body) <= self._left):
            self._left -= len(body)
            await self._send(message)
            return
        if self._left:
            await self._send({**message, "body": body[: self._left], "more_body": True})
            await asyncio.sleep(0)
        self._cut = True
        self._abort()
