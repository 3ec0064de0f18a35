"""Order nodes so that the first few differ in architecture and disruption group. The order is deterministic."""

import bisect
import hashlib
import heapq
from collections import Counter, defaultdict
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from operator import attrgetter

from beehive.api.node import Node

_Place = tuple[float, int, int, str]
_architecture = attrgetter("status.node_info.architecture")


class Shuffle:
    """Orders names by a hash, because nodes with similar names often share a rack. It remembers the order."""

    def __init__(self, salt: str) -> None:
        self._salt = salt
        self._order: list[str] = []

    def __call__(self, names: Collection[str]) -> list[str]:
        wanted = names if isinstance(names, set) else set(names)
        found = list(filter(wanted.__contains__, self._order))
        if len(found) == len(wanted):
            return found
        new = wanted.difference(found)
        if len(new) > len(found) // 20 or len(self._order) > 2 * len(wanted):
            self._order = sorted(wanted, key=self._hash)
            return list(self._order)
        for name in new:
            bisect.insort(self._order, name, key=self._hash)
        return self(wanted)

    def _hash(self, name: str) -> bytes:
        return hashlib.sha256(f"{self._salt}/{name}".encode()).digest()


def spread(
    shuffled: Sequence[str], nodes: Mapping[str, Node], group_by: Sequence[str], among: Container[str]
) -> Iterator[str]:
    """Yield those of the shuffled names that are in `among`, in an order that does not depend on `among`.

    One node of each architecture comes first, and then each architecture has its share of any prefix. Within an
    architecture, the first node of every group precedes the second node of any.
    """
    ranks: Sequence[int] = range(len(shuffled))
    if group_by:
        ranks = _rank_in_groups(shuffled, nodes, group_by)
    by_architecture: dict[str, list[int]] = defaultdict(list)
    architectures = list(map(_architecture, map(nodes.__getitem__, shuffled)))
    for position in sorted(range(len(shuffled)), key=ranks.__getitem__) if group_by else ranks:
        by_architecture[architectures[position]].append(position)

    def places(positions: list[int]) -> Iterator[_Place]:
        for index, position in enumerate(positions):
            if shuffled[position] in among:
                yield index / len(positions), ranks[position], position, shuffled[position]

    for place in heapq.merge(*map(places, by_architecture.values())):
        yield place[-1]


def _rank_in_groups(names: Sequence[str], nodes: Mapping[str, Node], group_by: Sequence[str]) -> list[int]:
    """Return for each node how many of its group precede it."""
    seen: Counter[tuple[str | None, ...]] = Counter()
    ranks = []
    for name in names:
        group = tuple(map((nodes[name].metadata.labels or {}).get, group_by))
        ranks.append(seen[group])
        seen[group] += 1
    return ranks
