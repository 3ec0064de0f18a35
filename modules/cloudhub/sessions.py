"""Track the sessions of connected nodes. Each node has at most one.

A new session replaces the previous one, and its epoch is greater than all earlier epochs, even across restarts. The end
of an older session never removes a newer one.
"""

from msgspec.structs import replace

from beehive.api.nodes.identities import Identity
from beehive.messages.fleet import Session

BLOCK = 1_000_000
"""The number of epochs that are reserved in the journal at a time."""


def first_epoch(now: float, reserved: int) -> int:
    """Return an epoch that is at least as high as any that an earlier process can have issued.

    `reserved` is the highest epoch that the journal has reserved. It is 0 if that record was lost, and the current time
    in milliseconds then serves instead.
    """
    return max(int(now * 1000), reserved)


class Sessions:
    """The current sessions and the last epoch issued."""

    def __init__(self, after: int) -> None:
        self.last_epoch = after
        self._newest: dict[str, Session] = {}

    def __len__(self) -> int:
        return len(self._newest)

    def begin(
        self,
        node: str,
        now: float,
        legacy: bool,
        features: tuple[str, ...] = (),
        duplicate: bool = False,
        identity: Identity | None = None,
    ) -> tuple[Session, Session | None]:
        """Start a session for a node. Return it with the session that it replaces, if any."""
        self.last_epoch += 1
        session = Session(node, self.last_epoch, now, legacy, features, duplicate, identity=identity)
        replaced = self._newest.get(node)
        self._newest[node] = session
        return session, replaced

    def set_duplicate(self, node: str, duplicate: bool) -> Session | None:
        return self._set_flag(node, "duplicate", duplicate)

    def set_contested(self, node: str, is_contested: bool) -> Session | None:
        return self._set_flag(node, "is_contested", is_contested)

    def _set_flag(self, node: str, flag: str, value: bool) -> Session | None:
        """Set a flag on the node's session. Return the session if that changed it."""
        session = self._newest.get(node)
        if session is None or getattr(session, flag) == value:
            return None
        self._newest[node] = replace(session, **{flag: value})
        return self._newest[node]

    def set_inventory(self, node: str, epoch: int, inventory: str) -> bool:
        """Keep the inventory with the node's session. Return whether that is the newest session and has changed."""
        session = self._newest.get(node)
        if session is None or session.epoch != epoch or session.inventory == inventory:
            return False
        self._newest[node] = replace(session, inventory=inventory)
        return True

    def end(self, node: str, epoch: int) -> bool:
        """End a session. Return True if it was the node's newest, so that the node is now offline."""
        newest = self._newest.get(node)
        if newest is None or newest.epoch != epoch:
            return False
        del self._newest[node]
        return True

    def all(self) -> tuple[Session, ...]:
        """Return all current sessions, in the order in which their nodes came online."""
        return tuple(self._newest.values())
