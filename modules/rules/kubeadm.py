"""What follows for a job from a target that upgrades a kubelet or a whole kubeadm node, by the Node's inventory."""

from collections.abc import Mapping

from beehive.api.nodes.inventory import TargetInfo, target_of
from beehive.api.nodes.node import Node, is_ready, version_of
from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.nodeupgradejob import Drain, NodeUpgradeJobSpec
from beehive.api.values.version import is_distribution
from modules.rules.selection import selected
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


def drains_kubelets(spec: NodeUpgradeJobSpec, nodes: Mapping[str, Node]) -> bool:
    """Return `status.drainsKubelets` for a new job. The Pods of a cluster's only node would have nowhere to go."""
    if len(nodes) < 2 or spec.drain or spec.skip_drain or spec.is_rollback:
        return False
    return any(_changes_kubelet_minor(spec, nodes[name]) for name in selected(spec, nodes) if name in nodes)


def drain_of(spec: NodeUpgradeJobSpec, node: Node | None, *, with_kubelets: bool | None) -> Drain | None:
    """Return how the node is drained, or None if it is not. Kubernetes requires that for another minor version.

    `with_kubelets` is the job's `status.drainsKubelets`.
    """
    if spec.drain:
        return spec.drain
    if node is None or spec.skip_drain or spec.is_rollback:
        return None
    if runs_kubeadm(spec, node):
        return _DEFAULT_DRAIN if changes_minor(spec, node) else None
    is_repair = spec.starts_not_ready() and not is_ready(node)  # A dead kubelet would never end its Pods.
    return _DEFAULT_DRAIN if with_kubelets and not is_repair and _changes_kubelet_minor(spec, node) else None


def _changes_kubelet_minor(spec: NodeUpgradeJobSpec, node: Node) -> bool:
    """K3s and RKE2 document an upgrade without a drain."""
    is_plain = not (runs_kubeadm(spec, node) or is_distribution(spec.version) or is_distribution(version_of(node)))
    return is_plain and changes_minor(spec, node)


def _upgraded_target(spec: NodeUpgradeJobSpec, node: Node) -> TargetInfo | None:
    return None if work_of(spec) else target_of(node, spec.target)
