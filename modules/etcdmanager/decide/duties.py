"""Decide which Nodes a cycle concerns, and what this process must write in it. No I/O is performed."""

from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.nodes.node import Node
from modules.etcdmanager.config import Config
from modules.etcdmanager.decide.members import LEADER_MISSING, OBSERVER_STALE, VOTER, Evaluation, MemberState
from modules.etcdmanager.decide.next_change import RemovalPlan
from modules.etcdmanager.distributions import OWN_NAME
from modules.etcdmanager.publish.conditions import (
    OBSERVER_ANNOTATION,
    PERIODS_UNTIL_STALE,
    ObservedCondition,
    condition_of,
    is_stale,
)
from modules.etcdmanager.publish.gate_input import probed_at
from modules.etcdmanager.publish.report import Report

_PERIODS_UNTIL_OVERDUE = 2


class Cycle(Struct, frozen=True):
    """What one cycle knows before it probes."""

    began: float
    listed: bool
    """Whether the Nodes are known. Otherwise the cycle only updates the gauges."""
    nodes: Mapping[str, Node]
    """The etcd Nodes."""
    former: tuple[Node, ...]
    """The other Nodes to which Beehive has written."""
    observing: str = ""
    """Why no condition is written and no membership is changed. Empty if they are."""
    unselected: dict[str, str] = {}
    """The member names in the annotations of the other Nodes."""

    def conditions(self) -> dict[str, ObservedCondition]:
        return {name: condition_of(node) for name, node in self.nodes.items()}


class History(Struct, frozen=True):
    """What a process keeps from one cycle to the next."""

    last_success: float = 0.0
    """The event loop time of the last successful probe, or of the start."""
    outage_at: float = 0.0
    """The wall-clock time of the last cycle that found no quorum, or could not reach etcd or list the Nodes."""
    etcd_nodes: tuple[str, ...] = ()
    """The Nodes of the last verdict, which stay protected while etcd cannot be probed."""
    findings_error: str = ""
    """Why the findings of earlier observers could not be read. No verdict is given until they have been."""
    last_report: Report | None = None
    """The latest report that this process has made or read."""
    term: int = 0
    """The Raft term in which this process last decided whether it acts."""
    leaderless_cycles: int = 0
    """The number of consecutive cycles in which etcd had no leader."""
    observing: str = ""
    """The previous cycle's `Cycle.observing`, which is kept so that only a new reason is logged."""
    logged: frozenset[str] = frozenset()
    """The problems of the previous cycle, which have been logged already."""


def cycle_of(listed: Sequence[Node], config: Config, now: float) -> Cycle:
    wanted = config.node_selector.items()
    nodes = {node.metadata.name: node for node in listed if wanted <= (node.metadata.labels or {}).items()}
    others = [node for node in listed if node.metadata.name not in nodes]
    former = tuple(node for node in others if OBSERVER_ANNOTATION in (node.metadata.annotations or {}))

    # A Node that has lost its labels may still run a member. Its annotation lets the report protect it.
    unselected = {}
    for node in others:
        if member := (node.metadata.annotations or {}).get(config.member_annotation):
            unselected[node.metadata.name] = member
    return Cycle(now, True, nodes, former, unselected=unselected)


# ---- standing in for the process that acts --------------------------------------------------------------------------


def must_replace_report(stored: Report | None, own: Report | None, now: float, *, has_members: bool) -> bool:
    """Return whether this process must write the report in place of the one on the etcd leader's server.

    It must if the stored report is missing, overdue or its own. With `has_members`, which says that this process
    could list the members, it also replaces a report that lists none.
    """
    if stored is None or stored == own:
        return True
    if has_members and not stored.members:
        return True
    return now - probed_at(stored) > _PERIODS_UNTIL_OVERDUE * stored.period + 1  # Its time is rounded down to a second.


def stand_in_states(
    cycle: Cycle, evaluation: Evaluation, history: History, config: Config, now: float
) -> Mapping[str, MemberState] | None:
    """Return the state that a process which does not act writes for each Node, or None if it writes none.

    It writes only `Unknown`, and only when nobody else will: either etcd has had no leader for three cycles, so that
    no process acts, or it has a leader whose process has stopped writing.
    """
    if history.leaderless_cycles >= PERIODS_UNTIL_STALE:
        return dict.fromkeys(cycle.nodes, LEADER_MISSING)
    if evaluation.facts.leader and are_conditions_stale(cycle, config, now):
        return dict.fromkeys(cycle.nodes, OBSERVER_STALE)
    return None


def are_conditions_stale(cycle: Cycle, config: Config, now: float) -> bool:
    return is_stale(cycle.conditions().values(), now, float(config.heartbeat), float(config.period))


# ---- requests for removals ------------------------------------------------------------------------------------------


def member_of(node: Node, config: Config) -> str:
    if config.name_annotation == OWN_NAME:
        return node.metadata.name
    return (node.metadata.annotations or {}).get(config.member_annotation, "")


def was_removed(node: Node, config: Config) -> bool:
    removed_name = (node.metadata.annotations or {}).get(f"{config.annotations}/removed-node-name")
    return bool(removed_name) and removed_name == member_of(node, config)


def removal_requests(cycle: Cycle, config: Config, *, done: bool) -> frozenset[str]:
    """Return the Nodes whose annotation requests a removal that is done, or one that is not.

    As in K3s, a removal is done if `removed-node-name` equals the Node's current member name.
    """
    names = set()
    for name, node in cycle.nodes.items():
        request = (node.metadata.annotations or {}).get(f"{config.annotations}/remove", "")
        if request.lower() == "true" and was_removed(node, config) == done:
            names.add(name)
    return frozenset(names)


def removal_results(cycle: Cycle, evaluation: Evaluation, config: Config) -> RemovalPlan:
    """Also refuse the requests that count as done. One may be left over, or be meant for a member that rejoined."""
    why = (
        "a member of this name has been removed before; to remove it again, delete the annotation "
        f"{config.annotations}/removed-node-name"
    )
    repeated = dict.fromkeys(removal_requests(cycle, config, done=True), why)
    return replace(evaluation.removals, refused=evaluation.removals.refused | repeated)


def rejoined_nodes(cycle: Cycle, evaluation: Evaluation, config: Config) -> list[Node]:
    """Return the Nodes whose record of a removal can go, because the member is back and no old request would revive."""
    names = sorted(cycle.nodes.keys() - removal_requests(cycle, config, done=True))
    voters = (cycle.nodes[name] for name in names if evaluation.states.get(name) == VOTER)
    return [node for node in voters if was_removed(node, config)]
