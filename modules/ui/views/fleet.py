"""The fleet view: counts, versions by target, and one page of the nodes that match a search."""

from collections import Counter, defaultdict
from collections.abc import Mapping

import msgspec

from beehive.api.node import Node, version_of
from beehive.api.nodeupgradejob import LabelSelector
from beehive.api.selection import matches
from beehive.api.version import numbers
from modules.console.job import build
from modules.console.node.summary import NodeSummary, entries_by_node, summary
from modules.ui.cluster import Snapshot
from modules.ui.views import Parts

PAGE_SIZE = 50
_MAX_VERSIONS = 8
_NO_INVENTORY = "Nodes without an inventory"


class Fleet:
    """The view. It remembers each Node's summary, so that a change costs little more than the Nodes that changed."""

    def __init__(self) -> None:
        self._summaries: dict[str, tuple[Node, NodeSummary]] = {}

    def __call__(self, snapshot: Snapshot, parameters: Mapping[str, str], _now: float) -> Parts:
        former = self._summaries
        self._summaries = {
            name: known if (known := former.get(name)) and known[0] is node else (node, summary(node, {}))
            for name, node in snapshot.nodes.items()
        }
        try:
            selected, problem = self._selected(parameters), ""
        except ValueError as error:
            selected, problem = [], f"Labels: {error}."
        pages = max(1, -(-len(selected) // PAGE_SIZE))
        page = min(pages, max(1, int(text))) if (text := parameters.get("page", "")[:9]).isdecimal() else 1
        names = sorted(one.name for _, one in selected)[(page - 1) * PAGE_SIZE : page * PAGE_SIZE]
        entries = entries_by_node(snapshot.jobs.values(), set(names))
        return {
            "counts": {
                "all": len(snapshot.nodes),
                "selected": len(selected),
                "connected": sum(bool(one.connected) for _, one in selected),
                "disconnected": sum(one.connected is False for _, one in selected),
                "ready": sum(one.ready for _, one in selected),
            },
            "versions": _versions(selected),
            "list": {"names": names, "page": page, "pages": pages, "problem": problem},
            **{f"node:{name}": summary(snapshot.nodes[name], entries) for name in names},
        }

    def _selected(self, parameters: Mapping[str, str]) -> list[tuple[Node, NodeSummary]]:
        """Return the Nodes that have the labels and contain the search text. Raise ValueError for a bad selector."""
        found = list(self._summaries.values())
        if labels := parameters.get("labels", "").strip():
            selector = msgspec.convert(build.selector(labels), LabelSelector)
            found = [(node, one) for node, one in found if matches(selector, node.metadata.labels or {})]
        if text := parameters.get("q", "").strip().lower():
            found = [(node, one) for node, one in found if text in " ".join((one.name, *one.targets.values())).lower()]
        return found


def _versions(selected: list[tuple[Node, NodeSummary]]) -> list[dict[str, object]]:
    """Count the nodes by target and version, newest first. Rare versions are combined."""
    counts: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for node, one in selected:
        for target, version in one.targets.items() or ((_NO_INVENTORY, version_of(node)),):
            counts[target][version or "unknown"] += 1
    result: list[dict[str, object]] = []
    for target, counter in sorted(counts.items(), key=lambda item: (-item[1].total(), item[0]))[: 2 * _MAX_VERSIONS]:
        common = sorted(
            counter.most_common(_MAX_VERSIONS), key=lambda one: (numbers(one[0]) or (), one[0]), reverse=True
        )
        rest = counter.total() - sum(count for _, count in common)
        result.append({"target": target, "versions": [*common, *([("others", rest)] if rest else [])]})
    return result
