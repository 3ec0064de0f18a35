"""What the planner knows: the jobs with what is pending for each, the nodes, the sessions. No memory of its own:
everything here is read from the API server and the hub, or is about to be written there."""

from collections.abc import Container, Iterable, Iterator, Mapping

from beehive.api.node import Node
from beehive.api.nodeupgradejob import NodeEntry, NodeUpgradeJob
from beehive.messages.fleet import NodeOffline, NodeOnline, Online, Session
from beehive.messages.tasks import TaskReport
from modules.taskmanager.cloud.job_state import JobState, is_older
from modules.taskmanager.cloud.plan import Fleet
from modules.taskmanager.cloud.plan.cordon import is_ours
from modules.taskmanager.config import CloudConfig


class ClusterCache:
    """All of it."""

    def __init__(self, config: CloudConfig) -> None:
        self.desks: dict[str, JobState] = {}
        self.nodes: dict[str, Node] = {}
        self.ours: dict[str, None] = {}
        """Nodes that carry our annotation, in the order in which that was seen."""
        self.sessions: dict[str, Session] = {}
        self._online: dict[str, bool] = {}
        """Of the sessions, who is legacy: kept as the plan wants it, which looks at thousands again and again."""
        self.critical: frozenset[str] | None = None
        """Nodes that etcd cannot spare, as etcdmanager judged in this term; None: not yet."""
        self.open_since = 0.0
        self._watching_since = 0.0
        self._lost: dict[str, float] = {}
        self._config = config

    # ---- jobs --------------------------------------------------------------------------------------------------

    def adopt_job(self, job: NodeUpgradeJob, now: float) -> JobState:
        """The desk of this job with the newer of both objects; `now` on the loop's clock."""
        desk = self.desks.get(job.metadata.uid)
        if desk is None:
            desk = self.desks[job.metadata.uid] = JobState(job, self._config, now)
        else:
            desk.adopt(job)
        return desk

    def named(self, name: str) -> JobState | None:
        """The newest job of this name."""
        found = [desk for desk in self.desks.values() if desk.job.metadata.name == name]
        return max(found, key=lambda desk: desk.job.metadata.creation_timestamp or "") if found else None

    def jobs(self) -> dict[str, NodeUpgradeJob]:
        return {uid: desk.job for uid, desk in self.desks.items()}

    # ---- nodes -------------------------------------------------------------------------------------------------

    def adopt_node(self, node: Node) -> None:
        name = node.metadata.name
        known = self.nodes.get(name)
        if known is not None and known.metadata.uid == node.metadata.uid and is_older(node, known):
            return
        self.nodes[name] = node
        if is_ours(node):
            self.ours.setdefault(name)
        else:
            self.ours.pop(name, None)

    def drop_node(self, name: str, uid: str = "") -> None:
        """It is gone; with `uid`, only if it is still that one."""
        known = self.nodes.get(name)
        if known is not None and uid in ("", known.metadata.uid):
            del self.nodes[name]
            self.ours.pop(name, None)

    def replace_nodes(self, nodes: Iterable[Node]) -> None:
        """The sum, after a start or after Lagged."""
        old, self.nodes, self.ours = self.nodes, {}, {}
        for node in nodes:
            former = old.get(node.metadata.name)
            same = former is not None and former.metadata.uid == node.metadata.uid and is_older(node, former)
            self.adopt_node(former if former is not None and same else node)

    # ---- sessions ----------------------------------------------------------------------------------------------

    def went_online(self, event: NodeOnline, now: float) -> None:
        """A new session. Events come in order, so the last one is right, whatever a list said meanwhile."""
        known = self.sessions.get(event.node)
        if known is None or known.epoch != event.epoch:
            self.sessions[event.node] = Session(event.node, event.epoch, now, event.legacy)
            self._online[event.node] = event.legacy
        self._lost.pop(event.node, None)

    def went_offline(self, event: NodeOffline, now: float) -> None:
        """The end of an older session means nothing."""
        known = self.sessions.get(event.node)
        if known is not None and known.epoch <= event.epoch:
            del self.sessions[event.node], self._online[event.node]
            self._lost[event.node] = now

    def replace_sessions(self, online: Online, now: float) -> None:
        """The sum, after a start or after Lagged; who is not in it was lost at the latest now."""
        found = {one.node: one for one in online.sessions}
        for node in self.sessions:
            if node not in found:
                self._lost[node] = now
        self.sessions = found
        self._online = {one.node: one.legacy for one in online.sessions}
        if online.open_since and not self.open_since:
            self._watching_since = now
        self.open_since = online.open_since

    def fleet(self) -> Fleet:
        """For the plan. Nobody is called offline before we ourselves have looked on for a while."""
        since = max(self.open_since, self._watching_since) if self.open_since else 0.0
        return Fleet(self._online, self._lost, since, self._config.offline_after)

    def judge(self, critical: Iterable[str]) -> bool:
        """Take in a verdict on the etcd members; False when it says what was known."""
        before, self.critical = self.critical, frozenset(critical)
        return before != self.critical

    def in_flight(self) -> Iterator[tuple[JobState, NodeEntry]]:
        """Every entry in flight, as it stands."""
        for desk in self.desks.values():
            for entry in desk.in_flight():
                yield desk, entry

    def unwritten(self) -> float:
        """Words of nodes that stand in no status yet; asked by a scrape, in a thread of its own."""
        return sum(len(words) for desk in tuple(self.desks.values()) for words in tuple(desk.said.values()))

    def reports(self, held: Container[str]) -> Mapping[str, Mapping[str, tuple[TaskReport, ...]]]:
        """What no status holds, by job; nothing for those that are `held`, whose words may be thousands."""
        return {uid: desk.reports() for uid, desk in self.desks.items() if desk.said and uid not in held}
