"""Limit how many nodes of a group, such as a site, are unavailable at once."""

from collections import defaultdict
from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from beehive.api.nodes.inventory import HEALTHY
from beehive.api.nodes.node import Node, is_ready
from beehive.api.objects.nodeupgradejob import DisruptionBudget, NodeEntry, NodeUpgradeJob
from beehive.api.objects.waits import WaitCode
from beehive.text import some
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.entries import find_left_broken
from modules.taskmanager.cloud.rules.jobs import rollout_of
from modules.taskmanager.cloud.rules.model import ALLOW, Decision, PlanContext, Wait
from modules.taskmanager.cloud.rules.node_index import Group, group_of
from modules.taskmanager.cloud.rules.ownership import is_cordoned_by_others
from modules.taskmanager.cloud.rules.targets import list_health

_OUT = "out"
_IN_DOUBT = "in doubt"


class _Cause(NamedTuple):
    """Why a node is unavailable. Unless its `kind` is `_OUT`, it may still be serving."""

    kind: str
    text: str


_IN_PROGRESS = _Cause(_OUT, "in progress")


class _Unavailable:
    """A job's unavailable nodes by group during one planning pass, which only ever adds to `PlanContext.taken`."""

    def __init__(self, job: NodeUpgradeJob, keys: tuple[str, ...], context: PlanContext) -> None:
        self._job = job
        self._keys = keys
        self._groups: defaultdict[Group, dict[str, _Cause]] = defaultdict(dict)
        self._taken = 0
        """How many nodes of `PlanContext.taken` have been added to the groups."""
        self._visited: set[Group] = set()
        """The groups to which the nodes that are unavailable without a job have been added. That is done on first use.
        """
        for name, cause in _find_unreported(job, context):
            self._groups[group_of(context.nodes[name], keys)][name] = cause

    def in_group(self, group: Group, context: PlanContext) -> dict[str, _Cause]:
        """Return why each unavailable node of the group is unavailable, by name."""
        # `taken` only grows and keeps its order, so its last items are the nodes assigned since the previous call.
        for name in islice(reversed(context.taken), len(context.taken) - self._taken):
            if name in context.nodes and context.taken[name].disrupts:
                self._groups[group_of(context.nodes[name], self._keys)][name] = _IN_PROGRESS
        self._taken = len(context.taken)
        if group not in self._visited:
            self._visited.add(group)
            for name in context.index.unavailable_in(self._keys, group):
                if cause := _find_cause(self._job, context.nodes[name], context):
                    self._groups[group].setdefault(name, cause)
        return self._groups[group]


def within_disruption_budget(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Wait while the node's group has no room for another unavailable node.

    A node that is not Ready, or whose target is broken, is already unavailable. It may always start, because
    otherwise a broken group could not be repaired.
    A node that is cordoned, or whose health is in doubt, counts as unavailable but may still be serving. When it is
    such a node's turn, only the nodes that are certainly out of service count. Otherwise two such nodes would wait
    for each other forever.
    """
    budget = job.spec.disruption_budget
    node = context.nodes[entry.node_name]
    if budget is None or not is_ready(node):
        return ALLOW
    if entry.node_name in context.index.unavailable and _is_broken(job, node, context):
        return ALLOW
    keys = budget.group_by or ()
    uid = job.metadata.uid
    group = group_of(node, keys)
    unavailable = context.once((_Unavailable, uid), lambda: _Unavailable(job, keys, context)).in_group(group, context)
    own = unavailable.get(entry.node_name)
    may_serve = own is not None and own.kind != _OUT

    # The nodes of a group share one decision, until `count` shows that another node has become unavailable. For a node
    # that may be serving, `unavailable` cannot show that: a node in doubt that starts is already in it.
    count = len(context.taken) if may_serve else len(unavailable)
    key = Wait, uid, group, may_serve, count
    return context.once(key, lambda: _decide(budget, group, unavailable, may_serve=may_serve))


def _is_broken(job: NodeUpgradeJob, node: Node, context: PlanContext) -> bool:
    """Return whether the node reports every target that the job stops as down or unhealthy."""
    health_by_target = list_health(job, node, context)
    return bool(health_by_target) and all(health.is_broken for health in health_by_target.values())


def _find_cause(job: NodeUpgradeJob, node: Node, context: PlanContext) -> _Cause | None:
    """Return why a node that no job has is unavailable. The health of other nodes never holds up a rollback."""
    if not is_ready(node):
        return _Cause(_OUT, "not Ready")
    health_by_target = list_health(job, node, context) if not job.spec.is_rollback else {}
    for name, health in health_by_target.items():
        if health.state != HEALTHY:
            is_out = all(target.is_broken for target in health_by_target.values())
            return _Cause(_OUT if is_out else _IN_DOUBT, codes.one_line(f"{name} is {health.state}: {health.reason}"))
    return _Cause(_IN_DOUBT, "cordoned") if is_cordoned_by_others(node) else None


def _find_unreported(job: NodeUpgradeJob, context: PlanContext) -> Iterator[tuple[str, _Cause]]:
    """Yield the nodes that the job or its rollout has left broken, and whose agents cannot say how they are now."""
    if job.spec.is_rollback:
        return
    for sibling in context.by_rollout.get(rollout_of(job), (job,)):
        entries = context.updates.left_broken.get(sibling.metadata.uid)
        if entries is None:
            entries = find_left_broken(sibling.status)
        for entry in entries:
            node = context.nodes.get(entry.node_name)
            if node and not context.fleet.reported(entry.node_name) and list_health(job, node, context):
                yield entry.node_name, _Cause(_OUT, f"{entry.reason_code}, and its agent has not reported since")


def _decide(budget: DisruptionBudget, group: Group, unavailable: dict[str, _Cause], *, may_serve: bool) -> Decision:
    if may_serve:
        unavailable = {name: cause for name, cause in unavailable.items() if cause.kind == _OUT}
    if len(unavailable) < budget.max_unavailable:
        return ALLOW
    labels = zip(budget.group_by or (), group, strict=True)
    terms = (f"!{key}" if value is None else f"{key}={value}" for key, value in labels)
    names = some(sorted(unavailable), lambda name: f"{name} ({unavailable[name].text})")
    return Wait(
        WaitCode.DISRUPTION_BUDGET, f"the disruption budget of {','.join(terms) or 'the cluster'} is used by {names}"
    )
