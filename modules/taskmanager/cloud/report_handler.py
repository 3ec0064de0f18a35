"""Classify messages from nodes. A report that changes an entry is acknowledged once stored; others at once."""

from enum import Enum

from beehive.api.nodeupgradejob import IN_PROGRESS, NEW, NodeEntry
from beehive.messages.fleet import NodeMessage
from beehive.messages.kubernetes import Jobs, ListJobs, Unreachable
from beehive.messages.tasks import LeaseRequest, TaskReport
from modules.taskmanager import codes
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.dispatcher import Dispatcher
from modules.taskmanager.cloud.job_state import JobState, PendingReport
from modules.taskmanager.cloud.plan.commands import cancel_task
from modules.taskmanager.cloud.plan.reports import LEGACY_ATTEMPT, fold, is_free
from modules.taskmanager.cloud.quarantine import JobErrorBoundary
from modules.taskmanager.cloud.requests import AsyncRequests
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.cloud.results import LookedUp

_MOST_PUZZLES = 1000
_DUTY = 10
"""The pause after listing all jobs, as a multiple of the list's duration. A node that keeps reporting on unknown jobs
must not keep the controller and the API server busy.
"""
_REST = 0.02, 30.0
"""The shortest and longest pause between two lists, in seconds. keadm on a node may be waiting for a POST's
response.
"""


class Place(Enum):
    """The ways in which a node's message can relate to the cached job."""

    FOLD = "it changes the entry"
    SEEN = "it stands already, or concerns an attempt that is over"
    NOBODY = "there is no such job or node (any more)"
    LATER = "the API server may know what we do not"
    UNREAD = "the status that stands does not tell which attempt it is about, or it trips a bug"


def place(desk: JobState, node: str, said: TaskReport | LeaseRequest) -> Place:
    """Classify a node's message by its attempt, and then by whether it would change the entry."""
    if desk.deleting:
        return Place.SEEN
    if desk.job.status.phase == NEW:
        return Place.LATER
    entry = desk.entry(node)
    if entry is None:
        return Place.NOBODY
    legacy = said.attempt == LEGACY_ATTEMPT
    if not legacy and desk.is_foreign:
        return Place.UNREAD
    if isinstance(said, TaskReport) and said.final and said.attempt > 0 and not desk.job.status.observed_generation:
        return Place.UNREAD  # Beehive started this attempt, so the ended job was read under a CRD that lacks fields.
    if not legacy and said.attempt != entry.attempt:
        return Place.SEEN if said.attempt < entry.attempt else Place.LATER
    if isinstance(said, LeaseRequest):
        return Place.FOLD
    return Place.SEEN if fold(entry, said, desk.job) == entry else Place.FOLD


class ReportHandler:
    """The handler of node messages for one leader term."""

    def __init__(
        self,
        books: ClusterCache,
        telling: Dispatcher,
        background: AsyncRequests,
        alarm: RequeueTimer,
        aside: JobErrorBoundary,
    ) -> None:
        self.free: set[str] = set()
        """The nodes that have reported since the last plan that they are free."""
        self._books = books
        self._telling = telling
        self._background = background
        self._alarm = alarm
        self._aside = aside
        self._puzzles: list[NodeMessage] = []
        self._looking: list[NodeMessage] = []
        self._began = self._not_before = 0.0
        """When the last list of all jobs began, and when the next may begin, on the event loop's clock."""

    async def hear(self, heard: NodeMessage, looked_up: bool = False) -> JobState | None:
        """Handle one message, and return its job if there is now a report to write.

        `looked_up` says that all jobs were just listed for this message, so an unknown job does not exist.
        """
        said = heard.body
        desk = self._desk(said)
        where = Place.LATER if desk is None else self._place(desk, heard)
        if isinstance(said, TaskReport) and (said.final or is_free(said)):
            self.free.add(heard.node)
        elif isinstance(said, TaskReport) and said.code == codes.BUSY:
            self.free.discard(heard.node)
        if where is Place.LATER and not looked_up:
            await self._puzzle(heard)
        elif where is Place.UNREAD:
            await self._telling.not_yet(heard)
        elif isinstance(said, LeaseRequest):
            await self._greet(heard, said, desk)
        elif where is Place.FOLD and desk is not None:
            if desk.hear(PendingReport(said, heard)):
                return desk
            await self._telling.not_yet(heard)
        else:
            outcome = "seen" if where is Place.SEEN else "unknown"
            await self._telling.seen(heard, said, desk, outcome)
            await self.check_pace(heard, said, desk)
        return None

    def _place(self, desk: JobState, heard: NodeMessage) -> Place:
        where = Place.UNREAD
        with self._aside.job(desk):
            where = place(desk, heard.node, heard.body)
        return where  # noqa: RET504 - the error boundary may swallow an exception

    def standing(self, desk: JobState) -> tuple[PendingReport, ...]:
        """Remove and return the job's pending reports that are already stored and need no write."""
        return desk.take_standing(lambda said: self._place(desk, said.heard) is Place.SEEN)

    def _desk(self, said: TaskReport | LeaseRequest) -> JobState | None:
        """Return the message's job. Both name and UID must match, except that an upstream EdgeCore sends no UID."""
        if said.attempt == LEGACY_ATTEMPT and not said.uid and isinstance(said, TaskReport):
            return self._books.named(said.job)
        desk = self._books.desks.get(said.uid)
        return desk if desk is not None and desk.job.metadata.name == said.job else None

    # ---- jobs that are not in the cache -----------------------------------------------------------------------------

    async def _puzzle(self, heard: NodeMessage) -> None:
        if len(self._puzzles) >= _MOST_PUZZLES:
            await self._telling.not_yet(heard)
            return
        self._puzzles.append(heard)
        self.look_up()

    def look_up(self) -> None:
        """List all jobs once for all waiting messages, if a list is due. Later messages wait for the next list."""
        if self._looking or not self._puzzles:
            return
        if self._not_before > self._alarm.now:
            self._alarm.soon(self._not_before)
            return
        self._looking, self._puzzles, self._began = self._puzzles, [], self._alarm.now
        term = self._background.term

        def then(answer: Jobs | Unreachable, _: float) -> LookedUp:
            return LookedUp(term=term, jobs=None if isinstance(answer, Unreachable) else answer.items)

        self._background.ask(ListJobs(fresh=True), then)

    async def looked_up(self, note: LookedUp) -> None:
        """Handle the result of a list, and process the messages that waited for it."""
        waited, self._looking = self._looking, []
        now = self._alarm.now
        shortest, longest = _REST
        self._not_before = now + min(longest, max(shortest, _DUTY * (now - self._began)))
        for job in note.jobs or ():
            self._books.adopt_job(job, now)
        for heard in waited:
            if note.jobs is None:
                await self._telling.not_yet(heard)
            else:
                await self.hear(heard, looked_up=True)
        self.look_up()

    # ---- lease requests, and nodes that work without an assignment --------------------------------------------------

    async def _greet(self, heard: NodeMessage, hello: LeaseRequest, desk: JobState | None) -> None:
        """Handle a lease request. Cancel an attempt that is not current; otherwise let the next reconcile resend the
        start.

        The start is not sent from here because that reconcile may withdraw the assignment.
        """
        if desk is not None and _is_current(desk, heard.node, hello):
            self._telling.forget(heard.node)
            return
        why = "the job is gone" if desk is None else "the job does not have this node in flight"
        await self._telling.answer(heard, cancel_task(hello.job, hello.uid, hello.attempt, why))

    async def check_pace(self, heard: NodeMessage, said: TaskReport, desk: JobState | None) -> None:
        """Cancel a node that reports progress although its entry is not InProgress, because it holds no slot."""
        if said.final or said.code == codes.BUSY or is_free(said) or said.attempt == LEGACY_ATTEMPT:
            return
        entry = desk.entry(heard.node) if desk else None
        if entry is None or entry.attempt != said.attempt or not _is_expected(entry):
            why = "the job does not have this node in flight"
            await self._telling.answer(heard, cancel_task(said.job, said.uid, said.attempt, why))


def _is_current(desk: JobState, node: str, hello: LeaseRequest) -> bool:
    entry = desk.entry(node)
    if entry is None or desk.stopped:
        return False
    return entry.phase == IN_PROGRESS and entry.attempt == hello.attempt


def _is_expected(entry: NodeEntry) -> bool:
    """Return whether a progress report is plausible: the entry is InProgress, or the final report overtook it."""
    return entry.phase == IN_PROGRESS or codes.is_own_word(entry.phase, entry.reason_code)
