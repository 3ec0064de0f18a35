"""The mirror's routes: the read side of the OCI distribution API. Errors have that API's format."""

import re
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import anyio
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from beehive.errors import RejectedError, UnavailableError
from modules.clients.oci.documents import Document
from modules.clients.oci.registry import REASON_HEADER, ImageNotFoundError
from modules.cloudhub.credentials import identity
from modules.cloudhub.credentials.cert_store import CertStore
from modules.cloudhub.mirror.connections import Connection
from modules.cloudhub.mirror.errors import DeniedError
from modules.cloudhub.mirror.service import Mirror, Wanted
from modules.cloudhub.mirror.transfer import BlobResponse
from modules.cloudhub.ports.fair_queue import origin

_TIMEOUT = 20.0
"""Seconds after which a request is answered with 503 while the work for it continues. Hosts wait for 30."""
_RANGE = re.compile(r"bytes=(?P<first>[0-9]{1,18})-(?P<last>[0-9]{0,18})")
_REFERENCE = re.compile(r"sha256:[0-9a-f]{64}|[A-Za-z0-9_][A-Za-z0-9._-]{0,127}")
_RESULTS = {200: "served", 206: "served", 401: "denied", 403: "denied", 404: "missing", 429: "busy"}

_Serve = Callable[[Request, Mirror, Wanted], Awaitable[Response]]
_Handler = Callable[[Request], Awaitable[Response]]


class MirrorApi:
    """The handlers. `mirror` is None if the mirror is off. `warn` logs a message about a peer or a repository."""

    def __init__(self, mirror: Mirror | None, cert_store: CertStore, warn: Callable[[str, str], None]) -> None:
        self._mirror = mirror
        self._cert_store = cert_store
        self._warn = warn

    def routes(self) -> list[tuple[str, _Handler]]:
        """Return the path and the handler of each GET route."""
        return [
            ("/v2/", self._handler(self._ping, "UNSUPPORTED")),
            ("/v2/{name:path}/manifests/{reference}", self._handler(self._manifest, "MANIFEST_UNKNOWN")),
            ("/v2/{name:path}/referrers/{reference}", self._handler(self._referrers, "MANIFEST_UNKNOWN")),
            ("/v2/{name:path}/blobs/{reference}", self._handler(self._blob, "BLOB_UNKNOWN")),
        ]

    def _handler(self, serve: _Serve, unknown: str) -> _Handler:
        """Wrap `serve` with the access checks and the metrics. `unknown` is the OCI error code for a 404."""

        async def handle(request: Request) -> Response:
            if self._mirror is None:
                return _error(404, "UNSUPPORTED", "it is not a mirror; set cloudhub.mirror.enabled")
            response = await self._admit(request, self._mirror, serve, unknown)
            self._mirror.usage.requests[_RESULTS.get(response.status_code, "failed")] += 1
            return response

        return handle

    async def _admit(self, request: Request, mirror: Mirror, serve: _Serve, unknown: str) -> Response:
        """Check the node's certificate, the connection limit and the reference, and then serve the request."""
        certificate = _certificate(request)
        if not certificate:
            address = origin(request.client.host) if request.client else ""
            return self._logged(address, 401, "UNAUTHORIZED", "the mirror needs the node's client certificate")
        try:
            node = self._cert_store.holder(certificate).node
        except RejectedError as error:
            return self._logged(identity.subject_of(certificate), 403, "DENIED", f"the node is refused: {error.reason}")
        if connection := _connection(request):
            if not mirror.connections.admit(node, connection):
                why = "it is sending to as many nodes as cloudhub.mirror.maxConnections allows"
                return _error(429, "TOOMANYREQUESTS", why, {"Retry-After": "10", "Connection": "close"})
            connection.keep_open()
        path_params = request.path_params
        wanted = Wanted(
            node, path_params.get("name", ""), request.query_params.get("ns", ""), path_params.get("reference", "")
        )
        if path_params and not _REFERENCE.fullmatch(wanted.reference):
            return _error(400, "DIGEST_INVALID", "the reference is neither a tag nor a SHA-256 digest")
        return await self._respond(serve(request, mirror, wanted), wanted, unknown)

    async def _respond(self, serving: Awaitable[Response], wanted: Wanted, unknown: str) -> Response:
        """Await the response within the time limit, and convert each failure to an error response."""
        try:
            with anyio.fail_after(_TIMEOUT):
                return await serving
        except ImageNotFoundError as error:
            return _error(404, unknown, error.reason)
        except DeniedError as error:
            return self._logged(wanted.node, 403, "DENIED", error.reason)
        except RejectedError as error:  # Clients would repeat a 502, but this failure lasts until somebody repairs it.
            return self._logged(wanted.repository, 424, "UNAVAILABLE", error.reason)
        except UnavailableError as error:
            return self._logged(wanted.repository, 503, "UNAVAILABLE", error.reason)
        except TimeoutError:
            return _error(503, "UNAVAILABLE", f"it is still downloading {wanted.repository} itself")

    def _logged(self, about: str, status: int, code: str, reason: str) -> Response:
        """Log a warning about a peer or a repository, and return the error response."""
        self._warn(f"mirror {about}", f"the mirror answered {status} ({_printable(about)}): {_printable(reason)}")
        return _error(status, code, reason)

    async def _ping(self, _: Request, __: Mirror, ___: Wanted) -> Response:
        return JSONResponse({}, headers={"Docker-Distribution-API-Version": "registry/2.0"})

    async def _manifest(self, _: Request, mirror: Mirror, wanted: Wanted) -> Response:
        return _document(await mirror.manifest(wanted))

    async def _referrers(self, _: Request, mirror: Mirror, wanted: Wanted) -> Response:
        return _document(await mirror.referrers(wanted))

    async def _blob(self, request: Request, mirror: Mirror, wanted: Wanted) -> Response:
        blob = await mirror.blob(wanted)
        part = _part(request.headers.get("range", ""), blob.size)
        await blob.wait_for(part.start if part else 0)
        # None means the whole blob. An empty range means that none of the requested bytes exist.
        if part is not None and not part:
            why = f"the blob has {blob.size} bytes"
            return _error(416, "SIZE_INVALID", why, {"Content-Range": f"bytes */{blob.size}"})
        certificate = _certificate(request) or {}
        connection = _connection(request)
        checked_revocations = self._cert_store.revocations

        def may_continue() -> bool:
            """Return whether the transfer may go on.

            The certificate is checked again if the revocations have changed.
            """
            nonlocal checked_revocations
            if checked_revocations is not self._cert_store.revocations:
                checked_revocations = self._cert_store.revocations
                try:
                    self._cert_store.holder(certificate)
                except RejectedError:
                    return False
                return True
            return connection is None or connection.keep_open()

        return BlobResponse(blob, part, mirror.pacer, may_continue)


def _certificate(request: Request) -> Mapping[str, Any] | None:
    certificate: Mapping[str, Any] | None = getattr(request.state, "certificate", None)
    return certificate


def _connection(request: Request) -> Connection | None:
    connection: Connection | None = getattr(request.state, "connection", None)
    return connection


def _part(header: str, size: int) -> range | None:
    """Return the requested bytes, or None for all. As HTTP permits, any other kind of range is ignored."""
    match = _RANGE.fullmatch(header)
    if match is None:
        return None
    end = min(size, int(match["last"]) + 1) if match["last"] else size
    return range(int(match["first"]), end)


def _document(document: Document) -> Response:
    return Response(document.body, 200, {"Docker-Content-Digest": document.digest}, document.media_type)


def _printable(text: str) -> str:
    return re.sub(r"[^ -~]", "?", text[:400]).strip()


def _error(status: int, code: str, reason: str, headers: Mapping[str, str] | None = None) -> Response:
    text = _printable(reason)
    return JSONResponse({"errors": [{"code": code, "message": text}]}, status, {REASON_HEADER: text, **(headers or {})})
