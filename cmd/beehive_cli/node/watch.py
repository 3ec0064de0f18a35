"""`beehive node list --watch`: find the nodes whose row changes when a Node or a job does."""

from collections.abc import Mapping, Sequence

from beehive.api.nodes.node import Node
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive_cli.cluster.list_watch import Update
from beehive_cli.cluster.resource import Kind, Resource, decoded
from beehive_cli.job.client import NODE_KIND
from beehive_cli.node.summary import NodeSummary, entries_by_node, summary


class SummaryChanges:
    """The Nodes and jobs that have been seen, and the last summary of each Node."""

    def __init__(self, job_kinds: Mapping[Kind, Resource[NodeUpgradeJob]]) -> None:
        self._job_kinds = job_kinds
        self._nodes: dict[str, Node] = {}
        self._jobs: dict[tuple[Kind, str], NodeUpgradeJob] = {}
        self._summaries: dict[str, NodeSummary] = {}

    def apply(self, updates: Sequence[Update]) -> list[NodeSummary]:
        """Return the summaries that these updates change, by name. A deleted Node's is returned a last time.

        A kubelet's heartbeat changes a Node but not its summary, so it prints no row.
        """
        affected: set[str] = set()
        deleted: list[NodeSummary] = []
        for update in updates:
            if update.kind != NODE_KIND:
                affected |= self._apply_job(update)
            elif not update.is_deleted:
                self._nodes[update.name] = decoded(update.body, Node, update.kind)
                affected.add(update.name)
            else:
                self._nodes.pop(update.name, None)
                if last := self._summaries.pop(update.name, None):
                    deleted.append(last)
        affected &= self._nodes.keys()
        entries = entries_by_node(self._jobs.values(), affected) if affected else {}
        changed = []
        for name in sorted(affected):
            current = summary(self._nodes[name], entries)
            if current != self._summaries.get(name):
                self._summaries[name] = current
                changed.append(current)
        return [*deleted, *changed]

    def _apply_job(self, update: Update) -> set[str]:
        """Store or remove a job, and return the names of its nodes."""
        job = self._job_kinds[update.kind].decode(update.body).object
        if update.is_deleted:
            self._jobs.pop((update.kind, update.name), None)
        else:
            self._jobs[update.kind, update.name] = job
        return {entry.node_name for entry in job.status.node_status or ()}
