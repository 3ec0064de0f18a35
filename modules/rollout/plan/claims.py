"""Decide which rollout has each node. If several select a node for the same target, the oldest has it."""

from collections.abc import Iterable, Mapping
from typing import Any

from beehive.api.inventory import target_of
from beehive.api.node import Node
from beehive.api.noderollout import NodeRollout
from beehive.api.selection import selected
from beehive.api.warnings import listed
from modules.rollout.plan.changes import Version
from modules.rollout.plan.model import Claim


def claims(
    rollouts: Iterable[NodeRollout], nodes: Mapping[str, Node], caches: Mapping[str, dict[str, Any]] | None = None
) -> dict[str, Claim]:
    """Return each rollout's claim by UID. A rollout keeps its nodes while it is suspended, failed or invalid.

    `caches` has each rollout's `Observed.cache` by UID.
    """
    ordered, version = sorted(rollouts, key=age), Version(nodes)
    holders: dict[tuple[str, str], str] = {}
    result = {}
    for rollout in ordered:
        name, uid = rollout.metadata.name, rollout.metadata.uid
        wanted, lost = _select(rollout, nodes, version, (caches or {}).get(uid, {})), {}
        for node in wanted if len(ordered) > 1 else ():
            holder = holders.setdefault((node, _target(rollout, nodes[node])), name)
            if holder != name:
                lost[node] = holder
        result[uid] = Claim({node: wanted[node] for node in wanted if node not in lost} if lost else wanted, lost)
    return result


def _select(
    rollout: NodeRollout, nodes: Mapping[str, Node], version: Version, cache: dict[str, Any]
) -> dict[str, Node]:
    """Return the selected nodes. They are those of the last pass, unless a changed Node has joined or left them."""
    spec = rollout.spec.job_spec()
    former_spec, former_version, former = cache.get("selection", (None, None, {}))
    names = version.replaced_since(former_version) if spec == former_spec else None
    changed = {name: nodes[name] for name in names or ()}
    staying = changed.keys() & former.keys()
    if names is not None and staying == set(selected(spec, changed)):
        found: dict[str, Node] = former | {name: changed[name] for name in staying}
    else:
        found = {name: nodes[name] for name in selected(spec, nodes) if name in nodes}
    cache["selection"] = spec, version, found
    return found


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
