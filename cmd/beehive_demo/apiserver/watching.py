"""Stream the changes after a resource version to a watch."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from datetime import datetime
from typing import Any, Final, NamedTuple

import anyio
import msgspec

from beehive_demo.apiserver import render
from beehive_demo.apiserver.history import Change, Stored
from beehive_demo.apiserver.kinds import Kind
from beehive_demo.apiserver.render import Form
from beehive_demo.apiserver.selectors import Selection
from beehive_demo.apiserver.status import StatusError
from beehive_demo.apiserver.store import Store, Table, at_version

INITIAL_EVENTS_END: Final = "k8s.io/initial-events-end"
_BEFORE_THE_END: Final = 2.0
"""A watch gets a final bookmark this many seconds before it times out."""


class Watch(NamedTuple):
    """The parameters of a watch."""

    table: Table
    kind: Kind
    """The table's kind in the client's version."""
    namespace: str
    selection: Selection
    form: Form
    since: int | None
    """The version after which changes are sent. With None, all existing objects are sent first."""
    bookmarks: bool
    initial_bookmark: bool
    """Whether a bookmark marks the end of the initial objects (``sendInitialEvents``)."""
    seconds: float
    """The watch's timeout."""


class Watcher:
    """The event stream of one watch, which `lines` produces."""

    def __init__(
        self, watch: Watch, store: Store, now: Callable[[], datetime], bookmark_every: float, closing: asyncio.Event
    ) -> None:
        self._watch = watch
        self._store = store
        self._now = now
        self._every = bookmark_every
        self._closing = closing
        self._seen = 0
        """The resource version up to which the changes have been sent or filtered out."""

    async def lines(self) -> AsyncIterator[bytes]:
        """Yield the events as JSON lines until the timeout, the server's shutdown or an ERROR event."""
        history = self._watch.table.history
        wakeup = history.listen()
        try:
            for line in self._initial():
                yield line
            async for line in self._following(wakeup):
                yield line
        except StatusError as status_error:
            yield b'{"type":"ERROR","object":' + msgspec.json.encode(status_error.body()) + b"}\n"
        finally:
            history.leave(wakeup)

    def _initial(self) -> Iterator[bytes]:
        if self._watch.since is not None:
            self._seen = self._watch.since
            return
        self._seen = self._store.version
        for stored in self._watch.table.under(self._watch.namespace):
            if self._watch.selection.matches(stored.value):
                yield self._line("ADDED", stored)
        if self._watch.initial_bookmark:
            yield self._bookmark({INITIAL_EVENTS_END: "true"})

    async def _following(self, wakeup: asyncio.Event) -> AsyncIterator[bytes]:
        """Yield the changes as they happen, and the bookmarks, until the watch times out or the server closes."""
        loop = asyncio.get_running_loop()
        end = loop.time() + self._watch.seconds
        bookmark_at = self._next_bookmark(loop.time(), end)
        while not self._closing.is_set():
            wakeup.clear()
            changes = self._watch.table.history.since(self._seen)
            if lines := b"".join(self._event_for(changes)):
                yield lines
            now = loop.time()
            if now >= bookmark_at and self._watch.bookmarks:
                self._seen = max(self._seen, self._store.version)
                yield self._bookmark({})
                bookmark_at = self._next_bookmark(now, end)
            if now >= end:
                return
            wake_at = min(bookmark_at, end) if self._watch.bookmarks else end
            await _wait(wakeup, wake_at - now)

    def _next_bookmark(self, now: float, end: float) -> float:
        """Return when the next bookmark is due. After the final one, that is a time beyond the watch's end."""
        last = end - _BEFORE_THE_END
        return min(now + self._every, last) if now < last else end + 1

    def _event_for(self, changes: list[Change]) -> Iterator[bytes]:
        """Yield a line for each change that concerns this watch, and move the watch's position past all of them."""
        for change in changes:
            self._seen = change.version
            namespace = change.after.value["metadata"].get("namespace", "")
            if self._watch.namespace not in {"", namespace}:
                continue
            event_type = self._event_type(change)
            if event_type:
                yield self._line(event_type, _shown(event_type, change))

    def _event_type(self, change: Change) -> str | None:
        """Return the change's event type for this watch, if any. An object that no longer matches is DELETED."""
        matches = self._watch.selection.matches
        before = change.before is not None and matches(change.before.value)
        after = not change.gone and matches(change.after.value)
        if after:
            return "MODIFIED" if before else "ADDED"
        return "DELETED" if before else None

    def _line(self, name: str, stored: Stored) -> bytes:
        return render.event(self._watch.kind, name, stored, self._watch.form, self._now())

    def _bookmark(self, annotations: dict[str, str]) -> bytes:
        metadata: dict[str, Any] = {"resourceVersion": str(self._seen), "creationTimestamp": None}
        if annotations:
            metadata["annotations"] = annotations
        kind = self._watch.kind
        value = {"kind": kind.kind, "apiVersion": kind.api_version, "metadata": metadata}
        return b'{"type":"BOOKMARK","object":' + msgspec.json.encode(value) + b"}\n"


def _shown(name: str, change: Change) -> Stored:
    """Return the event's object. One that left the selection is sent in its previous state at the new version."""
    if name == "DELETED" and not change.gone and change.before is not None:
        return at_version(change.before.value, change.version)
    return change.after


async def _wait(wakeup: asyncio.Event, seconds: float) -> None:
    try:
        with anyio.fail_after(max(seconds, 0)):
            await wakeup.wait()
    except TimeoutError:
        return
