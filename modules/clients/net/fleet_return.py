"""Tracks whether a fleet is still reconnecting after the cloud could not see it.

A large fleet needs longer than `offlineAfter` for that. Meanwhile no node counts as offline, and no deadline passes.
"""

# A loss of sessions that exceeds both this number and this share probably has its cause on the cloud side.
_MANY = 100
_MANY_SHARE = 0.01
_QUIET = 60.0
"""Seconds without growth after which the fleet has returned. An agent's backoff is at most half as long."""


class FleetReturn:
    """Tracks `since`, the time from which a node's absence counts.

    While a fleet reconnects, `since` moves forward each time the number of sessions reaches a new maximum. A few nodes
    that come and go reach no new maximum, so they cannot move it for ever. When many sessions are lost at once, as when
    a hub hands its nodes over or a load balancer restarts, the tracking starts again.
    """

    def __init__(self, now: float, connected: int = 0) -> None:
        self.since = now
        self._most = connected
        """The highest number of sessions since the tracking last started."""

    def observe(self, connected: int, now: float) -> bool:
        """Record the number of sessions. If many were lost or nodes are returning, set `since` and return True."""
        is_returning = connected > self._most and now - self.since <= _QUIET
        has_lost_many = self._most - connected > max(_MANY, _MANY_SHARE * self._most)
        if is_returning or has_lost_many:
            self.since = now
            self._most = connected
            return True
        self._most = max(self._most, connected)
        return False
