"""Keeps each agent's inventory, and whether it is connected, on its Node.

`changes.py` decides what a Node lacks, and `module.py` follows the sessions and the Nodes and writes it. A Node is
written only when it differs from what is known, so a leader change causes no writes. `beehive.api.nodes.inventory`
reads it.
"""

from beehive.environment import Environment
from beehive.journal import Journal
from beehive.module import Module
from modules.inventory.config import Config

__all__ = ["Config", "make"]


def make(config: Config, world: Environment, journal: Journal, *, labels_offline: bool = False) -> Module:
    """Create the inventory module. Its state is on the Nodes, so the journal is not used."""
    from modules.inventory.module import InventoryKeeper  # noqa: PLC0415 - needed only in the cloud process

    return InventoryKeeper(config, world, labels_offline=labels_offline)
