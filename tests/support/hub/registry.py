"""A node registry with connections that need no socket."""

import asyncio
from typing import Any

from beehive.api.nodes.identities import Identities
from beehive.bus import Bus
from beehive.bus.router import Declaration
from beehive.environment import Environment
from beehive.messages.fleet import ListOnline, NodeMessage, NodeOffline, NodeOnline
from beehive.module import Endpoint
from modules.cloudhub.node_registry import NodeRegistry, RateLimit
from modules.cloudhub.sessions import Sessions


class Connected:
    """A fake connection with the attributes that the node registry uses."""

    def __init__(self, node: str, *, legacy: bool) -> None:
        self.node, self.legacy, self.epoch, self.refused = node, legacy, 7, 0
        self.unread_since = 0.0
        self.received: list[NodeMessage] = []
        self.written: list[bytes] = []
        self.closed = ""

    def write(self, data: bytes) -> bool:
        self.written.append(data)
        return True

    def close(self, _code: Any, reason: str) -> None:
        self.closed = reason


def fleet() -> NodeRegistry:
    declaration = Declaration("cloudhub", accepts=(ListOnline,), sends=(NodeMessage, NodeOnline, NodeOffline))
    bus = Bus((declaration, Declaration("taskmanager", accepts=(NodeMessage,))), {"cloudhub": 8, "taskmanager": 8})
    made = NodeRegistry(
        Endpoint("cloudhub", bus),
        Environment(),
        Sessions(1),
        asyncio.ensure_future,
        RateLimit(100.0, 100.0),
        Identities(),
    )
    made.forwarder.forward = lambda connection, message: connection.received.append(message)
    made.leadership.update(asyncio.get_running_loop().time() + 60)
    return made
