"""Follow the Nodes and the sessions from their events, and tell each pass which nodes have changed since the last."""

from typing import NamedTuple

from beehive.api.nodes.node import Node
from beehive.message import Lagged, Message
from beehive.messages.fleet import InventoryReported, ListOnline, NodeOffline, NodeOnline, PresenceChanged
from beehive.messages.kubernetes import ListNodes, NodeChanged, NodeGone, StoreRestored
from beehive.module import Endpoint
from modules.rules.health_requests import HealthRequests

FLEET_EVENTS = (NodeChanged, NodeGone, NodeOnline, NodeOffline, InventoryReported)


class _Seen(NamedTuple):
    """A session, with its inventory if the event or the list had one."""

    epoch: int
    inventory: str


class FleetView:
    """The Nodes and the connected agents. They change only in `refresh`, so a pass may read them in another thread."""

    def __init__(self) -> None:
        self.nodes: dict[str, Node] = {}
        self.online: set[str] = set()
        self.reported: dict[str, str] = {}
        """By connected node, the inventory of its current session, or an empty string before the first."""
        self.requests = HealthRequests()
        self._epochs: dict[str, int] = {}
        """By connected node, the number that identifies its session. It changes when the agent connects again."""
        self.has_all_sessions = False
        """Whether every hub had reported its sessions when they were last listed."""
        self._node_events: dict[str, Node | None] | None = None
        """By name, the latest state of each changed Node. It is None if the Nodes must be listed."""
        self._session_events: dict[str, _Seen | None] | None = None
        """By name, the session that each changed node has now. It is None if the sessions must be listed."""

    def handle(self, event: Message) -> None:
        """Keep an event for the next `refresh`."""
        match event:
            case NodeChanged(node=node) if self._node_events is not None:
                self._node_events[node.metadata.name] = node
            case NodeGone(name=name) if self._node_events is not None:
                self._node_events[name] = None
            case NodeOnline(node=name, epoch=epoch) if self._session_events is not None:
                known = self._session_events.get(name)
                self._session_events[name] = known if known and known.epoch == epoch else _Seen(epoch, "")
            case InventoryReported(node=name, epoch=epoch) if self._session_events is not None:
                self._session_events[name] = _Seen(epoch, event.inventory)
            case NodeOffline(node=name) if self._session_events is not None:
                self._session_events[name] = None
            case PresenceChanged():
                # Without `open_since`, some hub's sessions are unknown. They are listed whenever that begins or ends.
                stays_known = event.open_since and self.has_all_sessions
                if event.relist or not stays_known:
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
        sessions: dict[str, _Seen | None] = {}
        if self._node_events is None:
            self._node_events = {}
            listed = await endpoint.ask(ListNodes(), timeout)
            # A known Node that the list lacks keeps the value None, which removes it. The same goes for sessions
            # below.
            nodes = dict.fromkeys(self.nodes) | {node.metadata.name: node for node in listed.items}
        if self._session_events is None:
            self._session_events = {}
            response = await endpoint.ask(ListOnline(), timeout)
            self.has_all_sessions = bool(response.open_since)
            sessions = dict.fromkeys(self.online) | {
                session.node: _Seen(session.epoch, session.inventory) for session in response.sessions
            }
        if self._node_events:
            nodes = nodes | self._node_events
            self._node_events = {}
        changed = self._apply_nodes(nodes) | self._apply_sessions(sessions)
        if self._session_events:
            changed |= self._apply_sessions(self._session_events)
            self._session_events = {}
        return changed

    def _apply_nodes(self, nodes: dict[str, Node | None]) -> set[str]:
        """Store these Nodes, remove those whose value is None, and return the names of the changed ones."""
        changed = {name for name, node in nodes.items() if node is not self.nodes.get(name)}
        for name in changed:
            node = nodes[name]
            if node is None:
                del self.nodes[name]
            else:
                self.nodes[name] = node
        return changed

    def _apply_sessions(self, sessions: dict[str, _Seen | None]) -> set[str]:
        """Store these sessions, and return the nodes that have connected, disconnected or sent another inventory."""
        before = {name: self.reported.get(name) for name in sessions}
        for name, session in sessions.items():
            if session is None or session.epoch != self._epochs.get(name):
                self.online.discard(name)
                self.reported.pop(name, None)
                self._epochs.pop(name, None)
                self.requests.forget(name)
            if session is not None:
                self.online.add(name)
                self.reported[name] = session.inventory or self.reported.get(name, "")
                self._epochs[name] = session.epoch
        return {name for name, inventory in before.items() if inventory != self.reported.get(name)}
