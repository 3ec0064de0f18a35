"""Order nodes so that the first few differ in architecture and disruption group. The order is deterministic."""

import bisect
import hashlib
import heapq
from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from beehive.api.nodes.node import Node

_Group = tuple[str | None, ...]
_Hashed = tuple[bytes, str]


class Place(NamedTuple):
    """A node's architecture and disruption group."""

    architecture: str
    group: _Group


def place_of(node: Node, group_by: Sequence[str]) -> Place:
    return Place(node.status.node_info.architecture, tuple(map((node.metadata.labels or {}).get, group_by)))


class ShuffledNodes:
    """Nodes by place, in the order of a hash of their names, because nodes with similar names often share a rack."""

    def __init__(self, salt: str) -> None:
        self._salt = salt
        self.by_place: dict[Place, list[_Hashed]] = {}
        self.by_architecture: Counter[str] = Counter()

    def __len__(self) -> int:
        return self.by_architecture.total()

    def add(self, name: str, place: Place) -> None:
        bisect.insort(self.by_place.setdefault(place, []), self._hashed(name))
        self.by_architecture[place.architecture] += 1

    def remove(self, name: str, place: Place) -> None:
        nodes = self.by_place[place]
        del nodes[bisect.bisect_left(nodes, self._hashed(name))]
        if not nodes:
            del self.by_place[place]
        self.by_architecture[place.architecture] -= 1

    def _hashed(self, name: str) -> _Hashed:
        return hashlib.sha256(f"{self._salt}/{name}".encode()).digest(), name


class _Next(NamedTuple):
    """The next node of one place. The smallest goes first."""

    taken_of_group: int
    node: _Hashed
    group: _Group
    rest: Iterator[_Hashed]


class Spread:
    """Takes nodes one by one: from the architecture that is furthest behind its share, and there from the group of
    which the fewest nodes have been taken.

    Only those numbers matter, so the order is the same however many jobs it is split into. `taken` counts the nodes
    that the stage has already, and `waiting` its candidates by architecture. The `excluded` nodes are passed over.
    """

    def __init__(self, taken: Mapping[Place, int], waiting: Counter[str], excluded: Container[str]) -> None:
        self._excluded = excluded
        self._of_architecture: Counter[str] = Counter()
        """By architecture, how many nodes have been taken. `_of_group` counts them by disruption group."""
        self._of_group: dict[_Group, int] = defaultdict(int)
        for place, count in taken.items():
            self._of_architecture[place.architecture] += count
            self._of_group[place.group] += count
        self._totals = self._of_architecture + waiting
        """By architecture, the number of taken and waiting nodes together."""

    def take(self, pools: Iterable[ShuffledNodes]) -> Iterator[str]:
        """Yield the nodes of these pools in order.

        Each architecture has a heap with the next node of each of its groups. Each round picks the architecture of
        which the smallest share has been taken, yields the top of its heap, and pushes the next node of that group.
        """
        heaps: dict[str, list[_Next]] = defaultdict(list)
        for pool in pools:
            for place, nodes in pool.by_place.items():
                self._push(heaps[place.architecture], place.group, iter(nodes))
        while any(heaps.values()):
            choices = [(self._progress(key), self._peek(heap), key) for key, heap in heaps.items() if heap]
            _, chosen, architecture = min(choices)
            heapq.heappop(heaps[architecture])
            self._of_architecture[architecture] += 1
            self._of_group[chosen.group] += 1
            self._push(heaps[architecture], chosen.group, chosen.rest)
            _, name = chosen.node
            yield name

    def _progress(self, architecture: str) -> float:
        return self._of_architecture[architecture] / self._totals[architecture]

    def _push(self, heap: list[_Next], group: _Group, nodes: Iterator[_Hashed]) -> None:
        """Push the first of a place's nodes that is not excluded, if there is one."""
        for node in nodes:
            _, name = node
            if name not in self._excluded:
                heapq.heappush(heap, _Next(self._of_group[group], node, group, nodes))
                return

    def _peek(self, heap: list[_Next]) -> _Next:
        """Return the heap's smallest item, after updating those whose group has had a turn since they were pushed."""
        while True:
            smallest = heap[0]
            taken = self._of_group[smallest.group]
            if smallest.taken_of_group == taken:
                return smallest
            heapq.heapreplace(heap, smallest._replace(taken_of_group=taken))
