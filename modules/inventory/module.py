"""The inventory module's loop, which follows the sessions and the Nodes while this process leads, and patches Nodes."""

import asyncio
import contextlib
import heapq
import logging
from collections import Counter

import anyio
from anyio.lowlevel import checkpoint_if_cancelled
from msgspec.structs import replace

from beehive.api.nodes.identities import Identities, identity_on
from beehive.api.nodes.inventory import is_connected
from beehive.api.nodes.node import Node
from beehive.bus.router import Kinds
from beehive.environment import Environment
from beehive.errors import PeerFailedError, RequestTimeoutError, UndeliverableError
from beehive.message import Lagged, Message
from beehive.messages.fleet import (
    InventoryReported,
    ListOnline,
    NodeOffline,
    NodeOnline,
    NodesRefused,
    NodesRejected,
    Online,
    PresenceChanged,
    Session,
)
from beehive.messages.kubernetes import (
    Conflict,
    LeadershipChanged,
    ListNodes,
    NodeChanged,
    NodeGone,
    Nodes,
    NotFound,
    Patched,
    PatchNode,
    PatchNodeCondition,
    StoreRestored,
    Unreachable,
    WriteResult,
)
from beehive.messages.leadership import Leadership, Transition
from beehive.module import Endpoint
from modules.inventory.changes import (
    NO_ROOM,
    REJECTED,
    connected_patch,
    disconnected_patch,
    identity_patch,
    inventory_patch,
    label_patch,
    needs_same_patches,
    overdue_at,
    overdue_patch,
    refused_patch,
)
from modules.inventory.config import Config
from modules.rules.attention.model import PATIENCE

log = logging.getLogger(__name__)
_NO_ANSWER = (RequestTimeoutError, PeerFailedError, UndeliverableError)
_REQUEST_TIMEOUT = 30.0
_LIST_RETRY_DELAY = 0.5
_MAX_DELAY = 60.0
_YIELD_EVERY = 200


class InventoryKeeper:
    """The module that keeps the inventories and the condition `BeehiveAgentConnected` on the Nodes."""

    accepts: Kinds = (
        LeadershipChanged,
        NodeChanged,
        NodeGone,
        NodeOnline,
        NodeOffline,
        NodesRefused,
        NodesRejected,
        InventoryReported,
        PresenceChanged,
        StoreRestored,
        Lagged,
    )
    sends: Kinds = ()
    asks: Kinds = (ListNodes, ListOnline, PatchNode, PatchNodeCondition)

    def __init__(self, config: Config, environment: Environment, *, labels_offline: bool = False) -> None:
        self._labels_offline = labels_offline
        self._config = config
        self._environment = environment
        self.counters: Counter[str] = Counter()
        self._leadership = Leadership()
        self._term: _Term | None = None

    @property
    def warning(self) -> str:
        """For `/readyz?verbose`: why a Node cannot be written, or an empty string."""
        errors = self._term.errors.copy() if self._term else {}
        return next((f"the inventory of node {name} cannot be written: {why}" for name, why in errors.items()), "")

    async def run(self, endpoint: Endpoint) -> None:
        """Run until the inbox is closed."""
        endpoint.ready()
        async with anyio.create_task_group() as group:
            task: anyio.TaskHandle[None] | None = None
            async for envelope in endpoint.messages():
                body = envelope.body
                if isinstance(body, LeadershipChanged):
                    transition = self._leadership.update(body.until)
                    if task and transition is not Transition.RENEWED:
                        task.cancel()
                        task = self._term = None
                    if transition is Transition.ACQUIRED:
                        self._term = _Term(self, endpoint)
                        task = group.create_task(self._term.run())
                elif self._term:
                    self._term.handle(body)
            if task:
                task.cancel()


class _Term:
    """What one leader term knows. The informer refuses a write once the lease has ended."""

    def __init__(self, keeper: InventoryKeeper, endpoint: Endpoint) -> None:
        self._config = keeper._config
        self._now = keeper._environment.now
        self._counters = keeper.counters
        self._endpoint = endpoint
        self._labels_offline = keeper._labels_offline
        self._clock = asyncio.get_running_loop().time
        self._nodes: dict[str, Node] = {}
        self._sessions: dict[str, Session] = {}
        self._identities = Identities()
        """What the Nodes must record, also after a session has ended or a Node has been created again."""
        self._ended: dict[str, Session] = {}
        """The sessions whose last inventory may not be on the Node yet. It says whether the host was shut down."""
        self._absent_since: dict[str, tuple[float, float]] = {}
        """When this leader first saw each node without a session, on the event loop's clock and on the wall clock."""
        self._unserved_since: dict[str, float] = {}
        """When this leader first saw each Node Ready while its agent was marked absent, on the event loop's clock."""
        self._refusals: dict[str, str] = {}
        """By node without a session, why a hub has refused it."""
        self._open_since = 0.0
        """The last `Online.open_since`, which is the time from which a node without a session is known to be absent. It
        is 0.0 while a hub is closed or unreachable, and it advances while the fleet reconnects.
        """
        self._open_since_changed_at = 0.0
        """When `_open_since` last changed, on the event loop's clock."""
        self._stale = True
        """Whether events may have been missed, so that everything must be listed."""
        self._events_during_list: list[Message] | None = None
        """The events that have arrived during the current list, or None while no list is running. They may be newer
        than the list, so they are applied afterwards.
        """
        # The nodes to check next, as an ordered set.
        self._due: dict[str, None] = {}
        # A heap of (time, node). An entry counts only if `_timer_at` has the same time for its node.
        self._timers: list[tuple[float, str]] = []
        self._timer_at: dict[str, float] = {}
        self._next_write_at: dict[str, float] = {}
        """The earliest time at which each node may be written again. It is infinite while a write is in progress."""
        self._failures: Counter[str] = Counter()
        """The number of consecutive failed writes of each node, which determines its backoff."""
        self.errors: dict[str, str] = {}
        """Why the last write failed, by node."""
        self._wake = asyncio.Event()

    def handle(self, body: Message) -> None:
        """Apply an event.

        An event about one node is put aside while a list is running, and is dropped if a list is due, which will cover
        it.
        """
        if isinstance(body, Lagged | StoreRestored):
            self._stale = True
        elif isinstance(body, PresenceChanged):
            is_listing = self._events_during_list is not None
            is_hub_closed = not body.open_since
            # List again if sessions have changed without events, if they are unknown now, or if the running list may
            # have been answered before this change.
            if body.relist or is_hub_closed or is_listing:
                self._stale = True
            self._set_open_since(body.open_since)
        elif isinstance(body, NodesRefused | NodesRejected):
            self._note_refusals(body)
        elif self._events_during_list is not None:
            self._events_during_list.append(body)
        elif isinstance(body, NodeChanged) and self._has_no_news(body.node):
            self._adopt(body.node)
            return
        elif not self._stale:
            name = self._apply(body)
            self._due[name] = None
        self._wake.set()

    def _note_refusals(self, refusal: NodesRefused | NodesRejected) -> None:
        """A box that has been replaced may go on trying while its successor has the session."""
        for name in refusal.nodes:
            if name in self._nodes and name not in self._sessions:
                self._refusals[name] = REJECTED if isinstance(refusal, NodesRejected) else NO_ROOM
                self._due[name] = None

    def _has_no_news(self, node: Node) -> bool:
        """Return whether the Node needs no new check, as after a cordon or a change of its version."""
        known = self._nodes.get(node.metadata.name)
        return known is not None and needs_same_patches(known, node)

    def _set_open_since(self, open_since: float) -> None:
        if open_since != self._open_since:
            self._open_since = open_since
            self._open_since_changed_at = self._clock()

    def _apply(self, body: Message) -> str:
        """Update the cache, and return the name of the node that the event is about.

        Each session of a node has a higher epoch than the one before. An event with the known epoch updates or ends
        that session, and a NodeOnline with a higher one replaces it. Any other event is about an old session, and is
        ignored.
        """
        if isinstance(body, NodeChanged):
            self._adopt(body.node)
            return body.node.metadata.name
        if isinstance(body, NodeGone):
            if body.name in self._nodes and self._nodes[body.name].metadata.uid == body.uid:
                del self._nodes[body.name]
            return body.name
        assert isinstance(body, NodeOnline | NodeOffline | InventoryReported)
        known = self._sessions.get(body.node)
        if isinstance(body, NodeOnline):
            self._identities.connected(body.node, body.identity, is_contested=body.is_contested)
        if known and known.epoch == body.epoch:
            if isinstance(body, NodeOffline):
                self._ended[body.node] = self._sessions.pop(body.node)
            elif isinstance(body, NodeOnline):
                self._sessions[body.node] = replace(known, duplicate=body.duplicate)
            else:
                self._sessions[body.node] = replace(known, inventory=body.inventory)
        elif isinstance(body, NodeOnline) and (known is None or known.epoch < body.epoch):
            session = Session(body.node, body.epoch, self._now(), body.legacy, body.features, body.duplicate)
            self._sessions[body.node] = session
            if not body.legacy:
                self._absent_since.pop(body.node, None)
        return body.node

    def _adopt(self, node: Node) -> None:
        """Cache a Node, unless a newer version of it is already cached."""
        known = self._nodes.get(node.metadata.name)
        meta = node.metadata
        if not known or known.metadata.uid != meta.uid or _version(known) <= _version(node):
            self._nodes[meta.name] = node
            self._identities.advance(meta.name, identity_on(node))

    async def run(self) -> None:
        """Check each node that has changed or whose timer has fired, until the task is cancelled."""
        slots = asyncio.Semaphore(self._config.max_concurrent_writes)

        async def update(name: str) -> None:
            await checkpoint_if_cancelled()
            await self._update(name)
            slots.release()

        async with anyio.create_task_group() as group:
            while True:
                self._wake.clear()
                while self._stale:
                    await self._list()
                self._fire_timers()
                names = self._due
                self._due = {}
                for nth, name in enumerate(names, 1):
                    if self._needs_write(name):
                        # This prevents a second write to the node until `_update` has finished and set the real time.
                        self._next_write_at[name] = float("inf")
                        await slots.acquire()
                        group.create_task(update(name))
                    if nth % _YIELD_EVERY == 0:
                        await asyncio.sleep(0)
                with anyio.move_on_at(self._next_timer()):
                    await self._wake.wait()

    async def _list(self) -> None:
        """List the Nodes and the sessions. Nothing is known about absent agents unless every hub is open."""
        self._stale = False
        self._events_during_list = []
        listed: tuple[Nodes, Online] | None = None
        with contextlib.suppress(*_NO_ANSWER):
            connected = await self._endpoint.ask(ListOnline(), _REQUEST_TIMEOUT)
            if connected.open_since:
                listed = await self._endpoint.ask(ListNodes(), _REQUEST_TIMEOUT), connected
        missed = self._events_during_list
        self._events_during_list = None
        if listed is None:
            self._stale = True
            await asyncio.sleep(_LIST_RETRY_DELAY)
            return
        nodes, online = listed
        self._set_open_since(online.open_since)
        self._nodes = {node.metadata.name: node for node in nodes.items}
        self._sessions = {session.node: session for session in online.sessions}
        self._identities.read(nodes.items)
        for session in online.sessions:
            self._identities.connected(session.node, session.identity, is_contested=session.is_contested)
        for body in missed:
            self._apply(body)
        self._due = dict.fromkeys((*self._nodes, *self.errors))

    def _next_timer(self) -> float | None:
        """Return when the earliest timer expires, or None if there is none."""
        if not self._timers:
            return None
        due_at, _ = self._timers[0]
        return due_at

    def _fire_timers(self) -> None:
        """Mark the nodes whose timers have expired as due for a check."""
        while self._timers and self._timers[0][0] <= self._clock():
            due_at, name = heapq.heappop(self._timers)
            if self._timer_at.get(name) == due_at:
                del self._timer_at[name]
                self._due[name] = None

    def _check_at(self, at: float, name: str) -> None:
        """Schedule a check of the node at a time on the event loop's clock, unless an earlier one is scheduled."""
        if at < self._timer_at.get(name, float("inf")):
            self._timer_at[name] = at
            heapq.heappush(self._timers, (at, name))
            self._wake.set()

    def _needs_write(self, name: str) -> bool:
        """Return whether to write the Node now. If it was written too recently, schedule a later check instead."""
        if self._stale:  # The next list checks every Node.
            return False
        request = self._request(name)
        held_until = self._next_write_at.get(name, 0.0)
        if held_until > self._clock():
            self._check_at(held_until, name)
            return False
        self._next_write_at.pop(name, None)
        if request is None:
            self.errors.pop(name, None)
            del self._failures[name]
        return request is not None

    def _request(self, name: str) -> PatchNode | PatchNodeCondition | None:
        """Return the next write that the Node needs, if any. The identity comes first: it keeps a replaced box out."""
        node = self._nodes.get(name)
        patch = identity_patch(node, self._identities.current(name)) if node else None
        return patch or self._agent_request(name)

    def _agent_request(self, name: str) -> PatchNode | PatchNodeCondition | None:
        """Return the next write about the node's agent, if any.

        The inventory is written before the condition, so that a Node that shows as connected has a current inventory.

        The cases are, in order: the last inventory of a session that has ended, the loss of the agent's connection, the
        inventory and the condition of a current session, and the offline label.
        """
        node = self._nodes.get(name)
        session = self._sessions.get(name)
        if session and session.legacy:  # KubeEdge's EdgeCore is not Beehive's agent.
            session = None
        if last_inventory := self._last_inventory_patch(name):
            return last_inventory
        if node is not None and session is None and is_connected(node):
            self._refusals.pop(name, None)  # Only an agent that goes on trying counts as refused.
            return self._disconnection_request(name, node)
        self._absent_since.pop(name, None)
        if node is None or session:
            self._refusals.pop(name, None)
            self._unserved_since.pop(name, None)
        if node is None:
            return None
        if session:
            request = inventory_patch(node, session, self._now()) or connected_patch(node, session, self._now())
        else:
            request = self._absence_request(name, node)
        return request or label_patch(node, may_add=self._labels_offline)

    def _absence_request(self, name: str, node: Node) -> PatchNodeCondition | None:
        """Return the patch that says that an absent agent is refused or overdue, or schedule a later check.

        The Node must have been Ready for a while before this leader's eyes, so that neither a host's clock nor a time
        without a leader counts.
        """
        if why := self._refusals.get(name):
            return refused_patch(node, why, self._now())
        due = overdue_at(node)
        if due is None:
            self._unserved_since.pop(name, None)
            return None
        seen_from = max(self._unserved_since.setdefault(name, self._clock()), self._open_since_changed_at)
        remaining = max(due - self._now(), seen_from + PATIENCE - self._clock())
        if remaining > 0:
            self._check_at(self._clock() + remaining + 1, name)
            return None
        return overdue_patch(node, self._now())

    def _disconnection_request(self, name: str, node: Node) -> PatchNodeCondition | None:
        """Return the patch for a Node that shows as connected but has no session, or schedule a later check.

        The loss is written only after `offlineAfter`, counted from the loss or from the last change of `_open_since`,
        whichever is later.
        """
        counts_from, lost_since = self._absent_since.setdefault(name, (self._clock(), self._now()))
        counts_from = max(counts_from, self._open_since_changed_at)
        if self._clock() < counts_from + self._config.offline_after:
            self._check_at(counts_from + self._config.offline_after, name)
            return None
        return disconnected_patch(node, lost_since)

    def _last_inventory_patch(self, name: str) -> PatchNode | None:
        """Return the patch that stores what an agent reported just before its session ended, if the Node lacks it."""
        node = self._nodes.get(name)
        ended = self._ended.get(name)
        if ended is None:
            return None
        is_last = ended.inventory and name not in self._sessions
        patch = inventory_patch(node, ended, self._now()) if node and is_last else None
        if patch is None:
            del self._ended[name]
        return patch

    async def _update(self, name: str) -> None:
        """Write what the Node still lacks, and then leave it alone for a while."""
        for _ in range(3):  # the identity, the inventory and the condition
            request = None if self._stale else self._request(name)
            if request is None:
                break
            result = await self._write(request)
            may_continue = self._handle_result(name, result)
            if not may_continue:
                break
        # The pause doubles with each failure, up to a minute. A longer `minInterval` is not shortened.
        delay = self._config.min_interval * 2 ** min(self._failures[name], 16)
        self._next_write_at[name] = self._clock() + min(delay, max(_MAX_DELAY, self._config.min_interval))
        self._check_at(self._next_write_at[name], name)

    async def _write(self, request: PatchNode | PatchNodeCondition) -> WriteResult:
        try:
            return await self._endpoint.ask(request, _REQUEST_TIMEOUT)
        except _NO_ANSWER as error:
            return Unreachable(str(error))

    def _handle_result(self, name: str, result: WriteResult) -> bool:
        """Learn from the result of a write, and return whether another may follow at once."""
        if isinstance(result, Patched | Conflict):
            if isinstance(result.object, Node):
                self._adopt(result.object)
            self._counters["written" if isinstance(result, Patched) else "conflicts"] += 1
            self.errors.pop(name, None)
            del self._failures[name]
            return True
        self._failures[name] += 1
        if not isinstance(result, NotFound):
            if not self.errors:
                log.warning("the inventory of node %s cannot be written, and will be retried: %s", name, result.reason)
            self.errors[name] = result.reason
        return False


def _version(node: Node) -> int:
    return int(node.metadata.resource_version or 0)
