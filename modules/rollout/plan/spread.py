"""Order nodes so that the first few differ in architecture and disruption group. The order is deterministic."""

import hashlib
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence

from beehive.api.node import Node


def spread(names: Iterable[str], nodes: Mapping[str, Node], group_by: Sequence[str], salt: str) -> list[str]:
    """Return the names in an order that depends only on their set, their Nodes and the salt.

    One node of each architecture comes first, and then each architecture has its share of any prefix. Within an
    architecture, the first node of every group precedes the second node of any. A hash breaks ties, because nodes
    with similar names often share a rack.
    """
    seen: Counter[tuple[str | None, ...]] = Counter()
    by_architecture: dict[str, list[tuple[int, int, str]]] = defaultdict(list)
    shuffled = sorted(names, key=lambda name: hashlib.sha256(f"{salt}/{name}".encode()).digest())
    for position, name in enumerate(shuffled):
        node = nodes[name]
        group = tuple(map((node.metadata.labels or {}).get, group_by))
        by_architecture[node.status.node_info.architecture].append((seen[group], position, name))
        seen[group] += 1
    placed = [
        (index / len(ranked), *item) for ranked in by_architecture.values() for index, item in enumerate(sorted(ranked))
    ]
    return [name for *_, name in sorted(placed)]
