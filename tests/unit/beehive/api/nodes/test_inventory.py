"""Reading an agent's inventory and connection from its Node."""

import pytest

from beehive.api.nodes import inventory
from beehive.api.nodes.inventory import Inventory, TargetInfo
from beehive.api.nodes.node import Node, NodeCondition, NodeInfo, NodeStatus
from beehive.api.objects.meta import ObjectMeta

EDGECORE = TargetInfo(name="edgecore", version="v1.22.0", shown_by_node=True)
AGENT = TargetInfo(name="beehive", version="v0.2.0", agent=True)


def node(annotation: str = "", *conditions: NodeCondition) -> Node:
    return Node(
        metadata=ObjectMeta(name="edge-1", annotations={inventory.INVENTORY: annotation} if annotation else None),
        status=NodeStatus(conditions=conditions, node_info=NodeInfo(kubelet_version="v1.32.10-kubeedge-v1.23.1")),
    )


@pytest.mark.parametrize(
    ("default", "name", "version"),
    [
        ("edgecore", None, "v1.23.1"),
        ("edgecore", "edgecore", "v1.23.1"),
        ("edgecore", "beehive", "v0.2.0"),
        ("beehive", None, "v0.2.0"),
        ("edgecore", "kubelet", ""),
    ],
)
def test_running_version(default: str, name: str | None, version: str) -> None:
    stored = inventory.encoded(Inventory(targets=(EDGECORE, AGENT), default_target=default))
    assert inventory.running_version(node(stored), name) == version


@pytest.mark.parametrize("annotation", ["", "{", "[]", '{"targets": 1}'])
def test_without_a_usable_inventory_only_the_default_target_has_a_version(annotation: str) -> None:
    assert inventory.inventory_of(node(annotation)) is None
    assert inventory.running_version(node(annotation), None) == "v1.23.1"
    assert inventory.running_version(node(annotation), "edgecore") == ""


@pytest.mark.parametrize(("status", "connected"), [("True", True), ("False", False), ("Unknown", False)])
def test_connection(status: str, connected: bool) -> None:
    ready = NodeCondition(type="Ready", status="True")
    assert not inventory.is_connected(node("", ready))
    assert (
        inventory.is_connected(node("", ready, NodeCondition(type="BeehiveAgentConnected", status=status))) is connected
    )
