"""What follows for a job from a target that upgrades a whole kubeadm node, according to the Node's inventory."""

from beehive.api.nodes.inventory import TargetInfo, target_of
from beehive.api.nodes.node import Node, version_of
from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.nodeupgradejob import Drain, NodeUpgradeJobSpec
from modules.rules.skew import minor_of

KUBERNETES_TARGET = "kubernetes"
"""The name of the preset that runs `kubeadm upgrade`."""
NO_WAY_BACK = "a control plane is never rolled back, because Kubernetes and etcd support no downgrade"
_DEFAULT_DRAIN = Drain()


def runs_kubeadm(spec: NodeUpgradeJobSpec, node: Node) -> bool:
    """Return whether the job runs `kubeadm upgrade` on the node."""
    target = _upgraded_target(spec, node)
    return target is not None and target.runs_kubeadm


def upgrades_control_plane(spec: NodeUpgradeJobSpec, node: Node) -> bool:
    """Return whether the job replaces the static Pods of the node's control plane."""
    target = _upgraded_target(spec, node)
    return target is not None and target.runs_kubeadm and target.control_plane


def changes_minor(spec: NodeUpgradeJobSpec, node: Node) -> bool:
    """Return whether the job takes the node's Kubernetes to another minor version."""
    target = _upgraded_target(spec, node)
    if target is None or not target.kubernetes:
        return False
    old = minor_of(version_of(node))
    new = minor_of(spec.version_for(node.metadata.name))
    return old is not None and new is not None and old != new


def drain_of(spec: NodeUpgradeJobSpec, node: Node | None) -> Drain | None:
    """Return how the node is drained, or None if it is not. kubeadm's upgrade to another minor version needs it."""
    if spec.drain:
        return spec.drain
    if node is None or spec.skip_drain or spec.is_rollback:
        return None
    return _DEFAULT_DRAIN if runs_kubeadm(spec, node) and changes_minor(spec, node) else None


def _upgraded_target(spec: NodeUpgradeJobSpec, node: Node) -> TargetInfo | None:
    return None if work_of(spec) else target_of(node, spec.target)
