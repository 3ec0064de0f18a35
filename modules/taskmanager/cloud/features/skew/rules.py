"""Apply Kubernetes' version skew policy to the targets that carry a Kubernetes version.

The control-plane nodes of a job go first, or last when it goes down by a minor version. No node skips a minor version
or gets ahead of the oldest API server. `spec.allowVersionSkew` turns all of this off.

Kubernetes does not list its API servers' versions. A K3s or RKE2 server contains its API server, so its Node shows that
version. Elsewhere the API server that responds is asked, and the control-plane kubelets, which may not be newer than
their API servers, stand for the others.
"""

from collections.abc import Mapping
from typing import NamedTuple

from msgspec import Struct

from beehive.api.inventory import TargetInfo, target_of
from beehive.api.kubeadm import runs_kubeadm
from beehive.api.node import ETCD_LABEL, Node, is_ready, version_of
from beehive.api.nodeupgradejob import SKIPPED, NodeEntry, NodeUpgradeJob, NodeUpgradeJobSpec
from beehive.api.version import is_distribution, numbers
from beehive.text import some
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.entries import OPEN
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, End, PlanContext, Wait
from modules.taskmanager.cloud.rules.node_index import API_SERVER_LABELS
from modules.taskmanager.cloud.rules.result import OK, Failed, Ok, Pending, Result

_CONTROL_PLANE_LABELS = (*API_SERVER_LABELS, ETCD_LABEL)
Minor = tuple[int, int]


class SkewFacts(Struct, frozen=True):
    """The API server's version, or None if it has not been read recently."""

    api_server_version: str | None = None


class Step(NamedTuple):
    """The Kubernetes minor version that a node runs, and the one that a job takes it to."""

    old: Minor
    new: Minor


def is_control_plane(node: Node) -> bool:
    return any(label in (node.metadata.labels or {}) for label in _CONTROL_PLANE_LABELS)


def server_versions(nodes: Mapping[str, Node]) -> dict[str, str]:
    """Return the version of each Node that runs an API server."""
    servers = (
        node for node in nodes.values() if any(label in (node.metadata.labels or {}) for label in API_SERVER_LABELS)
    )
    return {node.metadata.name: version_of(node) for node in servers if _minor(version_of(node))}


def step_of(spec: NodeUpgradeJobSpec, node: Node) -> Step | None:
    """Return the node's change of minor version, or None if the skew policy does not apply to it in this job."""
    wanted, target = spec.version_for(node.metadata.name), target_of(node, spec.target)
    if spec.allow_version_skew or not (target.kubernetes if target else is_distribution(wanted)):
        return None
    old, new = _running_minor(node, target), _minor(wanted)
    return Step(old, new) if old and new else None


def check_skew(
    spec: NodeUpgradeJobSpec, node: Node, servers: Mapping[str, str], api_server: str | None
) -> Result[None]:
    """Check that the upgrade keeps the skew policy.

    `servers` are the `server_versions`, and `api_server` is the version of the API server that responds. The result is
    pending if that is needed but not known. A rollback returns a node to where it was, and is always allowed.
    """
    step = step_of(spec, node)
    if step is None or step.old == step.new or spec.rollback is not None:
        return OK
    if step.new[0] != step.old[0] or abs(step.new[1] - step.old[1]) > 1:
        between = (step.old[0], step.old[1] + (1 if step.new > step.old else -1))
        return Failed(f"it runs {_text(step.old)}, and a minor version cannot be skipped; go to {_text(between)} first")
    leads = is_control_plane(node) and (is_distribution(version_of(node)) or runs_kubeadm(spec, node))
    return _beyond_servers(step.new, node, leads, servers, api_server) if step.new > step.old else OK


def _beyond_servers(
    new: Minor, node: Node, leads: bool, servers: Mapping[str, str], api_server: str | None
) -> Result[None]:
    """Compare the new version with the oldest API server. A node that upgrades its own `leads` by a minor version."""
    versions = {f"control-plane node {name}": version for name, version in servers.items()}
    if is_control_plane(node) and not leads:
        versions = {}
    if not leads and not any(map(is_distribution, versions.values())):
        if api_server is None or not _minor(api_server):
            return Pending()
        versions["the API server"] = api_server
    oldest, name = min(((_minor(version) or new, name) for name, version in versions.items()), default=(new, ""))
    if new <= (oldest[0], oldest[1] + leads):
        return OK
    return Failed(f"{_text(new)} is ahead of {name}, which runs {_text(oldest)}; upgrade the control plane first")


def keeps_version_skew(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Wait for the nodes that must go first, and then skip a node whose upgrade would break the skew policy."""
    node = context.nodes[entry.node_name]
    step = step_of(job.spec, node)
    if step is None:
        return _without_step(job.spec, node)
    goes_down = step.new < step.old
    if is_control_plane(node) == goes_down:
        first = context.once((Step, job.metadata.uid, goes_down), lambda: _going_first(job, goes_down, context))
        if first:
            return Wait(f"{'the other' if goes_down else 'the control-plane'} nodes go first: {some(first)}")
    if step.new == step.old:
        return ALLOW
    servers = context.once(server_versions, lambda: server_versions(context.index.servers))
    if isinstance(check_skew(job.spec, node, servers, None), Pending):
        context.needs_api_server_version = True
    result = check_skew(job.spec, node, servers, context.facts(SkewFacts).api_server_version)
    if isinstance(result, Pending):
        return Wait("the API server's version is not known yet")
    if isinstance(result, Ok):
        return ALLOW
    others = (name for name in servers if context.taken_by_other(name, job) or context.wanted_by_older(name, job))
    if not is_control_plane(node) and (busy := sorted(others)):
        return Wait(f"another job is upgrading the control plane: {some(busy)}")
    return End(SKIPPED, codes.VERSION_SKEW, codes.one_line(result.reason))


def _without_step(spec: NodeUpgradeJobSpec, node: Node) -> Decision:
    """Wait if the policy applies, but the running version is unknown. A Node that is not Ready may be repaired."""
    target = target_of(node, spec.target)
    applies = target is not None and target.kubernetes and not spec.allow_version_skew and spec.rollback is None
    is_unknown = applies and is_ready(node) and not _running_minor(node, target)
    return Wait("neither its Node nor its agent shows its Kubernetes version") if is_unknown else ALLOW


def _going_first(job: NodeUpgradeJob, goes_down: bool, context: PlanContext) -> list[str]:
    """Return the job's unfinished nodes that lead in this direction: the control plane up, and the others down."""
    entries = context.merged[job.metadata.uid]
    nodes = [
        context.nodes[entry.node_name] for entry in entries if entry.phase in OPEN and entry.node_name in context.nodes
    ]
    steps = ((node, step_of(job.spec, node)) for node in nodes if is_control_plane(node) != goes_down)
    return [node.metadata.name for node, step in steps if step and (step.new < step.old) == goes_down]


def _running_minor(node: Node, target: TargetInfo | None) -> Minor | None:
    """Return the Node's minor version or, if it shows none, the one that its agent reports."""
    return _minor(version_of(node)) or (_minor(target.version) if target else None)


def _minor(version: str) -> Minor | None:
    found = numbers(version)
    return (found[0], found[1]) if found else None


def _text(minor: Minor) -> str:
    return f"v{minor[0]}.{minor[1]}"
