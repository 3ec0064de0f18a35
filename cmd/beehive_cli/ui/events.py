"""Read the Events of the one object that a view shows. They are not watched, because a fleet has too many."""

from typing import NamedTuple
from urllib.parse import urlencode

import anyio
import msgspec
from msgspec import Struct

from beehive.errors import UnavailableError
from beehive_cli.job.logs import Event
from modules.clients.kube.client import Client
from modules.clients.kube.responses import error_message, succeeded

_VALID_SECONDS = 4.0
_MAX_EVENTS = 20


class _List(Struct, frozen=True):
    items: tuple[Event, ...] | None = None


class _CachedEvents(NamedTuple):
    expires: float
    events_or_error: list[Event] | str


class Events:
    """A cache of recent lists."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._known: dict[tuple[str, str], _CachedEvents] = {}

    async def of(self, kind: str, name: str) -> list[Event] | str:
        """Return the object's newest Events, newest first, or why they cannot be read."""
        now = anyio.current_time()
        self._known = {key: known for key, known in self._known.items() if known.expires > now}
        known = self._known.get((kind, name))
        if known is None:
            known = _CachedEvents(now + _VALID_SECONDS, await self._read(kind, name))
            self._known[kind, name] = known
        return known.events_or_error

    async def _read(self, kind: str, name: str) -> list[Event] | str:
        query = urlencode({"fieldSelector": f"involvedObject.kind={kind},involvedObject.name={name}"})
        try:
            reply = await self._client.get(f"/api/v1/namespaces/default/events?{query}", 3.0)
            if not succeeded(reply):
                return error_message(reply)
            events = msgspec.json.decode(reply.body, type=_List).items or ()
        except (UnavailableError, msgspec.MsgspecError) as error:
            return str(error)
        return sorted(events, key=lambda event: event.last_timestamp or "")[::-1][:_MAX_EVENTS]
