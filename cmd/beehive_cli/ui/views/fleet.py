"""The fleet view: what needs attention, versions by target, and one page of the nodes that match a search."""

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from beehive.api.inventory import DEGRADED, DOWN, UNHEALTHY
from beehive.api.node import Node, version_of
from beehive.api.nodeupgradejob import LabelSelector
from beehive.api.selection import matches
from beehive.api.version import all_numbers
from beehive.environment import rfc3339
from beehive_cli.console.job import build
from beehive_cli.console.node.summary import NodeSummary, entries_by_node, summary
from beehive_cli.ui.cluster import Snapshot
from beehive_cli.ui.views import Parts
from beehive_cli.ui.views.attention import Failures, etcd_nodes_without_a_vote, waiting_objects

PAGE_SIZE = 50
_MAX_VERSIONS = 8
_EXPIRY_WARNING_SECONDS = 30 * 86400
_UNHEALTHY = (DEGRADED, UNHEALTHY, DOWN)
_NO_INVENTORY = "Nodes without an inventory"


class Fleet:
    """The view. It remembers each Node's summary, so that a change costs little more than the Nodes that changed."""

    def __init__(self) -> None:
        self._summaries: dict[str, tuple[Node, NodeSummary]] = {}
        self._failures = Failures()

    def __call__(self, snapshot: Snapshot, parameters: Mapping[str, str], now: float) -> Parts:
        former = self._summaries
        self._summaries = {
            name: known if (known := former.get(name)) and known[0] is node else (node, summary(node, {}))
            for name, node in snapshot.nodes.items()
        }
        try:
            selected = self._selected(parameters)
            problem = ""
        except ValueError as error:
            selected = []
            problem = f"Labels: {error}."
        failures = self._failures(snapshot)
        states = _states([node_summary for _, node_summary in selected], failures, now)
        counts = {
            "all": len(snapshot.nodes),
            "selected": len(selected),
            **{key: len(in_state) for key, in_state in states.items()},
        }
        if (wanted := states.get(parameters.get("state", ""))) is not None:
            selected = [pair for pair in selected if pair[1].name in wanted]
        pages = max(1, -(-len(selected) // PAGE_SIZE))
        page = min(pages, max(1, int(text))) if (text := parameters.get("page", "")[:9]).isdecimal() else 1
        names = _sorted(selected, parameters.get("sort", ""), snapshot)[(page - 1) * PAGE_SIZE : page * PAGE_SIZE]
        entries = entries_by_node(snapshot.all_jobs().values(), set(names))
        return {
            "attention": [*waiting_objects(snapshot, failures, now), *etcd_nodes_without_a_vote(snapshot, now)],
            "counts": counts,
            "versions": _versions(selected),
            "list": {"names": names, "page": page, "pages": pages, "problem": problem},
            **{f"node:{name}": summary(snapshot.nodes[name], entries) for name in names},
        }

    def _selected(self, parameters: Mapping[str, str]) -> list[tuple[Node, NodeSummary]]:
        """Return the Nodes that have the labels and contain the search text. Raise ValueError for a bad selector."""
        selected = list(self._summaries.values())
        if labels := parameters.get("labels", "").strip():
            selector = msgspec.convert(build.selector(labels), LabelSelector)
            selected = [(node, facts) for node, facts in selected if matches(selector, node.metadata.labels or {})]
        if text := parameters.get("q", "").strip().lower():
            selected = [
                (node, facts)
                for node, facts in selected
                if text in " ".join((facts.name, *facts.targets.values())).lower()
            ]
        return selected


def _states(nodes: list[NodeSummary], failures: Mapping[str, str], now: float) -> dict[str, set[str]]:
    """Return the nodes in each state that the view counts and can be filtered by."""
    soon = rfc3339(now + _EXPIRY_WARNING_SECONDS)
    return {
        "failed": {node.name for node in nodes if node.name in failures},
        "offline": {node.name for node in nodes if node.connected is False},
        "notReady": {node.name for node in nodes if not node.ready},
        "unhealthy": {
            node.name for node in nodes if any(health.state in _UNHEALTHY for health in node.health.values())
        },
        "expiring": {node.name for node in nodes if node.certificate_ends and node.certificate_ends < soon},
        "held": {node.name for node in nodes if node.hold is not None},
    }


_SORT_KEYS: Mapping[str, Callable[[NodeSummary], Any]] = {
    "Agent": lambda node: (node.connected is not False, node.connected is not None, node.connected_changed or ""),
    "Node status": lambda node: (node.ready, not node.cordoned),
    "Targets": lambda node: (
        all_numbers(node.targets.get(node.default_target) or min(node.targets.values(), default="")) or ()
    ),
    "Current job": lambda node: (node.current_job is None, node.current_job.phase if node.current_job else ""),
    "Last result": lambda node: (node.last_result is None, node.last_result.phase if node.last_result else ""),
}


def _sorted(selected: list[tuple[Node, NodeSummary]], sort: str, snapshot: Snapshot) -> list[str]:
    """Return the names, sorted by the column that `sort` names, or by name. A leading `-` reverses the order."""
    column = sort.removeprefix("-")
    nodes = [node_summary for _, node_summary in selected]
    if column in ("Current job", "Last result"):
        entries = entries_by_node(snapshot.all_jobs().values())
        nodes = [summary(node, entries) for node, _ in selected]
    nodes.sort(key=lambda node: node.name)
    if key := _SORT_KEYS.get(column):
        nodes.sort(key=key)
    if sort.startswith("-"):
        nodes.reverse()
    return [node.name for node in nodes]


def _versions(selected: list[tuple[Node, NodeSummary]]) -> list[dict[str, object]]:
    """Count the nodes by target and version, newest first. Rare versions are combined."""
    counts: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for node, node_summary in selected:
        for target, version in node_summary.targets.items() or ((_NO_INVENTORY, version_of(node)),):
            counts[target][version or "unknown"] += 1
    result: list[dict[str, object]] = []
    for target, counter in sorted(counts.items(), key=lambda item: (-item[1].total(), item[0]))[: 2 * _MAX_VERSIONS]:
        common = sorted(
            counter.most_common(_MAX_VERSIONS),
            key=lambda counted: (all_numbers(counted[0]) or (), counted[0]),
            reverse=True,
        )
        rest = counter.total() - sum(count for _, count in common)
        result.append({"target": target, "versions": [*common, *([("others", rest)] if rest else [])]})
    return result
