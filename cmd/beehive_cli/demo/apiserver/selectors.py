"""Parse label and field selectors into predicates."""

import re
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from beehive_cli.demo.apiserver.status import bad_request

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
        key, operator = match.group(1, 2)
        values = {value.strip() for value in match[3].split(",")}
        return lambda labels: (
            (key in labels and labels[key] in values) if operator == "in" else labels.get(key) not in values
        )
    if match := _EQUALITY.fullmatch(text):
        key, operator, value = match.group(1, 2, 3)
        return lambda labels: (labels.get(key) != value) if operator == "!=" else labels.get(key) == value
    if match := _COMPARISON.fullmatch(text):
        key = match[1]
        greater = match[2] == ">"
        bound = int(match[3])
        return lambda labels: _compare(labels.get(key), greater, bound)
    if match := _EXISTENCE.fullmatch(text):
        absent = bool(match[1])
        key = match[2]
        return lambda labels: (key in labels) is not absent
    raise bad_request(f"unable to parse requirement: found '{text}'")


def _compare(value: str | None, greater: bool, bound: int) -> bool:
    if value is None or not re.fullmatch(r"-?[0-9]+", value):
        return False
    return int(value) > bound if greater else int(value) < bound


def _field_term(text: str, known: frozenset[str]) -> tuple[str, str, bool]:
    match = re.fullmatch(r"\s*([^=!\s]+)\s*(==|=|!=)(.*)", text)
    if not match:
        raise bad_request(f"invalid selector: '{text}'; can't understand '{text}'")
    if match[1] not in known:
        raise bad_request(f"field label not supported: {match[1]}")
    return match[1], match[3].strip(), match[2] != "!="


def _field(obj: Any, name: str) -> str:
    for part in name.split("."):
        obj = obj.get(part) if isinstance(obj, Mapping) else None
    if isinstance(obj, bool):
        return "true" if obj else "false"
    return "" if obj is None else str(obj)
