"""How EdgeCore reads its configuration: it decodes its file over its defaults, and has no flags for its fields."""

import functools
from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath
from typing import Any

from beehive.api.values.version import numbers
from beehive.errors import RejectedError
from modules.upgrader.host.discovery import database_path, listener_url, node_name
from modules.upgrader.kinds.configuration import edgecore_fields, schema, tree
from modules.upgrader.kinds.configuration.effective import DEFAULT, Effective, Program
from modules.upgrader.kinds.configuration.kubelet import runtime_caveats
from modules.upgrader.kinds.configuration.schema import Keys, show
from modules.upgrader.kinds.configuration.tree import Tree

_KUBELET = ("modules", "edged", "tailoredKubeletConfig")
_IGNORED = (*_KUBELET, "crashLoopBackOff", "maxContainerRestartPeriod")
"""EdgeCore accepts this field, but does not hand it to its kubelet."""
_AT_REGISTRATION = (("modules", "edged", "nodeLabels"), ("modules", "edged", "registerSchedulable"))


@functools.cache
def defaults() -> Tree:
    """Return EdgeCore's defaults."""
    return tree.load(edgecore_fields.DEFAULTS.encode())


class EdgeCore(Program):
    """An EdgeCore of any version, with the fields and defaults of the version in `edgecore_fields`."""

    root = schema.EDGECORE
    is_strict = True
    served = _KUBELET
    rewrites_for = 10.0

    @property
    def _version(self) -> tuple[int, ...]:
        """The major and minor version, or an empty tuple if the version is unknown."""
        return (numbers(self.sources.version) or ())[:2]

    def effective(self, own: Tree) -> Effective:
        effective = Effective()
        effective.put((), defaults(), DEFAULT)
        for path, settings in self._files(own).items():
            # Go ignores the case of a key, and decodes the keys in their sorted order.
            for written, value in sorted(tree.leaves(settings), key=lambda leaf: leaf[0]):
                keys = schema.exact_case(self.root, written)
                if value is not None or _is_cleared_by_null(keys):
                    effective.put(keys, value, path)
        return effective

    def _must_be_known_field(self, path: str, own: Tree) -> bool:
        """Return whether a job's field must be in our table of EdgeCore's fields.

        Every field must if the table covers this version. For a newer EdgeCore, only a field that its file lacks must.
        """
        keys, _ = schema.resolve(path, self.root, strict=False)
        if self._version <= edgecore_fields.VERSION:
            return True
        value_in_file = tree.get(own, keys)
        return value_in_file is None

    def assign(self, own: Tree, keys: Keys, value: Any) -> Tree:
        if self._version <= edgecore_fields.VERSION and dict(tree.leaves(value, keys)).get(_IGNORED):
            raise RejectedError(f"EdgeCore {self.sources.version} accepts {_IGNORED[-1]}, but does not use it")
        return super().assign(own, keys, value)

    def check_edit(self, before: Tree, after: Tree) -> None:
        old, new = (_essentials(self.effective(own)) for own in (before, after))
        for keys, value in old.items():
            if value and value != new[keys]:
                raise RejectedError(f"{show(keys)}: with this value, EdgeCore would no longer run this Node's Pods")

    def caveats(self, before: Effective, effective: Effective, fields: Sequence[Keys]) -> Iterator[str]:
        for keys in fields:
            if not self._is_known_to_exist(keys, before):
                yield f"not verified: that EdgeCore {self.sources.version} has the field {show(keys)}"
            if keys[:3] in _AT_REGISTRATION:
                yield f"{show(keys)} is used only when the Node is first registered"
            module = keys[:2]
            switch = (*module, "enable")
            if keys[0] == "modules" and keys != switch and effective.get(switch) is False:
                yield f"{show(module)} is not enabled, so its settings have no effect yet"
        inner = [keys[len(_KUBELET) :] for keys in fields if keys[: len(_KUBELET)] == _KUBELET]
        yield from runtime_caveats(effective.get(_KUBELET), inner)

    def _is_known_to_exist(self, keys: Keys, before: Effective) -> bool:
        """Return whether this version of EdgeCore certainly has the field. Our table is that of a single version."""
        if self._version > edgecore_fields.VERSION:
            return schema.type_at(self.root, keys) != schema.ANY
        if self._version < edgecore_fields.VERSION:  # A field that it has written to its file must exist.
            return before.origin(keys) != DEFAULT
        return keys not in edgecore_fields.UNRELEASED

    def configz(self, effective: Effective) -> str:
        address, port = (effective.get((*_KUBELET, name)) for name in ("address", "readOnlyPort"))
        is_served = effective.get(("modules", "edged", "enable")) and port
        return f"{listener_url('http', str(address), port)}/configz" if is_served else ""


def _essentials(effective: Effective) -> dict[Keys, object]:
    """Return what ties EdgeCore to its Node and its Pods. The probes follow these fields, and so cannot judge them.

    EdgeCore starts no Pod until its own port answers on localhost, and CloudCore does not fill a new database.
    Containers keep the volumes of the old root directory. Under another name, EdgeCore replaces the Node's certificate.
    """
    switches = (("modules", module, "enable") for module in ("edged", "edgeHub"))
    address = (*_KUBELET, "address")
    database = ("database", "dataSource")
    name = ("modules", "edged", "hostnameOverride")
    volumes = ("modules", "edged", "rootDirectory")
    essentials: dict[Keys, object] = {
        name: node_name(effective.get(name)),
        volumes: PurePosixPath(str(effective.get(volumes))),
        address: effective.get(address) in ("127.0.0.1", "::1", "0.0.0.0", "::", ""),  # noqa: S104 - nothing is bound
        database: database_path(str(effective.get(database))),
    }
    return essentials | {keys: bool(effective.get(keys)) for keys in (*switches, (*_KUBELET, "readOnlyPort"))}


def _is_kubelet_pointer(keys: Keys) -> bool:
    """Return whether this is a field of the embedded kubelet that is probably a pointer in Go.

    Our table does not record pointers. But Go can tell an explicit zero from an absent value only through a pointer,
    so a field is taken for one if it has a default and nevertheless keeps an explicit zero.
    """
    section = keys[:-1]
    if section != _KUBELET:
        return False
    keys_in_section = keys[len(section) :]
    field = schema.kubelet_fields_of(edgecore_fields.KUBELET_MINOR).get(keys_in_section)
    if field is None or field.default is None:
        return False
    return field.replaces != "zero"


def _is_cleared_by_null(keys: Keys) -> bool:
    """Return whether `null` in the file clears this field, as it does for a list, a map or a pointer in Go."""
    is_pointer = _is_kubelet_pointer(keys)
    is_list_or_map = schema.type_at(schema.EDGECORE, keys).startswith(("[", "{"))
    return is_pointer or is_list_or_map
