"""Limits the mirror's connections, which are counted apart from those that carry reports and renew certificates."""

from collections.abc import Callable
from typing import Protocol

from modules.cloudhub.metrics import MirrorUsage

PER_NODE = 16
"""The limit for one node. A further connection replaces its oldest, which a broken link has probably left behind."""


class Connection(Protocol):
    """What the mirror needs of a connection to the HTTPS port."""

    def detach(self, ended: Callable[[], None]) -> None:
        """Give up the connection's slot in the port's limits, and call `ended` when it is closed."""

    def keep_open(self) -> bool:
        """Restart the limit on the connection's lifetime. Return False if it is closed or no longer trusted."""

    def abort(self) -> None:
        """Close the connection at once."""


class Connections:
    """The connections that have been used for the mirror, by node."""

    def __init__(self, limit: int, usage: MirrorUsage) -> None:
        self._limit = limit
        self._usage = usage
        self._by_node: dict[str, list[Connection]] = {}
        self._count = 0

    def admit(self, node: str, connection: Connection) -> bool:
        """Count a connection until it ends. Return False if there is no room for it."""
        of_node = self._by_node.get(node, [])
        if connection in of_node:
            return True
        is_at_a_limit = len(of_node) >= PER_NODE or self._count >= self._limit
        if of_node and is_at_a_limit:  # The node makes room by giving up its own oldest connection.
            oldest = of_node[0]
            self._remove(node, oldest)
            oldest.abort()
        if self._count >= self._limit:
            return False
        self._by_node.setdefault(node, []).append(connection)
        self._add(1)
        connection.detach(lambda: self._remove(node, connection))
        return True

    def _remove(self, node: str, connection: Connection) -> None:
        of_node = self._by_node.get(node, [])
        if connection in of_node:
            of_node.remove(connection)
            self._add(-1)
            if not of_node:
                del self._by_node[node]

    def _add(self, number: int) -> None:
        self._count += number
        self._usage.connections += number
