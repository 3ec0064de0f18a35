"""The server's storage: the objects and history of each kind, and one global resource version counter."""

from typing import Any, Final, NamedTuple

from beehive_demo.apiserver.history import Change, History, Stored
from beehive_demo.apiserver.kinds import Kind
from beehive_demo.apiserver.status import StatusError

Object = dict[str, Any]
Key = tuple[str, str]
"""(namespace, name); the namespace is empty for cluster-scoped kinds."""

OBJECT_LIMIT: Final = 1_572_864
"""The size limit in bytes of one object as JSON. It is etcd's request limit, which applies in a real cluster."""


class Table:
    """The objects of one kind."""

    def __init__(self, kind: Kind, history: int) -> None:
        self.kind = kind
        self.objects: dict[Key, Stored] = {}
        self.history = History(history)

    def under(self, namespace: str) -> list[Stored]:
        """Return the objects in a namespace, or in all if it is empty, sorted by namespace and name."""
        keys = sorted(key for key in self.objects if not namespace or key[0] == namespace)
        return [self.objects[key] for key in keys]


class Target(NamedTuple):
    """A collection, an object in it, or a subresource of an object."""

    table: Table
    namespace: str = ""
    name: str = ""
    """Empty for the collection."""
    sub: str = ""
    """Empty or ``status``."""
    older_version: Kind | None = None
    """The version of the kind that the client uses, if that is not the stored one."""

    @property
    def served(self) -> Kind:
        """The kind in the client's version."""
        return self.older_version or self.table.kind

    @property
    def key(self) -> Key:
        """The key in the table."""
        return (self.namespace, self.name)


class Store:
    """The tables of all kinds. Every write increments the same resource version."""

    def __init__(self, kinds: list[Kind], history: int) -> None:
        self.tables = {(kind.prefix, kind.plural): Table(kind, history) for kind in kinds}
        self.version = 1

    def write(self, target: Target, value: Object) -> Stored:
        """Create or update an object and set its resourceVersion. Raise 500 if the object is too large."""
        before = target.table.objects.get(target.key)
        after = self._next(value)
        if len(after.json) > OBJECT_LIMIT:
            raise StatusError(500, "", "etcdserver: request is too large")
        self.version = after.version
        target.table.objects[target.key] = after
        target.table.history.record(Change(after.version, before, after))
        return after

    def remove(self, target: Target, value: Object) -> Stored:
        """Delete an object whose last state is ``value``. As in Kubernetes, watches receive the stored state."""
        before = target.table.objects.pop(target.key)
        last = self._next(value)
        self.version = last.version
        target.table.history.record(Change(last.version, before, at_version(before.value, last.version), gone=True))
        return last

    def compact(self) -> None:
        """Discard all history, so that watches from older versions get 410."""
        for table in self.tables.values():
            table.history.forget(self.version)

    def _next(self, value: Object) -> Stored:
        return at_version(value, self.version + 1)


def at_version(value: Object, version: int) -> Stored:
    """Return ``value`` with the resourceVersion ``version``."""
    return Stored(version, {**value, "metadata": {**value["metadata"], "resourceVersion": str(version)}})
