"""Send one instant query to Prometheus and interpret its response."""

import ssl
from pathlib import Path

import anyio
import httpx
import msgspec
from msgspec import Struct

from beehive.errors import UnavailableError
from modules.net import http, proxy, trust
from modules.rollout.config import Prometheus

_MAX_BYTES = 8 * 1024 * 1024
_CONNECT_SHARE = 0.45
"""The share of the timeout for TCP connect, and again for TLS. httpx leaks connections cancelled mid-handshake."""


class _Series(Struct, frozen=True):
    metric: dict[str, str] = {}


class _Data(Struct, frozen=True, rename="camel"):
    result_type: str
    result: msgspec.Raw


class _Response(Struct, frozen=True):
    status: str
    data: _Data | None = None
    error: str = ""
    warnings: tuple[str, ...] | None = None


async def query(config: Prometheus, text: str) -> str:
    """Describe the series that the query returns, or return an empty string if there are none.

    Raise UnavailableError if that is not known, so that no error is ever taken for an empty result.
    """
    if not config.url:
        raise UnavailableError("no Prometheus is configured; an administrator must set rollout.prometheus.url")
    url = f"{config.url.rstrip('/')}/api/v1/query"
    through = proxy.choose(url)
    context, headers = await anyio.to_thread.run_sync(_credentials, config)
    limits = httpx.Timeout(config.timeout, connect=config.timeout * _CONNECT_SHARE)
    try:
        with anyio.fail_after(config.timeout):
            async with (
                httpx.AsyncClient(**http.options(context, through), timeout=limits) as client,
                client.stream("POST", url, data={"query": text}, headers=headers) as response,
            ):
                return interpret(response.status_code, await _body(response))
    except (TimeoutError, httpx.TimeoutException):
        raise UnavailableError(f"Prometheus at {config.url} did not respond in time") from None
    except (httpx.HTTPError, httpx.InvalidURL, OSError) as error:
        raise UnavailableError(
            f"Prometheus at {config.url} cannot be reached: {http.explain(error, through)}"
        ) from None


def interpret(status: int, body: bytes) -> str:
    """Describe the series in a response. Raise UnavailableError unless it is a complete list of series."""
    try:
        response = msgspec.json.decode(body, type=_Response)
        if status != 200 or response.status != "success" or response.data is None:
            raise UnavailableError(f"Prometheus refused the query: {response.error or f'HTTP status {status}'}")
        if response.data.result_type not in ("vector", "matrix"):
            raise UnavailableError(f"the query returns a {response.data.result_type}; write one like errors > 0")
        series = msgspec.json.decode(response.data.result, type=list[_Series] | None)
    except (msgspec.MsgspecError, RecursionError, UnicodeDecodeError):
        raise UnavailableError(
            f"the response, with HTTP status {status}, is not from Prometheus' query API; check rollout.prometheus"
        ) from None
    if series:
        labels = dict(series[0].metric)
        name = labels.pop("__name__", "")
        first = name + "{" + ", ".join(f'{key}="{value}"' for key, value in labels.items()) + "}"
        return first + (f" and {len(series) - 1:,} more series" if len(series) > 1 else "")
    if response.warnings:
        raise UnavailableError(f"the result may be incomplete: {response.warnings[0]}")
    return ""


def _credentials(config: Prometheus) -> tuple[ssl.SSLContext, dict[str, str]]:
    try:
        uses_system = config.url.lower().startswith("https:") and not config.ca_file
        context = trust.client_context(filter(None, [config.ca_file]), system=uses_system)
    except OSError as error:
        raise UnavailableError(f"rollout.prometheus.caFile cannot be used: {error.strerror or error}") from None
    if not config.token_file:
        return context, {}
    try:
        token = Path(config.token_file).read_text(encoding="ascii", errors="replace").strip()
    except OSError as error:
        raise UnavailableError(f"rollout.prometheus.tokenFile cannot be read: {error.strerror}") from None
    if not (token and token.isascii() and token.isprintable()):  # an HTTP library's error would quote it
        raise UnavailableError("rollout.prometheus.tokenFile must hold one line with a token")
    return context, {"Authorization": f"Bearer {token}"}


async def _body(response: httpx.Response) -> bytes:
    body = bytearray()
    async for part in response.aiter_bytes():
        body += part
        if len(body) > _MAX_BYTES:
            raise UnavailableError("the result is larger than 8 MiB; aggregate it, as in count(QUERY)")
    return bytes(body)
