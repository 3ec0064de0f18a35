"""Reads, changes and compares a configuration as plain maps, lists and scalars."""

import copy
import enum
import json
import re
from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

import yaml

from beehive.errors import RejectedError
from beehive.text import shortened
from modules.upgrader.kinds.configuration.schema import ANY, Keys, show, type_at
from modules.upgrader.redaction import one_line, without_secrets

Tree = dict[Any, Any]
_SECRET = re.compile(r"(?i)pass|secret|token|credential|cookie|header|(?:api|access|private)[_-]?key|key$")
_NOT_SECRET = re.compile(r"(?i)file$|taints\[[0-9]+\]\.key$")
_MAX_VALUE = 80


class _Null(enum.Enum):
    NULL = enum.auto()


NULL = _Null.NULL
"""Stands for a `null` that is written in a file, since None stands for no entry."""


class Number(float):
    """A fraction in a JSON file, with its spelling."""

    def __init__(self, text: str) -> None:
        self.text = text


class _Loader(yaml.SafeLoader):
    """Like Go's parsers, it also takes an exponent without a point or a sign for a number."""


_Loader.add_implicit_resolver(
    "tag:yaml.org,2002:float", re.compile(r"^[-+]?[0-9]++\.?[0-9]*+[eE][-+]?[0-9]+$"), list("-+0123456789")
)


class UnusableError(RejectedError):
    """A file cannot be read or edited. The reason follows its name."""


class Difference(NamedTuple):
    """One value that differs between two trees. None stands for a value that is not set."""

    keys: Keys
    old: Any
    new: Any


def load(content: bytes) -> Tree:
    """Parse a file as JSON, or else as YAML 1.1 like Go programs. Raises UnusableError, which quotes none of it."""
    if (from_json := as_json(content)) is not None:
        return from_json
    try:
        documents = [
            document for document in yaml.load_all(content.decode("utf-8-sig"), _Loader) if document is not None
        ]
    except UnicodeDecodeError:
        raise UnusableError("it is not UTF-8 text") from None
    except (yaml.YAMLError, ValueError, RecursionError) as error:
        mark = getattr(error, "problem_mark", None)
        raise UnusableError("it is not valid YAML" + (f" (line {mark.line + 1})" if mark else "")) from None
    if len(documents) > 1 or not all(isinstance(document, dict) for document in documents):
        raise UnusableError("it must hold one YAML map")
    return documents[0] if documents else {}


def as_json(content: bytes) -> Tree | None:
    """Return the file's object if it is JSON, and otherwise None."""
    try:
        document = json.loads(content, parse_float=Number)
    except ValueError, RecursionError:
        return None
    return document if isinstance(document, dict) else None


def get(tree: Any, keys: Keys) -> Any:
    """Return the value at `keys`, or None."""
    for key in keys:
        if isinstance(tree, dict):
            tree = tree.get(key)
        elif isinstance(tree, list) and isinstance(key, int) and key < len(tree):
            tree = tree[key]
        else:
            return None
    return tree


def entry(tree: Any, keys: Keys) -> Any:
    """Like `get`, but return NULL for a key of a map whose value is `null`."""
    parent = get(tree, keys[:-1])
    value = get(tree, keys)
    return NULL if value is None and isinstance(parent, dict) and keys[-1] in parent else value


def leaves(value: Any, keys: Keys = ()) -> Iterator[tuple[Keys, Any]]:
    """Yield all values that are no maps, with their keys as text. A list counts as one value."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from leaves(inner, (*keys, str(key)))
    else:
        yield keys, value


def items(value: Any) -> list[Any]:
    """Return a list's items, or a single value as the only item."""
    if isinstance(value, list):
        return value
    return [] if value in (None, NULL, "") else [value]


def put(tree: Any, keys: Keys, value: Any, depth: int = 0) -> Any:
    """Return a copy with the value at `keys` set, or removed if it is None. Raises RejectedError.

    Missing sections are created, and a list is padded with empty items, as keadm does.

    `depth` is for the recursion only: `tree` is then the part that the first `depth` keys lead to. The value `NULL`
    writes an explicit `null`.
    """
    if depth == len(keys):
        return value
    if value is None and entry(tree, keys[depth:]) is None:
        return tree
    key = keys[depth]
    wanted = list if isinstance(key, int) else dict
    if tree is not None and not isinstance(tree, wanted):
        raise RejectedError(f"{show(keys[:depth])} is not a {'list' if wanted is list else 'map'} in the file")
    inner = put(get(tree, (key,)), keys, value, depth + 1)
    changed = copy.copy(tree) or wanted()
    if isinstance(key, int) and isinstance(changed, list):
        changed += [type(inner)() for _ in range(len(changed), key + 1)]
    container: Any = changed
    if inner is None:
        del container[key]
    else:
        container[key] = None if inner is NULL else inner
    return changed


def same(left: Any, right: Any) -> bool:
    """Return whether two values are equal. Unlike in Python, `true` is not 1."""
    if isinstance(left, dict) and isinstance(right, dict):
        return left.keys() == right.keys() and all(same(left[key], right[key]) for key in left)
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(map(same, left, right, strict=False))
    return (left is right or left == right) and isinstance(left, bool) == isinstance(right, bool)


def differences(old: Any, new: Any, keys: Keys = ()) -> Iterator[Difference]:
    """Yield the values that differ. A list counts as one value."""
    are_maps = isinstance(old, dict | None) and isinstance(new, dict | None)
    if are_maps and (old or new):  # An empty map and a missing one are compared as single values.
        for key in (old or {}) | (new or {}):
            yield from differences(entry(old, (key,)), entry(new, (key,)), (*keys, key))
    elif not same(old, new):
        yield Difference(keys, old, new)


def shown(keys: Keys, value: Any) -> str:
    """Return a value for a status, without secrets."""
    if value in (None, NULL):
        return "(not set)"
    masked = _masked(keys, value)
    text = masked if isinstance(masked, str) and masked else json.dumps(masked, default=str, ensure_ascii=False)
    return shortened(text, _MAX_VALUE)


def _masked(keys: Keys, value: Any) -> Any:
    if isinstance(value, dict):
        return {str(key): _masked((*keys, str(key)), inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [_masked((*keys, at), inner) for at, inner in enumerate(value)]
    is_secret = _SECRET.search(show(keys)) and not _NOT_SECRET.search(show(keys))
    if is_secret and value != "" and not isinstance(value, bool):
        return "[hidden]"
    return without_secrets(one_line(value)) if isinstance(value, str) else value


def disclosed(keys: Keys, value: Any, root: str, given: Collection[str] = ()) -> Any:
    """Return the value with every text masked that may be a secret from the host's files or flags.

    The text of an unknown field is masked unless the job has `given` it. Known fields are left to `shown`, which
    recognises secrets by the field's name.
    """
    if isinstance(value, dict):
        return {key: disclosed((*keys, str(key)), inner, root, given) for key, inner in value.items()}
    if isinstance(value, list):
        return [disclosed((*keys, at), inner, root, given) for at, inner in enumerate(value)]
    is_text = isinstance(value, str | bytes) and bool(value)
    if not is_text or any(str(value) in text for text in given):
        return value
    return "[hidden]" if type_at(root, keys) == ANY else value
