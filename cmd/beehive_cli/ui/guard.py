"""Keep other web pages and other local users from using the operator's credentials through this server.

The API needs the run's token in a header. A cookie would not do, because browsers send it to every port of the host.
The Host check defeats DNS rebinding, and the Origin check refuses requests that another page starts.
"""

import secrets

from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

API_PREFIX = "/api/"
_RESPONSE_HEADERS = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; "
        "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"
    ),
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}


class Guard:
    """ASGI middleware that checks every request, and adds the security headers to every response."""

    def __init__(self, app: ASGIApp, token: str, port: int) -> None:
        self._app = app
        self._authorization = f"Bearer {token}".encode()
        self._hosts = {f"{name}:{port}" for name in ("127.0.0.1", "localhost")}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(_RESPONSE_HEADERS)
            await send(message)

        responder = self._refusal(scope) or self._app
        await responder(scope, receive, with_headers)

    def _refusal(self, scope: Scope) -> JSONResponse | None:
        headers = Headers(scope=scope)
        host = headers.get("host", "")
        origin = headers.get("origin")
        if host not in self._hosts:
            return _refused(403, f"This page is served only as http://{min(self._hosts)}.")
        if origin not in (None, f"http://{host}"):
            return _refused(403, "Requests from other pages are refused.")
        given = headers.get("authorization", "").encode()
        if scope["path"].startswith(API_PREFIX) and not secrets.compare_digest(given, self._authorization):
            return _refused(401, "Open the address that `beehive ui` printed. It contains this run's token.")
        return None


def _refused(status: int, message: str) -> JSONResponse:
    return JSONResponse({"error": message}, status)
