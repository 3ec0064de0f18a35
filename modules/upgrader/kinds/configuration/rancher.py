"""How K3s and RKE2 read their options: they turn their files into flags, and put the command line's flags after those.

These rules come from the source of K3s' parser, which RKE2 shares. No test compares them with the real programs.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Any

from beehive.errors import RejectedError
from modules.upgrader.kinds.configuration import schema, tree, values
from modules.upgrader.kinds.configuration.effective import Effective, Program
from modules.upgrader.kinds.configuration.kubelet import flags_of
from modules.upgrader.kinds.configuration.schema import Keys
from modules.upgrader.kinds.configuration.tree import Tree

_SHORT = {"c": "config", "d": "data-dir", "i": "node-ip", "o": "write-kubeconfig", "s": "server", "t": "token"}
_SAME_NAME = ("token", "token-file", "agent-token", "datastore-endpoint", "node-name", "resolv-conf", "selinux")
_VARIABLES = {"URL": "server", "KUBECONFIG_OUTPUT": "write-kubeconfig", "KUBECONFIG_MODE": "write-kubeconfig-mode"} | {
    name.upper().replace("-", "_"): name for name in (*_SAME_NAME, "data-dir", "debug", "lb-server-port")
}
"""The options of the common variables, without their prefix. Any file outranks a variable."""
_REPEATABLE = ("disable", "node-external-ip", "node-ip", "node-label", "node-taint", "tls-san")


class Rancher(Program):
    """A server or an agent of K3s or RKE2."""

    hides_flags = True

    def effective(self, own: Tree) -> Effective:
        effective = Effective()
        invocation = self.sources.invocation
        for path, settings in self._files(own).items():
            for key, value in settings.items():
                keys = (key,)
                _apply(effective, self.field_of(keys), "" if value is None else value, path, appends=is_append(keys))
        for name, text in flags_of(invocation.arguments):
            field = self.field_of((name,))
            _apply(effective, field, text, f"--{field[0]}", appends=_is_repeatable(field))
        for suffix, name in _VARIABLES.items():
            variable = f"{self.sources.name.upper()}_{suffix}"
            if invocation.environment.get(variable) and effective.get((name,)) is None:
                effective.put((name,), invocation.environment[variable], f"${variable}")
        return effective

    def resolve(self, path: str, own: Tree) -> tuple[Keys, str]:
        keys, _ = super().resolve(path, own)
        if len(keys) == 1:
            return keys, values.OPTION
        is_list_item = len(keys) == 2 and isinstance(keys[1], int) and not is_append(keys[:1])
        if not is_list_item:
            raise RejectedError("an option has no fields; give it a value, or a list such as {a,b}")
        return keys, "string"

    def field_of(self, keys: Keys) -> Keys:
        name = str(keys[0]).removesuffix("+")
        return (_SHORT.get(name, name), *keys[1:])

    def assign(self, own: Tree, keys: Keys, value: Any) -> Tree:
        """Set an option, which also removes its `option+`, or add to `option+` the items that are not in effect yet."""
        if not is_append(keys):
            own = tree.put(own, (f"{keys[0]}+",), None)
        elif value is not None:
            effective = self.effective(own)
            earlier = tree.items(tree.get(own, keys))
            added = [item for item in tree.items(value) if next(self.conflicts(effective, keys, item), None)]
            value = [item for item in earlier if item not in added] + added
        return super().assign(own, keys, value)

    def equal(self, _keys: Keys, left: Any, right: Any) -> bool:
        return _texts(left) == _texts(right)

    def conflicts(self, effective: Effective, keys: Keys, value: Any) -> Iterator[Keys]:
        """Yield the field if it does not have the value. For `option+`, it is enough that each item is in effect.

        An item such as `max-pods=50` is in effect if the list has it, and no later item that the job does not ask for
        has the same name.
        """
        field = self.field_of(keys)
        if not is_append(keys):
            yield from super().conflicts(effective, field, value)
            return
        present = _texts(effective.get(field))
        wanted = _texts(value)
        has_names = str(field[0]).endswith(("-arg", "-label"))
        for item in wanted:
            # Of several arguments or labels with one name, the last counts.
            rivals = [
                existing for existing in present if existing == item or (has_names and _name(existing) == _name(item))
            ]
            if item not in rivals or rivals[-1] not in wanted:
                yield field

    def refusal(self, effective: Effective, keys: Keys) -> RejectedError:
        """Explain why the edited file does not decide this field. Both a later file and a flag can add to a list."""
        origin = effective.origin(keys)
        is_from_flag = origin.startswith("-")
        for path, settings in self.sources.files.items():
            sets_field = any(self.field_of((key,)) == keys for key in settings)
            if is_from_flag and sets_field and self.outranks(path):
                return RejectedError(f"{path} sets it too and is applied later, and so is the service's flag {origin}")
        return super().refusal(effective, keys)

    def caveats(self, _before: Effective, _effective: Effective, fields: Sequence[Keys]) -> Iterator[str]:
        yield f"not verified: {self.sources.name} cannot be asked for its options, and skips unknown ones"
        for keys in fields:
            if keys in (("node-label",), ("node-taint",)):
                yield f"{schema.show(keys)} is used only when the Node is first registered"


def is_append(keys: Keys) -> bool:
    """Return whether this key of a file adds to a list."""
    return len(keys) == 1 and str(keys[0]).endswith("+")


def skipped_options(log: Sequence[str]) -> set[Keys]:
    """Return the options that the program's log reports as unknown."""
    return {(name,) for name in re.findall(r"Unknown flag --?([\w.-]++) found in config", "\n".join(log))}


def _apply(effective: Effective, field: Keys, value: Any, origin: str, *, appends: bool) -> None:
    """Set an option, or append to its list. The value of a repeatable option is always a list."""
    if appends:
        value = tree.items(effective.get(field)) + tree.items(value)
    elif _is_repeatable(field):
        value = list(tree.items(value))
    effective.put(field, value, origin)


def _is_repeatable(field: Keys) -> bool:
    return field[0] in _REPEATABLE or str(field[0]).endswith("-arg")


def _texts(value: Any) -> list[str]:
    return [str(item).lower() if isinstance(item, bool) else str(item) for item in tree.items(value)]


def _name(item: str) -> str:
    return item.lstrip("-").partition("=")[0]
