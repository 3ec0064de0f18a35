"""Decide which rollout has each node. If several select a node for the same target, the oldest has it."""

from collections.abc import Collection, Iterable, Mapping

from beehive.api.inventory import target_of
from beehive.api.node import Node
from beehive.api.noderollout import NodeRollout
from beehive.api.selection import selected
from beehive.api.warnings import listed
from modules.rollout.plan.model import Claim


def claims(rollouts: Iterable[NodeRollout], nodes: Mapping[str, Node]) -> dict[str, Claim]:
    """Return each rollout's claim by UID. A rollout keeps its nodes while it is suspended, failed or invalid."""
    return Claims().update(rollouts, nodes, ())


class Claims:
    """The claims of all rollouts, kept up to date between passes."""

    def __init__(self) -> None:
        self._selections: list[tuple[object, ...]] = []
        self._by_uid: dict[str, Claim] = {}

    def update(
        self, rollouts: Iterable[NodeRollout], nodes: Mapping[str, Node], changed: Collection[str]
    ) -> dict[str, Claim]:
        """Update the claims in place for the changed nodes. If what any rollout selects has changed, build new ones."""
        ordered = sorted(rollouts, key=age)
        selections = list(map(_selection, ordered))
        if selections != self._selections:
            self._selections, changed = selections, nodes
            self._by_uid = {one.metadata.uid: Claim({}, {}) for one in ordered}
        existing = {name: nodes[name] for name in changed if name in nodes}
        holders: dict[tuple[str, str], str] = {}
        for rollout in ordered:
            claim, own = self._by_uid[rollout.metadata.uid], rollout.metadata.name
            for name in changed:
                claim.nodes.pop(name, None)
                claim.lost.pop(name, None)
            for name in filter(existing.__contains__, selected(rollout.spec.job_spec(), existing)):
                holder = holders.setdefault((name, _target(rollout, nodes[name])), own) if len(ordered) > 1 else own
                if holder == own:
                    claim.nodes[name] = nodes[name]
                else:
                    claim.lost[name] = holder
        return self._by_uid


def _selection(rollout: NodeRollout) -> tuple[object, ...]:
    template = rollout.spec.template
    return rollout.metadata.uid, rollout.spec.selector, template.target, template.node_names


def explain_conflict(claim: Claim) -> str:
    """Say which nodes older rollouts have, and how to take them over."""
    holders = sorted(set(claim.lost.values()))
    return (
        f"left to the older rollout {listed(holders)}, which has the same target: {listed(sorted(claim.lost))}; "
        f"to take them over, narrow its selector or run: beehive rollout delete {holders[0]}; "
        f"to upgrade them with it instead, run: beehive rollout set {holders[0]} --version VERSION"
    )


def age(rollout: NodeRollout) -> tuple[str, str]:
    """Return the sort key that puts older rollouts first: creationTimestamp, then the name."""
    return rollout.metadata.creation_timestamp or "", rollout.metadata.name


def _target(rollout: NodeRollout, node: Node) -> str:
    """Return the name of the target, so that a rollout without one conflicts with one that names the host's default."""
    if rollout.spec.template.target:
        return rollout.spec.template.target
    default = target_of(node, None)
    return default.name if default else ""
