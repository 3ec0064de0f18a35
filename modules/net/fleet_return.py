"""Tracks whether a fleet is still reconnecting after the cloud could not see it.

A large fleet needs longer than `offlineAfter` for that. Meanwhile no node counts as offline, and no deadline passes.
"""

_GROWTH = 1.01
_QUIET = 60.0
"""Seconds without growth after which the fleet has returned. An agent's backoff is at most half as long."""


class FleetReturn:
    """The time from which a node's absence counts. It advances for as long as the number of sessions keeps growing.

    Each step needs a new maximum that is 1% higher, so nodes that come and go cannot postpone it for ever.
    """

    def __init__(self, now: float, connected: int = 0) -> None:
        self.since = now
        self._most = connected

    def observe(self, connected: int, now: float) -> bool:
        """Take the current number of sessions into account, and return whether `since` has advanced."""
        if connected <= self._most * _GROWTH or now - self.since > _QUIET:
            return False
        self.since, self._most = now, connected
        return True
