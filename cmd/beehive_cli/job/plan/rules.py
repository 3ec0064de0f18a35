"""Preview the rules that depend on the time or on the order of nodes: windows, disruption budgets and version skew.

A preview starts all nodes at once, so it runs the planner without these rules and applies them to the result.
"""

import math
from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.nodes.inventory import AGENT_TARGET, target_of
from beehive.api.nodes.node import Node
from beehive.api.objects.kind_specs import Reboot, work_of
from beehive.api.objects.nodeupgradejob import (
    IN_PROGRESS,
    PENDING,
    SKIPPED,
    JobStatus,
    NodeUpgradeJob,
    NodeUpgradeJobSpec,
)
from beehive.environment import rfc3339
from beehive.text import some
from modules.rules.kubeadm import NO_WAY_BACK, drain_of, drains_kubelets, upgrades_control_plane
from modules.rules.skew import is_control_plane, server_versions, step_of
from modules.taskmanager.cloud.features.skew.rules import check_skew
from modules.taskmanager.cloud.plan.disruption import within_disruption_budget
from modules.taskmanager.cloud.rules.entries import entries_of
from modules.taskmanager.cloud.rules.model import Fleet, PendingUpdates, PlanContext, Wait
from modules.taskmanager.cloud.rules.result import Failed
from modules.taskmanager.cloud.rules.windows import in_window, window_of


class WindowPreview(Struct, frozen=True):
    """The state of a job's windows for its nodes together, which may be in different time zones."""

    open: bool = True
    """Whether a window is open for any node."""
    next: str | None = None
    """When a window next opens for a node."""
    closes: str | None = None
    """When the last of the open windows closes."""


def without_rules(job: NodeUpgradeJob) -> NodeUpgradeJob:
    """Return the job without the rules that `with_rules` applies."""
    return replace(
        job,
        spec=replace(
            job.spec, windows=None, disruption_budget=None, wait_for=None, pause_seconds=None, allow_version_skew=True
        ),
    )


def with_rules(
    status: JobStatus, job: NodeUpgradeJob, nodes: Mapping[str, Node], now: float, api_server: str | None
) -> JobStatus:
    """Return the status in which the nodes that the rules hold back are Pending or Skipped, with the reason."""
    context = PlanContext(nodes, Fleet(), PendingUpdates(), now)
    servers = server_versions(nodes)
    started = {entry.node_name: entry for entry in entries_of(status) if entry.phase == IN_PROGRESS}
    # Control-plane nodes come first, as in a real upgrade, because their new version decides what the others may run.
    for name in sorted(started, key=lambda name: not is_control_plane(nodes[name])):
        entry = started[name]
        skew = check_skew(job.spec, nodes[name], servers, api_server)
        if isinstance(skew, Failed):
            started[name] = replace(entry, phase=SKIPPED, reason=skew.reason)
            continue
        # The nodes that follow are checked for version skew as if this server had been upgraded.
        if name in servers and step_of(job.spec, nodes[name]):
            servers[name] = job.spec.version_for(name)
            if upgrades_control_plane(job.spec, nodes[name]):
                api_server = servers[name]
        decisions = (gate(job, entry, context) for gate in (in_window, within_disruption_budget))
        if wait := next((decision for decision in decisions if isinstance(decision, Wait)), None):
            started[name] = replace(entry, phase=PENDING, reason=wait.reason)
    return replace(status, node_status=tuple(started.get(entry.node_name, entry) for entry in entries_of(status)))


def window_preview(job: NodeUpgradeJob, nodes: Sequence[Node | None], now: float) -> WindowPreview:
    """Return the state of the job's windows for these nodes.

    Nodes whose windows are in the same state are examined once. Without any node, the windows are taken in their
    default time zone.
    """
    states = {window_of(job, node, now): node for node in nodes or (None,)}
    closings = [state.changes_at for state in states if state.is_open]
    openings = []
    for state, node in states.items():
        if state.changes_at == math.inf:
            continue
        # An open window first closes. The change after that is the next opening.
        closed = window_of(job, node, state.changes_at) if state.is_open else state
        openings.append(closed.changes_at)
    return WindowPreview(
        open=bool(closings), next=_time(min(openings, default=math.inf)), closes=_time(max(closings, default=math.inf))
    )


def rule_remarks(job: NodeUpgradeJob, status: JobStatus, nodes: Mapping[str, Node], window: WindowPreview) -> list[str]:
    """Return a sentence for each rule that affects the order or the time at which the nodes start."""
    spec = job.spec
    result = []
    if window.closes:
        result.append(f"A maintenance window is open until {window.closes}.")
    if budget := spec.disruption_budget:
        group = f"per {' and '.join(budget.group_by)}" if budget.group_by else "in the cluster"
        result.append(f"At most {budget.max_unavailable:,} {group} may be unavailable, counting NotReady Nodes.")
    if spec.pause_seconds:
        result.append(f"After each node, the job pauses for {spec.pause_seconds:,} s.")
    if isinstance(work := work_of(spec), Reboot) and work.if_required:
        result.append("Each host decides at its turn, and is skipped if no reboot is pending then.")
    started = [nodes[entry.node_name] for entry in entries_of(status) if entry.phase in (IN_PROGRESS, PENDING)]
    targets = [] if work_of(spec) else [target_of(node, spec.target) for node in started]
    if count := sum(1 for target in targets if target and target.reboots):
        result.append(f"{count:,} of the hosts may reboot.")
    return [*result, *drain_remarks(spec, started, nodes), *_control_plane_order(job, started)]


def drain_remarks(spec: NodeUpgradeJobSpec, started: Sequence[Node], nodes: Mapping[str, Node]) -> list[str]:
    """Say which of the `started` nodes are drained."""
    if spec.drain:
        return [] if spec.target == AGENT_TARGET else ["Each node is drained first."]
    with_kubelets = drains_kubelets(spec, nodes)
    drained = [node.metadata.name for node in started if drain_of(spec, node, with_kubelets=with_kubelets)]
    return [f"These are drained first, because their minor version changes: {some(drained)}."] if drained else []


def _control_plane_order(job: NodeUpgradeJob, started: list[Node]) -> list[str]:
    """Say when the control-plane nodes have their turn, if the job has such nodes and the order matters."""
    if servers := [node.metadata.name for node in started if upgrades_control_plane(job.spec, node)]:
        return [*kubeadm_order(servers)]
    server_step = None
    has_worker = False
    for node in started:
        step = step_of(job.spec, node)
        if step and is_control_plane(node):
            server_step = step
        elif step:
            has_worker = True
    if server_step is None or not has_worker:  # The order matters only with both.
        return []
    is_downgrade = server_step.new < server_step.old
    return [f"The control-plane nodes go {'last' if is_downgrade else 'first'}."]


def kubeadm_order(servers: Sequence[str]) -> list[str]:
    """Say in which order the nodes of a kubeadm cluster go, and what cannot be undone."""
    others = f" Then {', '.join(servers[1:])}, one at a time." if servers[1:] else ""
    return [
        f"Order: control-plane node {servers[0]} goes first, and runs `kubeadm upgrade apply` unless another has."
        f"{others} Any workers follow.",
        f"The step on {some(servers)} cannot be undone: {NO_WAY_BACK}. A rollback returns only the workers.",
    ]


def _time(at: float) -> str | None:
    return rfc3339(at) if at < math.inf else None
