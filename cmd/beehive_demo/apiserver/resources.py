"""The verbs get, create, replace, patch and delete on the objects in the store."""

import random
import uuid
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any, Final

from beehive_demo.apiserver import admission, builtin, conversion, status
from beehive_demo.apiserver.admission import NewIdentity, Options, Write
from beehive_demo.apiserver.history import Stored
from beehive_demo.apiserver.kinds import Kind
from beehive_demo.apiserver.patching import APPLY_PATCH, patched
from beehive_demo.apiserver.selectors import Selection
from beehive_demo.apiserver.store import Store, Target
from beehive_demo.apiserver.validation_rules import Rules

Object = dict[str, Any]

_SUFFIX_LETTERS: Final = "bcdfghjklmnpqrstvwxz2456789"


def rfc3339(now: datetime) -> str:
    """Format a time as RFC 3339 in UTC and whole seconds."""
    return now.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


class Resources:
    """The implementation of the verbs. Each is synchronous and therefore atomic."""

    def __init__(self, store: Store, rules: Rules, now: Callable[[], datetime]) -> None:
        self._store = store
        self._rules = rules
        self._now = now

    def get(self, target: Target) -> Stored:
        """Return one object. Raise 404 if it does not exist."""
        stored = target.table.objects.get(target.key)
        if stored is None:
            raise status.not_found(target.table.kind, target.name)
        return stored

    def create(self, target: Target, body: Any, options: Options) -> Stored:
        """Create an object in the collection ``target``. Raise 409 for a duplicate, and 404 for a missing namespace."""
        kind = target.table.kind
        if kind.namespaced:
            self._check_namespace(kind, target.namespace)
        body = conversion.for_storage(body, target.served, kind, options)
        suffix = "".join(random.choices(_SUFFIX_LETTERS, k=5))
        identity = NewIdentity(str(uuid.uuid4()), rfc3339(self._now()), suffix)
        value = admission.created(Write(kind, target.namespace, options), body, identity, self._rules)
        new_target = target._replace(name=value["metadata"]["name"])
        if new_target.key in target.table.objects:
            raise status.already_exists(kind, new_target.name)
        return self._keep(new_target, value, options)

    def _check_namespace(self, kind: Kind, namespace: str) -> None:
        spaces = self._store.tables[builtin.NAMESPACES.prefix, builtin.NAMESPACES.plural]
        stored = self.get(Target(spaces, "", namespace))
        if "deletionTimestamp" in stored.value["metadata"]:
            explanation = f"unable to create new content in namespace {namespace} because it is being terminated"
            raise status.forbidden(kind, "", explanation)

    def replace(self, target: Target, body: Any, options: Options) -> tuple[Stored, bool]:
        """Handle a PUT. Return the object and whether it was created."""
        kind = target.table.kind
        if target.key not in target.table.objects and kind.create_on_update and not target.sub:
            return self.create(target, _named(body, target.name), options), True
        write = Write(kind, target.namespace, options, target.sub, replaces=True)
        return self._change(target, self.get(target), body, write), False

    def patch(self, target: Target, media: str, patch: Any, options: Options) -> tuple[Stored, bool]:
        """Handle a PATCH of an accepted content type. Return the object and whether server-side apply created it."""
        if media == APPLY_PATCH and target.key not in target.table.objects and not target.sub:
            return self.create(target, _named(patch, target.name), options), True
        kind = target.table.kind
        old = self.get(target)
        body = patched(kind, conversion.for_client(old, target.served).value, media, patch)
        return self._change(target, old, body, Write(kind, target.namespace, options, target.sub)), False

    def _change(self, target: Target, old: Stored, body: Any, write: Write) -> Stored:
        """Validate and store an update. An object under deletion is removed once it has no finalizer left."""
        body = conversion.for_storage(body, target.served, write.kind, write.options)
        value = admission.updated(write, body, old.value, self._rules)
        if value is old.value:
            return old
        meta = value["metadata"]
        if "deletionTimestamp" in meta and not meta.get("finalizers"):
            return self._drop(target, value, write.options)
        return self._keep(target, value, write.options)

    def _keep(self, target: Target, value: Object, options: Options) -> Stored:
        return Stored(0, value) if options.dry_run else self._store.write(target, value)

    def _drop(self, target: Target, value: Object, options: Options) -> Stored:
        return Stored(0, value) if options.dry_run else self._store.remove(target, value)

    def delete(self, target: Target, wanted: Any, options: Options) -> tuple[Stored, bool]:
        """Handle a DELETE with the DeleteOptions ``wanted``. Return the last state and whether it was removed."""
        old = self.get(target)
        _check_preconditions(target, wanted, old.value["metadata"])
        held = bool(old.value["metadata"].get("finalizers")) or target.table.kind is builtin.NAMESPACES
        if not held:
            return self._drop(target, old.value, options), True
        if "deletionTimestamp" in old.value["metadata"]:
            return old, False
        return self._keep(target, _marked(target.table.kind, old.value, rfc3339(self._now())), options), False

    def delete_all(self, target: Target, selection: Selection, options: Options) -> list[Stored]:
        """Delete each selected object in a collection, as `delete` does."""
        chosen = [stored for stored in target.table.under(target.namespace) if selection.matches(stored.value)]
        metadata = [stored.value["metadata"] for stored in chosen]
        targets = [Target(target.table, meta.get("namespace", ""), meta["name"]) for meta in metadata]
        return [self.delete(selected, {}, options)[0] for selected in targets]


def _named(body: Any, name: str) -> Any:
    """Return the body of an object to create. Raise 400 if its name differs from the one in the path."""
    metadata = body.get("metadata") if isinstance(body, dict) else None
    if not isinstance(metadata, dict) or metadata.get("name", name) != name:
        raise status.bad_request(f"the name of the object does not match the name on the URL ({name})")
    return body


def _check_preconditions(target: Target, wanted: Any, metadata: Object) -> None:
    given = wanted.get("preconditions") if isinstance(wanted, dict) else None
    for name, label in (("uid", "UID"), ("resourceVersion", "ResourceVersion")):
        requested = given.get(name) if isinstance(given, dict) else None
        if requested and requested != metadata[name]:
            explanation = (
                f"Precondition failed: {label} in precondition: {requested}, {label} in object meta: {metadata[name]}"
            )
            raise status.conflict(target.table.kind, target.name, explanation)


def _marked(kind: Kind, value: Object, now: str) -> Object:
    """Return ``value`` with a deletionTimestamp. There is no namespace controller, so namespaces stay Terminating."""
    metadata = {**value["metadata"], "deletionTimestamp": now, "deletionGracePeriodSeconds": 0}
    if "generation" in metadata:
        metadata["generation"] += 1
    marked = {**value, "metadata": metadata}
    if kind is builtin.NAMESPACES:
        marked["status"] = {**value["status"], "phase": "Terminating"}
    return marked
