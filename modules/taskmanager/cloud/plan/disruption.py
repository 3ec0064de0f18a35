"""Limit how many nodes of a group, such as a site, are unavailable at once."""

from collections import defaultdict
from itertools import islice

from beehive.api.node import is_ready
from beehive.api.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.text import some
from modules.taskmanager.cloud.plan.model import ALLOW, Decision, PlanContext, Wait
from modules.taskmanager.cloud.plan.node_index import Group, group_of

_CORDONED = "cordoned"


class _Unavailable:
    """The unavailable nodes by group during one planning pass, which only ever adds to `PlanContext.taken`."""

    def __init__(self, keys: tuple[str, ...]) -> None:
        self._keys = keys
        self._groups: defaultdict[Group, dict[str, str]] = defaultdict(dict)
        self._taken = 0
        self._visited: set[Group] = set()

    def in_group(self, group: Group, context: PlanContext) -> dict[str, str]:
        """Return why each unavailable node of the group is unavailable, by name."""
        for name in islice(reversed(context.taken), len(context.taken) - self._taken):
            if name in context.nodes and context.taken[name].disrupts:
                self._groups[group_of(context.nodes[name], self._keys)][name] = "in progress"
        self._taken = len(context.taken)
        if group not in self._visited:
            self._visited.add(group)
            for name in context.index.unavailable_in(self._keys, group):
                self._groups[group].setdefault(name, _CORDONED if is_ready(context.nodes[name]) else "not Ready")
        return self._groups[group]


def within_disruption_budget(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> Decision:
    """Wait while the node's group has no room for another unavailable node.

    A Node that is not Ready is unavailable already. It may start, because otherwise a broken group could not be
    repaired. A cordoned Node is unavailable too, but its Pods may still run. It does not wait for other cordoned Nodes,
    which would wait for it in turn.
    """
    budget, node = job.spec.disruption_budget, context.nodes[entry.node_name]
    if budget is None or not is_ready(node):
        return ALLOW
    keys = budget.group_by or ()
    group = group_of(node, keys)
    unavailable = context.once((_Unavailable, keys), lambda: _Unavailable(keys)).in_group(group, context)
    is_cordoned = unavailable.get(entry.node_name) == _CORDONED
    if is_cordoned:
        unavailable = {name: why for name, why in unavailable.items() if why != _CORDONED}
    if len(unavailable) < budget.max_unavailable:
        return ALLOW
    key = Wait, keys, group, is_cordoned, len(unavailable)
    return context.once(key, lambda: _exhausted(keys, group, unavailable))


def _exhausted(keys: tuple[str, ...], group: Group, unavailable: dict[str, str]) -> Wait:
    terms = (f"!{key}" if value is None else f"{key}={value}" for key, value in zip(keys, group, strict=True))
    names = some(sorted(unavailable), lambda name: f"{name} ({unavailable[name]})")
    return Wait(f"the disruption budget of {','.join(terms) or 'the cluster'} is used by {names}")
