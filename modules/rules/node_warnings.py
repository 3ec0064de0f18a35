"""Warnings about a valid job that follow from the Nodes that it selects, for the webhook and the commands."""

from collections.abc import Iterator, Mapping

from beehive.api.nodes.inventory import target_of
from beehive.api.nodes.node import EDGE_LABEL, Node
from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.kinds import kind_of
from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.values.version import is_distribution
from beehive.text import listed
from modules.rules.kubeadm import KUBERNETES_TARGET, changes_minor, drain_of, drains_kubelets
from modules.rules.selection import is_candidate, matched, selected


def selector_warnings(spec: NodeUpgradeJobSpec, nodes: Mapping[str, Node] | None) -> Iterator[str]:
    """Yield the warnings about the nodes that the selector matches. `nodes` is None if the cluster is not known.

    A *candidate* is a node that a selector may select at all, such as an edge node. There is a warning if the selector
    takes all candidates, and another if it matches nodes that are not candidates.
    """
    selector = spec.label_selector
    if selector is None:
        return
    names = matched(spec, nodes or {})
    left_out = [name for name in names if nodes and not is_candidate(spec, nodes[name])]
    candidate_count = sum(is_candidate(spec, node) for node in (nodes or {}).values())
    selected_count = len(names) - len(left_out)
    every = _describe_candidates(spec)
    lacking = f"target {spec.target} or the label" if spec.target else "the label"

    if not selector.match_labels and not selector.match_expressions:
        count = "" if nodes is None else f" ({candidate_count:,} now)"
        yield f"spec.labelSelector: it is empty, so it selects {every}{count}"
    elif candidate_count > 1 and selected_count == candidate_count:
        yield f"spec.labelSelector: it selects {every} ({candidate_count:,} now)"
    if left_out:
        yield f"spec.labelSelector: {listed(left_out)} matched but left out, without {lacking} {EDGE_LABEL}"


def _describe_candidates(spec: NodeUpgradeJobSpec) -> str:
    """Describe all the nodes that the job's selector could select."""
    if not kind_of(spec).needs_target:
        return "every edge node and every node with an agent"
    if spec.target:
        return f"every edge node and every node with target {spec.target}"
    return "every edge node"


def host_warnings(spec: NodeUpgradeJobSpec, nodes: Mapping[str, Node]) -> Iterator[str]:
    """Yield the warnings that follow from the inventories of the job's nodes."""
    if spec.is_rollback or work_of(spec):
        return  # Only upgrades have such warnings.
    nodes_by_warning: dict[str, list[str]] = {}
    with_kubelets = drains_kubelets(spec, nodes)
    for name in selected(spec, nodes):
        if name not in nodes:
            continue
        for warning in _of_host(spec, nodes[name], with_kubelets):
            nodes_by_warning.setdefault(warning, []).append(name)
    for warning, names in nodes_by_warning.items():
        yield f"on {listed(names)}, {warning}"


def _of_host(spec: NodeUpgradeJobSpec, node: Node, with_kubelets: bool) -> Iterator[str]:
    target = target_of(node, spec.target)
    if target is None:
        return
    if target.package:
        yield ownership_warning(target.name, target.package)
    if target.under_kubeadm:
        yield f"this skips `kubeadm upgrade`; use the target {KUBERNETES_TARGET}, which runs it"
    # K3s and RKE2 document an upgrade without a drain.
    is_drained = drain_of(spec, node, with_kubelets=with_kubelets) is not None
    if changes_minor(spec, node) and not is_drained and not is_distribution(spec.version):
        yield "the kubelet's minor version changes without a drain, which Kubernetes does not support; set drain"


def ownership_warning(target: str, package: str) -> str:
    """Explain that an upgrade replaces a file of this package."""
    return f"package {package} owns {target}, and would put its own version back; use `install: package` there"
