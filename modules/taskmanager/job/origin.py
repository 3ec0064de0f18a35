"""The version that a node came from (`historicVersion`), where the node does not say it.

The API server's time for a write follows the number of fields, and all nodes wait for their marks. So the marks of a
large job leave the version to the cordon's annotation (product.md 3.4.5), and an entry takes it with its next change.
"""

from collections.abc import Mapping, Sequence

import msgspec

from beehive.api.node import Node, version_of
from beehive.api.nodeupgradejob import IN_PROGRESS, NodeEntry, NodeUpgradeJob
from modules.taskmanager import codes
from modules.taskmanager.cordon import cordon_of
from modules.taskmanager.job.size import LARGE


def at_the_mark(job: NodeUpgradeJob, node: Node) -> str:
    """What the mark says of it."""
    return "" if job.status.total > LARGE else codes.version_word(version_of(node))


def fill_in(job: NodeUpgradeJob, entries: list[NodeEntry], old: Sequence[NodeEntry], nodes: Mapping[str, Node]) -> None:
    """Give it to the entries that were in flight under a mark of ours and are written anyway."""
    if job.status.total <= LARGE:
        return
    for index, (entry, was) in enumerate(zip(entries, old, strict=True)):
        lacks = entry is not was and was.phase == IN_PROGRESS and not entry.historic_version
        if lacks and was.attempt == entry.attempt and (node := nodes.get(entry.node_name)):
            entries[index] = msgspec.structs.replace(entry, historic_version=_before(job, entry, node))


def _before(job: NodeUpgradeJob, entry: NodeEntry, node: Node) -> str:
    """A node without its cordon was not told, and still runs what it ran."""
    held = cordon_of(node)
    if held is not None and (held.uid, held.attempt) == (job.metadata.uid, entry.attempt):
        return codes.version_word(held.from_version)
    return codes.version_word(version_of(node))
