"""What nodes are told, and what was told already: once per attempt and session, never before the cordon stands."""

import logging
from collections.abc import Collection, Iterable

from beehive.api.nodeupgradejob import IN_PROGRESS, NodeEntry
from beehive.environment import Environment
from beehive.errors import InboxFullError, UndeliverableError
from beehive.messages.fleet import Answer, Heard, Tell
from beehive.messages.tasks import Downstream, ReportSeen, StartTask, TaskReport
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
    """The only place from which nodes are told anything."""

    def __init__(
        self, endpoint: Endpoint, books: ClusterCache, world: Environment, figures: ModuleMetrics, breath: Yielder
    ) -> None:
        self._endpoint = endpoint
        self._breath = breath
        self._books = books
        self._world = world
        self._told: dict[str, tuple[str, int, int, str]] = {}
        """Node -> uid, attempt, epoch and word of the last order."""
        self.legacy_told: set[tuple[str, str, int]] = set()
        """Uid, node and attempt of which a real EdgeCore may have heard."""
        self._figures = figures
        self._begun: dict[str, tuple[tuple[str, int], float]] = {}
        """Node -> uid and attempt that it was told to start, and when, by the wall clock."""
        self._counted: dict[str, tuple[tuple[str, int], set[str]]] = {}
        """Node -> uid and attempt, and which of its steps were counted: agent and tool both say the last word."""

    async def count(self, words: Iterable[PendingReport]) -> None:
        """How long the steps took, of each attempt that ended."""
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
        """Marks that another leader made: a real EdgeCore may have begun, and a second `Check` starts a second
        upgrade there, so it is not told again (product.md 4)."""
        self.forget_gone_jobs()
        self.legacy_told |= {
            (desk.uid, entry.node_name, attempt_of(entry, desk.job.status)) for desk, entry in self._books.in_flight()
        }

    def forget_gone_jobs(self) -> None:
        """What real EdgeCores were told outlasts a term, but not its job."""
        self.legacy_told = {key for key in self.legacy_told if key[0] in self._books.desks}

    def told_elsewhere(self, desk: JobState) -> None:
        """Marks of another controller, whenever they come: its EdgeCore may have begun, and is not told again."""
        self.legacy_told |= {
            (desk.uid, entry.node_name, attempt_of(entry, desk.job.status))
            for entry in entries_of(desk.job.status)
            if entry.phase == IN_PROGRESS and not entry.attempt
        }

    def keep(self, marked: Collection[str]) -> None:
        """Whose mark was taken back is told again when it is marked again, even in the same attempt and session."""
        for node in [node for node, told in self._told.items() if told[3] == "start" and node not in marked]:
            del self._told[node]

    def forget(self, node: str) -> None:
        """It asks: what it was told last is to be said again."""
        self._told.pop(node, None)

    def has_started(self, node: str, uid: str, attempt: int) -> bool:
        """The last that it was told in its present session is to begin this attempt."""
        session = self._books.sessions.get(node)
        return session is not None and self._told.get(node) == (uid, attempt, session.epoch, "start")

    async def start(self, desk: JobState, entry: NodeEntry, order: StartTask) -> None:
        """Begin, once per session."""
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
        """Stop, once per session. Where the entry was read without its attempt, the node's cordon tells it."""
        node = None if entry.attempt else self._books.nodes.get(entry.node_name)
        held = cordon_of(node) if node else None
        attempt = held.attempt if held and held.uid == desk.uid else entry.attempt
        order = cancel_task(desk.job.metadata.name, desk.uid, attempt, why)
        await self._once(entry.node_name, order, "cancel")

    async def answer(self, heard: Heard, order: Downstream) -> bool:
        """The answer to what a node said."""
        return await self._say(Tell(node=heard.node, body=order, answers=heard.message_id))

    async def seen(self, heard: Heard, report: TaskReport, desk: JobState | None, outcome: str = "seen") -> None:
        """It stands in the API server, or concerns nobody (any more). Renews the lease of a node in flight."""
        if heard.ticket:
            await self._say(Answer(ticket=heard.ticket, outcome=outcome))
            return
        entry = desk.entry(heard.node) if desk else None
        flies = entry is not None and entry.phase == IN_PROGRESS and entry.attempt == report.attempt
        left = lease(desk.job, entry, self._world.now()) if desk and entry and flies and not desk.job.spec.abort else 0
        order = ReportSeen(
            job=report.job, uid=report.uid, attempt=report.attempt, revision=report.revision, lease_seconds=left
        )
        await self.answer(heard, order)

    async def not_yet(self, heard: Heard) -> None:
        """Nobody knows yet what this is about: no acknowledgement, so that the node repeats it."""
        if heard.ticket:
            await self._say(Answer(ticket=heard.ticket, outcome="not-yet"))

    async def _once(self, node: str, order: Downstream, word: str) -> bool:
        session = self._books.sessions.get(node)
        if session is None:
            return False
        key = (order.uid, order.attempt, session.epoch, word)
        if self._told.get(node) == key or not await self._say(Tell(node=node, body=order)):
            return False
        self._told[node] = key
        return True

    async def _say(self, said: Tell | Answer) -> bool:
        if isinstance(said, Tell):
            self._breath.check()
        if isinstance(said, Tell) and not isinstance(said.body, StartTask):
            session = self._books.sessions.get(said.node)
            if session is not None and session.legacy:
                return False
        try:
            await self._endpoint.send(said)
        except (InboxFullError, UndeliverableError) as error:
            log.warning("a node was not told for now: %s", error)
            return False
        return True
