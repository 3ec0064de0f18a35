"""Parse label and field selectors into predicates."""

import re
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from beehive_demo.apiserver.status import bad_request

Matches = Callable[[Mapping[str, Any]], bool]
Labels = Mapping[str, str]

_NAME: Final = r"[A-Za-z0-9](?:[A-Za-z0-9._/-]*[A-Za-z0-9])?"
_SET: Final = re.compile(rf"({_NAME})\s+(in|notin)\s*\(([^()]*)\)")
_EQUALITY: Final = re.compile(rf"({_NAME})\s*(==|=|!=)\s*([A-Za-z0-9._-]*)")
_COMPARISON: Final = re.compile(rf"({_NAME})\s*([<>])\s*(-?[0-9]+)")
_EXISTENCE: Final = re.compile(rf"(!?)\s*({_NAME})")


class Selection(NamedTuple):
    """The label and field requirements of a request."""

    labels: tuple[Callable[[Labels], bool], ...] = ()
    fields: tuple[tuple[str, str, bool], ...] = ()
    """Tuples of (field, value, whether they must be equal)."""

    @property
    def everything(self) -> bool:
        """Whether the selection matches all objects."""
        return not self.labels and not self.fields

    def matches(self, obj: Mapping[str, Any]) -> bool:
        """Return whether ``obj`` is selected."""
        labels = obj["metadata"].get("labels") or {}
        return all(test(labels) for test in self.labels) and all(
            (_field(obj, name) == value) is equal for name, value, equal in self.fields
        )


def parse(label_selector: str, field_selector: str, known_fields: frozenset[str]) -> Selection:
    """Parse both selectors. Raise 400 if one is malformed or names an unknown field."""
    labels = tuple(_requirement(part) for part in _split(label_selector))
    return Selection(
        labels, tuple(_field_term(part, known_fields) for part in field_selector.split(",") if part.strip())
    )


def _split(selector: str) -> list[str]:
    """Split at commas outside parentheses."""
    parts = re.findall(r"((?>(?:\([^()]*\)|[^,])*))(?:,|\Z)", f"{selector},")[:-1]
    return [part.strip() for part in parts] if selector.strip() else []


def _requirement(text: str) -> Callable[[Labels], bool]:
    if match := _SET.fullmatch(text):
        key, operator, listed = match.groups()
        values = {value.strip() for value in listed.split(",")}
        if operator == "in":
            return lambda labels: labels.get(key) in values
        return lambda labels: labels.get(key) not in values
    if match := _EQUALITY.fullmatch(text):
        key, operator, value = match.groups()
        if operator == "!=":
            return lambda labels: labels.get(key) != value
        return lambda labels: labels.get(key) == value
    if match := _COMPARISON.fullmatch(text):
        key, operator, number = match.groups()
        bound = int(number)
        return lambda labels: _compare(labels.get(key), operator == ">", bound)
    if match := _EXISTENCE.fullmatch(text):
        negation, key = match.groups()
        if negation:
            return lambda labels: key not in labels
        return lambda labels: key in labels
    raise bad_request(f"unable to parse requirement: found '{text}'")


def _compare(value: str | None, greater: bool, bound: int) -> bool:
    if value is None or not re.fullmatch(r"-?[0-9]+", value):
        return False
    return int(value) > bound if greater else int(value) < bound


def _field_term(text: str, known: frozenset[str]) -> tuple[str, str, bool]:
    match = re.fullmatch(r"\s*([^=!\s]+)\s*(==|=|!=)(.*)", text)
    if not match:
        raise bad_request(f"invalid selector: '{text}'; can't understand '{text}'")
    name, operator, value = match.groups()
    if name not in known:
        raise bad_request(f"field label not supported: {name}")
    return name, value.strip(), operator != "!="


def _field(obj: Any, name: str) -> str:
    for part in name.split("."):
        obj = obj.get(part) if isinstance(obj, Mapping) else None
    if isinstance(obj, bool):
        return "true" if obj else "false"
    return "" if obj is None else str(obj)
