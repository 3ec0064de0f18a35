"""The steps that turn a request body into the object to store: pruning, defaulting and validation.

The functions perform no I/O. The first step that fails raises a `StatusError`.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from beehive_demo.apiserver import builtin, metadata, schema, shaping, status
from beehive_demo.apiserver.equality import same
from beehive_demo.apiserver.kinds import Kind
from beehive_demo.apiserver.object_schema import METADATA
from beehive_demo.apiserver.status import Cause
from beehive_demo.apiserver.validation_rules import Rules

Object = dict[str, Any]

STRICT: Final = "Strict"
WARN: Final = "Warn"


@dataclass
class Options:
    """The options of a write request."""

    validation: str = WARN
    """The ``fieldValidation`` parameter, which determines how unknown fields are handled."""
    dry_run: bool = False
    warnings: list[str] = field(default_factory=list)
    """Collects the warnings to return with the response."""


@dataclass(frozen=True)
class NewIdentity:
    """The server-generated values for a new object."""

    uid: str
    now: str
    """The creation time in RFC 3339 format, in UTC and whole seconds."""
    suffix: str
    """The random suffix of a generated name."""


class Write(NamedTuple):
    """The destination and options of a write."""

    kind: Kind
    namespace: str
    options: Options
    subresource: str = ""
    replaces: bool = False
    """True for a PUT, where a UID in the body is a precondition."""


def created(write: Write, body: Any, identity: NewIdentity, rules: Rules) -> Object:
    """Return the new object to store, without its resourceVersion."""
    kind = write.kind
    value = decoded(kind, body, write.options)
    given = metadata.check_namespace(kind, value.get("metadata") or {}, write.namespace)
    value = {**value, "metadata": metadata.for_creation(kind, given, identity.uid, identity.now, identity.suffix)}
    if kind.has_status and not kind.status_on_create:
        value.pop("status", None)
    defaulted: Object = shaping.default(builtin.prepared(kind, value), kind.whole)
    _reject(kind, defaulted, _causes(kind, defaulted, shaping.NOTHING, rules))
    return defaulted


def updated(write: Write, body: Any, old: Object, rules: Rules) -> Object:
    """Return the updated object, still with the old resourceVersion. Return ``old`` itself if nothing changes.

    Every part of the body that equals the stored object's is replaced by that same Python object (`shaping.graft`). The
    later steps skip such parts by identity. It is done again after the defaults are filled in, so that an update
    without any effect becomes `old` itself.
    """
    kind = write.kind
    stored = old["metadata"]
    value = _shaped(kind, shaping.graft(_typed(kind, body), old), old, write.options)
    given = metadata.check_namespace(kind, value.get("metadata") or {}, write.namespace)
    _check_identity(write, given, stored)

    may_change_metadata = write.subresource == "" or kind.metadata_by_status
    if may_change_metadata:
        _reject(kind, old, metadata.change_causes(given, stored))
    value = {**value, "metadata": metadata.kept(given, stored) if may_change_metadata else stored}

    value = _only(write.subresource, kind, value, old)
    filled: Object = shaping.graft(shaping.default(builtin.prepared(kind, value), kind.whole, old), old)
    if filled is old:
        return old
    changed = _with_generation(kind, filled, old)
    _reject(kind, changed, _causes(kind, changed, old, rules))
    return changed


def decoded(kind: Kind, body: Any, options: Options) -> Object:
    """Return a request's body as an object of this kind, without unknown fields. It is not validated."""
    return _shaped(kind, _typed(kind, body), shaping.NOTHING, options)


def _unreadable(kind: Kind, explanation: str) -> status.StatusError:
    return status.bad_request(
        f'{kind.kind} in version "{kind.version}" cannot be handled as a {kind.kind}: {explanation}'
    )


def _typed(kind: Kind, body: Any) -> Object:
    """Check the body's kind and apiVersion, and return it with both filled in."""
    if not isinstance(body, dict):
        raise status.bad_request("the object provided is unrecognized: it must be an object")
    found_kind = body.get("kind")
    found_version = body.get("apiVersion")
    if kind.custom and not found_kind:
        raise status.bad_request("Object 'Kind' is missing in the request body")
    if found_version not in {None, "", kind.api_version}:
        rendered = f"the API version in the data ({found_version}) does not match the expected API version"
        raise status.bad_request(f"{rendered} ({kind.api_version})")
    if found_kind not in {None, "", kind.kind}:
        raise _another_kind(kind, found_kind, body)
    return {**body, "apiVersion": kind.api_version, "kind": kind.kind}


def _another_kind(kind: Kind, given: Any, body: Object) -> status.StatusError:
    if not kind.custom:
        return status.bad_request(f"the kind in the data ({given}) does not match the expected kind ({kind.kind})")
    metadata = body.get("metadata")
    name = metadata.get("name", "") if isinstance(metadata, dict) else ""
    return status.invalid(
        kind, name, [Cause("FieldValueInvalid", f'Invalid value: "{given}": must be {kind.kind}', "kind")]
    )


def _shaped(kind: Kind, value: Object, old: Any, options: Options) -> Object:
    """Prune a body's unknown fields, and warn of them or reject them as `fieldValidation` asks.

    A type error that the real server would meet while decoding is rejected here too.
    """
    unknown: list[str] = []
    note: Callable[[str], None] = unknown.append
    shaped = shaping.prune(value, kind.whole, old, unknown=note)
    rendered = [f'unknown field "{path}"' for path in unknown]
    if rendered and options.validation == STRICT:
        raise _unreadable(kind, f"strict decoding error: {', '.join(rendered)}")
    if options.validation == WARN:
        options.warnings.extend(rendered)
    for cause in schema.causes(shaped, _schema_for_decoding(kind), old):
        if cause.reason == "FieldValueTypeInvalid":
            raise _unreadable(kind, cause.message)
    return shaped  # type: ignore[no-any-return]


def _schema_for_decoding(kind: Kind) -> Mapping[str, Any]:
    """Return the schema whose type errors are decoding errors: the metadata's, or a built-in kind's whole schema."""
    return {"properties": {"metadata": METADATA}} if kind.custom else kind.whole


def _check_identity(write: Write, given: Object, old: Object) -> None:
    """Raise a StatusError unless the name, UID and resourceVersion in an update fit the stored object."""
    kind = write.kind
    name = old["name"]
    if given.get("name", name) != name:
        rendered = f"the name of the object ({given['name']}) does not match the name on the URL ({name})"
        raise status.bad_request(rendered)
    uid = given.get("uid")
    if write.replaces and uid and uid != old["uid"]:
        explanation = f"Precondition failed: UID in precondition: {uid}, UID in object meta: {old['uid']}"
        raise status.conflict(kind, name, explanation)
    version = given.get("resourceVersion")
    if not version and not kind.blind_update:
        cause = Cause(
            "FieldValueInvalid", "Invalid value: 0: must be specified for an update", "metadata.resourceVersion"
        )
        raise status.invalid(kind, name, [cause])
    if version and version != old["resourceVersion"]:
        raise status.conflict(kind, name)


def _only(subresource: str, kind: Kind, value: Object, old: Object) -> Object:
    """Restrict a write to the status if it targets ``/status``, and to everything else if it does not."""
    if subresource == "status":
        return _with_status({**old, "metadata": value["metadata"]}, value)
    return _with_status(value, old) if kind.has_status else value


def _with_status(value: Object, giver: Object) -> Object:
    """Return `value` with the status of `giver`, or without a status if `giver` has none."""
    rest = {key: part for key, part in value.items() if key != "status"}
    return {**rest, "status": giver["status"]} if "status" in giver else rest


def _with_generation(kind: Kind, value: Object, old: Object) -> Object:
    """Return a custom resource with its generation raised if more than its metadata or status has changed."""
    if not kind.custom:
        return value
    ignored_keys = {"metadata", "status"} if kind.has_status else {"metadata"}
    if all(same(value.get(key), old.get(key)) for key in (value.keys() | old.keys()) - ignored_keys):
        return value
    return {**value, "metadata": {**value["metadata"], "generation": old["metadata"]["generation"] + 1}}


def _causes(kind: Kind, value: Object, old: Any, rules: Rules) -> Iterator[Cause]:
    yield from metadata.causes(value["metadata"])
    schema_causes = list(schema.causes(value, kind.whole, old))
    yield from schema_causes
    yield from builtin.causes(kind, value)
    if not rules.any(kind.whole):
        return
    if schema.blocks_rules(schema_causes):
        yield schema.UNCHECKED
    else:
        yield from rules.causes(value, kind.whole, old)


def _reject(kind: Kind, value: Object, causes: Iterator[Cause]) -> None:
    listed = list(causes)
    if listed:
        raise status.invalid(kind, value["metadata"].get("name", ""), listed)
