"""Apply Kubernetes' version skew policy to the targets that carry a Kubernetes version.

The control-plane nodes of a job go first, or last when it goes down by a minor version. No node skips a minor version
or gets ahead of the oldest API server. `spec.allowVersionSkew` turns all of this off.

Kubernetes does not list its API servers' versions. A K3s or RKE2 server contains its API server, so its Node shows that
version. Elsewhere the API server that responds is asked, and the control-plane kubelets, which may not be newer than
their API servers, stand for the others.
"""

from collections.abc import Mapping

from msgspec import Struct

from beehive.api.nodes.inventory import target_of
from beehive.api.nodes.node import Node, is_ready, version_of
from beehive.api.objects.nodeupgradejob import SKIPPED, NodeEntry, NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.api.objects.waits import WaitCode
from beehive.api.values.version import is_distribution
from beehive.text import some
from modules.rules.kubeadm import runs_kubeadm
from modules.rules.skew import (
    Minor,
    MinorStep,
    describe_servers,
    explain_gap,
    explain_lead,
    is_control_plane,
    minor_of,
    running_minor,
    server_versions,
    step_of,
)
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.entries import OPEN
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, End, PlanContext, Wait
from modules.taskmanager.cloud.rules.result import OK, Failed, Ok, Pending, Result


class SkewFacts(Struct, frozen=True):
    """The API server's version, or None if it has not been read recently."""

    api_server_version: str | None = None


def check_skew(
    spec: NodeUpgradeJobSpec, node: Node, servers: Mapping[str, str], api_server: str | None
) -> Result[None]:
    """Check that the upgrade keeps the skew policy.

    `servers` are the `server_versions`, and `api_server` is the version of the API server that responds. The result is
    pending if that is needed but not known. A rollback returns a node to where it was, and is always allowed.
    """
    step = step_of(spec, node)
    if step is None or step.old == step.new or spec.is_rollback:
        return OK
    if gap := explain_gap(step):
        return Failed(gap)
    leads = is_control_plane(node) and (is_distribution(version_of(node)) or runs_kubeadm(spec, node))
    return _check_against_servers(step.new, node, leads, servers, api_server) if step.new > step.old else OK


def _check_against_servers(
    new: Minor, node: Node, leads: bool, servers: Mapping[str, str], api_server: str | None
) -> Result[None]:
    """Fail if the new version is ahead of the oldest API server.

    With `leads`, the node upgrades its own API server, and may be one minor version ahead.

    Otherwise the version of the API server that responds is needed too, unless the servers run K3s or RKE2, whose Nodes
    show it. The result is pending while that version is unknown.
    """
    versions = describe_servers(servers)
    # This kubelet is compared only with the API server, or else no control-plane kubelet could go first.
    if is_control_plane(node) and not leads:
        versions = {}
    if not leads and not any(map(is_distribution, versions.values())):
        if api_server is None or not minor_of(api_server):
            return Pending()
        versions["the API server"] = api_server
    lead = explain_lead(new, versions, may_lead=leads)
    return Failed(lead) if lead else OK


def keeps_version_skew(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Wait for the nodes that must go first, and then skip a node whose upgrade would break the skew policy."""
    node = context.nodes[entry.node_name]
    step = step_of(job.spec, node)
    if step is None:
        return _wait_for_known_version(job.spec, node)
    goes_down = step.new < step.old
    # In an upgrade the workers wait for the control plane, and in a downgrade the control plane waits for them.
    if is_control_plane(node) == goes_down:
        first = context.once((MinorStep, job.metadata.uid, goes_down), lambda: _going_first(job, goes_down, context))
        if first:
            return Wait(
                WaitCode.CONTROL_PLANE,
                f"{'the other' if goes_down else 'the control-plane'} nodes go first: {some(first)}",
            )
    if step.new == step.old:
        return ALLOW
    servers = context.once(server_versions, lambda: server_versions(context.index.servers))
    # A trial without the API server's version shows whether the result depends on it, so that it must be polled.
    if isinstance(check_skew(job.spec, node, servers, None), Pending):
        context.needs_api_server_version = True
    result = check_skew(job.spec, node, servers, context.facts(SkewFacts).api_server_version)
    if isinstance(result, Pending):
        return Wait(WaitCode.NOT_KNOWN_YET, "the API server's version is not known yet")
    if isinstance(result, Ok):
        return ALLOW

    # The upgrade would break the policy now. A worker waits instead of being skipped if another job is about to change
    # a server, which may remove the cause.
    others = (name for name in servers if context.taken_by_other(name, job) or context.wanted_by_older(name, job))
    if not is_control_plane(node) and (busy := sorted(others)):
        return Wait(WaitCode.CONTROL_PLANE, f"another job is upgrading the control plane: {some(busy)}")
    return End(SKIPPED, codes.VERSION_SKEW, codes.one_line(result.reason))


def _wait_for_known_version(spec: NodeUpgradeJobSpec, node: Node) -> Decision:
    """Make a node wait if the skew policy applies to it, but its running version is unknown.

    A Node that is not Ready may start, because the upgrade may repair it.
    """
    target = target_of(node, spec.target)
    applies = target is not None and target.kubernetes and not spec.allow_version_skew and not spec.is_rollback
    is_unknown = applies and is_ready(node) and not running_minor(spec, node)
    return (
        Wait(WaitCode.NOT_KNOWN_YET, "neither its Node nor its agent shows its Kubernetes version")
        if is_unknown
        else ALLOW
    )


def _going_first(job: NodeUpgradeJob, goes_down: bool, context: PlanContext) -> list[str]:
    """Return the job's unfinished nodes that must change before the others.

    In an upgrade these are the control-plane nodes, and in a downgrade the workers.
    """
    entries = context.merged[job.metadata.uid]
    nodes = [
        context.nodes[entry.node_name] for entry in entries if entry.phase in OPEN and entry.node_name in context.nodes
    ]
    servers_go_first = not goes_down
    steps = ((node, step_of(job.spec, node)) for node in nodes if is_control_plane(node) == servers_go_first)
    # Only the nodes that move in the same direction count.
    return [node.metadata.name for node, step in steps if step and (step.new < step.old) == goes_down]
