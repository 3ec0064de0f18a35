"""Apply the verdict on etcd's quorum to the preview of `beehive job plan`. No I/O is performed."""

from collections import defaultdict
from collections.abc import Mapping

import msgspec

from beehive.api.nodes.node import Node
from beehive.api.objects.kinds import disrupts
from beehive.api.objects.nodeupgradejob import IN_PROGRESS, PENDING, NodeUpgradeJobSpec
from beehive.messages.etcd import QuorumEvaluated
from beehive_cli.etcd.status import describe_unobserved
from beehive_cli.job.plan.preview import Group, Preview
from modules.taskmanager.cloud.features.etcd.rules import is_server, objection, runs_etcd, wait_for_peers
from modules.taskmanager.cloud.features.etcd.version import version_objection, version_warning
from modules.taskmanager.cloud.rules.model import End

_IN_TURN = IN_PROGRESS, "control planes go one at a time"


def with_verdict(expected: Preview, nodes: Mapping[str, Node], verdict: QuorumEvaluated, now: float) -> Preview:
    """Return the preview, in which the etcd Nodes that the verdict holds back wait instead of being upgraded."""
    spec = expected.job.spec
    regrouped: dict[tuple[str, str], list[str]] = defaultdict(list)
    for group in expected.groups:
        for name in group.nodes:
            outcome = group.phase, group.why
            if group.phase == IN_PROGRESS:
                outcome = _outcome_for_etcd(spec, nodes[name], nodes, verdict, now) or outcome
            regrouped[outcome].append(name)
    groups = [Group(phase, why, tuple(names)) for (phase, why), names in regrouped.items()]
    groups.sort(key=lambda group: group.phase != IN_PROGRESS)
    remarks = expected.remarks
    unobserved = [name for name in nodes if is_server(name, nodes, verdict) and not runs_etcd(nodes[name], verdict)]
    if len(unobserved) > 1 and not verdict.nodes and _IN_TURN in regrouped:
        remarks += (f"{describe_unobserved(unobserved)}; set the chart value etcd.distribution",)
    starting = (nodes[name] for group in expected.groups if group.phase == IN_PROGRESS for name in group.nodes)
    warnings = {version_warning(spec, node, verdict) for node in starting if runs_etcd(node, verdict)}
    remarks += tuple(f"Warning: {warning}" for warning in warnings if warning)
    return msgspec.structs.replace(expected, groups=tuple(groups), remarks=remarks)


def _outcome_for_etcd(
    spec: NodeUpgradeJobSpec, node: Node, nodes: Mapping[str, Node], verdict: QuorumEvaluated, now: float
) -> tuple[str, str] | None:
    """Return the phase and its reason for a Node that would start, or None if the job does not affect etcd there."""
    name = node.metadata.name
    if not is_server(name, {name: node}, verdict) or not disrupts(spec, node):
        return None
    if not runs_etcd(node, verdict):
        wait = wait_for_peers(spec, name, nodes, verdict)
        return (PENDING, wait.reason) if wait else _IN_TURN
    held = version_objection(spec, node, verdict) or objection(name, spec, verdict, now)
    if isinstance(held, End):
        return held.phase, held.reason
    if held:
        return PENDING, held.reason
    condition = "even if etcd loses its quorum" if spec.allow_quorum_loss else "when etcd can spare it"
    return IN_PROGRESS, f"one at a time, {condition}"
