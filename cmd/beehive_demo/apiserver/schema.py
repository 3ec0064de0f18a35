"""Validate values against structural schemas, with the same messages as kube-apiserver.

``old`` is the stored counterpart of a value. A part that is *identical* to its counterpart (see ``shaping.graft``) is
skipped. Patching one entry among thousands therefore validates only that entry, and unchanged values stay accepted, as
with validation ratcheting in Kubernetes.
"""

import re
from collections.abc import Iterator, Sequence
from datetime import datetime
from functools import lru_cache
from typing import Any, Final

from beehive_demo.apiserver.equality import same
from beehive_demo.apiserver.kinds import Schema
from beehive_demo.apiserver.shaping import NOTHING, at, join
from beehive_demo.apiserver.status import Cause

_NUMBERS: Final = (int, float)


def causes(value: Any, schema: Schema, old: Any = NOTHING, path: str = "") -> Iterator[Cause]:
    """Yield every schema violation in ``value``."""
    if value is old:
        return
    if value is None and schema.get("nullable"):
        return
    problem = _type_cause(value, schema, path)
    if problem:
        yield problem
        return
    yield from _of_any(value, schema, path)
    if isinstance(value, str):
        yield from _of_string(value, schema, path)
    elif isinstance(value, _NUMBERS) and not isinstance(value, bool):
        yield from _of_number(value, schema, path)
    elif isinstance(value, list):
        yield from _of_list(value, schema, old, path)
    elif isinstance(value, dict):
        yield from _of_object(value, schema, old, path)


_TYPES: Final[dict[str, tuple[type, ...]]] = {
    "string": (str,),
    "integer": (int,),
    "number": _NUMBERS,
    "boolean": (bool,),
    "array": (list,),
    "object": (dict,),
}


def type_name(value: Any) -> str:
    """Return the JSON type of ``value``."""
    if isinstance(value, bool):
        return "boolean"
    return next((name for name, types in _TYPES.items() if isinstance(value, types)), "null")


def _type_cause(value: Any, schema: Schema, path: str) -> Cause | None:
    if schema.get("x-kubernetes-int-or-string"):
        wanted = "integer,string"
        fits = isinstance(value, int | str) and not isinstance(value, bool)
    else:
        wanted = schema.get("type", "")
        fits = not wanted or _has_type(value, wanted)
    if fits:
        return None
    actual = type_name(value)
    return Cause(
        "FieldValueTypeInvalid", f'Invalid value: "{actual}": {path} in body must be of type {wanted}: "{actual}"', path
    )


def _has_type(value: Any, wanted: str) -> bool:
    """Return whether the value has this JSON type. A boolean is no number, and 2.0 is an integer."""
    if isinstance(value, bool):
        return wanted == "boolean"
    if wanted == "integer" and isinstance(value, float):
        return value.is_integer()
    return isinstance(value, _TYPES[wanted])


def _of_any(value: Any, schema: Schema, path: str) -> Iterator[Cause]:
    """Yield the violations of the keywords that apply to every type: enum, allOf, anyOf, oneOf and not."""
    allowed = schema.get("enum")
    if allowed is not None and not any(same(value, choice) for choice in allowed):
        rendered = ", ".join(quoted(choice) for choice in allowed)
        yield Cause("FieldValueNotSupported", f"Unsupported value: {quoted(value)}: supported values: {rendered}", path)
    for part in schema.get("allOf", ()):
        yield from causes(value, part, path=path)
    branches = schema.get("anyOf")
    if branches and not any(_fits(value, branch) for branch in branches):
        yield _invalid(value, path, f"{path} in body must validate at least one schema (anyOf)")
    branches = schema.get("oneOf")
    if branches and sum(_fits(value, branch) for branch in branches) != 1:
        yield _invalid(value, path, f"{path} in body must validate one and only one schema (oneOf)")
    if "not" in schema and _fits(value, schema["not"]):
        yield _invalid(value, path, f"{path} in body must not validate the schema (not)")


def _fits(value: Any, schema: Schema) -> bool:
    return next(causes(value, schema), None) is None


def _of_string(value: str, schema: Schema, path: str) -> Iterator[Cause]:
    max_length = schema.get("maxLength")
    min_length = schema.get("minLength")
    if max_length is not None and len(value) > max_length:
        yield Cause("FieldValueTooLong", f"Too long: may not be more than {max_length} bytes", path)
    if min_length is not None and len(value) < min_length:
        yield _invalid(value, path, f"{path} in body should be at least {min_length} chars long")
    pattern = schema.get("pattern")
    if pattern and not _compiled(pattern).search(value):
        yield _invalid(value, path, f"{path} in body should match '{pattern}'")
    if schema.get("format") == "date-time" and not _is_time(value):
        rendered = f'Invalid value: "{value}": {path} in body must be of type date-time: "{value}"'
        yield Cause("FieldValueTypeInvalid", rendered, path)


def _of_number(value: float, schema: Schema, path: str) -> Iterator[Cause]:
    minimum = schema.get("minimum")
    maximum = schema.get("maximum")
    step = schema.get("multipleOf")
    if minimum is not None:
        if schema.get("exclusiveMinimum") and value <= minimum:
            yield _invalid(value, path, f"{path} in body should be greater than {minimum}")
        elif value < minimum:
            yield _invalid(value, path, f"{path} in body should be greater than or equal to {minimum}")
    if maximum is not None:
        if schema.get("exclusiveMaximum") and value >= maximum:
            yield _invalid(value, path, f"{path} in body should be less than {maximum}")
        elif value > maximum:
            yield _invalid(value, path, f"{path} in body should be less than or equal to {maximum}")
    if step and value % step:
        yield _invalid(value, path, f"{path} in body should be a multiple of {step}")


def _of_list(value: list[Any], schema: Schema, old: Any, path: str) -> Iterator[Cause]:
    maximum = schema.get("maxItems")
    minimum = schema.get("minItems")
    if maximum is not None and len(value) > maximum:
        yield Cause("FieldValueTooMany", f"Too many: {len(value)}: must have at most {maximum} items", path)
    if minimum is not None and len(value) < minimum:
        yield _invalid(value, path, f"{path} in body should have at least {minimum} items")
    yield from _duplicates(value, schema, path)
    for i, item in enumerate(value):
        yield from causes(item, schema.get("items", {}), at(old, i), f"{path}[{i}]")


def _duplicates(value: list[Any], schema: Schema, path: str) -> Iterator[Cause]:
    kind = schema.get("x-kubernetes-list-type")
    if kind not in {"set", "map"}:
        return
    names = schema.get("x-kubernetes-list-map-keys", ())
    seen: set[str] = set()
    for i, item in enumerate(value):
        key = {name: item.get(name) for name in names} if kind == "map" and isinstance(item, dict) else item
        if repr(key) in seen:
            yield Cause("FieldValueDuplicate", f"Duplicate value: {quoted(key)}", f"{path}[{i}]")
        seen.add(repr(key))


def _of_object(value: dict[str, Any], schema: Schema, old: Any, path: str) -> Iterator[Cause]:
    for name in schema.get("required", ()):
        if name not in value:
            yield Cause("FieldValueRequired", "Required value", join(path, name))
    maximum = schema.get("maxProperties")
    minimum = schema.get("minProperties")
    if maximum is not None and len(value) > maximum:
        yield Cause("FieldValueTooMany", f"Too many: {len(value)}: must have at most {maximum} items", path)
    if minimum is not None and len(value) < minimum:
        yield _invalid(value, path, f"{path} in body should have at least {minimum} properties")
    properties = schema.get("properties", {})
    others = schema.get("additionalProperties")
    for key, child in value.items():
        child_schema = properties.get(key, others)
        if isinstance(child_schema, dict):
            yield from causes(child, child_schema, at(old, key), join(path, key))


_BLOCKING: Final = frozenset(
    {"FieldValueNotSupported", "FieldValueRequired", "FieldValueTooLong", "FieldValueTooMany", "FieldValueTypeInvalid"}
)
UNCHECKED: Final = Cause(
    "FieldValueInvalid",
    "Invalid value: null: some validation rules were not checked because the object was invalid; "
    "correct the existing errors to complete validation",
    "<nil>",
)
"""The cause that is reported when schema errors prevent the CEL rules from being evaluated."""


def blocks_rules(errors: Sequence[Cause]) -> bool:
    """Return whether these schema errors prevent the CEL rules from being evaluated."""
    return any(cause.reason in _BLOCKING for cause in errors)


def quoted(value: Any) -> str:
    """Format a value as kube-apiserver does in messages."""
    if isinstance(value, str):
        return f'"{value}"'
    if isinstance(value, bool) or value is None:
        return {True: "true", False: "false", None: "null"}[value]
    return f'"{type_name(value)}"' if isinstance(value, dict | list) else str(value)


def _invalid(value: Any, path: str, explanation: str) -> Cause:
    return Cause("FieldValueInvalid", f"Invalid value: {quoted(value)}: {explanation}", path)


def _is_time(text: str) -> bool:
    if not re.fullmatch(r"\d{4}-\d\d-\d\d[Tt]\d\d:\d\d:\d\d(\.\d+)?([Zz]|[+-]\d\d:\d\d)", text, re.ASCII):
        return False
    try:
        datetime.fromisoformat(re.sub(r"\.\d+", "", text.upper()))
    except ValueError:
        return False
    return True


@lru_cache(maxsize=1024)
def _compiled(pattern: str) -> re.Pattern[str]:
    """Compile a pattern with the semantics of Go's RE2: ``$`` matches only at the end, and classes are ASCII."""
    return re.compile(re.sub(r"(?<!\\)\$", r"\\Z", pattern), re.ASCII)
