"""Decide which rollout has each node. If several select a node for the same target, the oldest has it."""

from collections.abc import Iterable, Mapping

from beehive.api.inventory import target_of
from beehive.api.node import Node
from beehive.api.noderollout import NodeRollout
from beehive.api.selection import selected
from beehive.api.warnings import listed
from modules.rollout.plan.model import Claim


def claims(rollouts: Iterable[NodeRollout], nodes: Mapping[str, Node]) -> dict[str, Claim]:
    """Return each rollout's claim by UID. A rollout keeps its nodes while it is suspended, failed or invalid."""
    ordered = sorted(rollouts, key=age)
    holders: dict[tuple[str, str], str] = {}
    result = {}
    for rollout in ordered:
        name, names = rollout.metadata.name, selected(rollout.spec.job_spec(), nodes)
        lost = {}
        for node in names if len(ordered) > 1 else ():
            holder = holders.setdefault((node, _target(rollout, nodes[node])), name)
            if holder != name:
                lost[node] = holder
        result[rollout.metadata.uid] = Claim({node: nodes[node] for node in names if node not in lost}, lost)
    return result


def explain_conflict(claim: Claim) -> str:
    """Say which nodes older rollouts have, and how to take them over."""
    holders = sorted(set(claim.lost.values()))
    return (
        f"left to the older rollout {listed(holders)}, which has the same target: {listed(list(claim.lost))}; to take "
        f"them over, narrow its selector or run: beehive rollout delete {holders[0]}; to upgrade them with it instead, "
        f"run: beehive rollout set {holders[0]} --version VERSION"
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
