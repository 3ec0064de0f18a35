"""Send commands and acknowledgements to nodes. A start or a cancel is sent once per attempt and session."""

import logging
from collections.abc import Collection, Iterable

from beehive.api.nodeupgradejob import IN_PROGRESS, NodeEntry
from beehive.environment import Environment
from beehive.errors import InboxFullError, UndeliverableError
from beehive.messages.fleet import NodeMessage, PostResult, SendToNode
from beehive.messages.tasks import Downstream, ReportAck, StartTask, TaskReport
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.taskmanager.cloud import metrics as shown
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.job_state import JobState, PendingReport
from modules.taskmanager.cloud.plan.commands import cancel_task, lease
from modules.taskmanager.cloud.plan.cordon import cordon_of
from modules.taskmanager.cloud.plan.entries import attempt_of, entries_of
from modules.taskmanager.cloud.yielder import Yielder

log = logging.getLogger(__name__)


class Dispatcher:
    """The only sender of messages to nodes. The caller ensures that a node is cordoned before it is started."""

    def __init__(
        self, endpoint: Endpoint, books: ClusterCache, world: Environment, figures: ModuleMetrics, breath: Yielder
    ) -> None:
        self._endpoint = endpoint
        self._breath = breath
        self._books = books
        self._world = world
        self._told: dict[str, tuple[str, int, int, str]] = {}
        """By node, the job UID, attempt, session epoch and kind (start or cancel) of the last command."""
        self.legacy_told: set[tuple[str, str, int]] = set()
        """The job UID, node and attempt of each start that an upstream EdgeCore may have received."""
        self._figures = figures
        self._begun: dict[str, tuple[tuple[str, int], float]] = {}
        """By node, the job UID and attempt that it was last told to start, and the wall-clock time of that command."""
        self._counted: dict[str, tuple[tuple[str, int], set[str]]] = {}
        """By node, the job UID, attempt and steps already measured. The agent and keadm both send a final report."""

    async def count(self, words: Iterable[PendingReport]) -> None:
        """Record the step durations of each attempt that has ended."""
        async for said in self._breath.between(words):
            node, attempt = said.heard.node, (said.report.uid, said.report.attempt)
            if not said.report.final:
                continue
            key, at = self._begun.get(node, (("", 0), 0.0))
            told = at if key == attempt else None
            if self._counted.get(node, (("", 0), set()))[0] != attempt:
                self._counted[node] = attempt, set()
            counted = self._counted[node][1]
            for step, result, seconds in shown.steps(said.report.results, told):
                if step not in counted:
                    counted.add(step)
                    self._figures.observe(shown.STEP, seconds, step, result)

    def inherit(self) -> None:
        """Assume that the previous leader sent a start for every InProgress entry.

        An upstream EdgeCore must not get the command again, because a second `Check` starts a second upgrade there.
        """
        self.forget_gone_jobs()
        self.legacy_told |= {
            (desk.uid, entry.node_name, attempt_of(entry, desk.job.status)) for desk, entry in self._books.in_flight()
        }

    def forget_gone_jobs(self) -> None:
        """Forget the starts sent to upstream EdgeCores for deleted jobs. The other records outlive the leader term."""
        self.legacy_told = {key for key in self.legacy_told if key[0] in self._books.desks}

    def told_elsewhere(self, desk: JobState) -> None:
        """Assume that another controller sent a start for each entry it assigned, so no upstream EdgeCore gets two."""
        self.legacy_told |= {
            (desk.uid, entry.node_name, attempt_of(entry, desk.job.status))
            for entry in entries_of(desk.job.status)
            if entry.phase == IN_PROGRESS and not entry.attempt
        }

    def keep(self, marked: Collection[str]) -> None:
        """Forget the starts of nodes no longer assigned, so that a new assignment in the same attempt is sent too."""
        for node in [node for node, told in self._told.items() if told[3] == "start" and node not in marked]:
            del self._told[node]

    def forget(self, node: str) -> None:
        """Forget the node's last command, so that it is sent again."""
        self._told.pop(node, None)

    def has_started(self, node: str, uid: str, attempt: int) -> bool:
        """Return whether the last command in the node's current session was to start this attempt."""
        session = self._books.sessions.get(node)
        return session is not None and self._told.get(node) == (uid, attempt, session.epoch, "start")

    async def start(self, desk: JobState, entry: NodeEntry, order: StartTask) -> None:
        """Send a start command, at most once per session."""
        key = (desk.uid, entry.node_name, entry.attempt)
        session = self._books.sessions.get(entry.node_name)
        if session is None or (session.legacy and key in self.legacy_told):
            return
        if await self._once(entry.node_name, order, "start"):
            begun = (desk.uid, entry.attempt)
            if self._begun.get(entry.node_name, (("", 0), 0.0))[0] != begun:
                self._begun[entry.node_name] = begun, self._world.now()
            if session.legacy:
                self.legacy_told.add(key)

    async def cancel(self, desk: JobState, entry: NodeEntry, why: str) -> None:
        """Send a cancel, at most once per session. If the entry lacks its attempt, use the one in the node's cordon."""
        node = None if entry.attempt else self._books.nodes.get(entry.node_name)
        held = cordon_of(node) if node else None
        attempt = held.attempt if held and held.uid == desk.uid else entry.attempt
        order = cancel_task(desk.job.metadata.name, desk.uid, attempt, why)
        await self._once(entry.node_name, order, "cancel")

    async def answer(self, heard: NodeMessage, order: Downstream) -> bool:
        """Send a response to a node's message. Return whether CloudHub was given the response."""
        return await self._say(SendToNode(node=heard.node, body=order, answers=heard.message_id))

    async def seen(self, heard: NodeMessage, report: TaskReport, desk: JobState | None, outcome: str = "seen") -> None:
        """Acknowledge a report that is stored or irrelevant, and renew the node's lease if its entry is InProgress."""
        if heard.ticket:
            await self._say(PostResult(ticket=heard.ticket, outcome=outcome))
            return
        entry = desk.entry(heard.node) if desk else None
        flies = entry is not None and entry.phase == IN_PROGRESS and entry.attempt == report.attempt
        left = lease(desk.job, entry, self._world.now()) if desk and entry and flies and not desk.job.spec.abort else 0
        order = ReportAck(
            job=report.job, uid=report.uid, attempt=report.attempt, revision=report.revision, lease_seconds=left
        )
        await self.answer(heard, order)

    async def not_yet(self, heard: NodeMessage) -> None:
        """Leave a message unacknowledged so that the node repeats it. A waiting HTTP POST is told to retry."""
        if heard.ticket:
            await self._say(PostResult(ticket=heard.ticket, outcome="not-yet"))

    async def _once(self, node: str, order: Downstream, word: str) -> bool:
        session = self._books.sessions.get(node)
        if session is None:
            return False
        key = (order.uid, order.attempt, session.epoch, word)
        if self._told.get(node) == key or not await self._say(SendToNode(node=node, body=order)):
            return False
        self._told[node] = key
        return True

    async def _say(self, said: SendToNode | PostResult) -> bool:
        if isinstance(said, SendToNode):
            self._breath.check()
        if isinstance(said, SendToNode) and not isinstance(said.body, StartTask):
            session = self._books.sessions.get(said.node)
            if session is not None and session.legacy:
                return False
        try:
            await self._endpoint.send(said)
        except (InboxFullError, UndeliverableError) as error:
            log.warning("a node was not told for now: %s", error)
            return False
        return True
