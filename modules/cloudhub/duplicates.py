"""Detect two hosts that use one node's identity, as hosts booted from a cloned disk image do.

When a new session replaces an open one, the hub pings the old connection before closing it. An agent never keeps two
connections, so a response proves that there is a second host. This works with agents of every release. No upgrade is
started on the node while the ping is pending, or for `REMEMBERED` seconds after a response.

The new connection must win, because a host whose network vanished cannot close the old one. A machine ID would not
reveal a copy, since it is cloned with the disk. `modules/bridge/directory.py` does the same across hubs.
"""

from collections.abc import Callable, Iterator

from msgspec import Struct
from picows import WSCloseCode

from beehive.messages import wire
from beehive.messages.fleet import SendToNode
from modules.cloudhub.ports.connection import NodeConnection

PING_TIMEOUT = 3.0
"""Seconds after which a replaced connection that has not responded counts as dead."""
RECONNECT_WITHIN = 30.0
"""Seconds within which the displaced host is told to reconnect, so that the two do not replace each other rapidly."""
REMEMBERED = 120.0
"""Seconds for which a node stays a duplicate. While both hosts run, each reconnect renews that."""


class _Probe(Struct):
    """A replaced connection whose ping is pending, and the commands that wait for the result."""

    connection: NodeConnection
    deadline: float
    held: list[SendToNode]


class DuplicateDetector:
    """The pending pings and the known duplicates. Times are on the event loop's clock."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._probes: dict[str, _Probe] = {}
        self._until: dict[str, float] = {}
        """By node that is a duplicate, the time until which it counts as one."""

    def __contains__(self, node: str) -> bool:
        return node in self._until

    def __len__(self) -> int:
        return len(self._until)

    def is_suspected(self, node: str) -> bool:
        """Return whether the node is a duplicate, or a ping has yet to decide that."""
        return node in self._until or node in self._probes

    def probe(self, replaced: NodeConnection) -> None:
        """Ping a connection that a newer one has replaced."""
        earlier = self._probes.get(replaced.node)
        if earlier:
            close_replaced(earlier.connection)
        self._probes[replaced.node] = _Probe(replaced, self._clock() + PING_TIMEOUT, earlier.held if earlier else [])
        replaced.retire()

    def hold_back(self, command: SendToNode) -> bool:
        """Withhold the command if two hosts may be using the node's identity, and return whether it was withheld.

        While a ping to the replaced connection is pending, the command is queued until the ping is decided.

        For a known duplicate, the command is dropped.
        """
        if probe := self._probes.get(command.node):
            probe.held.append(command)
            return True
        return command.node in self._until

    def responded(self, connection: NodeConnection) -> bool:
        """Record that a replaced connection is alive, and close it. Return whether the node is a new duplicate."""
        node = connection.node
        new = node not in self._until
        self._until[node] = self._clock() + REMEMBERED
        self._probes.pop(node, None)
        reason = wire.spread_reason(RECONNECT_WITHIN, "another host is connected with this node's identity")
        connection.close(WSCloseCode.SERVICE_RESTART, reason)
        return new

    def disconnected(self, connection: NodeConnection) -> list[SendToNode]:
        """End the probe of a connection that has closed, and return the commands that waited for it."""
        probe = self._probes.get(connection.node)
        if probe is None or probe.connection is not connection:
            return []
        return self._probes.pop(connection.node).held

    def timed_out(self) -> Iterator[SendToNode]:
        """Close the replaced connections that did not respond, and yield the commands that waited for them."""
        now = self._clock()
        for node in [node for node, probe in self._probes.items() if probe.deadline <= now]:
            probe = self._probes.pop(node)
            close_replaced(probe.connection)
            yield from probe.held

    def expired(self) -> list[str]:
        """Forget and return the nodes for which no second host has been seen for `REMEMBERED` seconds."""
        now = self._clock()
        nodes = [node for node, until in self._until.items() if until <= now]
        for node in nodes:
            del self._until[node]
        return nodes


def close_replaced(connection: NodeConnection) -> None:
    """Close a connection that a newer one has replaced."""
    connection.close(WSCloseCode.POLICY_VIOLATION, "replaced by a newer connection of the same node")
