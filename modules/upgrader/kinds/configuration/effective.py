"""A program's effective configuration, and the rules for a program of which only the file is known.

`kubelet.py`, `edgecore.py` and `rancher.py` extend these rules. They do no I/O.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from msgspec import Struct

from beehive.errors import RejectedError
from modules.upgrader.host.services.invocation import Invocation
from modules.upgrader.kinds.configuration import schema, tree, values
from modules.upgrader.kinds.configuration.schema import Keys
from modules.upgrader.kinds.configuration.tree import Tree

DEFAULT = "default"
_FILE_TYPES = ((bool, "bool"), (str, "string"), (list, "[any]"), (dict, "{any}"), (float, values.NUMBER))


class Effective:
    """The values that a program uses. The origin of each is a file's path, a `--flag`, a `$VARIABLE` or `default`."""

    def __init__(self) -> None:
        self.values: Tree = {}
        self._origins: dict[Keys, str] = {}

    def get(self, keys: Keys) -> Any:
        """Return a value, or None if it is not set."""
        return tree.get(self.values, keys)

    def origin(self, keys: Keys) -> str:
        """Return what has decided this value, or the map or list that contains it."""
        parents = (keys[:end] for end in range(len(keys), -1, -1))
        return next((self._origins[parent] for parent in parents if parent in self._origins), DEFAULT)

    def put(self, keys: Keys, value: Any, origin: str) -> None:
        """Replace a value, or remove it if it is None."""
        self.values = tree.put(self.values, keys, value)
        self._origins = {known: source for known, source in self._origins.items() if known[: len(keys)] != keys}
        self._origins[keys] = origin

    def merge(self, settings: Tree, origin: str) -> None:
        """Apply settings over these: maps are merged, `null` removes a value, and everything else is replaced."""
        for keys, value in tree.leaves(settings):
            self.put(keys, value, origin)


class Sources(Struct, frozen=True, kw_only=True):
    """All that a program reads."""

    own: str
    """The path of the file that a job edits."""
    main: str
    """The path of the main file, or an empty string if the program reads only drop-ins."""
    files: Mapping[str, Tree]
    """The settings by path, in the order in which they are applied. Those of `own` are as they were found."""
    invocation: Invocation = Invocation()
    name: str = ""
    version: str = ""


class Program:
    """How a program reads its configuration.

    Throughout, the parameter `own` has the settings of the one file that a job edits. The other files stay as they were
    found.
    """

    root = schema.ANY
    """The section of `schema` that describes the file."""
    is_strict = False
    """Whether a field that the section lacks is an error."""
    served: Keys = ()
    """The section that `/configz` shows."""
    hides_flags = False
    """Whether the program's flags cannot be read from its running process, as with K3s and RKE2."""
    rewrites_for = 0.0
    """For how many seconds after its start the program may write to its own file."""

    def __init__(self, sources: Sources) -> None:
        self.sources = sources

    def effective(self, own: Tree) -> Effective:
        """Return what the program uses if the edited file has these settings."""
        effective = Effective()
        for path, settings in self._files(own).items():
            effective.merge(settings, path)
        return effective

    def as_found(self) -> Effective:
        """Return what the program uses with its files as they were found."""
        return self.effective(self.sources.files.get(self.sources.own, {}))

    def _files(self, own: Tree) -> dict[str, Tree]:
        return {path: own if path == self.sources.own else settings for path, settings in self.sources.files.items()}

    def resolve(self, path: str, own: Tree) -> tuple[Keys, str]:
        """Return the keys and the type of a job's field. Raises RejectedError."""
        keys, kind = schema.resolve(path, self.root, strict=self._must_be_known_field(path, own))
        if kind == schema.ANY:
            kind = self._type_in_files(keys, own)
        return keys, kind

    def _type_in_files(self, keys: Keys, own: Tree) -> str:
        """Return the type of the field's value in the first file that sets it, or `schema.ANY`."""
        for settings in self._files(own).values():
            value = tree.get(settings, keys)
            if value is not None:
                return next((name for known, name in _FILE_TYPES if isinstance(value, known)), schema.ANY)
        return schema.ANY

    def _must_be_known_field(self, _path: str, _own: Tree) -> bool:
        return self.is_strict

    def field_of(self, keys: Keys) -> Keys:
        """Return the field of the effective configuration that these keys of the file set."""
        return keys

    def assign(self, own: Tree, keys: Keys, value: Any) -> Tree:
        """Return the edited file's settings with this value, or without one if it is None. Raises RejectedError."""
        changed: Tree = tree.put(own, keys, value)
        return changed

    def equal(self, keys: Keys, left: Any, right: Any) -> bool:
        """Return whether two values of a field mean the same to the program."""
        kind = schema.type_at(self.root, keys)

        # A member is a field of a section, which is a struct in Go, as opposed to an entry of a map or a list. Go
        # cannot tell a member's zero value from an unset one, so 0, false and None are equal there. In a map they
        # differ.
        is_member = bool(schema.fields_of(schema.type_at(self.root, keys[:-1])))
        return tree.same(*(values.normalised(value, kind, is_member=is_member) for value in (left, right)))

    def conflicts(self, effective: Effective, keys: Keys, value: Any) -> Iterator[Keys]:
        """Yield the fields at or below `keys` whose effective value is not the one that `value` asks for.

        If `value` is a map, each single value in it is compared. A further field that it does not mention is a conflict
        too, unless that field only has its default.
        """
        wanted = dict(tree.leaves(value, keys))

        # Visit each field that is wanted or in effect. Only the keys of the union are used.
        for field in wanted | dict(tree.leaves(effective.get(keys), keys)):
            # `field` is a path from the top of the file, whereas `value` begins at `keys`.
            expected = tree.get(value, field[len(keys) :])
            is_default = expected is None and effective.origin(field) == DEFAULT

            # A field that is a map on either side is not compared as a whole. The values within it have their own turn.
            is_parent = isinstance(effective.get(field), dict) or isinstance(expected, dict)
            if not (is_default or is_parent or self.equal(field, effective.get(field), expected)):
                yield field

    def outranks(self, origin: str) -> bool:
        """Return whether a value of this origin is used instead of the edited file's."""
        if origin.startswith("-"):  # A flag outranks every file.
            return True
        paths = list(self.sources.files)
        if self.sources.own not in paths:
            return False
        later_paths = paths[paths.index(self.sources.own) + 1 :]
        return origin in later_paths

    def refusal(self, effective: Effective, keys: Keys) -> RejectedError:
        """Explain why the edited file does not decide this field."""
        origin = effective.origin(keys)
        if origin.startswith("-"):
            return RejectedError(f"the service's flag {origin} outranks the file; remove the flag first")
        if self.outranks(origin):
            return RejectedError(f"{origin} sets it too and is applied later; remove it there first")
        if self.sources.own not in self.sources.files:
            return RejectedError(f"{self.sources.name} does not read {self.sources.own}")
        if origin in (DEFAULT, self.sources.own):
            shown = tree.shown(keys, tree.disclosed(keys, effective.get(keys), self.root))
            return RejectedError(f"{self.sources.name} would use {shown} instead")
        return RejectedError(f"{origin} sets {schema.show(keys)}; remove it there, or give it a value")

    def check_edit(self, _before: Tree, _after: Tree) -> None:
        """Raise RejectedError if the program would stop doing its work in a way that no probe notices."""

    def caveats(self, _before: Effective, _effective: Effective, _fields: Sequence[Keys]) -> Iterator[str]:
        """Yield what these rules cannot establish about the fields of a job."""
        yield f"not verified: that {self.sources.name} uses these values; Beehive knows only its file"

    def configz(self, _effective: Effective) -> str:
        """Return the URL at which the program shows its configuration, or an empty string."""
        return ""
