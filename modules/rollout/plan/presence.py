"""Find out whether a node's host is there to be judged. An agent older than 0.6.0 always counts as present."""

from enum import Enum

from beehive.api.inventory import HOST_SHUTTING_DOWN, HOST_UNCLEAN_BOOT, HOST_UP, Health, connection_of, is_connected
from beehive.api.node import Node, is_ready, ready_changed_at


class Presence(Enum):
    """Whether a host is there. The value follows the names of such hosts in a message."""

    PRESENT = "present"
    RECOVERING = "recovering from a boot or another change"
    AWAY = "shut down"
    SILENT = "silent without a shutdown"
    """It may have lost its power or its link, or the release may have cut its network."""


def find_presence(node: Node, health: Health | None, *, has_reported: bool) -> Presence:
    """Return the host's presence. `has_reported` says whether its agent's current session has sent an inventory."""
    if health is None or not health.host:
        return Presence.PRESENT
    if health.host == HOST_SHUTTING_DOWN:
        return Presence.AWAY
    if is_absent(node, has_reported=has_reported) or health.host == HOST_UNCLEAN_BOOT:
        return Presence.SILENT
    return Presence.PRESENT if health.host == HOST_UP else Presence.RECOVERING


def is_absent(node: Node, *, has_reported: bool) -> bool:
    """Return whether the agent is gone. The Node must agree, as agents also reconnect after each change of leader."""
    return not has_reported and not (is_connected(node) and is_ready(node))


def find_departure(node: Node) -> str | None:
    """Return when an absent host was last heard from, as far as its Node shows that."""
    connection = connection_of(node)
    if connection is not None and connection.status != "True":
        return connection.last_transition_time
    return None if is_ready(node) else ready_changed_at(node) or None
