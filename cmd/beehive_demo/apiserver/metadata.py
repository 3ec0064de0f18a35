"""Set, preserve and validate an object's ``metadata``."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from beehive_demo.apiserver.kinds import Kind
from beehive_demo.apiserver.status import Cause, StatusError, bad_request

Object = dict[str, Any]

ANNOTATIONS_LIMIT: Final = 256 * 1024
"""The size limit in bytes for all annotation keys and values of one object."""
_SUBDOMAIN: Final = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*")
_LABEL_VALUE: Final = re.compile(r"([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?")
_NAME_PART: Final = re.compile(r"[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?")
_NAME_RULE: Final = (
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', "
    "and must start and end with an alphanumeric character"
)
_FROM_OLD: Final = (
    "uid",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "generation",
    "generateName",
)


def for_creation(kind: Kind, metadata: Object, uid: str, now: str, suffix: str) -> Object:
    """Return a new object's metadata. ``suffix`` completes a generated name, and ``now`` is RFC 3339 in UTC."""
    if metadata.get("resourceVersion"):
        raise StatusError(500, "", "resourceVersion should not be set on objects to be created")
    for_creation = {
        key: value
        for key, value in metadata.items()
        if key not in {*_FROM_OLD, "resourceVersion", "managedFields", "selfLink"}
    }
    if prefix := metadata.get("generateName"):
        for_creation["generateName"] = prefix
        for_creation["name"] = metadata.get("name") or prefix[: 63 - len(suffix)] + suffix
    for_creation |= {"uid": uid, "creationTimestamp": now}
    return {**for_creation, "generation": 1} if kind.custom else for_creation


def kept(metadata: Object, old: Object) -> Object:
    """Return an updated object's metadata, preserving the fields that only the server sets."""
    free = {key: value for key, value in metadata.items() if key not in {*_FROM_OLD, "managedFields", "selfLink"}}
    fixed: Object = {key: old[key] for key in _FROM_OLD if key in old}
    return {**free, **fixed, "resourceVersion": old["resourceVersion"]}


def check_namespace(kind: Kind, metadata: Object, namespace: str) -> Object:
    """Return ``metadata`` with the namespace from the request's path. Raise 400 if it names a different one."""
    named = metadata.get("namespace", "")
    if kind.namespaced and named not in {"", namespace}:
        raise bad_request("the namespace of the provided object does not match the namespace sent on the request")
    rest = {key: value for key, value in metadata.items() if key != "namespace"}
    return {**rest, "namespace": namespace} if kind.namespaced else rest


def causes(metadata: Mapping[str, Any]) -> Iterator[Cause]:
    """Yield the validation errors in the name, labels, annotations and finalizers."""
    name = metadata.get("name", "")
    if not name:
        yield Cause("FieldValueRequired", "Required value: name or generateName is required", "metadata.name")
    elif len(name) > 253 or not _SUBDOMAIN.fullmatch(name):
        yield Cause("FieldValueInvalid", f'Invalid value: "{name}": {_NAME_RULE}', "metadata.name")
    for key, value in (metadata.get("labels") or {}).items():
        yield from _key_causes(key, "metadata.labels")
        if len(value) > 63 or not _LABEL_VALUE.fullmatch(value):
            yield Cause(
                "FieldValueInvalid",
                f'Invalid value: "{value}": a valid label must be at most 63 of [-A-Za-z0-9_.]',
                "metadata.labels",
            )
    annotations = metadata.get("annotations") or {}
    for key in annotations:
        yield from _key_causes(key.lower(), "metadata.annotations")
    if sum(len(key.encode()) + len(value.encode()) for key, value in annotations.items()) > ANNOTATIONS_LIMIT:
        yield Cause(
            "FieldValueTooLong", f"Too long: may not be more than {ANNOTATIONS_LIMIT} bytes", "metadata.annotations"
        )
    for finalizer in metadata.get("finalizers") or ():
        yield from _key_causes(finalizer, "metadata.finalizers")


def _key_causes(key: str, path: str) -> Iterator[Cause]:
    prefix, slash, name = key.rpartition("/")
    prefix_ok = not slash or (len(prefix) <= 253 and bool(_SUBDOMAIN.fullmatch(prefix)))
    if not (prefix_ok and len(name) <= 63 and _NAME_PART.fullmatch(name)):
        rendered = f'Invalid value: "{key}": name part must consist of alphanumeric characters, "-", "_" or "."'
        yield Cause("FieldValueInvalid", rendered, path)


def change_causes(given: Mapping[str, Any], old: Mapping[str, Any]) -> Iterator[Cause]:
    """Yield errors for changing the UID, setting a deletion field, or adding a finalizer during deletion."""
    if (given.get("uid") or old["uid"]) != old["uid"]:
        yield Cause("FieldValueInvalid", f'Invalid value: "{given["uid"]}": field is immutable', "metadata.uid")
    for name in ("deletionTimestamp", "deletionGracePeriodSeconds"):
        if name in given and name not in old:
            yield Cause("FieldValueInvalid", f'Invalid value: "{given[name]}": field is immutable', f"metadata.{name}")
    before = set(old.get("finalizers") or ())
    added = [finalizer for finalizer in given.get("finalizers") or () if finalizer not in before]
    if added and "deletionTimestamp" in old:
        explanation = f"no new finalizers can be added if the object is being deleted, found new finalizers {added}"
        yield Cause("FieldValueForbidden", f"Forbidden: {explanation}", "metadata.finalizers")
