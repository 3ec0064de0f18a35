"""Admission warnings for a new job that is valid but may not do what its author expects. kubectl prints them."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from beehive.api import v1alpha1
from beehive.api.node import Node, is_ready, version_of
from beehive.api.nodeupgradejob import GROUP, NodeUpgradeJobSpec
from beehive.api.selection import selected
from beehive.api.version import is_newer, normalised, numbers
from modules.admission.cluster_view import ClusterView

MAX_WARNING_LENGTH = 250
"""The maximum length of a warning. The API server truncates warnings at 256 characters."""
_MAX_NAMES = 3


def warnings_for(spec: NodeUpgradeJobSpec, view: ClusterView, client_version: str = "") -> tuple[str, ...]:
    """Return the warnings for a job. `client_version` is the API version that the client used."""
    found = [
        *_spec_warnings(spec, client_version),
        *(_nodes(spec, view.nodes, view.held) if view.nodes is not None else ()),
    ]
    return tuple(one if len(one) <= MAX_WARNING_LENGTH else f"{one[: MAX_WARNING_LENGTH - 1]}…" for one in found)


def _spec_warnings(spec: NodeUpgradeJobSpec, client_version: str) -> Iterator[str]:
    if client_version == v1alpha1.VERSION:
        yield f"{GROUP}/v1alpha1 is for older clients and has fewer fields; use {GROUP}/v1alpha2"
    if normalised(spec.version) != spec.version:
        yield f"spec.version: {spec.version} is read as {normalised(spec.version)}; use that form"
    if "@" in spec.image or ":" in spec.image.rpartition("/")[2]:
        yield "spec.image: its tag or digest is ignored, because the tag comes from spec.version; omit it"
    if spec.timeout_seconds == 0:
        yield "spec.timeoutSeconds: 0 is read as 300; omit it"
    names = spec.node_names or ()
    if len(set(names)) < len(names):
        twice = [name for name, count in Counter(names).items() if count > 1]
        yield f"spec.nodeNames: {_listed(twice)} listed more than once; duplicates are ignored"


def _nodes(spec: NodeUpgradeJobSpec, nodes: Mapping[str, Node], held: Mapping[str, str]) -> Iterator[str]:
    names = selected(spec, nodes)
    if not names:
        yield "spec.labelSelector: no node has these labels now; the selector is evaluated once, when the job starts"
    if unknown := [name for name in names if name not in nodes]:
        yield f"spec.nodeNames: there is no Node {_listed(unknown)}; the job will count them as failed"
    if shared := [name for name in names if name in held]:
        job = held[shared[0]]
        yield f"unfinished job {job} also selects {_listed(shared)}; this job will wait for it"
    if spec.rollback is None:  # in a rollback, and if the Node is not Ready, only the host knows its version
        ready = [name for name in names if name in nodes and is_ready(nodes[name])]
        yield from _versions(spec, [(name, version_of(nodes[name])) for name in ready])


def _versions(spec: NodeUpgradeJobSpec, running: Sequence[tuple[str, str]]) -> Iterator[str]:
    wanted = normalised(spec.version)
    there = [name for name, version in running if normalised(version) == wanted]
    if there:
        yield f"spec.version: {_listed(there)} already at {wanted}; will be skipped"
    newer = [name for name, version in running if numbers(version) and is_newer(version, wanted)]
    if newer and spec.allow_downgrade:
        yield f"spec.allowDowngrade: {_listed(newer)} newer than {wanted}; will be downgraded"
    elif newer:
        yield f"spec.version: {_listed(newer)} newer than {wanted}; will be skipped unless spec.allowDowngrade is true"


def _listed(names: Sequence[str]) -> str:
    """Format names as `edge-1, edge-2, edge-3 and 4 more`, truncating long ones."""
    shown = [name if len(name) <= 30 else f"{name[:29]}…" for name in names[:_MAX_NAMES]]
    more = len(names) - len(shown)
    return ", ".join(shown) + (f" and {more} more" if more else "")
