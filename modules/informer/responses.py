"""What an HTTP answer of the API server means for who asked (libraries.md traps 2 and 23). Pure."""

from datetime import datetime
from email.utils import parsedate_to_datetime

import msgspec
from msgspec import Struct

from beehive.api.meta import Status
from beehive.messages.kubernetes import Away, Denied, Missing, Stale
from beehive.text import shortened
from modules.informer import crd_check

_MOST_PATIENCE = 60.0
_UNTOLD = Status()
_status = msgspec.json.Decoder(Status)


class Reply(Struct, frozen=True, gc=False):
    """An answer as it came."""

    status: int
    body: bytes = b""
    retry_after: float | None = None
    """Seconds that the server asks us to wait."""
    took: float = 0.0
    """Seconds from the request to the end of the answer."""


def succeeded(reply: Reply) -> bool:
    """It is a 2xx."""
    return 200 <= reply.status <= 299


def is_missing(reply: Reply) -> bool:
    """The API server says that the object is not there. The 404 of a proxy, or of a path not served, names none."""
    if reply.status != 404:
        return False
    told = status_of(reply.body)
    return told.reason == "NotFound" and bool(told.details and told.details.name)


def refusal(reply: Reply) -> Stale | Missing | Denied | Away | None:
    """What to tell who asked for a write; None when it was done."""
    if succeeded(reply):
        return None
    if reply.status == 409:
        return Stale()
    if is_missing(reply):
        return Missing()
    if reply.status == 422 and crd_check.REFUSED in status_of(reply.body).message:
        return crd_check.OTHER
    if reply.status == 422:
        return _invalid(reply)
    if reply.status in {401, 404, 429} or reply.status >= 500 or reply.status < 400:
        return Away(sentence(reply))
    return Denied(sentence(reply), may_pass=reply.status != 413)


def sentence(reply: Reply) -> str:
    """Why the server refused, in its own words where it has any; one line."""
    told = status_of(reply.body)
    plain = "" if told is not _UNTOLD else shortened(reply.body.decode("utf-8", "replace").strip(), 200)
    words = " ".join((told.message or plain).split())
    return words or f"HTTP status {reply.status}"


def status_of(body: bytes) -> Status:
    """The Status in a body; an empty one where there is none."""
    try:
        return _status.decode(body)
    except msgspec.MsgspecError:
        return _UNTOLD


def _invalid(reply: Reply) -> Stale | Denied:
    """A failed test has no causes, the schema's name a field, and an admission policy's, which may be lifted, none."""
    details = status_of(reply.body).details
    if not details or not details.causes:
        return Stale()
    return Denied(sentence(reply), may_pass=not any(cause.field for cause in details.causes))


def retry_after(header: str | None, now: datetime) -> float | None:
    """Seconds that a Retry-After header asks for, at most a minute; None for none and for nonsense."""
    if not header:
        return None
    if header.isascii() and header.isdigit():
        return min(_MOST_PATIENCE, float(header[:6]))
    try:
        until = parsedate_to_datetime(header)
        return min(_MOST_PATIENCE, max(0.0, (until - now).total_seconds()))
    except (ValueError, TypeError):
        return None
