"""The Starlette routes of the HTTPS port, which match those of KubeEdge's CloudCore, and the mirror's."""

import contextlib
import logging
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from email.utils import formatdate
from functools import partial
from typing import Any

import anyio
from msgspec import Struct
from starlette.applications import Starlette
from starlette.requests import ClientDisconnect, Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from beehive.api.nodes.identities import IDENTITY_HEADER
from beehive.environment import Environment
from beehive.errors import RejectedError, UnavailableError
from beehive.messages import wire
from modules.cloudhub.credentials import identity
from modules.cloudhub.credentials.cert_store import CertStore
from modules.cloudhub.credentials.enrolment import Applicant, Enrolment
from modules.cloudhub.mirror.api import MirrorApi
from modules.cloudhub.pending_posts import NOT_YET, PendingPosts
from modules.cloudhub.ports.fair_queue import origin

log = logging.getLogger(__name__)

Handler = Callable[[Request], Awaitable[Response]]
_MAX_BODY = 1 << 20
_MAX_REQUEST = 16384
"""The size limit of a CSR. Anyone can send one, and it is buffered in memory until it is complete."""
_LINGER = 2.0
_MAX_LINGERING = 8 << 20
MAX_HEADER_BYTES = 16384
MAX_POSTS = 4
"""The limit on one node's concurrent POSTs. Each may hold 1 MiB until it is answered."""
_DER = "application/octet-stream"
_NOT_STORED = "the report is not stored yet; send it again\n"


class Services(Struct, frozen=True):
    """The dependencies of the route handlers."""

    enrolment: Enrolment
    cert_store: CertStore
    posts: PendingPosts
    knows: Callable[[str], Awaitable[bool | None]]
    """Returns whether a Node with this name exists, or None if the API server is unavailable."""
    environment: Environment
    refused: Callable[[str, str, str], None]
    """Records a rejection, given the counter's name, the peer and the message."""
    mirror: MirrorApi


class _Answer(Exception):  # noqa: N818 - not an error
    """An exception that ends a request with the given response."""

    def __init__(self, status: int, text: str, **headers: str) -> None:
        super().__init__(text)
        self.response = PlainTextResponse(text, status, headers) if status != 413 else _TooLarge(text)


class _TooLarge(PlainTextResponse):
    """A 413 that is sent at once. The remaining body is drained briefly, or a TCP reset could overtake it."""

    def __init__(self, text: str) -> None:
        super().__init__(text, 413, {"Connection": "close"})

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await send({"type": "http.response.start", "status": self.status_code, "headers": self.raw_headers})
        await send({"type": "http.response.body", "body": self.body, "more_body": True})
        with anyio.move_on_after(_LINGER):
            left = _MAX_LINGERING
            while left > 0:
                message = await receive()
                if not message.get("more_body"):
                    break
                left -= len(message.get("body", b""))
        await send({"type": "http.response.body", "body": b""})


def application(services: Services) -> Starlette:
    """Build the Starlette application."""
    handlers = _Routes(services)
    table: tuple[tuple[str, str, Handler], ...] = (
        ("GET", "/ca.crt", handlers.ca),
        ("GET", "/edge.crt", handlers.edge),
        ("GET", "/node/{node}", handlers.node),
        ("POST", "/nodeupgrade", handlers.verdict),
        ("POST", "/task/{type}/name/{job}/node/{node}/status", handlers.task),
        *(("GET", path, handler) for path, handler in services.mirror.routes()),
    )
    return Starlette(routes=[Route(path, handlers.boundary(handler), methods=[verb]) for verb, path, handler in table])


class _Routes:
    def __init__(self, services: Services) -> None:
        self._services = services
        self._posting: Counter[str] = Counter()

    def boundary(self, handler: Handler) -> Handler:
        """Wrap a handler so that an exception fails only its own request."""

        async def guarded(request: Request) -> Response:
            try:
                _check_headers(request)
                return await handler(request)
            except _Answer as answer:
                return answer.response
            except Exception:
                incident = self._services.environment.new_id()
                log.exception("a request failed (%s)", incident)
                return PlainTextResponse(f"internal error {incident}\n", 500)

        return guarded

    # ---- joining -----------------------------------------------------------------------------------------------

    async def ca(self, _: Request) -> Response:
        authority = self._services.cert_store.authority
        assert authority is not None
        date = formatdate(self._services.environment.now(), usegmt=True)  # `beehive edge doctor` checks its clock by it
        return Response(authority.ca.certificate, headers={"Date": date}, media_type=_DER)

    async def edge(self, request: Request) -> Response:
        headers = request.headers
        enrolment = self._services.enrolment
        applicant = Applicant(
            headers.get("nodename", ""),
            headers.get("authorization", ""),
            _certificate(request),
            _address(request),
            headers.get(IDENTITY_HEADER, ""),
        )
        answer = enrolment.reject(applicant)
        if answer is None:
            body = await _body(request, f"a signing request must not exceed {_MAX_REQUEST} bytes\n", _MAX_REQUEST)
            answer = await enrolment.edge(applicant, body)
        if answer.certificate:
            return Response(answer.certificate, media_type=_DER)
        return PlainTextResponse(answer.text, answer.status)

    async def node(self, request: Request) -> Response:
        known = await self._services.knows(request.path_params["node"])
        if known is None:
            return PlainTextResponse("Failed to query node information", 500)
        return PlainTextResponse("Node found") if known else PlainTextResponse("Node not found", 404)

    # ---- reports from keadm -----------------------------------------------------------------------------------------

    async def verdict(self, request: Request) -> Response:
        return await self._post(request, wire.upgrade_result)

    async def task(self, request: Request) -> Response:
        path = request.path_params
        return await self._post(request, partial(wire.task_status, path["type"], path["job"], path["node"]))

    async def _post(self, request: Request, read: Callable[[bytes, float], wire.Post]) -> Response:
        """Handle a report by POST, within the node's limit on concurrent reports. `read` parses the body."""
        caller = await self._caller(request)
        if self._posting[caller] >= MAX_POSTS:
            why = f"{caller} has {MAX_POSTS} reports in progress; try again later"
            raise self._refuse(503, "posts_refused", caller, why, **{"Retry-After": "5"})
        self._posting[caller] += 1
        try:
            return await self._handle(caller, partial(read, await _body(request, wire.TOO_LARGE)))
        finally:
            self._posting[caller] -= 1
            if not self._posting[caller]:
                del self._posting[caller]

    async def _caller(self, request: Request) -> str:
        """Return the node that the client certificate belongs to, or end the request with 401, 403 or 503."""
        certificate = _certificate(request)
        if not certificate:
            raise self._refuse(
                401, "refused_without_certificate", _address(request), "a report needs the node's client certificate"
            )
        try:
            await self._services.cert_store.refresh_identity(identity.node_of(certificate))
            return self._services.cert_store.holder(certificate).node
        except UnavailableError:
            raise _Answer(503, _NOT_STORED, **{"Retry-After": "5"}) from None
        except RejectedError as error:
            peer_name = identity.subject_of(certificate)
            raise self._refuse(403, identity.counter_of(error), peer_name, error.reason) from None

    def _refuse(self, status: int, counter: str, peer_name: str, why: str, **headers: str) -> _Answer:
        self._services.refused(counter, peer_name, f"a report by POST was refused: {why}")
        return _Answer(status, f"{why}\n", **headers)

    async def _handle(self, caller: str, read: Callable[[float], wire.Post]) -> Response:
        """Parse a report, check that it is about the caller, and respond once the task manager has answered."""
        try:
            post = read(self._services.environment.now())
        except RejectedError as error:
            raise _Answer(400, error.reason) from None
        if post.node != caller:
            raise self._refuse(403, "refused_identity", caller, f"{caller} may not report for {post.node[:60]!r}")
        outcome = await self._services.posts.ask(caller, post.report)
        if outcome == NOT_YET:
            raise _Answer(503, _NOT_STORED, **{"Retry-After": "5"})
        if outcome == "seen":
            return PlainTextResponse("ok")
        raise _Answer(404, f"there is no job {post.report.job!r} that has the node {caller!r}\n")


def _address(request: Request) -> str:
    return origin(request.client.host) if request.client else ""


def _certificate(request: Request) -> Mapping[str, Any] | None:
    certificate: Mapping[str, Any] | None = getattr(request.state, "certificate", None)
    return certificate


def _check_headers(request: Request) -> None:
    """Enforce the size limit on headers, which h11 checks only while they are incomplete."""
    if sum(len(name) + len(value) for name, value in request.scope["headers"]) > MAX_HEADER_BYTES:
        raise _Answer(431, f"the headers must not exceed {MAX_HEADER_BYTES} bytes\n", Connection="close")


async def _body(request: Request, too_large: str, limit: int = _MAX_BODY) -> bytes:
    """Read the body. Respond with 413 as soon as its declared or actual size exceeds the limit."""
    length = request.headers.get("content-length", "")
    if length.isdigit() and int(length[:20]) > limit:
        raise _Answer(413, too_large)
    data = bytearray()
    parts: AsyncIterator[bytes] = request.stream()
    with contextlib.suppress(ClientDisconnect):
        async for part in parts:
            data += part
            if len(data) > limit:
                raise _Answer(413, too_large)
    return bytes(data)
