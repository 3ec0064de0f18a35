"""List requests, including resource version checks and pagination."""

import base64
import binascii
import itertools
from collections import OrderedDict
from typing import Any, Final, NamedTuple

from beehive_demo.apiserver.history import Stored
from beehive_demo.apiserver.selectors import Selection
from beehive_demo.apiserver.status import StatusError, bad_request, expired, too_new, too_old
from beehive_demo.apiserver.store import Store, Table

_SNAPSHOTS: Final = 64
"""The number of continue tokens that are kept. The oldest is dropped first and then gets 410."""


class Page(NamedTuple):
    """One page of a list and its ``metadata``."""

    items: list[Stored]
    metadata: dict[str, Any]


class _Rest(NamedTuple):
    """The state behind a continue token: the remaining items as of the first page."""

    version: int
    items: list[Stored]
    counted: bool
    """Whether a page says how many items remain. As in Kubernetes, a list with a selector does not."""
    table: Table


class Listing:
    """The paginator. All pages of one list come from the same snapshot."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._rests: OrderedDict[str, _Rest] = OrderedDict()
        self._ids = itertools.count(1)

    def forget(self) -> None:
        """Invalidate all continue tokens, so that they get 410."""
        self._rests.clear()

    def first(self, table: Table, namespace: str, selection: Selection, version: str, match: str, limit: int) -> Page:
        """Return the first page. Raise 504 for a future version, and 410 for an exact version that is not current."""
        requested = parse_version(version)
        if requested > self._store.version:
            raise too_new(requested, self._store.version)
        if match == "Exact" and requested != self._store.version:
            raise too_old(requested, self._store.version)
        chosen = table.under(namespace)
        if not selection.everything:
            chosen = [stored for stored in chosen if selection.matches(stored.value)]
        return self._cut(_Rest(self._store.version, chosen, selection.everything, table), limit)

    def next(self, table: Table, token: str, limit: int) -> Page:
        """Return the page for a continue token. Raise 410 if the token has expired, and 400 if it is invalid."""
        rest = self._rests.get(_decoded(token))
        if rest is None:
            raise expired(
                "The provided continue parameter is too old to display a consistent list result. "
                "You must start a new list without the continue parameter."
            )
        if rest.table is not table:
            raise bad_request("continue key is not valid: it belongs to another list")
        return self._cut(rest, limit)

    def _cut(self, rest: _Rest, limit: int) -> Page:
        """Return the next page of at most `limit` items, and keep any others under a new continue token."""
        metadata: dict[str, Any] = {"resourceVersion": str(rest.version)}
        if not limit or len(rest.items) <= limit:
            return Page(rest.items, metadata)
        name = str(next(self._ids))
        self._rests[name] = rest._replace(items=rest.items[limit:])
        while len(self._rests) > _SNAPSHOTS:
            self._rests.popitem(last=False)
        metadata["continue"] = base64.urlsafe_b64encode(f"rest:{name}".encode()).decode()
        if rest.counted:
            metadata["remainingItemCount"] = len(rest.items) - limit
        return Page(rest.items[:limit], metadata)


def _decoded(token: str) -> str:
    try:
        text = base64.b64decode(token, altchars=b"-_", validate=True).decode()
    except (binascii.Error, ValueError) as error:
        raise bad_request("continue key is not valid: it is not base64") from error
    if not text.startswith("rest:"):
        raise bad_request("continue key is not valid: this server did not issue it")
    return text.removeprefix("rest:")


def parse_version(text: str) -> int:
    """Parse a resourceVersion, where an empty one is 0. Raise 400 if it is not a number."""
    if not text:
        return 0
    if not (text.isascii() and text.isdigit()) or len(text) > 19:
        raise StatusError(400, "BadRequest", f'Invalid value: "{text}": resourceVersion must be an unsigned integer')
    return int(text)
