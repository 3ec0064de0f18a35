"""Tracks the hubs that the leader cannot reach, whose nodes may well be connected. It does no I/O."""

from collections.abc import Collection, Iterable

ISOLATED_AFTER = 120.0
"""Seconds without NATS after which a hub hands its nodes over."""
FORGET_AFTER = 180.0
"""Seconds for which a missing hub is waited for while others can be reached. By then it is dead or has no nodes."""


class Roster:
    """The missing hubs of one leader term."""

    def __init__(self) -> None:
        self.missing: dict[str, float] = {}
        """By hub, the seconds for which it has been waited for."""
        self._nodes: dict[str, set[str]] = {}
        """By missing hub, its nodes that have not connected elsewhere. A hub that was never linked has no entry."""
        self._seen: set[str] = set()
        """The hubs that this leader has heard of. Another hub's older list does not bring them back."""

    def linked(self, hub: str, others: Iterable[str]) -> None:
        """Record that a hub has listed its sessions. Start waiting for `others`, the hubs of an earlier leader."""
        self._seen.add(hub)
        self.forget(hub)
        # Only a hub that is new to this leader is added, so that one which it has given up on is not awaited again.
        self.missing |= {other_hub: 0.0 for other_hub in others if other_hub not in self._seen}
        self._seen.update(self.missing)

    def lost(self, hub: str, nodes: Collection[str]) -> None:
        """Record that the link of a hub with these nodes has ended without notice."""
        self.missing[hub] = 0.0
        if nodes:
            self._nodes[hub] = set(nodes)

    def forget(self, hub: str) -> None:
        """Stop waiting for a hub."""
        self._seen.add(hub)
        self.missing.pop(hub, None)
        self._nodes.pop(hub, None)

    def found(self, node: str) -> None:
        """Record that a node has a session. A hub whose nodes have all moved is no longer waited for."""
        for hub, nodes in tuple(self._nodes.items()):
            nodes.discard(node)
            if not nodes:
                self.forget(hub)

    def wait(self, seconds: float) -> list[str]:
        """Add `seconds` to the time waited for each missing hub. Forget and return those that are overdue."""
        self.missing = {hub: waited + seconds for hub, waited in self.missing.items()}
        overdue = [hub for hub, waited in self.missing.items() if waited >= FORGET_AFTER]
        for hub in overdue:
            self.forget(hub)
        return overdue
