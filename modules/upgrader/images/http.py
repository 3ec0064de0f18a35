"""The HTTP client for one registry: TLS policy, redirects, authentication and error mapping.

httpx is imported on first use.
"""

import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Final

import anyio.to_thread

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.images import challenge
from modules.upgrader.images.credentials import credentials_for
from modules.upgrader.images.images import ImageNotFoundError
from modules.upgrader.images.request import Limits
from modules.upgrader.images.sources import Access

if TYPE_CHECKING:
    import httpx

_REDIRECTS: Final = (301, 302, 303, 307, 308)
_MAX_REDIRECTS: Final = 5
_TRANSIENT: Final = (408, 425, 429, 500, 502, 503, 504)
_CERTIFICATE_DATES: Final = (9, 10)  # Not yet valid, or expired. A wrong local clock causes the same errors.


class RegistryHttp:
    """A client for one registry that authenticates when the registry requires it."""

    def __init__(
        self, address: str, repository: str, access: Access, limits: Limits, client: "httpx.AsyncClient"
    ) -> None:
        self._address = address
        self._repository = repository
        self._access = access
        self._limits = limits
        self._client = client
        self._base = f"{'http' if address in access.plain_http else 'https'}://{address}"
        self._authorization = ""

    @asynccontextmanager
    async def get(self, path: str, headers: dict[str, str]) -> AsyncIterator["httpx.Response"]:
        """Yield the 200 or 206 response to `GET path`, with its body still unread."""
        with _translated(self._address):
            response = await self._answer(self._base + path, headers)
            try:
                yield response
            finally:
                with anyio.CancelScope(shield=True):
                    await response.aclose()

    async def _answer(self, address: str, headers: dict[str, str]) -> "httpx.Response":
        requested = False
        for _ in range(_MAX_REDIRECTS + 2):
            response = await self._send(address, headers, self._authorization)
            if response.status_code in (200, 206):
                return response
            await response.aclose()
            if response.status_code in _REDIRECTS:
                address = str(response.url.join(response.headers.get("location", "")))
            elif response.status_code == 401 and not requested and self._is_ours(str(response.url)):
                requested = True
                self._authorization = await self._authorize(response)
            else:
                raise _status_error(response, self._address)
        raise RejectedError(f"Registry {self._address} redirected too many times.")

    async def _send(self, address: str, headers: dict[str, str], authorization: str) -> "httpx.Response":
        url = self._checked(address)
        sent = {**headers, "Accept-Encoding": "identity", "User-Agent": "beehive"}
        if authorization and self._is_ours(address):
            sent["Authorization"] = authorization
        return await self._client.send(self._client.build_request("GET", url, headers=sent), stream=True)

    def _checked(self, address: str) -> "httpx.URL":
        import httpx  # noqa: PLC0415

        url = httpx.URL(address)
        host = url.netloc.decode("ascii")
        if url.scheme == "http" and not {host, f"{host}:80"} & set(self._access.plain_http):
            raise RejectedError(
                f"Registry {self._address} redirected to {host} without TLS; list it in"
                " upgrader.images.insecureHosts if that is intended."
            )
        if url.scheme not in ("http", "https") or not url.host or url.userinfo or (url.port or 0) > 65535:
            raise RejectedError(f"Registry {self._address} redirected to an invalid address.")
        return url

    def _is_ours(self, address: str) -> bool:
        return address.startswith(f"{self._base}/")

    async def _authorize(self, response: "httpx.Response") -> str:
        requested = challenge.parse(", ".join(response.headers.get_list("www-authenticate")))
        file = self._access.auth_file
        who = await anyio.to_thread.run_sync(credentials_for, self._address, file)
        mine = challenge.basic(who.username, who.password) if who else ""
        for one in requested:
            if one.scheme == "bearer":
                return f"Bearer {await self._token(challenge.token_address(one, self._repository), mine)}"
        if mine and any(one.scheme == "basic" for one in requested):
            return mine
        advice = (
            f"add a login for it to {file}" if file else "name a file with a login for it in upgrader.images.authFile"
        )
        raise RejectedError(f"Registry {self._address} requires authentication; {advice}.")

    async def _token(self, address: str, mine: str) -> str:
        request = self._client.build_request("GET", self._checked(address), headers={"User-Agent": "beehive"})
        if mine:
            request.headers["Authorization"] = mine
        response = await self._client.send(request, stream=True)
        try:
            if response.status_code != 200:
                raise _status_error(response, f"{self._address} (its token server)")
            return challenge.read_token(await read_bounded(response, self._limits.document))
        finally:
            await response.aclose()


async def read_bounded(response: "httpx.Response", limit: int) -> bytes:
    """Read a whole response body. Raises RejectedError if it exceeds `limit` bytes."""
    pieces, size = [], 0
    async for piece in response.aiter_raw():
        size += len(piece)
        if size > limit:
            raise RejectedError(f"{response.url.host} returned more than the {limit:,} bytes that are allowed.")
        pieces.append(piece)
    return b"".join(pieces)


@asynccontextmanager
async def opened(address: str, repository: str, access: Access, limits: Limits) -> AsyncIterator[RegistryHttp]:
    """Yield a client for a registry and close its connections afterwards."""
    import httpx  # noqa: PLC0415

    context = await anyio.to_thread.run_sync(_tls, access)
    timeout = httpx.Timeout(access.read_timeout, connect=access.connect_timeout)
    async with httpx.AsyncClient(verify=context, timeout=timeout, follow_redirects=False) as client:
        yield RegistryHttp(address, repository, access, limits, client)


def _tls(access: Access) -> ssl.SSLContext:
    context = ssl.create_default_context()
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    if access.ca_file is not None:
        try:
            context.load_verify_locations(access.ca_file)
        except (OSError, ssl.SSLError) as error:
            raise RejectedError(f"{access.ca_file} cannot be read as certificates: {error}.") from error
    return context


def _status_error(response: "httpx.Response", address: str) -> RejectedError | UnavailableError:
    status = response.status_code
    if status == 404:
        return ImageNotFoundError(f"Registry {address} has no such image.")
    if status in (401, 403):
        return RejectedError(
            f"Registry {address} denied the pull (HTTP {status}); check its login in upgrader.images.authFile."
        )
    if status in _TRANSIENT:
        wait = response.headers.get("retry-after", "")
        after = float(wait) if wait.isascii() and wait.isdigit() and len(wait) < 6 else None
        return UnavailableError(f"Registry {address} is temporarily unavailable (HTTP {status}).", after)
    return RejectedError(f"Registry {address} returned HTTP {status}.")


class _translated:  # noqa: N801 - named like a function, as context managers usually are
    """A context manager that converts httpx's exceptions to RejectedError or UnavailableError."""

    def __init__(self, address: str) -> None:
        self._address = address

    def __enter__(self) -> None:
        return None

    def __exit__(self, kind: object, error: BaseException | None, at: object) -> None:
        import httpx  # noqa: PLC0415

        if isinstance(error, httpx.InvalidURL):
            raise RejectedError(f"Registry {self._address} redirected to an invalid address.") from error
        if isinstance(error, httpx.HTTPError | httpx.StreamError):
            requested = error.request.url.netloc.decode() if isinstance(error, httpx.TransportError) else self._address
            via = "" if requested == self._address else f" (it redirected to {requested})"
            raise _transport(error, self._address + via) from error


def _transport(error: Exception, address: str) -> RejectedError | UnavailableError:
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, ssl.SSLCertVerificationError):
            text = f"The certificate of registry {address} is not trusted: {cause.verify_message}."
            return UnavailableError(text) if cause.verify_code in _CERTIFICATE_DATES else RejectedError(text)
        cause = cause.__cause__ or cause.__context__
    what = str(error) or type(error).__name__
    return UnavailableError(f"Registry {address} cannot be reached: {what}.")
