"""Find the files and the settings of a valid configuration that have no effect. Values are never quoted."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import UnionType
from typing import Any, get_args, get_origin

import msgspec
from msgspec import Struct

from beehive import documents
from beehive.config import Source, drop_in_directory
from beehive.settings import Reader, did_you_mean, former_keys, is_struct, join


def unread_files(path: Path, source: Source) -> Iterator[str]:
    """Name the files that look like a part of the configuration, but are not read."""
    directory = drop_in_directory(path)
    known = {*dict(source.drop_ins), *(drop_in.name for drop_in in source.invalid)}
    if os.path.lexists(directory) and not (directory.is_dir() and os.access(directory, os.R_OK | os.X_OK)):
        yield f"{directory.name} is not read: it is not a directory that this user can list"
    for file in sorted(directory.glob("*")):
        name = f"{directory.name}/{file.name}"
        # Kubernetes keeps the content of a mounted ConfigMap in entries that begin with two dots.
        if name not in known and not file.name.startswith(".."):
            yield f"{name} is not read: a drop-in's name ends in .yaml or .yml, and does not begin with a dot"
    for file in (path.with_name(path.stem + suffix) for suffix in (".yml", ".d", ".yml.d", ".yaml.d")):
        if file not in (path, directory) and os.path.lexists(file):
            yield f"{file.name} is not read: move its settings to {path.name} or into {directory.name}"


def unused_settings(settings: Mapping[str, Struct], source: Source) -> Iterator[tuple[str, str]]:
    """Yield the path of each setting that is outranked, misspelt or in a group that is off, and the reason.

    A setting is outranked if a file of higher rank gives it another value. A group is reported as off only if no file
    sets its `enabled`, because an explicit false is intended.
    """
    # By setting, the file whose value is in effect, and that value. The files are visited from the highest rank down.
    winners: dict[str, tuple[str, object]] = {}
    for name, text in reversed((*source.drop_ins, (Path(source.name).name, source.text))):
        tree = _tree_of(text)
        if not isinstance(tree, dict):
            yield name, "it is not a group of settings; write one `name: value` per line"
            continue
        for path, value in _leaves(tree, ""):
            # A file of higher rank may have a whole group where this one has a single value.
            paths_in_group = (known_path for known_path in winners if known_path.startswith(f"{path}."))
            winning_path = next(paths_in_group, path)
            if winning_path not in winners:
                winners[path] = (name, value)
            winner, effective_value = winners[winning_path]
            if effective_value != value:
                yield f"{path} in {name}", f"{winner} outranks it; remove one of the two"
        for section in settings.keys() & tree.keys():
            yield from _unknown_keys(tree[section], type(settings[section]), section)

    for section, group in settings.items():
        for path in _switched_off(group, section):
            if f"{path}.enabled" not in winners:
                yield path, f"it is off by default; set {path}.enabled to true"


def _tree_of(text: str) -> object:
    node = Reader().parse(text)
    try:
        tree = None if node is None else documents.value_of(node)
    except ValueError:
        return {}
    return {} if tree is None else tree


def _leaves(value: object, path: str) -> Iterator[tuple[str, object]]:
    """Yield the dotted path and the value of each setting in nested dicts, without those that are None."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _leaves(inner, join(path, str(key)))
    elif value is not None:
        yield path, value


def _unknown_keys(value: object, kind: Any, path: str) -> Iterator[tuple[str, str]]:
    """Yield the unknown keys in the items of lists and maps, which released versions accept."""
    origin = get_origin(kind)
    arguments = get_args(kind)
    if origin is UnionType:
        yield from _unknown_keys(value, arguments[0], path)
    elif origin is tuple and isinstance(value, list):
        for index, item in enumerate(value):
            yield from _unknown_keys(item, arguments[0], f"{path}[{index}]")
    elif origin is dict and isinstance(value, dict):
        _, item_type = arguments
        for key, item in value.items():
            yield from _unknown_keys(item, item_type, join(path, str(key)))
    elif is_struct(kind) and isinstance(value, dict):
        fields = {field.encode_name: field.type for field in msgspec.structs.fields(kind)}
        for key, item in value.items():
            if key in fields:
                yield from _unknown_keys(item, fields[key], join(path, key))
            elif key not in former_keys(kind):
                yield join(path, str(key)), f"there is no such setting{did_you_mean(str(key), fields)}"


def _switched_off(group: Struct, path: str) -> Iterator[str]:
    """Yield the path of each group of settings that is not enabled although some of its settings were changed."""
    if getattr(group, "enabled", None) is False and group != type(group)():
        yield path
    for field in msgspec.structs.fields(group):
        if is_struct(field.type):
            yield from _switched_off(getattr(group, field.name), join(path, field.encode_name))
