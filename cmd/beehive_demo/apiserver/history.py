"""The bounded change history of one kind, and the watchers that wait for its next change."""

import asyncio
from collections import deque
from typing import Any, NamedTuple

import msgspec

from beehive_demo.apiserver.status import too_old

Object = dict[str, Any]


class Stored(msgspec.Struct, gc=False, eq=False):
    """One version of one object. Its JSON is encoded on first use and then cached."""

    version: int
    value: Object
    encoded: bytes = b""

    @property
    def json(self) -> bytes:
        """The object as JSON."""
        if not self.encoded:
            self.encoded = msgspec.json.encode(self.value)
        return self.encoded


class Change(NamedTuple):
    """One write, from ``before`` to ``after``. For a deletion, ``after`` is the stored object at the new version."""

    version: int
    before: Stored | None
    after: Stored
    gone: bool = False


class History:
    """A ring buffer of changes. A reader that falls behind gets 410 instead of missing changes."""

    def __init__(self, length: int) -> None:
        self._ring: deque[Change] = deque(maxlen=length)
        self._waiting: set[asyncio.Event] = set()
        self.forgotten = 0
        """The version of the newest change that has been discarded."""

    def record(self, change: Change) -> None:
        """Append a change, discard the oldest one if the buffer is full, and wake the readers."""
        if len(self._ring) == self._ring.maxlen:
            self.forgotten = self._ring[0].version
        self._ring.append(change)
        self.wake()

    def since(self, version: int) -> list[Change]:
        """Return the changes after ``version``, oldest first. Raise 410 if some have been discarded."""
        if version < self.forgotten:
            raise too_old(version, self.forgotten)
        newer: list[Change] = []
        for change in reversed(self._ring):
            if change.version <= version:
                break
            newer.append(change)
        newer.reverse()
        return newer

    def forget(self, version: int) -> None:
        """Discard the changes up to and including ``version``."""
        while self._ring and self._ring[0].version <= version:
            self._ring.popleft()
        self.forgotten = max(self.forgotten, version)
        self.wake()

    def wake(self) -> None:
        """Wake all waiting readers."""
        for event in self._waiting:
            event.set()

    def listen(self) -> asyncio.Event:
        """Return an event that is set on each change until it is passed to `leave`."""
        event = asyncio.Event()
        self._waiting.add(event)
        return event

    def leave(self, event: asyncio.Event) -> None:
        """Unregister an event that `listen` returned."""
        self._waiting.discard(event)
