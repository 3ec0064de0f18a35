"""`beehive job plan`: preview a job by running the controller's planner locally. No I/O is performed."""

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

import msgspec
from msgspec import Struct

from beehive.api.nodes.inventory import INVENTORY, encoded, inventory_of
from beehive.api.nodes.node import Node, is_ready
from beehive.api.objects.kind_specs import ConfigUpdate, summary_of, work_of
from beehive.api.objects.kinds import kind_of, reference
from beehive.api.objects.meta import condition
from beehive.api.objects.nodeupgradejob import (
    COMPLETED,
    FAILURE,
    IN_PROGRESS,
    PENDING,
    SKIPPED,
    JobStatus,
    NodeEntry,
    NodeUpgradeJob,
)
from beehive.api.objects.restored import is_copy
from beehive.api.validation.job_rules import problems
from beehive.api.validation.warnings import spec_warnings
from beehive.api.values.limits import MAX_CONCURRENCY
from beehive.api.values.tolerance import tolerance
from beehive.environment import rfc3339
from beehive.errors import RejectedError
from beehive.text import some
from beehive_cli.display.formatting import hanging_indent, wrapped
from beehive_cli.job.explain import tolerates
from beehive_cli.job.plan.image import ImageCheck, ImageState
from beehive_cli.job.plan.rules import WindowPreview, rule_remarks, window_preview, with_rules, without_rules
from beehive_cli.job.plan.sessions import absence, fleet_of
from modules.rules.node_warnings import host_warnings, selector_warnings
from modules.rules.selection import selected
from modules.taskmanager.cloud.features.etcd.rules import EtcdFacts
from modules.taskmanager.cloud.features.images.rules import DigestFacts
from modules.taskmanager.cloud.plan import PendingUpdates, plan
from modules.taskmanager.cloud.rules.jobs import begins
from modules.taskmanager.cloud.rules.result import Ok
from modules.taskmanager.cloud.rules.summary import ACCEPTED
from modules.taskmanager.codes import nodes as count_of_nodes

_UID = "~ planned"
"""The previewed job's UID. It sorts after every real UID, so the job is the newest within its second."""
_ABSENT_SINCE = re.compile(r"(?<=not connected) since [0-9T:-]+Z")
"""The time in a reason, which would put each disconnected node into a group of its own."""


class Group(Struct, frozen=True):
    """Nodes with the same expected outcome."""

    phase: str
    why: str
    nodes: tuple[str, ...]


class Preview(Struct, frozen=True):
    """The expected outcome of a job."""

    job: NodeUpgradeJob
    selected: int
    groups: tuple[Group, ...]
    remarks: tuple[str, ...] = ()
    window: WindowPreview = WindowPreview()
    image: ImageCheck | None = None

    @property
    def upgraded(self) -> int:
        """The number of nodes that would be upgraded."""
        return sum(len(group.nodes) for group in self.groups if group.phase == IN_PROGRESS)


def preview(
    job: NodeUpgradeJob,
    others: Sequence[NodeUpgradeJob],
    nodes: Mapping[str, Node],
    now: float,
    api_server: str | None = None,
) -> Preview:
    """Run the planner on the job, with what the Nodes say about their agents.

    `api_server` is the API server's version, if known. Raise RejectedError if the planner would reject the job.

    There are two steps. The planner first runs as if all nodes could start at once, which shows those that would be
    skipped or fail. The rules that depend on the time or on the order of nodes are then applied to the rest.
    """
    job = msgspec.structs.replace(job, spec=job.spec.rehearsed())
    other_jobs = [other for other in others if reference(other) != reference(job)]
    if errors := problems(job.spec):
        raise RejectedError(f"The job would be rejected: {'; '.join(errors)}")
    status = _all_at_once(without_rules(job), other_jobs, nodes, now)
    accepted = condition(status.conditions or (), ACCEPTED)
    if accepted and accepted.status == "False":
        raise RejectedError(f"The job would be rejected: {accepted.message}")
    status = with_rules(status, job, nodes, now, api_server)
    window = window_preview(job, [nodes.get(entry.node_name) for entry in status.node_status or ()], now)
    warnings = (
        *spec_warnings(job.spec),
        *selector_warnings(job.spec, nodes),
        *_unknown_nodes(job, nodes),
        *host_warnings(job.spec, nodes),
    )
    remarks = (
        *rule_remarks(job, status, nodes, window),
        *_remarks(job, exists=len(other_jobs) < len(others)),
        *(f"Warning: {warning}" for warning in warnings),
    )
    return Preview(job, status.total, _grouped(status, job, other_jobs, nodes), remarks, window)


def _unknown_nodes(job: NodeUpgradeJob, nodes: Mapping[str, Node]) -> list[str]:
    unknown = [name for name in dict.fromkeys(job.spec.node_names or ()) if name not in nodes]
    return [f"spec.nodeNames: there is no Node {some(unknown, limit=20)}"] if unknown else []


def _all_at_once(
    job: NodeUpgradeJob, others: Sequence[NodeUpgradeJob], nodes: Mapping[str, Node], now: float
) -> JobStatus:
    """Return the status that the job would reach without a concurrency limit.

    `plan_etcd` applies the rules for servers afterwards.
    """
    meta = msgspec.structs.replace(job.metadata, uid=_UID, creation_timestamp=rfc3339(now))
    spec = msgspec.structs.replace(job.spec, concurrency=MAX_CONCURRENCY, suspend=False, prefetch=None)
    jobs = {
        planned.metadata.uid: planned for planned in (*others, NodeUpgradeJob(metadata=meta, spec=spec, kind=job.kind))
    }
    fleet = fleet_of(nodes)
    # The preview asks no registry for digests.
    updates = PendingUpdates(facts=[DigestFacts({_UID: Ok({})}), EtcdFacts(is_preview=True)])
    nodes = {name: _without_control_plane_flag(node) for name, node in nodes.items()}
    # Each pass plans one step, and the planner returns no status once nothing changes.
    while status := plan(jobs, nodes, fleet, updates, now).statuses.get(_UID):
        jobs[_UID] = msgspec.structs.replace(jobs[_UID], status=status)
    return jobs[_UID].status


def _without_control_plane_flag(node: Node) -> Node:
    """Return the Node without its control-plane flag.

    A control-plane node is upgraded alone, so the preview would otherwise show all other nodes as waiting.
    """
    inventory = inventory_of(node)
    if inventory is None or not any(target.control_plane for target in inventory.targets):
        return node
    replace = msgspec.structs.replace
    targets = tuple(replace(target, control_plane=False) for target in inventory.targets)
    annotations = {**(node.metadata.annotations or {}), INVENTORY: encoded(replace(inventory, targets=targets))}
    return replace(node, metadata=replace(node.metadata, annotations=annotations))


def _remarks(job: NodeUpgradeJob, exists: bool) -> Iterator[str]:
    if job.spec.suspend:
        yield "It is suspended: no node starts before it is resumed."
    if job.spec.prefetch is not None and not job.spec.is_rollback:
        yield f"Nodes download the image before their turn, {job.spec.prefetch.concurrency:,} at a time."
    if is_copy(job.metadata):
        yield "It is a saved copy of an earlier job, so it is held until you run beehive job resume."
    if job.spec.restores_data:
        yield "It is a rollback: each host restores its local backup, including its configuration and data."
    elif job.spec.is_rollback and not work_of(job.spec):
        yield "It is a rollback: each host restores the program and configuration of its backup, and keeps its data."
    if isinstance(work_of(job.spec), ConfigUpdate) and not job.spec.is_rollback:
        yield "This plan has not checked the fields. With --rehearse, each host does that now."
    if exists:
        yield f"Job {job.metadata.name} already exists. This is what a new job in its place would do."


def _grouped(
    status: JobStatus, job: NodeUpgradeJob, others: Sequence[NodeUpgradeJob], nodes: Mapping[str, Node]
) -> tuple[Group, ...]:
    """Group the nodes by their expected phase and its reason, beginning with those that would start."""
    before = _owners([other for other in others if kind_of(other).disrupts], nodes)
    groups: dict[tuple[str, str], list[str]] = defaultdict(list)
    for entry in status.node_status or ():
        why = _ABSENT_SINCE.sub("", _why(entry, job, before, nodes))
        groups[entry.phase, why].append(entry.node_name)
    order = (IN_PROGRESS, PENDING, SKIPPED, FAILURE)
    unordered = (Group(phase, why, tuple(names)) for (phase, why), names in groups.items())
    return tuple(sorted(unordered, key=lambda group: order.index(group.phase)))


def _owners(others: Sequence[NodeUpgradeJob], nodes: Mapping[str, Node]) -> dict[str, str]:
    """Return the unfinished job that is upgrading or will upgrade each node, by node name."""
    return {name: job.metadata.name for job in others for name in _open_nodes(job, nodes)}


def _open_nodes(job: NodeUpgradeJob, nodes: Mapping[str, Node]) -> Sequence[str]:
    """Return the nodes that a job has yet to finish. For a job that has not begun, these are all that it selects."""
    if begins(job):
        return selected(job.spec, nodes)
    entries = () if job.status.phase in (COMPLETED, FAILURE) else job.status.node_status or ()
    return [entry.node_name for entry in entries if entry.phase in (PENDING, IN_PROGRESS)]


def _why(entry: NodeEntry, job: NodeUpgradeJob, before: Mapping[str, str], nodes: Mapping[str, Node]) -> str:
    """Return why a node would not start, or an empty string if it would. `before` maps nodes to earlier jobs.

    A Pending entry may have no reason of its own, so the cause is looked for here: an earlier job, an absent agent, a
    missing inventory, or a Node that is not Ready.
    """
    if entry.phase == IN_PROGRESS:
        return ""
    if entry.phase != PENDING:
        return entry.reason
    name = entry.node_name
    if name in before:
        return f"job {before[name]} comes first"
    node = nodes.get(name)
    if node is None:
        return entry.reason
    if absent := absence(node):
        return f"{absent} (onOffline: {job.spec.on_offline})"
    if job.spec.target and inventory_of(node) is None:
        return "no agent has reported an inventory for it"
    return entry.reason if is_ready(node) else f"NotReady (onOffline: {job.spec.on_offline})"


def _outcome(group: Group, expected: Preview) -> str:
    job = expected.job
    if group.phase == IN_PROGRESS and expected.image and expected.image.state is ImageState.MISSING:
        return "will try"
    started = f"will {kind_of(job).verb}" if work_of(job.spec) else "will be upgraded"
    return {IN_PROGRESS: started, PENDING: "will wait", SKIPPED: "skipped", FAILURE: "will fail"}[group.phase]


def _headline(expected: Preview) -> str:
    spec = expected.job.spec
    share = f"{expected.upgraded:,} of {count_of_nodes(expected.selected)} selected"
    goal = f"{spec.target} {summary_of(spec)}" if spec.target else summary_of(spec)
    change = f"{kind_of(spec).verb} {goal} on {share}" if work_of(spec) else f"upgrade {share} to {goal}"
    return f"Would {change}, {spec.concurrency:,} at a time."


def lines(expected: Preview, *, everything: bool = False, screen: int | None = None) -> list[str]:
    """Format the preview as text. `everything` lists all nodes, and `screen` is the terminal's width, if any."""
    spec = expected.job.spec
    if not expected.selected:
        advice = "no node is selected. Check the labels: kubectl get nodes --show-labels"
        nothing = f"Would {kind_of(spec).verb} nothing: {advice}"
        return [nothing, *wrapped(expected.remarks, screen)]
    tolerated = tolerance(spec.failure_tolerate).max_failures(expected.selected)
    result = [_headline(expected), f"{tolerates(tolerated)}."]
    for group in expected.groups:
        why = f": {group.why}" if group.why else ""
        names = ", ".join(group.nodes) if everything else some(group.nodes)
        start = f"  {len(group.nodes):>5,}  {_outcome(group, expected):<17}  "
        result += hanging_indent(start, f"{names}{why}", screen) if screen else [f"{start}{names}{why}"]
    if any(group.phase == PENDING for group in expected.groups):
        result.append("The job stays open until the waiting nodes become available, or until it is aborted.")
    if expected.image:
        result.append(expected.image.message)
    return [*wrapped([*result, *expected.remarks], screen)]


def plain(expected: Preview) -> dict[str, object]:
    """Return the preview as built-in types, for JSON or YAML output."""
    return {
        **({"kind": expected.job.kind} if work_of(expected.job.spec) else {"version": expected.job.spec.version}),
        **({"target": expected.job.spec.target} if expected.job.spec.target else {}),
        "selected": expected.selected,
        "upgraded": expected.upgraded,
        "groups": [
            {"outcome": _outcome(group, expected), "reason": group.why, "nodes": list(group.nodes)}
            for group in expected.groups
        ],
        "remarks": list(expected.remarks),
        "window": msgspec.structs.asdict(expected.window),
        **({"image": expected.image._asdict()} if expected.image else {}),
    }
