"""Say for how long a host's absence explains that work waits for it."""

from collections.abc import Iterable

from msgspec.structs import replace

from beehive.api.nodes.inventory import connection_of, inventory_of
from beehive.api.nodes.node import Node, is_ready, ready_changed_at
from beehive.environment import parse_time
from beehive.text import listed
from modules.rules.attention.model import PATIENCE, Problem, Topic, Work, problem_of
from modules.rules.soak.running_time import usual_absence

_LATE_RETURN_PATIENCE = 120.0


def is_away(node: Node) -> bool:
    """Return whether the agent is not connected. For a host without an agent, the Node's readiness says so."""
    connection = connection_of(node)
    return connection.status != "True" if connection else not is_ready(node)


def moved_at(node: Node) -> float:
    """Return when the host last left or returned."""
    connection = connection_of(node)
    return parse_time(connection.last_transition_time if connection else ready_changed_at(node))


def allowance(node: Node) -> float:
    """Return the seconds for which the host may be away."""
    inventory = inventory_of(node)
    targets = inventory.targets if inventory else ()
    return max((usual_absence(target.health) for target in targets), default=0) + PATIENCE


def is_excused(node: Node, now: float) -> bool:
    """Return whether the host is away for no longer than usual, or has only just returned."""
    return now < moved_at(node) + (allowance(node) if is_away(node) else PATIENCE)


def has_had_time(node: Node, since: float, now: float) -> bool:
    """Return whether the host is here, and has been for long enough to begin work that has waited from `since`.

    Only the return from one usual absence gets the full patience, or a host that keeps reconnecting would hide a wait.
    """
    if is_away(node):
        return False
    returned_at = moved_at(node)
    if returned_at <= since + allowance(node):
        return now >= returned_at + PATIENCE
    if is_ready(node):  # If the Node was Ready throughout, only the agent's session is new.
        returned_at = min(returned_at, parse_time(ready_changed_at(node)))
    return now >= returned_at + _LATE_RETURN_PATIENCE


def is_overdue(node: Node, now: float) -> bool:
    """Return whether the host is away for longer than usual."""
    return is_away(node) and not is_excused(node, now)


def problem_of_overdue(work: Work, since: float, nodes: Iterable[Node]) -> Problem:
    names = sorted(node.metadata.name for node in nodes)
    cause = f"these are away for longer than usual: {listed(names)}"
    problem = problem_of(work, Topic.HOSTS_AWAY, since, cause, f"beehive node describe {names[0]}")
    return replace(problem, remedy="check their power, network and agents").with_hosts(names)
