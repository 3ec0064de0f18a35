"""Admission warnings for a new job that is valid but may not do what its author expects. kubectl prints them."""

from collections.abc import Iterator, Mapping, Sequence

from beehive.api.nodes.inventory import running_version
from beehive.api.nodes.node import Node, is_ready
from beehive.api.objects.kind_specs import work_of
from beehive.api.objects.nodeupgradejob import GROUP, NodeUpgradeJobSpec
from beehive.api.v1alpha1 import objects as v1alpha1
from beehive.api.validation.warnings import spec_warnings
from beehive.api.values.version import all_numbers, is_newer, normalised
from beehive.text import listed
from modules.admission.cluster_view import ClusterView
from modules.rules.node_warnings import host_warnings, selector_warnings
from modules.rules.selection import selected

MAX_WARNING_LENGTH = 250
"""The maximum length of a warning. The API server truncates warnings at 256 characters."""
_OLD_VERSION = f"{GROUP}/v1alpha1 is for older clients and has fewer fields; use {GROUP}/v1alpha2"


def warnings_for(spec: NodeUpgradeJobSpec, view: ClusterView, client_version: str = "") -> tuple[str, ...]:
    """Return the warnings for a job. `client_version` is the API version that the client used."""
    warnings = []
    if client_version == v1alpha1.VERSION and not work_of(spec):
        warnings.append(_OLD_VERSION)
    warnings += spec_warnings(spec)
    warnings += selector_warnings(spec, view.nodes)
    if view.nodes is not None:
        warnings += _nodes(spec, view.nodes, view.held)
    return tuple(text if len(text) <= MAX_WARNING_LENGTH else f"{text[: MAX_WARNING_LENGTH - 1]}…" for text in warnings)


def _nodes(spec: NodeUpgradeJobSpec, nodes: Mapping[str, Node], held: Mapping[str, str]) -> Iterator[str]:
    """Yield the warnings about the nodes that the job selects. `held` maps a node to its unfinished job."""
    spec = spec.rehearsed()
    names = selected(spec, nodes)
    if not names:
        kind = f"node with target {spec.target}" if spec.target else "edge node"
        yield f"spec.labelSelector: no {kind} has these labels now, and nodes that get them later are not added"
    if unknown := [name for name in names if name not in nodes]:
        yield f"spec.nodeNames: there is no Node {listed(unknown)}; the job will count them as failed"
    yield from host_warnings(spec, nodes)
    if work_of(spec):
        return  # Only upgrades have the other warnings.
    if shared := [name for name in names if name in held]:
        job = held[shared[0]]
        yield f"unfinished job {job} also selects {listed(shared)}; this job will wait for it"
    if not spec.is_rollback:  # in a rollback, and if the Node is not Ready, only the host knows its version
        ready = [name for name in names if name in nodes and is_ready(nodes[name])]
        yield from _versions(spec, [(name, running_version(nodes[name], spec.target)) for name in ready])


def _versions(spec: NodeUpgradeJobSpec, running: Sequence[tuple[str, str]]) -> Iterator[str]:
    """Yield the warnings about nodes that run the job's version or a later one. `running` has (node, version) pairs."""
    wanted = normalised(spec.version)
    at_version = [name for name, version in running if normalised(version) == wanted]
    if at_version:
        yield f"spec.version: {listed(at_version)} already at {wanted}; will be skipped"
    newer = [name for name, version in running if all_numbers(version) and is_newer(version, wanted)]
    if newer and spec.allow_downgrade:
        yield f"spec.allowDowngrade: {listed(newer)} newer than {wanted}; will be downgraded"
    elif newer:
        yield f"spec.version: {listed(newer)} newer than {wanted}; will be skipped unless spec.allowDowngrade is true"
