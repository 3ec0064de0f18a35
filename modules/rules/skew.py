"""Kubernetes' version skew policy, as far as it follows from the Nodes. Jobs and rollouts both apply it."""

from collections.abc import Mapping
from enum import IntEnum
from typing import NamedTuple

from beehive.api.nodes.inventory import target_of
from beehive.api.nodes.node import CONTROL_PLANE_LABEL, ETCD_LABEL, Node, version_of
from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.values.version import is_distribution, numbers

API_SERVER_LABELS = (CONTROL_PLANE_LABEL, "node-role.kubernetes.io/master")
_CONTROL_PLANE_LABELS = (*API_SERVER_LABELS, ETCD_LABEL)
Minor = tuple[int, int]


class MinorStep(NamedTuple):
    """The Kubernetes minor version that a node runs, and the one that a job takes it to."""

    old: Minor
    new: Minor


class Turn(IntEnum):
    """How early a node must get a version of Kubernetes."""

    UNFINISHED = 0
    """It has begun `kubeadm upgrade apply`, and no other node can start before that is done."""
    EARLY = 1
    LATER = 2


def turn_of(spec: NodeUpgradeJobSpec, node: Node) -> Turn:
    """Return the node's place in the order that one job keeps, so that the stages of a rollout can keep it too."""
    target = target_of(node, spec.target)
    if target and target.unfinished:
        return Turn.UNFINISHED
    if not changes_kubernetes(spec, node):
        return Turn.LATER
    step = step_of(spec, node)
    goes_down = step is not None and step.new < step.old
    is_server = is_control_plane(node) or (target is not None and target.control_plane)
    return Turn.LATER if is_server == goes_down else Turn.EARLY


def is_control_plane(node: Node) -> bool:
    return not (node.metadata.labels or {}).keys().isdisjoint(_CONTROL_PLANE_LABELS)


def server_versions(nodes: Mapping[str, Node]) -> dict[str, str]:
    """Return the version of each Node that runs an API server."""
    servers = (node for node in nodes.values() if not (node.metadata.labels or {}).keys().isdisjoint(API_SERVER_LABELS))
    return {node.metadata.name: version_of(node) for node in servers if minor_of(version_of(node))}


def changes_kubernetes(spec: NodeUpgradeJobSpec, node: Node) -> bool:
    """Return whether the job's target carries the node's Kubernetes version.

    The Node's inventory says so. If it lacks the target, the job's version decides, because only K3s and RKE2 have a
    suffix such as `+k3s1`.
    """
    target = target_of(node, spec.target)
    return target.kubernetes if target else is_distribution(spec.version_for(node.metadata.name))


def step_of(spec: NodeUpgradeJobSpec, node: Node) -> MinorStep | None:
    """Return the node's change of minor version, or None if the skew policy does not apply to it in this job."""
    if spec.allow_version_skew or not changes_kubernetes(spec, node):
        return None
    old = running_minor(spec, node)
    new = minor_of(spec.version_for(node.metadata.name))
    return MinorStep(old, new) if old and new else None


def explain_gap(step: MinorStep) -> str | None:
    """Say which minor version the step would skip, or return None if it skips none."""
    old_major, old_minor = step.old
    new_major, new_minor = step.new
    if new_major == old_major and abs(new_minor - old_minor) <= 1:
        return None
    direction = 1 if step.new > step.old else -1
    between = (old_major, old_minor + direction)
    return f"it runs {_text(step.old)}, and a minor version cannot be skipped; go to {_text(between)} first"


def explain_lead(new: Minor, versions: Mapping[str, str], *, may_lead: bool = False) -> str | None:
    """Return an error message if the new minor version is ahead of the oldest API server's, and otherwise None.

    `versions` maps each API server's description to its version. `may_lead` allows a lead of one minor version, which
    a node needs if it upgrades its own API server.
    """
    # A server whose version cannot be parsed is treated as if it ran the new one.
    servers = [(minor_of(version) or new, name) for name, version in versions.items()]
    if not servers:
        return None
    oldest, name = min(servers)
    major, minor = oldest
    highest_allowed = (major, minor + 1) if may_lead else oldest
    if new <= highest_allowed:
        return None
    return f"{_text(new)} is ahead of {name}, which runs {_text(oldest)}; upgrade the control plane first"


def describe_servers(servers: Mapping[str, str]) -> dict[str, str]:
    """Return the `server_versions` by the descriptions that `explain_lead` prints."""
    return {f"control-plane node {name}": version for name, version in servers.items()}


def running_minor(spec: NodeUpgradeJobSpec, node: Node) -> Minor | None:
    """Return the Node's minor version or, if it shows none, the one that its agent reports for the job's target."""
    target = target_of(node, spec.target)
    shown = minor_of(version_of(node))
    if shown is None and target is not None:
        return minor_of(target.version)
    return shown


def minor_of(version: str) -> Minor | None:
    """Return the major and minor numbers, or None if the text does not start like a version."""
    parts = numbers(version)
    if parts is None:
        return None
    major, minor, _ = parts
    return major, minor


def _text(version: Minor) -> str:
    major, minor = version
    return f"v{major}.{minor}"
