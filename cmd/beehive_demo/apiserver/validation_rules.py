"""Apply the CEL rules in a schema's ``x-kubernetes-validations``, as kube-apiserver does.

The package `common-expression-language` evaluates the expressions. It lacks Kubernetes' function libraries and optional
values, so a rule that needs them is rejected at startup. Its `size()` of a string counts bytes instead of characters.
"""

import re
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from beehive_demo.apiserver.kinds import Schema
from beehive_demo.apiserver.schema import type_name
from beehive_demo.apiserver.shaping import NOTHING, at, field_schema, join
from beehive_demo.apiserver.status import Cause
from modules.clients.expressions.syntax import compiled

_TEMPLATES: Final = {
    "FieldValueForbidden": "Forbidden: {message}",
    "FieldValueRequired": "Required value: {message}",
    "FieldValueDuplicate": "Duplicate value: {value}",
    "FieldValueInvalid": "Invalid value: {value}: {message}",
}
_FUNCTIONS: Final = {"contains", "double", "endsWith", "int", "matches", "size", "startsWith", "string", "type"}
_FIELD_USE: Final = re.compile(r"has\(self\.(?P<tested>\w+)\)|\bself\.(?P<read>\w+)\b(?!\()|\bself\b")
_EVALUATION_ERRORS: Final = (ArithmeticError, LookupError, RuntimeError, TypeError, ValueError)


class _Expression:
    """A compiled CEL expression. Raises ValueError if it is invalid or calls an unsupported function."""

    def __init__(self, source: str) -> None:
        self._program = compiled(source)
        if unknown := {name for name in self._program.functions() if name[0].isalpha()} - _FUNCTIONS:
            raise ValueError(f"{source!r} calls the unsupported function {min(unknown)}")
        self.reads_old = "oldSelf" in self._program.variables()
        # Each use of `self` tests a field with `has()`, reads a field, or needs the whole value. `evaluate` says why
        # that matters.
        uses = list(_FIELD_USE.finditer(source))
        self._needs_whole_self = any(not (use["tested"] or use["read"]) for use in uses)
        self._tested = {use["tested"] for use in uses if use["tested"]}
        self._read = {use["read"] for use in uses if use["read"]}

    def evaluate(self, value: Any, old: Any) -> Any:
        """Evaluate the expression with `self` and `oldSelf`.

        The library copies every variable, which takes 0.4 s for the status of 10,000 nodes. It therefore gets only the
        fields of `self` that the expression uses, and a placeholder for those that it only passes to `has()`.
        """
        if isinstance(value, dict) and not self._needs_whole_self:
            present = dict.fromkeys(self._tested & value.keys(), True)
            value = present | {key: value[key] for key in self._read & value.keys()}
        return self._program.execute({"self": value, "oldSelf": old} if self.reads_old else {"self": value})


class _Rule(NamedTuple):
    test: _Expression
    message: _Expression | str
    reason: str
    field: str


class Rules:
    """The compiled rules of the schemas that a server serves."""

    def __init__(self, *schemas: Schema) -> None:
        """Compile the rules of these schemas.

        Raise ``ValueError`` for an unsupported rule, because skipping it would admit invalid objects.
        """
        self._rules: dict[int, tuple[_Rule, ...]] = {}
        """By the `id` of each schema that has rules at any depth, the rules of that schema itself."""
        self._schemas = schemas
        """Keeps the schemas alive, so that no other object can get one of their IDs."""
        for schema in schemas:
            self._compile(schema)

    def _compile(self, schema: Schema) -> bool:
        """Compile the rules in ``schema`` recursively, and return whether there are any."""
        try:
            own = tuple(_rule(validation) for validation in schema.get("x-kubernetes-validations", ()))
        except ValueError as error:
            raise ValueError(f"The embedded API server cannot evaluate a rule of the CRD: {error}") from error
        below = [self._compile(part) for part in _parts(schema)]
        if own or any(below):
            self._rules[id(schema)] = own
        return bool(own) or any(below)

    def any(self, schema: Schema) -> bool:
        """Return whether the schema has rules at any depth."""
        return id(schema) in self._rules

    def causes(self, value: Any, schema: Schema, old: Any = NOTHING, path: str = "") -> Iterator[Cause]:
        """Yield the rule violations in ``value``. Parts that are identical to the stored object's are skipped."""
        if value is old or value is None:
            return
        known = self._rules.get(id(schema))
        if known is None and path:
            return
        for rule in known or ():
            yield from _violations(rule, value, old, path)
        if isinstance(value, dict):
            for key, child in value.items():
                child_schema = field_schema(schema, key)
                if child_schema is not None and id(child_schema) in self._rules:
                    yield from self.causes(child, child_schema, at(old, key), join(path, key))
        elif isinstance(value, list) and id(schema.get("items")) in self._rules:
            for i, item in enumerate(value):
                yield from self.causes(item, schema["items"], _counterpart(old, i, item, schema), f"{path}[{i}]")


def _parts(schema: Schema) -> Iterator[Schema]:
    yield from schema.get("properties", {}).values()
    for name in ("items", "additionalProperties"):
        if isinstance(schema.get(name), dict):
            yield schema[name]


def _counterpart(old: Any, index: int, item: Any, schema: Schema) -> Any:
    """Return a list item's ``oldSelf``. Map lists match by key. In other lists, only an identical item matches."""
    keys = schema.get("x-kubernetes-list-map-keys")
    if not keys:
        same_position = at(old, index)
        return same_position if same_position is item else NOTHING
    wanted = [item.get(key) for key in keys]
    if not isinstance(old, list):
        return NOTHING
    for old_item in old:
        if [old_item.get(key) for key in keys] == wanted:
            return old_item
    return NOTHING


def _rule(written: Schema) -> _Rule:
    if written.get("optionalOldSelf"):
        raise ValueError("optionalOldSelf is not supported")
    message = written.get("message") or f"failed rule: {written['rule'].strip()}"
    if written.get("messageExpression"):
        message = _Expression(written["messageExpression"])
    reason = written.get("reason") or "FieldValueInvalid"
    return _Rule(_Expression(written["rule"]), message, reason, written.get("fieldPath", ""))


def _violations(rule: _Rule, value: Any, old: Any, path: str) -> Iterator[Cause]:
    if rule.test.reads_old and old is NOTHING:  # A transition rule does not apply to a new value.
        return
    try:
        if rule.test.evaluate(value, old) is True:
            return
        message = rule.message if isinstance(rule.message, str) else rule.message.evaluate(value, old)
    except _EVALUATION_ERRORS as error:
        cause = f"no such key: {error.args[0]}" if isinstance(error, KeyError) else error
        message = f"rule evaluation error: {cause}"
    template = _TEMPLATES.get(rule.reason, _TEMPLATES["FieldValueInvalid"])
    yield Cause(rule.reason, template.format(message=message, value=f'"{type_name(value)}"'), f"{path}{rule.field}")
