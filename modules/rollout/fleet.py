"""Follow the Nodes and the sessions from their events, and tell each pass which nodes have changed since the last."""

from beehive.api.node import Node
from beehive.message import Lagged, Message
from beehive.messages.fleet import ListOnline, NodeOffline, NodeOnline, PresenceChanged
from beehive.messages.kubernetes import ListNodes, NodeChanged, NodeGone, StoreRestored
from beehive.module import Endpoint


class FleetView:
    """The Nodes and the connected agents. They change only in `refresh`, so a pass may read them in another thread."""

    def __init__(self) -> None:
        self.nodes: dict[str, Node] = {}
        self.online: set[str] = set()
        self.has_all_sessions = False
        """Whether every hub had reported its sessions when they were last listed."""
        self._node_events: dict[str, Node | None] | None = None
        """By name, the latest state of each changed Node. It is None if the Nodes must be listed."""
        self._session_events: dict[str, bool] | None = None
        """By name, whether each changed node is connected now. It is None if the sessions must be listed."""

    def handle(self, event: Message) -> None:
        """Keep an event for the next `refresh`."""
        match event:
            case NodeChanged(node=node) if self._node_events is not None:
                self._node_events[node.metadata.name] = node
            case NodeGone(name=name) if self._node_events is not None:
                self._node_events[name] = None
            case NodeOnline(node=name) | NodeOffline(node=name) if self._session_events is not None:
                self._session_events[name] = isinstance(event, NodeOnline)
            case PresenceChanged() if event.relist or not (event.open_since and self.has_all_sessions):
                self._session_events = None
            case Lagged() | StoreRestored():
                self.relist()

    def relist(self) -> None:
        """Have the next `refresh` list everything, because events may have been missed."""
        self._node_events = self._session_events = None

    async def refresh(self, endpoint: Endpoint, timeout: float) -> set[str]:
        """Apply the events, and return the nodes that have changed. Call `relist` if a request fails.

        Events that arrive during a list are applied after it, because they may be newer.
        """
        nodes: dict[str, Node | None] = {}
        sessions: dict[str, bool] = {}
        if self._node_events is None:
            self._node_events = {}
            listed = await endpoint.ask(ListNodes(), timeout)
            nodes = dict.fromkeys(self.nodes) | {node.metadata.name: node for node in listed.items}
        if self._session_events is None:
            self._session_events = {}
            found = await endpoint.ask(ListOnline(), timeout)
            online, self.has_all_sessions = {one.node for one in found.sessions}, bool(found.open_since)
            sessions = {name: name in online for name in online ^ self.online}
        if self._node_events:
            nodes, self._node_events = nodes | self._node_events, {}
        if self._session_events:
            sessions, self._session_events = sessions | self._session_events, {}
        return self._apply(nodes, sessions)

    def _apply(self, nodes: dict[str, Node | None], sessions: dict[str, bool]) -> set[str]:
        changed = {name for name, node in nodes.items() if node is not self.nodes.get(name)}
        for name in changed:
            if (node := nodes[name]) is None:
                del self.nodes[name]
            else:
                self.nodes[name] = node
        for name, is_online in sessions.items():
            if is_online:
                self.online.add(name)
            else:
                self.online.discard(name)
        return changed.union(sessions)
