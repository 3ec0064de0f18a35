"""The input for admission warnings: the Nodes, and which of them are part of an unfinished job."""

from collections.abc import Mapping
from typing import Literal

from msgspec import Struct

from beehive.api.nodes.node import Node
from beehive.api.objects.nodeupgradejob import COMPLETED, FAILURE, IN_PROGRESS, PENDING, NodeUpgradeJob
from modules.rules.selection import selected

Permission = Literal["pods", "drain"]
"""A permission that the chart grants only on request: to list Pods, or to evict them."""


class ClusterView(Struct, frozen=True):
    """A view of the cluster's Nodes and unfinished jobs."""

    nodes: Mapping[str, Node] | None = None
    """The Nodes by name, or None if they are unknown."""
    held: Mapping[str, str] = {}
    """The name of the unfinished job that is going to upgrade each Node, by Node name."""


EMPTY_VIEW = ClusterView()


def build_view(nodes: tuple[Node, ...], jobs: tuple[NodeUpgradeJob, ...]) -> ClusterView:
    """Build the view from these Nodes and jobs."""
    by_name = {node.metadata.name: node for node in nodes}
    held: dict[str, str] = {}
    for job in jobs:
        if job.status.phase in (COMPLETED, FAILURE) or job.metadata.deletion_timestamp:
            continue
        for name in _open_nodes(job, by_name):
            held.setdefault(name, job.metadata.name)
    return ClusterView(by_name, held)


def _open_nodes(job: NodeUpgradeJob, nodes: Mapping[str, Node]) -> tuple[str, ...]:
    """Return the nodes that the job has yet to finish. Before it has node entries, these are all that it selects."""
    if job.status.node_status is None:
        return selected(job.spec, nodes)
    return tuple(entry.node_name for entry in job.status.node_status if entry.phase in (PENDING, IN_PROGRESS))
