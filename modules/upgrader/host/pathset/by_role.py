"""Groups a saved set's entries by role, so that an update of some roles takes no time for the files of the others.

An application's directory can have 200,000 files, and is not updated while the service is down.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from modules.upgrader.host.pathset.model import Entry


class Summary(NamedTuple):
    """What a listing says about the entries of one role."""

    holders: frozenset[str]
    """The directories that directly contain them."""
    copies: int
    size: int


class EntriesByRole:
    """The entries of one saved set, with a summary of each role."""

    def __init__(self, entries: Iterable[Entry]) -> None:
        self._entries: defaultdict[str, dict[str, Entry]] = defaultdict(dict)
        self._summaries: dict[str, Summary] = {}
        for entry in entries:
            self.add(entry)

    def add(self, entry: Entry) -> None:
        self._entries[entry.role][entry.path] = entry
        self._summaries.pop(entry.role, None)

    def remove(self, entry: Entry) -> None:
        del self._entries[entry.role][entry.path]
        self._summaries.pop(entry.role, None)

    def of(self, roles: Iterable[str]) -> Iterator[Entry]:
        """Yield the entries that have one of these roles."""
        for role in roles:
            yield from self._entries[role].values()

    def paths_except(self, roles: Collection[str]) -> set[str]:
        """Return the paths of the entries that have none of these roles."""
        return {entry.path for entry in self.of(self._entries.keys() - roles)}

    def summaries(self) -> list[Summary]:
        """Return a summary of each role. It is computed again only for a role that has changed."""
        for role in self._entries.keys() - self._summaries.keys():
            entries = self._entries[role]
            sizes = [entry.size for entry in entries.values() if entry.copy]
            holders = frozenset(path.rpartition("/")[0] for path in entries)
            self._summaries[role] = Summary(holders, len(sizes), sum(sizes))
        return list(self._summaries.values())
