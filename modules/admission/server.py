"""The webhook's HTTPS server, built with Starlette and uvicorn.

All work runs on the event loop. A typical review takes about 1 ms. For one of the largest jobs, a review takes about 10
ms and a conversion about 30 ms.
"""

import asyncio
import contextlib
import logging
import socket
import ssl
from collections.abc import Awaitable, Callable
from typing import Any

import uvicorn
from starlette.applications import Starlette
from starlette.requests import ClientDisconnect, Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route

from beehive.api.crd import CONVERT_PATH
from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary
from beehive.errors import RejectedError
from modules.admission import conversion, mutation, review, review_types
from modules.admission.cluster_poller import ClusterPoller
from modules.admission.cluster_view import NOTHING
from modules.admission.connections import Protocol, Server
from modules.admission.registration import MUTATE_PATH, VALIDATE_PATH
from modules.admission.review_types import Reply

log = logging.getLogger(__name__)

KUBEEDGE_VALIDATE, KUBEEDGE_MUTATE = "/nodeupgradejobs", "/mutating/nodeupgradejobs"
"""The paths that KubeEdge's webhook registration uses."""
Answer = Callable[[str, bytes], Awaitable[Reply]]
_MOST_CONNECTIONS = 500
_AT_ONCE = 8
"""The size of the `_lane` semaphore, which is meant to keep a burst of reviews from blocking the event loop."""
_BODY_TIMEOUT = 20.0
"""The timeout in seconds for reading a request body. The API server itself gives up after 30 seconds."""
_BACKLOG = 256


class Webhook:
    """The HTTPS server, which runs from `serve` until `stop`. Its certificate can be replaced at any time."""

    def __init__(self, world: Environment, context: ssl.SSLContext, looker: ClusterPoller) -> None:
        self.context = context
        """The TLS context for new connections."""
        self.answered: dict[int, int] = {}
        """The number of responses by HTTP status."""
        self._seam = ErrorBoundary("a review", world, log)
        self._looker = looker
        self._lane = asyncio.Semaphore(_AT_ONCE)
        outer = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        outer.minimum_version = ssl.TLSVersion.TLSv1_2
        outer.sni_callback = self._choose  # also called when the client sends no server name
        config = uvicorn.Config(
            self.app(),
            http=Protocol,
            ws="none",
            lifespan="off",
            log_config=None,
            log_level=logging.ERROR,
            access_log=False,
            server_header=False,
            date_header=False,
            proxy_headers=False,
            limit_concurrency=_MOST_CONNECTIONS,
            timeout_graceful_shutdown=2,
            backlog=_BACKLOG,
            ssl_context_factory=lambda _config, _default: outer,
        )
        self._server = Server(config)

    def _choose(self, connection: Any, _name: str | None, _outer: ssl.SSLContext) -> None:
        connection.context = self.context

    async def serve(self, listening: socket.socket) -> None:
        """Serve until `stop` is called, then close the socket."""
        await self._server.serve(sockets=[listening])

    async def until_started(self, serving: "asyncio.Task[None]") -> None:
        """Wait until the server listens. If `serving`, the task that runs `serve`, fails first, raise its error."""
        while not self._server.started:
            if serving.done():
                await serving
            await asyncio.sleep(0.01)

    def stop(self) -> None:
        """Stop accepting connections, which makes `serve` return shortly."""
        self._server.should_exit = True

    def app(self) -> Starlette:
        """Build the application with its routes."""
        reviews, conversions = review_types.MOST_BYTES, conversion.MOST_BYTES
        routes = (
            (VALIDATE_PATH, reviews, self._judged),
            (KUBEEDGE_VALIDATE, reviews, self._judged),
            (MUTATE_PATH, reviews, _mutated),
            (KUBEEDGE_MUTATE, reviews, _mutated),
            (CONVERT_PATH, conversions, _converted),
        )
        return Starlette(routes=[Route(path, self._route(most, how), methods=["POST"]) for path, most, how in routes])

    def _route(self, most: int, how: Answer) -> Callable[[Request], Awaitable[Response]]:
        async def serve(request: Request) -> Response:
            return self._counted(await self._answered(request, most, how))

        return serve

    async def _answered(self, request: Request, most: int, how: Answer) -> Response:
        try:
            async with asyncio.timeout(_BODY_TIMEOUT):
                body = await _body(request, most)
        except TimeoutError:
            return PlainTextResponse("the body did not come in time\n", 408)
        with self._seam.guarding(path=request.url.path) as guard:
            reply = await how(request.headers.get("content-type", ""), body)
        if guard.incident:
            text = f"internal error {guard.incident}; the log of this process tells more\n"
            return PlainTextResponse(text, 500)
        kind = "application/json" if reply.status == 200 else "text/plain"
        return Response(reply.body, reply.status, media_type=kind)

    async def _judged(self, content_type: str, body: bytes) -> Reply:
        request = review_types.opened(content_type, body)
        if isinstance(request, Reply):
            return request
        known = await self._looker.known() if request.operation == "CREATE" else NOTHING
        return review_types.closed(review.judge(request, known))

    def _counted(self, response: Response) -> Response:
        self.answered[response.status_code] = self.answered.get(response.status_code, 0) + 1
        return response


async def _mutated(content_type: str, body: bytes) -> Reply:
    request = review_types.opened(content_type, body)
    return request if isinstance(request, Reply) else review_types.closed(mutation.mutated(request))


async def _converted(content_type: str, body: bytes) -> Reply:
    """Convert the objects one at a time and yield in between, as a list may hold many jobs of 5,000 nodes."""
    request = conversion.opened(content_type, body)
    if isinstance(request, Reply):
        return request
    done = []
    try:
        for item in request.objects or ():
            done.append(conversion.one_converted(item, request.desired_api_version))
            await asyncio.sleep(0)
    except RejectedError as problem:
        log.warning("a NodeUpgradeJob was not converted: %s", problem.reason)
        return conversion.failed(request, problem.reason)
    return conversion.closed(request, done)


async def _body(request: Request, most: int) -> bytes:
    """Read the request body, stopping as soon as it exceeds `most` bytes."""
    data = bytearray()
    with contextlib.suppress(ClientDisconnect):
        async for part in request.stream():
            data += part
            if len(data) > most:
                break
    return bytes(data)
