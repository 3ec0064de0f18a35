"""Computes the new content of a configuration file for a job's fields, and for undoing an earlier change."""

import contextlib
import itertools
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any

from msgspec import Struct

from beehive.errors import RejectedError
from modules.upgrader.kinds.configuration import schema, tree, values
from modules.upgrader.kinds.configuration.schema import Keys, show
from modules.upgrader.kinds.configuration.tree import Difference, Tree

_KUBELET_HEADER = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
_FILE_TYPES: dict[type, str] = {bool: "bool", str: "string", list: "[any]", dict: "{any}"}
_MAX_PATH = 120


class Rules(Struct, frozen=True, kw_only=True):
    """What decides how a file is edited, besides its content."""

    root: str = schema.ANY
    """The section of `edgecore_fields` that describes the file."""
    strict: bool = False
    """Whether a field that the section lacks is an error."""
    is_newer: bool = False
    """Whether the program is newer than the table. It then also has the fields that its file has."""
    allowed: tuple[str, ...] = ()
    """The patterns of the fields that may be set."""
    setting: str = "upgrader.target.configFields"
    """The name of the setting that holds `allowed`."""
    is_drop_in: bool = False
    below: Tree = {}
    """For a drop-in, the settings that it is applied over."""
    above: Mapping[str, Tree] = {}
    """For a drop-in, the files that outrank it, by path."""
    flags: tuple[str, ...] = ()
    """The names of the program's flags, which outrank every file."""


class Edit(Struct, frozen=True):
    """A file's content before and after a change, and the lines that describe it. No content means no file."""

    before: bytes
    after: bytes
    changes: tuple[str, ...]


def update(content: bytes, fields: Mapping[str, str], rules: Rules) -> Edit:
    """Set the fields. Raises RejectedError, which names the first field that cannot be set."""
    wanted = current = tree.load(content)
    seen: dict[Keys, str] = {}
    resolved = [(path, *_resolve_path(path, current, rules)) for path in fields]
    for path, keys, kind in sorted(resolved, key=lambda one: [f"{key:>3}" for key in one[1]]):
        with _naming(path):
            if seen.setdefault(keys, path) != path:
                raise RejectedError(f"this is the same field as {seen[keys][:_MAX_PATH]}")
            wanted = _set(wanted, keys, kind, fields[path], rules)
    if rules.is_drop_in and rules.root == schema.KUBELET and wanted != current:
        wanted = _KUBELET_HEADER | wanted
    return _edit(content, wanted, rules, fields.values())


def undo(content: bytes, earlier: Edit, rules: Rules) -> Edit:
    """Take back an earlier change for a rollback job. Raises RejectedError if one of its fields has changed since."""
    current = tree.load(content)
    for change in _differences(earlier):
        with _naming(show(change.keys)):
            _check_allowed(change.keys, rules, any_item=True)
            value = tree.get(current, change.keys)
            if not (_holds(value, change.new) or _holds(value, change.old)):
                shown = tree.shown(change.keys, _disclosed(change.keys, value, rules, ()))
                raise RejectedError(f"it was changed to {shown} after that job; set it with a new job instead")
    after = take_back(content, earlier)
    return Edit(content, after, _describe_changes(current, tree.load(after), rules))


def take_back(content: bytes, earlier: Edit) -> bytes:
    """Return the file with the earlier values of the changed fields, and with every other edit since.

    If there is no other edit, that is exactly the earlier file. Raises RejectedError.
    """
    if content in (earlier.before, earlier.after):
        return earlier.before
    from modules.upgrader.kinds.configuration.document import rewrite  # noqa: PLC0415 - loads ruamel.yaml

    wanted, before = tree.load(content), tree.load(earlier.before)
    for keys, old, _ in _differences(earlier):
        wanted = tree.put(wanted, keys, old)
        for parent in (keys[:end] for end in range(len(keys) - 1, 0, -1)):
            if tree.get(wanted, parent) == {} and tree.get(before, parent) is None:
                wanted = tree.put(wanted, parent, None)
    return rewrite(content, wanted)


def observe(content: bytes, edit: Edit) -> tuple[bool, bool]:
    """Return whether the file has the old values of the changed fields, and whether it has the new ones."""
    if content in (edit.before, edit.after):
        return content == edit.before, content == edit.after
    try:
        current, changes = tree.load(content), _differences(edit)
    except RejectedError:
        return False, False
    old = all(tree.same(tree.get(current, one.keys), one.old) for one in changes)
    return old, all(tree.same(tree.get(current, one.keys), one.new) for one in changes)


def _differences(edit: Edit) -> list[Difference]:
    found = tree.differences(tree.load(edit.before), tree.load(edit.after))
    return [one for one in found if not _is_header(one)]


def _is_header(change: Difference) -> bool:
    """Return whether the change only gives a kubelet's drop-in its type, or takes the whole drop-in away."""
    header = _KUBELET_HEADER.get(show(change.keys))
    return header is not None and (change.old, change.new) in ((None, header), (header, None))


def _holds(value: Any, expected: Any) -> bool:
    """When EdgeCore rewrites its file, it leaves out false, zero and empty values."""
    return tree.same(value, expected) or (value is None and not expected)


def _resolve_path(path: str, current: Tree, rules: Rules) -> tuple[Keys, str]:
    with _naming(path):
        keys, kind = schema.resolve(path, rules.root, strict=False)
        if rules.strict and not (rules.is_newer and tree.get(current, keys) is not None):
            schema.resolve(path, rules.root, strict=True)
        _check_allowed(keys, rules)
        _check_outranked(keys, rules)
    if kind == schema.ANY and rules.root == schema.ANY and rules.is_drop_in:  # K3s accepts a text for any list.
        return keys, kind
    in_file = tree.get(tree.merge(rules.below, current), keys)
    return keys, _FILE_TYPES.get(type(in_file), kind) if kind == schema.ANY else kind


def _set(wanted: Tree, keys: Keys, kind: str, text: str, rules: Rules) -> Any:
    if text.strip() == values.NULL:
        return tree.put(wanted, keys, None)
    value, effective = values.parse(text, kind, keys, strict=rules.strict), tree.merge(rules.below, wanted)
    if tree.same(tree.get(effective, keys), value):
        return wanted
    end = next((at for at, key in enumerate(keys) if isinstance(key, int)), len(keys))
    # A drop-in replaces a list, so it needs the other items too.
    return tree.put(wanted, keys[:end], tree.get(tree.put(effective, keys, value), keys[:end]))


def _check_allowed(keys: Keys, rules: Rules, *, any_item: bool = False) -> None:
    if not any(covers(entry, keys, rules.root, any_item=any_item) for entry in rules.allowed):
        raise RejectedError(f"this host does not allow the field to be set; add it to {rules.setting}")


def covers(entry: str, keys: Keys, root: str, *, any_item: bool = False) -> bool:
    """Return whether an entry of `configFields` matches the field, or a section or list that contains it.

    An entry is a pattern, and may be written like any path in a job. Without an index, it applies to all items of a
    list. With `any_item`, an entry for one item covers its list, which is how a change of that item is recorded.
    """
    patterns = [] if '"' in entry else [entry]
    with contextlib.suppress(RejectedError):
        resolved = schema.resolve(entry, root, strict=False)[0]
        if any_item:
            resolved = tuple(itertools.takewhile(lambda key: isinstance(key, str), resolved))
        patterns.append(_dotted(resolved))
    names = tuple(key for key in keys if not isinstance(key, int))
    paths = {_dotted(form[: end + 1]).removesuffix("+") for form in (keys, names) for end in range(len(form))}
    paths.add(_dotted(keys))  # An entry that ends in `+` allows only appending.
    return any(fnmatchcase(path, pattern) for path in paths for pattern in patterns)


def _dotted(keys: Keys) -> str:
    """Join the keys without brackets, which have another meaning in a pattern."""
    return "".join(f"<{key}>" if isinstance(key, int) else f".{key}" for key in keys).removeprefix(".")


def _check_outranked(keys: Keys, rules: Rules) -> None:
    """Refuse a field whose new value the program would not use."""
    flag = re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "-", str(keys[0])).lower().removesuffix("+")
    if flag in rules.flags and flag != "feature-gates":  # The kubelet merges these.
        raise RejectedError(f"the service's flag --{flag} outranks the file; remove the flag first")
    end = next((at for at, key in enumerate(keys) if isinstance(key, int)), len(keys))
    for path, settings in rules.above.items():
        if tree.get(settings, keys[:end]) is not None:
            raise RejectedError(f"{path} sets it too and is applied later; remove it there first")


def _edit(content: bytes, wanted: Tree, rules: Rules, given: Collection[str]) -> Edit:
    from modules.upgrader.kinds.configuration.document import rewrite  # noqa: PLC0415 - loads ruamel.yaml

    changes = _describe_changes(tree.load(content), wanted, rules, given)
    return Edit(content, rewrite(content, wanted) if changes else content, changes)


def _describe_changes(current: Tree, wanted: Tree, rules: Rules, given: Collection[str] = ()) -> tuple[str, ...]:
    found = tree.differences(tree.merge(rules.below, current), tree.merge(rules.below, wanted))
    return tuple(
        Difference(keys, _disclosed(keys, old, rules, given), _disclosed(keys, new, rules, given)).describe()
        for keys, old, new in itertools.filterfalse(_is_header, found)
    )


def _disclosed(keys: Keys, value: Any, rules: Rules, given: Collection[str]) -> Any:
    """Return a value without the texts that a job's reader may not learn from the host's file.

    Only the name of a known field tells whether it is secret. Any other text is shown only if the job has `given` it.
    """
    if isinstance(value, dict):
        return {key: _disclosed((*keys, str(key)), inner, rules, given) for key, inner in value.items()}
    if isinstance(value, list):
        return [_disclosed((*keys, at), inner, rules, given) for at, inner in enumerate(value)]
    if not (value and isinstance(value, str | bytes)) or any(str(value) in text for text in given):
        return value
    with contextlib.suppress(RejectedError):
        if schema.resolve(show(keys), rules.root, strict=False)[1] != schema.ANY:
            return value
    return "[removed]"


@contextlib.contextmanager
def _naming(path: str) -> Iterator[None]:
    try:
        yield
    except RejectedError as error:
        raise RejectedError(f"{path[:_MAX_PATH]} cannot be set: {error.reason}") from None


def flag_names(argv: Sequence[str]) -> tuple[str, ...]:
    """Return the names of the long flags of a command line."""
    return tuple(word[2:].partition("=")[0] for word in argv if word.startswith("--"))
