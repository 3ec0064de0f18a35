"""Count the Nodes by target and version, with a bounded number of series whatever the hosts report."""

from collections import Counter
from collections.abc import Iterable

from beehive.api.inventory import inventory_of, running_version
from beehive.api.node import Node, is_edge, version_of
from beehive.module_metrics import Labels

MAX_SERIES = 100


def by_version(nodes: Iterable[Node]) -> dict[Labels, float]:
    """Count the most common pairs of target and version, and the rest together as `other`."""
    counted = Counter(pair for node in nodes for pair in _versions(node))
    common: dict[Labels, float] = dict(counted.most_common(MAX_SERIES))
    if rest := counted.total() - sum(common.values()):
        common["other", "other"] = common.get(("other", "other"), 0) + rest
    return common


def _versions(node: Node) -> list[Labels]:
    """Return the Node's targets with their versions. An edge node without an inventory has the target `unknown`."""
    inventory = inventory_of(node)
    if inventory is None:
        return [("unknown", version_of(node)[:63] or "unknown")] if is_edge(node) else []
    return [(one.name[:63], running_version(node, one.name)[:63] or "unknown") for one in inventory.targets]
