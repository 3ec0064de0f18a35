"""Decides which local users may use the control socket."""

import grp

from beehive.errors import ConfigError, Problem
from beehive.unix_socket import Peer


def is_authorized(peer: Peer, own: int, group: int | None) -> bool:
    """Return whether the peer is root, the agent's own user, or a member of the configured group."""
    return peer.uid in (0, own) or (group is not None and group in peer.groups)


def group_id(group: str) -> int | None:
    """Return a group's GID, or None if no group is configured. Raises ConfigError if the group does not exist."""
    if not group:
        return None
    try:
        return grp.getgrnam(group).gr_gid
    except KeyError:
        problem = f"there is no group {group!r} on this host; create it: groupadd --system {group}"
        raise ConfigError("the configuration", [Problem("here", "control.group", problem)]) from None
