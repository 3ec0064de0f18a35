"""The gate for a target that runs `kubeadm upgrade`.

Control-plane nodes go one at a time, and nothing else of the job is decided meanwhile, because the API server may be
away and the other Nodes may look offline. The host that finds the cluster's configuration at the old version runs
`kubeadm upgrade apply`, and reports that as unfinished until it has succeeded. No other node starts before that, so
exactly one host runs it, whichever leader or job asks. A control-plane node that fails halts its job.
"""

from collections.abc import Sequence
from typing import NamedTuple

from beehive.api.nodes.inventory import target_of
from beehive.api.nodes.node import version_of
from beehive.api.objects.nodeupgradejob import FAILURE, SKIPPED, UNKNOWN, NodeEntry, NodeUpgradeJob
from beehive.api.objects.waits import WaitCode
from beehive.api.values.version import is_newer, numbers
from beehive.text import some
from modules.rules.kubeadm import NO_WAY_BACK, changes_minor, runs_kubeadm, upgrades_control_plane
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, End, PlanContext, Wait

_MAX_KUBELET_LAG = 3
"""The number of minor versions by which a kubelet may be older than the API server."""


class _ControlPlane(NamedTuple):
    """The state of the control-plane nodes, as one job sees it."""

    names: Sequence[str]
    unfinished: dict[str, str]
    """By node, the version of the upgrade that it has begun and not completed."""
    failed: Sequence[str]
    """Those that have failed in this job."""


def control_plane_in_order(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Let a node start only while the control plane is whole and idle, or if it is the node that must complete it."""
    name = entry.node_name
    node = context.nodes[entry.node_name]
    if not runs_kubeadm(job.spec, node):
        return ALLOW
    is_server = upgrades_control_plane(job.spec, node)

    # A control plane cannot go back to an earlier version. A worker can, and need not wait for anything.
    if job.spec.is_rollback or is_newer(version_of(node), job.spec.version):
        return End(SKIPPED, codes.CONTROL_PLANE_KEPT, NO_WAY_BACK) if is_server else ALLOW
    state = context.once((_ControlPlane, job.metadata.uid), lambda: _observe(job, context))
    if state.failed:
        return End(SKIPPED, codes.BUDGET_EXCEEDED, f"not started, because control-plane node {state.failed[0]} failed")
    if busy := [server for server in state.names if server in context.taken and context.taken[server].disrupts]:
        return Wait(WaitCode.CONTROL_PLANE, f"control-plane node {busy[0]} is in progress")
    if state.unfinished and name not in state.unfinished:
        unfinished_node, version = next(iter(state.unfinished.items()))
        return _after_unfinished(job, unfinished_node, version, context)

    # A new minor version of the API server must not leave any kubelet of the cluster too far behind.
    if not (is_server and changes_minor(job.spec, node)) or job.spec.allow_version_skew:
        return ALLOW
    lagging_nodes = context.once((_too_old, job.spec.version), lambda: _too_old(job.spec.version, context))
    reason = f"these kubelets would be more than {_MAX_KUBELET_LAG} minor versions behind: {some(lagging_nodes)}"
    return End(SKIPPED, codes.VERSION_SKEW, codes.one_line(reason)) if lagging_nodes else ALLOW


def _observe(job: NodeUpgradeJob, context: PlanContext) -> _ControlPlane:
    servers = {
        name: node for name, node in sorted(context.index.servers.items()) if upgrades_control_plane(job.spec, node)
    }
    targets = {name: target_of(node, job.spec.target) for name, node in servers.items()}
    entries = context.merged.get(job.metadata.uid, ())
    return _ControlPlane(
        list(servers),
        {name: target.unfinished for name, target in targets.items() if target and target.unfinished},
        [entry.node_name for entry in entries if entry.node_name in servers and _has_failed(entry, job)],
    )


def _has_failed(entry: NodeEntry, job: NodeUpgradeJob) -> bool:
    """Return whether the entry has failed, and is not about to be retried."""
    return entry.phase in (FAILURE, UNKNOWN) and job.spec.retry <= job.status.observed_retry


def _after_unfinished(job: NodeUpgradeJob, unfinished_node: str, version: str, context: PlanContext) -> Wait | End:
    """Decide about a node while another control-plane node has not finished its upgrade.

    The node waits if this job has an entry for the other one that is not Skipped. Otherwise it is skipped.
    """
    reason = f"control-plane node {unfinished_node} has not finished its upgrade to {codes.clean_version(version)}"
    entry = next(
        (entry for entry in context.merged.get(job.metadata.uid, ()) if entry.node_name == unfinished_node), None
    )
    if entry is not None and entry.phase != SKIPPED:
        return Wait(WaitCode.CONTROL_PLANE, reason)
    return End(SKIPPED, codes.VERSION_SKEW, f"{reason}; repeat that first")


def _too_old(version: str, context: PlanContext) -> list[str]:
    """Return the Nodes whose kubelet is too old for an API server of this version.

    This includes EdgeCore's nodes, whose `kubeletVersion` begins with the version of the embedded kubelet.
    """
    wanted_minor = _minor_number(version) or 0
    minors = {name: _minor_number(node.status.node_info.kubelet_version) for name, node in context.nodes.items()}
    return [name for name, minor in minors.items() if minor is not None and wanted_minor - minor > _MAX_KUBELET_LAG]


def _minor_number(version: str) -> int | None:
    """Return the 30 of v1.30.7, or None if the text is not a version."""
    parts = numbers(version)
    return parts[1] if parts else None
