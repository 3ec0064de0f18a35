"""Find the few nodes that have changed since the last pass, so that a pass need not visit the whole fleet."""

from collections.abc import Mapping
from itertools import compress
from operator import is_not


class Version:
    """The keys and values of a mapping at one moment. The values must be immutable.

    Versions are compared by built-in functions alone, which is several times as fast as a loop in Python.
    """

    def __init__(self, mapping: Mapping[str, object]) -> None:
        self._keys, self._values = list(mapping), list(mapping.values())

    def has_keys_of(self, former: "Version") -> bool:
        """Return whether both have the same keys in the same order."""
        return self._keys == former._keys

    def replaced_since(self, former: "Version") -> list[str] | None:
        """Return the keys whose value is another object now, or None if the keys differ."""
        if not self.has_keys_of(former):
            return None
        return list(compress(self._keys, map(is_not, self._values, former._values)))
