"""Say which hosts `beehive ca retire` would lock out. No I/O is performed."""

from collections.abc import Sequence

from beehive.api.nodes.inventory import connection_of, inventory_of
from beehive.api.nodes.node import Node, is_edge
from beehive.text import some
from modules.taskmanager.codes import nodes as count_of_nodes

_MAX_NAMED = 50


def lockout_lines(nodes: Sequence[Node], current_ca: str) -> list[str]:
    """Name the hosts that do not have the CA with this digest yet, and those that do not report their CA.

    A host gets a CA together with a certificate from it, so one that lacks the current CA has an earlier certificate.
    """
    inventories = {node.metadata.name: inventory_of(node) for node in nodes if _may_have_agent(node)}
    reported = {
        name: inventory.trusted_cas for name, inventory in inventories.items() if inventory and inventory.trusted_cas
    }
    locked_out = [name for name, cas in reported.items() if current_ca not in cas]
    unknown = [name for name in inventories if name not in reported]
    lines = [f"{count_of_nodes(len(reported) - len(locked_out))} reported the current CA."]
    if locked_out:
        names = some(locked_out, limit=_MAX_NAMED)
        lines.append(f"{count_of_nodes(len(locked_out))} would be locked out and must join again: {names}")
        lines.append("A host gets the current CA within ten minutes of being connected; see beehive node list.")
    if unknown:
        names = some(unknown, limit=_MAX_NAMED)
        lines.append(f"{count_of_nodes(len(unknown))} reported no CA and may be locked out: {names}")
    return lines


def _may_have_agent(node: Node) -> bool:
    return is_edge(node) or connection_of(node) is not None or inventory_of(node) is not None
