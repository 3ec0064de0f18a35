"""The limits that a field states in its annotation, such as `Annotated[int, in_range(1, 10)]`.

The CRDs and the validation are both derived from them. msgspec ignores them, so an invalid stored object is still
decoded. A limit on a list's items, or on a map's keys or values, annotates the type of those.
"""

from collections.abc import Callable, Sized
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

from msgspec import Struct

from beehive.api.values.limits import MAX_INT32
from beehive.api.values.text_rules import is_text, quoted

Schema = dict[str, Any]
CEL_RULES = "x-kubernetes-validations"


class Limit(Struct, frozen=True, eq=False):
    """One limit on a value. With only a schema, it is left to the API server."""

    schema: Schema
    """What it adds to the value's schema in the CRD. None removes a key."""
    allows: Callable[[Any], object] = lambda _: True
    explain: Callable[[Any], str] = str
    """Says what is wrong with a value that is not allowed, and what to write instead."""


def split_annotation(annotation: Any) -> tuple[Any, tuple[Limit, ...]]:
    """Return a field's type without `| None`, and its limits."""
    if get_origin(annotation) is Annotated:
        inner, *own_limits = get_args(annotation)
        plain, inner_limits = split_annotation(inner)
        return plain, (*inner_limits, *own_limits)
    if get_origin(annotation) in (Union, UnionType):
        members = [member for member in get_args(annotation) if member is not NoneType]
        if len(members) == 1:
            return split_annotation(members[0])
    return annotation, ()


def in_range(least: int, most: int = MAX_INT32) -> Limit:
    """Limit an int32. The API server does not enforce that format's range by itself."""
    return Limit(
        {"format": "int32", "minimum": least, "maximum": most},
        lambda number: least <= number <= most,
        lambda number: f"{number} is out of range; give {least} to {most}",
    )


def one_of(*values: str, complaint: str = "not a valid value; write {}") -> Limit:
    """Limit a text to these values, which take the place of `{}` in the complaint."""

    def explain(text: str) -> str:
        *others, last = filter(None, values)
        choices = f"{', '.join(others)} or {last}"
        return f"{quoted(text)} is {complaint.format(choices)}"

    return Limit({"enum": list(values)}, values.__contains__, explain)


def max_length(most: int, advice: str = "shorten it") -> Limit:
    """Limit the length of a text. The error does not quote it, so it may be secret."""
    return Limit(
        {"maxLength": most}, lambda text: len(text) <= most, lambda _: f"it has at most {most} characters; {advice}"
    )


def matching(
    pattern: str,
    longest: int,
    complaint: str,
    *,
    or_empty: bool = False,
    in_crd: Literal["rule", "pattern", "length"] = "length",
) -> Limit:
    """Limit a text to a pattern and a length. The complaint follows the words `"TEXT" is`.

    `in_crd` says how much the API server checks. A CEL rule gives it the same message, whereas a failed pattern prints
    only the regular expression. A rule for each of 5,000 items would exceed the cost limit, however.
    """
    schema: Schema = {"maxLength": longest}
    if in_crd == "pattern":
        schema["pattern"] = f"^({pattern})$"
    elif in_crd == "rule":
        test = f"self.matches(r'^({pattern})$')"
        # The API server falls back on `message` if the value cannot be printed.
        messages = {"message": complaint, "messageExpression": f"'\"' + self + '\" is {complaint}'"}
        schema[CEL_RULES] = [{"rule": f"self == '' || {test}" if or_empty else test, **messages}]
    return Limit(
        schema,
        lambda text: (or_empty and not text) or is_text(text, pattern, longest),
        lambda text: f"{quoted(text)} is {complaint}",
    )


def max_items(most: int, complaint: str = "{count} items; give at most {most}") -> Limit:
    """Limit the length of a list. The list is atomic, so server-side apply replaces it whole and keeps its order."""
    return _at_most({"maxItems": most, "x-kubernetes-list-type": "atomic"}, most, complaint)


def max_entries(most: int, complaint: str = "{count} entries; give at most {most}") -> Limit:
    """Limit the size of a map."""
    return _at_most({"maxProperties": most}, most, complaint)


def _at_most(schema: Schema, most: int, complaint: str) -> Limit:
    def explain(items: Sized) -> str:
        return complaint.format(count=len(items), most=most)

    return Limit(schema, lambda items: len(items) <= most, explain)
