"""The controller's cache of jobs, nodes and sessions.

The cache needs no persistence. Its content was read from the API server and CloudHub, or is about to be written to the
API server.
"""

from collections import OrderedDict
from collections.abc import Container, Iterable, Iterator, Mapping

from msgspec.structs import replace

from beehive.api.nodes.inventory import parsed
from beehive.api.nodes.node import Cordon, Node, has_cordon
from beehive.api.objects.nodeupgradejob import IN_PROGRESS, KIND, PENDING, NodeEntry, NodeUpgradeJob
from beehive.messages.fleet import InventoryReported, NodeOffline, NodeOnline, Online, Session
from beehive.messages.tasks import TARGETS_FEATURE, TaskReport
from modules.taskmanager.cloud.job_state import JobState, is_older
from modules.taskmanager.cloud.rules.entries import deadline
from modules.taskmanager.cloud.rules.jobs import begins
from modules.taskmanager.cloud.rules.model import Fleet
from modules.taskmanager.cloud.rules.node_index import NodeIndex
from modules.taskmanager.cloud.rules.ownership import Owner, cordon_of
from modules.taskmanager.codes import AFTER_SUCCESS
from modules.taskmanager.config import CloudConfig

_MANY_REFUSED = 100
"""A hub learns a node's name only from its handshake. With more refused nodes, others may be queueing for theirs."""
_LONGEST_QUEUE = 900.0
"""A node that has neither connected nor been refused again after this many seconds has stopped trying."""


class ClusterCache:
    """An in-memory view of the jobs, nodes and sessions, rebuilt at the start of each leader term."""

    def __init__(self, config: CloudConfig) -> None:
        self.states: dict[str, JobState] = {}
        """All jobs by UID."""
        self.unsettled: dict[str, JobState] = {}
        """The jobs that had work left when the last reconcile began. A large rollout leaves hundreds that have none."""
        self.beginning: dict[str, JobState] = {}
        """Those of them that have yet to select their nodes, and are neither deleted nor quarantined."""
        self.owners: dict[str, Owner] = {}
        """The stored assignment of each node that has one, as the last reconcile found it."""
        self.nodes: dict[str, Node] = {}
        self.cordoned: dict[str, None] = {}
        """The nodes that carry Beehive's cordon annotation, in the order in which the annotation was first observed."""
        self.index = NodeIndex()
        self.sessions: dict[str, Session] = {}
        """The session of each connected node."""
        self._duplicates: frozenset[str] = frozenset()
        """The nodes whose identity two hosts use."""
        self._agent_versions: dict[str, str | None] = {}
        """As in `Fleet`."""
        self.open_since = 0.0
        """Since when the hubs have been open for connections, so that a node without a session is really absent.

        It is 0.0 while a hub is closed or unreachable. This and the times below are in seconds since the epoch.
        """
        self._watching_since = 0.0
        """When this leader learned that the hubs are open. For a new leader, that is later than `open_since`."""
        self._lost: dict[str, float] = {}
        """By node, when this leader saw its session end."""
        self._refused: dict[str, float] = {}
        """By node, when a full hub last refused it. That excuses its silence, so it is kept after the node connects."""
        self._without_room: OrderedDict[str, float] = OrderedDict()
        """The part of `_refused` that is still trying to connect, oldest first. Its size shows a congestion."""
        self._congested_at = 0.0
        """When more than `_MANY_REFUSED` nodes were last trying to connect. That excuses the silence of any node."""
        self._config = config

    # ---- jobs --------------------------------------------------------------------------------------------------

    def adopt_job(self, job: NodeUpgradeJob, now: float) -> JobState:
        """Cache the job unless a newer version is cached, and return its state. `now` is on the event loop's clock."""
        state = self.states.get(job.metadata.uid)
        if state is None:
            state = self.states[job.metadata.uid] = JobState(job, self._config, now)
        else:
            state.adopt(job)
        return state

    def find_unsettled(self) -> None:
        """Bring `unsettled` and `beginning` up to date, at the start of a reconcile."""
        self.unsettled = {uid: state for uid, state in self.states.items() if not state.is_settled}
        self.beginning = {
            uid: state
            for uid, state in self.unsettled.items()
            if begins(state.job) and not (state.deleting or state.is_quarantined)
        }

    def find_entry(self, uid: str, node: str) -> tuple[NodeUpgradeJob, NodeEntry] | None:
        """Return the job with this UID and its stored entry for the node."""
        state = self.states.get(uid)
        entry = state.entry(node) if state else None
        return (state.job, entry) if state and entry else None

    def is_overdue(self, uid: str, node: str, now: float) -> bool:
        """Return whether the node's deadline in this job has passed. `now` is wall-clock time."""
        job_and_entry = self.find_entry(uid, node)
        if job_and_entry is None:
            return False
        job, entry = job_and_entry
        return deadline(entry, job.spec) <= now

    def job_of(self, node: str) -> JobState | None:
        """Return the job to which the node is assigned."""
        return self.states.get(self.owners[node].uid) if node in self.owners else None

    def is_in_unsettled_job(self, node: str) -> bool:
        """Return whether a job with work left has the node, or has yet to select its nodes."""
        return any(not state.job.status.node_status or state.entry(node) for state in self.unsettled.values())

    def is_unfinished(self, node: str) -> bool:
        """Return whether a job has yet to start or to finish the node."""
        entries = filter(None, (state.entry(node) for state in self.unsettled.values()))
        return any(entry.phase in (PENDING, IN_PROGRESS) or entry.reason_code in AFTER_SUCCESS for entry in entries)

    def named(self, name: str) -> JobState | None:
        """Return the most recently created NodeUpgradeJob with this name."""
        namesakes = [
            state for state in self.states.values() if (state.job.metadata.name, state.job.kind) == (name, KIND)
        ]
        return max(namesakes, key=lambda state: state.job.metadata.creation_timestamp or "") if namesakes else None

    def jobs(self) -> dict[str, NodeUpgradeJob]:
        return {uid: state.job for uid, state in self.states.items()}

    # ---- nodes -------------------------------------------------------------------------------------------------

    def adopt_node(self, node: Node) -> None:
        """Cache the Node, unless a newer version of the same object is cached."""
        name = node.metadata.name
        known = self.nodes.get(name)
        if known is node:  # The result of a patch arrives twice, as an event and as the response.
            return
        if known is not None and known.metadata.uid == node.metadata.uid and is_older(node, known):
            return
        self.nodes[name] = node
        self._index(name)
        if has_cordon(node):
            self.cordoned.setdefault(name)
        else:
            self.cordoned.pop(name, None)

    def cordon_for(self, name: str, uid: str) -> Cordon | None:
        """Return the node's cordon annotation if it names this job."""
        cordon = cordon_of(self.nodes[name]) if name in self.cordoned else None
        return cordon if cordon and cordon.uid == uid else None

    def _index(self, name: str) -> None:
        if node := self.nodes.get(name):
            session = self.sessions.get(name)
            self.index.put(node, session.inventory if session else "")

    def drop_node(self, name: str, uid: str = "") -> None:
        """Remove a deleted node. If `uid` is given, remove the node only if it still has that UID."""
        known = self.nodes.get(name)
        if known is not None and uid in ("", known.metadata.uid):
            del self.nodes[name]
            self._refused.pop(name, None)
            self._without_room.pop(name, None)
            self.index.remove(name)
            self.cordoned.pop(name, None)

    def replace_nodes(self, nodes: Iterable[Node]) -> None:
        """Replace all nodes with a full list, at startup or after missed events. Keep any cached node that is newer."""
        old = self.nodes
        self.nodes = {}
        self.cordoned = {}
        self.index = NodeIndex()
        for node in nodes:
            former = old.get(node.metadata.name)
            is_cached_newer = former is not None and former.metadata.uid == node.metadata.uid and is_older(node, former)
            self.adopt_node(former if former is not None and is_cached_newer else node)

    # ---- sessions ----------------------------------------------------------------------------------------------

    def went_online(self, event: NodeOnline, now: float) -> None:
        """Record a new session. Events arrive in order, so the latest one overrides any list received in between."""
        known = self.sessions.get(event.node)
        if known is None or known.epoch != event.epoch:
            self.sessions[event.node] = Session(event.node, event.epoch, now, event.legacy, event.features)
            self._note_version(self.sessions[event.node])
            self._index(event.node)
        self._lost.pop(event.node, None)
        if event.node in self._without_room:
            del self._without_room[event.node]
            self._note_congestion(now)
        if event.duplicate:
            self._duplicates |= {event.node}
        elif event.node in self._duplicates:
            self._duplicates -= {event.node}

    def went_offline(self, event: NodeOffline, now: float) -> None:
        """Record the end of a session, unless a newer session has already replaced it."""
        known = self.sessions.get(event.node)
        if known is not None and known.epoch <= event.epoch:
            del self.sessions[event.node]
            self._agent_versions.pop(event.node, None)
            self._lost[event.node] = now
            self._index(event.node)

    def reported(self, event: InventoryReported) -> None:
        """Keep a session's inventory, which shows the health of its targets before the Node does."""
        known = self.sessions.get(event.node)
        if known is not None and known.epoch == event.epoch:
            self.sessions[event.node] = replace(known, inventory=event.inventory)
            if event.node not in self._agent_versions:  # It cannot change within a session.
                self._note_version(self.sessions[event.node])
            self._index(event.node)

    def _note_version(self, session: Session) -> None:
        if inventory := parsed(session.inventory):
            self._agent_versions[session.node] = inventory.agent_version
        elif TARGETS_FEATURE in session.features:
            self._agent_versions.pop(session.node, None)
        else:
            self._agent_versions[session.node] = None

    def were_refused(self, nodes: Iterable[str], now: float) -> None:
        """Record that a full hub has refused these nodes."""
        for node in nodes:
            if node in self.nodes and node not in self.sessions:
                self._refused[node] = self._without_room[node] = now
                self._without_room.move_to_end(node)
                self._note_congestion(now)

    def _note_congestion(self, now: float) -> None:
        """Record that the hubs are congested now, if many refused nodes are still trying to connect."""
        while self._without_room:
            oldest_refusal = next(iter(self._without_room.values()))
            if oldest_refusal >= now - _LONGEST_QUEUE:
                break
            self._without_room.popitem(last=False)
        if len(self._without_room) > _MANY_REFUSED:
            self._congested_at = now

    def replace_sessions(self, online: Online, now: float) -> None:
        """Replace all sessions with a full list, at startup or after missed events. Missing nodes count as lost now."""
        listed = {session.node: session for session in online.sessions}
        for node in self.sessions:
            if node not in listed:
                self._lost[node] = now
        before = self.sessions
        self.sessions = listed
        for name in before.keys() | listed.keys():
            if before.get(name) != listed.get(name):
                self._index(name)
        self._without_room = OrderedDict((node, at) for node, at in self._without_room.items() if node not in listed)
        self._duplicates = frozenset(session.node for session in online.sessions if session.duplicate)
        self._agent_versions = {}
        for session in online.sessions:
            self._note_version(session)
        self.set_open_since(online.open_since, now)

    def set_open_since(self, open_since: float, now: float) -> None:
        """Record since when the hubs have been open for connections. It is 0.0 while one is closed or unreachable.

        When they become open, also record that this leader's own observation begins now. It has not seen the sessions
        before that, so it counts no node's absence from an earlier time.
        """
        if open_since and not self.open_since:
            self._watching_since = now
        self.open_since = open_since

    def fleet(self) -> Fleet:
        """Return the sessions for the planner. No node counts as offline until this leader has watched for a while."""
        since = max(self.open_since, self._watching_since) if self.open_since else 0.0
        return Fleet(
            online=self.sessions,
            lost=self._lost,
            open_since=since,
            offline_after=self._config.offline_after,
            duplicates=self._duplicates,
            agent_versions=self._agent_versions,
            sessions=self.sessions,
            refused=self._refused,
            congested_at=self._congested_at,
        )

    def in_flight(self) -> Iterator[tuple[JobState, NodeEntry]]:
        """Yield every stored InProgress entry with its job. Call `find_unsettled` after a job has changed."""
        for state in self.unsettled.values():
            for entry in state.in_flight():
                yield state, entry

    def unwritten(self) -> float:
        """Count the reports that no status holds yet. A metrics scrape calls this from another thread."""
        return sum(len(queue) for state in tuple(self.states.values()) for queue in tuple(state.pending.values()))

    def reports(self, postponed: Container[str]) -> Mapping[str, Mapping[str, tuple[TaskReport, ...]]]:
        """Return the unwritten reports by job UID. Skip the `postponed` jobs, which may have thousands and are not
        planned.
        """
        return {uid: state.reports() for uid, state in self.states.items() if state.pending and uid not in postponed}
