"""Select a job's nodes, by name or by label selector."""

from collections.abc import Mapping

from beehive.api.nodes.inventory import inventory_of, target_of
from beehive.api.nodes.node import Node, is_edge
from beehive.api.objects.kinds import kind_of
from beehive.api.objects.meta import Strings
from beehive.api.objects.nodeupgradejob import LabelSelector, NodeUpgradeJobSpec, SelectorRequirement


def selected(spec: NodeUpgradeJobSpec, nodes: Mapping[str, Node]) -> tuple[str, ...]:
    """Return the listed names in order without duplicates, or else the candidates that the selector matches.

    Other nodes are left out, so that they neither use up the failure budget nor enlarge it.
    """
    if spec.node_names:
        return tuple(dict.fromkeys(spec.node_names))
    return tuple(name for name in matched(spec, nodes) if is_candidate(spec, nodes[name]))


def is_candidate(spec: NodeUpgradeJobSpec, node: Node) -> bool:
    """Return whether a selector may select the node: it is an edge node, or its agent reports the job's target.

    A pull or a reboot has no target, and can run wherever there is an agent.
    """
    if is_edge(node):
        return True
    if not kind_of(spec).needs_target:
        return inventory_of(node) is not None
    return bool(spec.target and target_of(node, spec.target))


def matched(spec: NodeUpgradeJobSpec, nodes: Mapping[str, Node]) -> tuple[str, ...]:
    """Return the sorted names of all nodes that the selector matches. An empty selector matches every node."""
    if spec.label_selector is None:
        return ()
    return tuple(name for name in sorted(nodes) if matches(spec.label_selector, nodes[name].metadata.labels or {}))


def matches(selector: LabelSelector, labels: Strings) -> bool:
    """Return whether the labels meet every requirement of the selector. `NotIn` matches if the label is absent."""
    if selector.match_labels and not selector.match_labels.items() <= labels.items():
        return False
    return not selector.match_expressions or all(
        _holds(requirement, labels) for requirement in selector.match_expressions
    )


def _holds(requirement: SelectorRequirement, labels: Strings) -> bool:
    is_present = requirement.key in labels
    value = labels.get(requirement.key)
    match requirement.operator:
        case "In":
            return is_present and value in (requirement.values or ())
        case "NotIn":
            return not is_present or value not in (requirement.values or ())
        case "Exists":
            return is_present
        case "DoesNotExist":
            return not is_present
    return False
