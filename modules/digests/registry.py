"""Fetches a manifest with one HTTPS GET, without following redirects and with limits on size and time."""

import ssl

import anyio

from beehive.errors import RejectedError, UnavailableError
from beehive.text import shortened
from modules.digests.manifest import ACCEPT, MAX_BYTES, RegistryResponse

_CONNECT_SHARE = 0.45
"""The share of the timeout for TCP connect, and again for TLS. httpx leaks connections cancelled mid-handshake."""


async def fetch_manifest(host: str, path: str, token: str, ca_file: str, timeout: float) -> RegistryResponse:
    """Return the registry's response. Raises UnavailableError (transient) or RejectedError (permanent)."""
    import httpx  # noqa: PLC0415 - most jobs need no lookup

    headers = {"Accept": ACCEPT, "Accept-Encoding": "identity", "User-Agent": "beehive"}
    if token:
        headers["Authorization"] = f"Bearer {token}"
    connecting = timeout * _CONNECT_SHARE
    try:
        context = await anyio.to_thread.run_sync(_tls, ca_file)
        timeouts = httpx.Timeout(timeout, connect=connecting)
        with anyio.fail_after(timeout):
            async with (
                httpx.AsyncClient(verify=context, follow_redirects=False, timeout=timeouts) as client,
                client.stream("GET", f"https://{host}{path}", headers=headers) as response,
            ):
                body = await _bounded(response, host) if response.status_code == 200 else b""
        received = response.headers
        return RegistryResponse(
            response.status_code, received.get("content-type", ""), received.get("docker-content-digest", ""), body
        )
    except (httpx.HTTPError, httpx.StreamError, httpx.InvalidURL, UnicodeError, TimeoutError, OSError) as error:
        raise _explained(error, host, connecting if isinstance(error, httpx.ConnectTimeout) else timeout) from None


async def _bounded(response: "httpx.Response", host: str) -> bytes:  # type: ignore[name-defined]  # noqa: F821
    pieces, size = [], 0
    async for piece in response.aiter_raw():
        size += len(piece)
        if size > MAX_BYTES:
            raise RejectedError(f"registry {host} returned more than {MAX_BYTES:,} bytes, the limit for a manifest")
        pieces.append(piece)
    return b"".join(pieces)


def _tls(ca_file: str) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=ca_file or None)
    except (OSError, ssl.SSLError) as error:
        raise RejectedError(f"digests.caFile {ca_file} cannot be read as certificates: {error}") from None
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    return context


def _explained(error: BaseException, host: str, timeout: float) -> RejectedError | UnavailableError:
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, ssl.SSLCertVerificationError):
            return RejectedError(f"the certificate of registry {host} is not trusted: {cause.verify_message}")
        if isinstance(cause, UnicodeError):
            return RejectedError(
                "spec.imageDigestGatter.registryAPI: the token has characters that are invalid in a header"
            )
        if isinstance(cause, TimeoutError):
            return UnavailableError(f"registry {host} did not respond within {timeout:g} s")
        cause = cause.__cause__ or cause.__context__
    return UnavailableError(
        f"registry {host} cannot be reached: {shortened(' '.join(str(error).split()), 150) or type(error).__name__}"
    )
