"""Count the Nodes by target and version or health, with a bounded number of series whatever the hosts report."""

from collections import Counter
from collections.abc import Callable, Iterable
from functools import lru_cache

from beehive.api.nodes.inventory import inventory_of, running_version
from beehive.api.nodes.node import Node, is_edge, version_of
from beehive.module_metrics import Labels
from modules.clients.kube.cache import Change, Gone
from modules.rules.health import health_of

MAX_SERIES = 100
_MAX_LABEL_LENGTH = 63


class VersionCount:
    """Follows the changes of the Nodes, so that a scrape need not decode every inventory."""

    def __init__(self, labels_of: Callable[[Node], list[Labels]] | None = None) -> None:
        """Count the label pairs that `labels_of` returns for each Node, by default its targets and their versions."""
        self._labels_of = labels_of or _versions
        self._by_node: dict[str, tuple[Labels, ...]] = {}
        self._counts: Counter[Labels] = Counter()

    def update(self, changes: Iterable[Change[Node]]) -> None:
        for change in changes:
            if isinstance(change, Gone):
                self._move(self._by_node.pop(change.name, ()), ())
                continue
            name = change.object.metadata.name
            new = tuple(self._labels_of(change.object))
            old = self._by_node.get(name, ())
            if new != old:
                self._by_node[name] = _shared(new)
                self._move(old, new)

    def _move(self, old: Iterable[Labels], new: Iterable[Labels]) -> None:
        """Count a Node under its `new` label pairs instead of its `old` ones."""
        self._counts.update(new)
        for pair in old:
            self._counts[pair] -= 1
            if not self._counts[pair]:
                del self._counts[pair]

    def series(self) -> dict[Labels, float]:
        """Return the most common pairs of target and version, and the rest together as `other`."""
        counted = self._counts.copy()  # A scrape calls this from another thread.
        common: dict[Labels, float] = dict(counted.most_common(MAX_SERIES))
        if rest := counted.total() - sum(common.values()):
            common["other", "other"] = common.get(("other", "other"), 0) + rest
        return common


@lru_cache(maxsize=MAX_SERIES)
def _shared(versions: tuple[Labels, ...]) -> tuple[Labels, ...]:
    """Return an equal tuple from the cache, so that Nodes with the same label pairs share one object."""
    return versions


def _versions(node: Node) -> list[Labels]:
    """Return the Node's targets with their versions. An edge node without an inventory has the target `unknown`."""
    inventory = inventory_of(node)
    if inventory is None:
        return [("unknown", version_of(node)[:_MAX_LABEL_LENGTH] or "unknown")] if is_edge(node) else []
    return [
        (target.name[:_MAX_LABEL_LENGTH], running_version(node, target.name)[:_MAX_LABEL_LENGTH] or "unknown")
        for target in inventory.targets
    ]


def health_states(node: Node) -> list[Labels]:
    """Return the Node's targets with their health. It is `NotReported` if the agent is too old."""
    inventory = inventory_of(node)
    if inventory is None:
        return []
    states: list[Labels] = []
    for target in inventory.targets:
        health = health_of(node, target.name) if target.health else None
        states.append((target.name[:_MAX_LABEL_LENGTH], health.state if health else "NotReported"))
    return states
