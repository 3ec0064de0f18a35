"""The last known state of objects in the API server, and which updates count as changes. No clock or I/O is used.

Resource versions are compared as numbers (they are etcd revisions). An object therefore never reverts to an older
state, regardless of the order in which write responses, lists, reads and watch events arrive.
"""

from collections.abc import Callable, Sequence
from typing import Generic, Protocol, TypeAlias, TypeVar

from msgspec import Struct

from beehive.api.meta import ObjectMeta


class HasMetadata(Protocol):
    """An object with metadata."""

    @property
    def metadata(self) -> ObjectMeta: ...


T = TypeVar("T", bound=HasMetadata)

_MAX_DELETED = 10_000


class Changed(Struct, Generic[T], frozen=True):
    """An object is new, or differs from its previous state in a field that the controllers use."""

    object: T


class Gone(Struct, frozen=True):
    """An object has been deleted."""

    name: str
    uid: str


Change: TypeAlias = Changed[T] | Gone


class _Entry(Struct, Generic[T], gc=False):
    object: T
    version: int
    since: int
    """The version of the last relevant change. A decision based on this version or a later one is still valid."""


class Cache(Generic[T]):
    """All objects of one kind, by name."""

    def __init__(self, equivalent: Callable[[T, T], bool], share: Callable[[T, T], T] | None = None) -> None:
        self._share = share
        self._equivalent = equivalent
        """Returns whether two states of an object are equal in all fields that the controllers use."""
        self._entries: dict[str, _Entry[T]] = {}
        self._deleted: dict[str, int] = {}
        """The versions of deletions since the last list, so that a list read earlier does not restore those objects."""
        self.floor = 0
        """The version of the newest complete list. Watch events up to this version are ignored."""
        self.newest = 0
        """The highest version seen. A list requested from now on can be older only if etcd was restored."""

    def __len__(self) -> int:
        return len(self._entries)

    def objects(self) -> tuple[T, ...]:
        """Return all cached objects. A metrics scrape calls this from another thread, hence the copy."""
        return tuple([entry.object for entry in tuple(self._entries.values())])

    def get(self, name: str) -> T | None:
        """Return the named object, or None if it is not cached."""
        entry = self._entries.get(name)
        return entry.object if entry else None

    def is_restored(self, objects: Sequence[T], version: str) -> bool:
        """Return whether this complete list shows that etcd was restored from a backup.

        Such a list is older than the previous one or, if the restore raised the revision, lacks a change that was made
        before the list's version.
        """
        number = int(version)
        return number < self.floor or any(
            int(resource.metadata.resource_version) < self._changed_at(resource.metadata.name) <= number
            for resource in objects
        )

    def _changed_at(self, name: str) -> int:
        entry = self._entries.get(name)
        return entry.version if entry else self._deleted.get(name, 0)

    def replace(self, objects: Sequence[T], version: str) -> list[Change[T]]:
        """Apply a complete list and return the changes. A list from a restored etcd overrides newer entries."""
        number = int(version)
        restored = self.is_restored(objects, version)
        if restored:
            self._deleted.clear()
        listed = {resource.metadata.name: resource for resource in objects if not self._was_deleted(resource)}
        changes: list[Change[T]] = []
        for name, entry in list(self._entries.items()):
            if name not in listed and (restored or entry.version <= number):
                del self._entries[name]
                changes.append(Gone(name, entry.object.metadata.uid))
        for resource in listed.values():
            changes += self._take(resource, force=restored)
        self.floor = number
        self.newest = number if restored else max(self.newest, number)
        self._deleted = {name: at for name, at in self._deleted.items() if at > number}
        return changes

    def put(self, resource: T) -> list[Change[T]]:
        """Apply an ADDED or MODIFIED watch event and return the changes."""
        return self._take(resource) if int(resource.metadata.resource_version) > self.floor else []

    def learn(self, resource: T) -> list[Change[T]]:
        """Update an object from a write or read response. Never add one, as it may have been deleted since."""
        return self._take(resource) if resource.metadata.name in self._entries else []

    def add(self, resource: T) -> list[Change[T]]:
        """Add an object from the response to its creation, unless a list or its deletion has been seen since."""
        return [] if self._was_deleted(resource) else self.put(resource)

    def passed(self, version: str) -> None:
        """Record the watch's progress, including bookmarks, so that a restore is detected even if no object changes."""
        if version.isdecimal():
            self.newest = max(self.newest, int(version))

    def remove(self, name: str, version: str) -> list[Change[T]]:
        """Apply a DELETED watch event with this version and return the changes."""
        entry = self._entries.get(name)
        number = int(version)
        if entry is None or number <= self.floor or number < entry.version:
            return []
        del self._entries[name]
        self._deleted[name] = number
        self.newest = max(self.newest, number)
        if len(self._deleted) > _MAX_DELETED:
            del self._deleted[next(iter(self._deleted))]
        return [Gone(name, entry.object.metadata.uid)]

    def _was_deleted(self, resource: T) -> bool:
        return int(resource.metadata.resource_version) <= self._deleted.get(resource.metadata.name, -1)

    def guard(self, name: str, uid: str, version: str) -> str:
        """Return the resource version to use as the precondition of a write that was decided on `version`.

        This is the newest version without a relevant change, so that a Node heartbeat does not cause a conflict.
        """
        entry = self._entries.get(name)
        if entry is None or entry.object.metadata.uid != uid or not version.isdecimal():
            return version
        return str(entry.version) if entry.since <= int(version) <= entry.version else version

    def _take(self, resource: T, force: bool = False) -> list[Change[T]]:
        name = resource.metadata.name
        version = int(resource.metadata.resource_version)
        self.newest = max(self.newest, version)
        entry = self._entries.get(name)
        if entry is None:
            self._entries[name] = _Entry(resource, version, version)
            return [Changed(resource)]
        if version <= entry.version and not force:
            return []
        old = entry.object
        recreated = old.metadata.uid != resource.metadata.uid
        same = not recreated and self._equivalent(old, resource)
        entry.object = self._share(old, resource) if same and self._share else resource
        entry.version = version
        if same and not force:
            return []
        entry.since = version
        if same:
            return []
        return [Gone(name, old.metadata.uid), Changed(resource)] if recreated else [Changed(resource)]
