"""Asks the hub's HTTPS port for its CA, as a joining host does first. No session is opened, so none is displaced."""

import ssl
from email.utils import parsedate_to_datetime

from beehive.errors import RejectedError, UnavailableError
from modules.net import http
from modules.net.proxy import for_hub

_TIMEOUT = 5.0


async def hub_time(url: str, context: ssl.SSLContext, proxy_setting: str = "") -> float | None:
    """Return the time that the hub states in its response, or None if it states none.

    Raises RejectedError if the context does not trust the server under this name, and otherwise UnavailableError.
    """
    import httpx  # noqa: PLC0415 - slow to import

    proxy = for_hub(url, proxy_setting)
    try:
        async with (
            httpx.AsyncClient(timeout=_TIMEOUT, **http.options(context, proxy)) as client,
            client.stream("GET", f"{url}/ca.crt") as response,
        ):
            status, date = response.status_code, response.headers.get("date", "")
    except (httpx.HTTPError, httpx.InvalidURL) as error:
        text = http.explain(error, proxy)
        raise (RejectedError if "CERTIFICATE_VERIFY_FAILED" in text else UnavailableError)(text) from None
    if status != 200:
        raise UnavailableError(f"it responded with {status}")
    try:
        return parsedate_to_datetime(date).timestamp()
    except ValueError:
        return None
