"""Reads, changes and compares a configuration as plain maps, lists and scalars."""

import copy
import json
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

import yaml

from beehive.errors import RejectedError
from beehive.text import shortened
from modules.upgrader.kinds.configuration.schema import Keys, show
from modules.upgrader.kinds.configuration.values import seconds
from modules.upgrader.redaction import one_line, without_secrets

Tree = dict[Any, Any]
_SECRET = re.compile(r"(?i)pass|secret|token|credential|cookie|header|(?:api|access|private)[_-]?key|key$")
_NOT_SECRET = re.compile(r"(?i)file$|taints\[[0-9]+\]\.key$")
_MAX_VALUE = 80


class UnusableError(RejectedError):
    """A file cannot be read or edited. The reason follows its name."""


class Difference(NamedTuple):
    """One value that differs between two trees. None stands for a value that is not set."""

    keys: Keys
    old: Any
    new: Any

    def describe(self) -> str:
        """Return a line such as `modules.edgeHub.heartbeat: 15 -> 30`, without secrets."""
        return one_line(f"{show(self.keys)}: {shown(self.keys, self.old)} -> {shown(self.keys, self.new)}")


def load(content: bytes) -> Tree:
    """Parse a file as YAML 1.1, as Go programs do. Raises UnusableError, which quotes nothing from the file."""
    try:
        documents = [one for one in yaml.safe_load_all(content.decode("utf-8-sig")) if one is not None]
    except UnicodeDecodeError:
        raise UnusableError("it is not UTF-8 text") from None
    except (yaml.YAMLError, ValueError, RecursionError) as error:
        if (found := as_json(content)) is not None:  # YAML forbids the tabs that may indent it.
            return found
        mark = getattr(error, "problem_mark", None)
        raise UnusableError("it is not valid YAML" + (f" (line {mark.line + 1})" if mark else "")) from None
    if len(documents) > 1 or not all(isinstance(one, dict) for one in documents):
        raise UnusableError("it must hold one YAML map")
    return documents[0] if documents else {}


def as_json(content: bytes) -> Tree | None:
    """Return the file's object if it is JSON, and otherwise None."""
    try:
        found = json.loads(content)
    except (ValueError, RecursionError):
        return None
    return found if isinstance(found, dict) else None


def get(tree: Any, keys: Keys) -> Any:
    """Return the value at `keys`, or None."""
    for key in keys:
        if isinstance(tree, dict):
            tree = tree.get(key)
        else:
            tree = tree[key] if isinstance(tree, list) and isinstance(key, int) and key < len(tree) else None
    return tree


def put(tree: Any, keys: Keys, value: Any, depth: int = 0) -> Any:
    """Return a copy with the value at `keys` set, or removed if it is None. Raises RejectedError.

    Missing sections are created, and a list is padded with empty items, as keadm does.
    """
    if depth == len(keys):
        return value
    if value is None and get(tree, keys[depth:]) is None:
        return tree
    key = keys[depth]
    wanted = list if isinstance(key, int) else dict
    if tree is not None and not isinstance(tree, wanted):
        raise RejectedError(f"{show(keys[:depth])} is not a {'list' if wanted is list else 'map'} in the file")
    inner, changed = put(get(tree, (key,)), keys, value, depth + 1), copy.copy(tree) or wanted()
    if isinstance(key, int) and isinstance(changed, list):
        changed += [type(inner)() for _ in range(len(changed), key + 1)]
    container: Any = changed
    if inner is None:
        del container[key]
    else:
        container[key] = inner
    return changed


def merge(lower: Tree, upper: Tree) -> Tree:
    """Return `upper` applied over `lower`: maps are merged, and everything else is replaced."""
    both = {key for key in upper if isinstance(upper[key], dict) and isinstance(lower.get(key), dict)}
    return lower | upper | {key: merge(lower[key], upper[key]) for key in both}


def same(one: Any, other: Any) -> bool:
    """Return whether two values mean the same. A program that rewrites its file spells `5m` as `5m0s`."""
    if isinstance(one, dict) and isinstance(other, dict):
        return all(same(one.get(key), other.get(key)) for key in one | other)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(same, one, other))
    if seconds(one) is not None:
        return seconds(one) == seconds(other)
    return (one is other or one == other) and isinstance(one, bool) == isinstance(other, bool)


def differences(old: Any, new: Any, keys: Keys = ()) -> Iterator[Difference]:
    """Yield the values that differ. A list counts as one value."""
    if (old or new) and isinstance(old, dict | None) and isinstance(new, dict | None):
        for key in (old or {}) | (new or {}):
            yield from differences(get(old, (key,)), get(new, (key,)), (*keys, key))
    elif not same(old, new):
        yield Difference(keys, old, new)


def shown(keys: Keys, value: Any) -> str:
    """Return a value for a status, without secrets."""
    if value is None:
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
        return "[removed]"
    return without_secrets(one_line(value)) if isinstance(value, str) else value
