"""Lists collections and then watches them, for the option `--watch` of the list commands."""

import asyncio
from collections.abc import Callable, Mapping
from typing import NamedTuple

import msgspec
from msgspec import Struct

from beehive.api.objects.meta import ObjectMeta
from beehive.backoff import doubling
from beehive.errors import UnavailableError
from beehive_cli.cluster.resource import Kind, decoded, list_with_version
from modules.clients.kube.client import Client
from modules.clients.kube.kinds import WatchLine

_WATCH_SECONDS = 300.0
_INITIAL_BACKOFF = 0.5
_MAX_BACKOFF = 10.0


class Update(NamedTuple):
    """An object that was listed, has changed or was deleted."""

    kind: Kind
    name: str
    body: bytes
    """The object as JSON. For a deleted one, this is its last state."""
    is_deleted: bool = False


class _Object(Struct):
    metadata: ObjectMeta


async def watch_lists(
    client: Client,
    selectors: Mapping[Kind, str],
    on_updates: Callable[[list[Update]], None],
    on_error: Callable[[str], None],
) -> None:
    """Pass all objects of these kinds to `on_updates` at once, and then each change, until the task is cancelled.

    `selectors` has a label selector for each kind. An error of the first list is raised. If the API server becomes
    unavailable later, the error goes to `on_error`, and the watch continues once the server is back.
    """
    collections = [_Collection(client, kind, selector) for kind, selector in selectors.items()]
    initial = await asyncio.gather(*(collection.list_changes() for collection in collections))
    on_updates([update for updates in initial for update in updates])
    await asyncio.gather(*(collection.follow(on_updates, on_error) for collection in collections))


class _Collection:
    """The objects of one kind that match a selector, as they were last seen."""

    def __init__(self, client: Client, kind: Kind, selector: str) -> None:
        self._client = client
        self._kind = kind
        self._selector = selector
        self._bodies: dict[str, bytes] = {}
        """Each object's last JSON, by name. It is passed on as the last state if a new list lacks the object."""
        self._object_versions: dict[str, str] = {}
        self._list_version = ""
        """The resource version from which the next watch begins."""

    async def list_changes(self) -> list[Update]:
        """List the objects, and return those that differ from what was last seen."""
        items, self._list_version = await list_with_version(
            self._client, self._kind, msgspec.Raw, selector=self._selector
        )
        updates = []
        missing = set(self._bodies)
        for item in items:
            metadata = decoded(item, _Object, self._kind).metadata
            missing.discard(metadata.name)
            if self._object_versions.get(metadata.name) != metadata.resource_version:
                updates.append(self._store(metadata, bytes(item)))
        return [*updates, *(self._remove(name, self._bodies[name]) for name in sorted(missing))]

    async def follow(self, on_updates: Callable[[list[Update]], None], on_error: Callable[[str], None]) -> None:
        """Watch the objects, and list them again whenever a watch has ended."""
        delays = doubling(_INITIAL_BACKOFF, _MAX_BACKOFF)
        while True:
            try:
                await self._watch(on_updates)
                on_updates(await self.list_changes())
                delays = doubling(_INITIAL_BACKOFF, _MAX_BACKOFF)
                await asyncio.sleep(_INITIAL_BACKOFF)
            except UnavailableError as error:
                delay = next(delays)
                on_error(f"{error}; trying again in {delay:g} s")
                await asyncio.sleep(delay)

    async def _watch(self, on_updates: Callable[[list[Update]], None]) -> None:
        kind = self._kind
        async with self._client.watch(kind.path, self._list_version, _WATCH_SECONDS, self._selector) as stream:
            # With 410, the version is too old. The caller lists the objects again.
            if stream.rejection and stream.rejection.status == 410:
                return
            if stream.rejection:
                raise kind.error_for(stream.rejection, "watch", kind.plural, self._client.where)
            async for lines in stream.lines():
                events = [decoded(line, WatchLine, kind) for line in lines]
                on_updates([self._apply(event) for event in events if event.type in ("ADDED", "MODIFIED", "DELETED")])

    def _apply(self, event: WatchLine) -> Update:
        metadata = decoded(event.object, _Object, self._kind).metadata
        self._list_version = metadata.resource_version
        if event.type == "DELETED":
            return self._remove(metadata.name, bytes(event.object))
        return self._store(metadata, bytes(event.object))

    def _store(self, metadata: ObjectMeta, body: bytes) -> Update:
        self._bodies[metadata.name] = body
        self._object_versions[metadata.name] = metadata.resource_version
        return Update(self._kind, metadata.name, body)

    def _remove(self, name: str, body: bytes) -> Update:
        self._bodies.pop(name, None)
        self._object_versions.pop(name, None)
        return Update(self._kind, name, body, is_deleted=True)
