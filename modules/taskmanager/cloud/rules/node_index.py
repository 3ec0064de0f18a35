"""Index the few Nodes that matter to every job, so that no gate has to look at the whole fleet."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable

from beehive.api.nodes.inventory import INVENTORY, inventory_of
from beehive.api.nodes.node import Node, is_ready
from modules.rules.health import may_be_unhealthy, may_have_failed
from modules.rules.skew import API_SERVER_LABELS
from modules.taskmanager.cloud.rules.ownership import is_cordoned_by_others

Group = tuple[str | None, ...]
"""A node's value for each label of `groupBy`, or None where it lacks the label."""
_MAX_GROUPINGS = 16


class NodeIndex:
    """The unavailable Nodes and those of the control plane. The controller keeps one up to date from events."""

    def __init__(self, nodes: Iterable[Node] = (), reported: Callable[[str], str] = lambda _: "") -> None:
        self.unavailable: dict[str, Node] = {}
        """The Nodes that may use the disruption budget of their group although no job has them."""
        self.troubled: set[str] = set()
        """The nodes that are unavailable, have lost their agent, or report a failure since a target's last change."""
        self.servers: dict[str, Node] = {}
        """The Nodes whose labels or inventory show a control plane."""
        self._groupings: dict[tuple[str, ...], dict[Group, set[str]]] = {}
        """By `groupBy` that a job has asked for, the unavailable nodes of each group."""
        for node in nodes:
            self.put(node, reported(node.metadata.name))

    def put(self, node: Node, reported: str = "") -> None:
        """Add or replace a Node. `reported` is the inventory of its agent's session."""
        name = node.metadata.name
        self.remove(name)
        if _is_server(node):
            self.servers[name] = node
        if not is_ready(node) or is_cordoned_by_others(node) or may_be_unhealthy(node, reported):
            self.unavailable[name] = node
            for keys, groups in self._groupings.items():
                groups[group_of(node, keys)].add(name)
        if name in self.unavailable or may_have_failed(node, reported):
            self.troubled.add(name)

    def remove(self, name: str) -> None:
        self.troubled.discard(name)
        self.servers.pop(name, None)
        if node := self.unavailable.pop(name, None):
            for keys, groups in self._groupings.items():
                groups[group_of(node, keys)].remove(name)

    def unavailable_in(self, keys: tuple[str, ...], group: Group) -> Collection[str]:
        """Return the unavailable nodes that have these values for these labels."""
        if keys not in self._groupings:
            if len(self._groupings) >= _MAX_GROUPINGS:
                self._groupings.clear()
            groups = self._groupings[keys] = defaultdict(set)
            for name, node in self.unavailable.items():
                groups[group_of(node, keys)].add(name)
        return self._groupings[keys].get(group, ())


def group_of(node: Node, keys: tuple[str, ...]) -> Group:
    return tuple(map((node.metadata.labels or {}).get, keys))


def _is_server(node: Node) -> bool:
    if not (node.metadata.labels or {}).keys().isdisjoint(API_SERVER_LABELS):
        return True
    is_worth_decoding = "controlPlane" in (node.metadata.annotations or {}).get(INVENTORY, "")
    inventory = inventory_of(node) if is_worth_decoding else None
    return inventory is not None and any(target.control_plane for target in inventory.targets)
