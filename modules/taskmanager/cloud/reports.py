"""Classify messages from nodes. A report that changes an entry is acknowledged once stored; others at once."""

from collections.abc import Sequence
from enum import Enum
from itertools import takewhile, zip_longest

from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import IN_PROGRESS, NEW, NodeEntry
from beehive.messages.fleet import NodeMessage
from beehive.messages.kubernetes import Jobs, ListJobs, Unreachable
from beehive.messages.tasks import LEGACY_ATTEMPT, LeaseRequest, PrefetchReport, TaskReport
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.base import Feature
from modules.taskmanager.cloud.job_state import JobState, PendingReport
from modules.taskmanager.cloud.orphans import OrphanRecorder
from modules.taskmanager.cloud.plan.reports import applies, is_free
from modules.taskmanager.cloud.rules.commands import cancel_task
from modules.taskmanager.cloud.term import Term

_MAX_UNMATCHED = 1000
_LIST_DELAY_FACTOR = 10
"""The pause after listing all jobs, as a multiple of the list's duration. A node that keeps reporting on unknown jobs
must not keep the controller and the API server busy.
"""
_LIST_DELAY_RANGE = 0.02, 30.0
"""The shortest and longest pause between two lists, in seconds. keadm on a node may be waiting for a POST's
response.
"""


class Disposition(Enum):
    """The ways in which a node's message can relate to the cached job."""

    MERGE = "the message changes the entry"
    ACKNOWLEDGE = "the message is already stored, or is about an earlier attempt"
    UNKNOWN = "the job does not exist or does not include the node"
    ORPHAN = "the message would change the entry, but the job is being deleted"
    LIST_JOBS = "the cached job may be out of date"
    DEFER = "the stored status has no attempt numbers, or classifying the message raised an exception"


def classify(state: JobState, node: str, body: TaskReport | LeaseRequest) -> Disposition:
    """Classify a node's message by its attempt, and then by whether it would change the entry."""
    if state.deleting:
        entry = state.entry(node)
        changes_entry = isinstance(body, TaskReport) and entry is not None and applies(entry, body, state.job)
        return Disposition.ORPHAN if changes_entry else Disposition.ACKNOWLEDGE

    # No node is started before the job has a status, so the cached job must be out of date.
    if state.job.status.phase == NEW:
        return Disposition.LIST_JOBS
    entry = state.entry(node)
    if entry is None:
        return Disposition.UNKNOWN
    legacy = body.attempt == LEGACY_ATTEMPT
    if not legacy and state.is_foreign:
        return Disposition.DEFER
    if isinstance(body, TaskReport) and body.final and body.attempt > 0 and not state.job.status.observed_generation:
        # Beehive started this attempt, so the ended job was read under a CRD that lacks fields.
        return Disposition.DEFER

    # An earlier attempt no longer matters. A later one means that the cached job is out of date.
    if not legacy and body.attempt != entry.attempt:
        return Disposition.ACKNOWLEDGE if body.attempt < entry.attempt else Disposition.LIST_JOBS
    if isinstance(body, LeaseRequest):
        return Disposition.MERGE
    return Disposition.MERGE if applies(entry, body, state.job) else Disposition.ACKNOWLEDGE


class ReportHandler:
    """The handler of node messages for one leader term."""

    def __init__(self, term: Term, features: Sequence[Feature], orphans: OrphanRecorder) -> None:
        self.free: set[str] = set()
        """The nodes that have reported since the last plan that they are free."""
        self._term = term
        self._cache = term.cache
        self._timer = term.timer
        self._features = features
        self._orphans = orphans
        self._unmatched: list[tuple[NodeMessage, TaskReport | LeaseRequest]] = []
        """The messages about a job or an attempt that the cache lacks. They wait for the next list of all jobs."""
        self._listing_for: list[tuple[NodeMessage, TaskReport | LeaseRequest]] = []
        """The messages for which a list is running. It began after they arrived, so it can show that a job is gone."""
        self._began = self._not_before = 0.0
        """When the last list of all jobs began, and when the next may begin, on the event loop's clock."""

    async def handle(self, message: NodeMessage) -> None:
        """Handle a node's message, and schedule a reconcile for the earliest time at which it can have an effect."""
        node = message.node
        body = message.body
        if isinstance(body, PrefetchReport):
            for feature in self._features:
                if instead := feature.as_task_report(node, body):
                    await self.handle(replace(message, body=instead))
                    return
                is_handled = await feature.on_prefetch_report(node, body)
                if is_handled:
                    break
            return
        for feature in self._features:
            feature.on_node_message(node, body)
        if isinstance(body, LeaseRequest) and body.stop_id:  # A feature answers it.
            return
        state = await self._route(message, body)
        if state is not None and isinstance(body, TaskReport) and body.final:
            for feature in self._features:
                feature.on_final_report(state, node, body)
        if isinstance(body, LeaseRequest) or self._is_awaited(node):
            self._timer.batch()
        else:
            self._term.reconcile_when_writable(state)

    def _is_awaited(self, node: str) -> bool:
        """Return whether the node has reported that it is free and a job is waiting for that."""
        if node not in self.free:
            return False
        entries = (state.entry(node) for state in self._cache.unsettled.values() if state.job.status.pending)
        return any(entry is not None and entry.reason_code == codes.BUSY for entry in entries)

    async def _route(
        self, message: NodeMessage, body: TaskReport | LeaseRequest, listed: bool = False
    ) -> JobState | None:
        """Queue or answer a message, and return its job if there is now a report to write.

        `listed` says that all jobs were just listed for this message, so an unknown job does not exist.
        """
        state = self._state_of(body)
        disposition = Disposition.LIST_JOBS if state is None else self._classify(state, message.node, body)
        if isinstance(body, TaskReport):
            self._note_if_free(message.node, body)
        if disposition is Disposition.LIST_JOBS and not listed:
            await self._await_list(message, body)
        elif disposition is Disposition.DEFER:
            await self._term.dispatcher.defer(message)
        elif isinstance(body, LeaseRequest):
            await self._handle_lease_request(message, body, state)
        elif disposition is Disposition.MERGE and state is not None:
            is_queued = state.add_report(PendingReport(body, message))
            if is_queued:
                return state
            await self._term.dispatcher.defer(message)
        else:
            await self._answer_at_once(PendingReport(body, message), state, disposition)
        return None

    def _note_if_free(self, node: str, report: TaskReport) -> None:
        if report.final or is_free(report):
            self.free.add(node)
        elif report.code == codes.BUSY:
            self.free.discard(node)

    async def _answer_at_once(self, pending: PendingReport, state: JobState | None, disposition: Disposition) -> None:
        """Acknowledge a report that no status will hold. If its job is deleted, record its outcome on the Node."""
        outcome = "seen" if disposition in (Disposition.ACKNOWLEDGE, Disposition.ORPHAN) else "unknown"
        if state is None or disposition is Disposition.ORPHAN:
            await self._orphans.handle(pending, outcome)
        else:
            await self._term.dispatcher.acknowledge(pending.message, pending.report, state, outcome)
        await self._cancel_if_unassigned(pending.message, pending.report, state)

    def _classify(self, state: JobState, node: str, body: TaskReport | LeaseRequest) -> Disposition:
        disposition = Disposition.DEFER
        with self._term.guarding(state):
            disposition = classify(state, node, body)
        return disposition  # noqa: RET504 - the error boundary may swallow an exception

    def count_stored(self, state: JobState) -> dict[str, int]:
        """Count, by node, how many of its oldest pending reports the job's status already holds."""

        def is_stored(pending: PendingReport) -> bool:
            return self._classify(state, pending.message.node, pending.report) is Disposition.ACKNOWLEDGE

        return {node: len(list(takewhile(is_stored, queue))) for node, queue in state.pending.items()}

    async def acknowledge(self, state: JobState, reports: Sequence[PendingReport]) -> None:
        """Acknowledge reports that are stored. Those of one node follow each other, in the order of their arrival."""
        async for pending, following in self._term.yielder.between(zip_longest(reports, reports[1:])):
            if is_free(pending.report):  # the node refused its last start, so a new assignment must be sent again
                self._term.dispatcher.forget(pending.message.node)
            if following is None or not _is_superseded(pending, following):
                await self._term.dispatcher.acknowledge(pending.message, pending.report, state)
            await self._cancel_if_unassigned(pending.message, pending.report, state)

    def _state_of(self, body: TaskReport | LeaseRequest) -> JobState | None:
        """Return the message's job. Both name and UID must match, except that an upstream EdgeCore sends no UID."""
        if body.attempt == LEGACY_ATTEMPT and not body.uid and isinstance(body, TaskReport):
            return self._cache.named(body.job)
        state = self._cache.states.get(body.uid)
        return state if state is not None and state.job.metadata.name == body.job else None

    # ---- jobs that are not in the cache -----------------------------------------------------------------------------

    async def _await_list(self, message: NodeMessage, body: TaskReport | LeaseRequest) -> None:
        """Keep a message about an unknown job or attempt until all jobs have been listed again."""
        if len(self._unmatched) >= _MAX_UNMATCHED:
            await self._term.dispatcher.defer(message)
            return
        self._unmatched.append((message, body))
        self.list_jobs()

    def list_jobs(self) -> None:
        """List all jobs once for all waiting messages, if a list is due. Later messages wait for the next list."""
        if self._unmatched and not self._listing_for and not self._timer.postpone_until(self._not_before):
            self._listing_for = self._unmatched
            self._unmatched = []
            self._began = self._timer.now
            request = ListJobs(fresh=True, all_kinds=True)
            self._term.requests.look_up(lambda: self._term.requests.response(request), self._handle_list)

    async def _handle_list(self, jobs: Jobs | Unreachable) -> None:
        """Handle the result of a list, and process the messages that waited for it."""
        waited = self._listing_for
        self._listing_for = []
        now = self._timer.now
        min_delay, max_delay = _LIST_DELAY_RANGE
        self._not_before = now + min(max_delay, max(min_delay, _LIST_DELAY_FACTOR * (now - self._began)))
        if isinstance(jobs, Jobs):
            for job in jobs.items:
                self._cache.adopt_job(job, now)
        for message, body in waited:
            if isinstance(jobs, Unreachable):
                await self._term.dispatcher.defer(message)
            else:
                await self._route(message, body, listed=True)
        self.list_jobs()
        self._timer.soon()

    # ---- lease requests, and nodes that work without an assignment --------------------------------------------------

    async def _handle_lease_request(self, message: NodeMessage, request: LeaseRequest, state: JobState | None) -> None:
        """Handle a node's request for a new lease.

        If its attempt is not the current one, respond with a cancel. Otherwise have the next reconcile send the
        start again. It is not sent from here, because that reconcile may withdraw the assignment.
        """
        if state is not None and _is_current(state, message.node, request):
            self._term.dispatcher.forget(message.node)
            return
        why = "the job was deleted" if state is None else "this node is not in progress in the job"
        await self._term.dispatcher.respond(message, cancel_task(request.job, request.uid, request.attempt, why))

    async def _cancel_if_unassigned(self, message: NodeMessage, body: TaskReport, state: JobState | None) -> None:
        """Cancel a node that reports progress although its entry is not InProgress, because it holds no slot."""
        if body.final or body.code == codes.BUSY or is_free(body) or body.attempt == LEGACY_ATTEMPT:
            return
        entry = state.entry(message.node) if state else None
        if entry is None or entry.attempt != body.attempt or not _is_expected(entry):
            why = "this node is not in progress in the job"
            await self._term.dispatcher.respond(message, cancel_task(body.job, body.uid, body.attempt, why))


def _is_superseded(pending: PendingReport, later: PendingReport) -> bool:
    """Return whether the later report's acknowledgement covers this one too. Each HTTP POST needs its own response."""
    is_same_attempt = (pending.message.node, pending.report.attempt) == (later.message.node, later.report.attempt)
    has_ticket = bool(pending.message.ticket or later.message.ticket)
    return is_same_attempt and not has_ticket and pending.report.revision < later.report.revision


def _is_current(state: JobState, node: str, request: LeaseRequest) -> bool:
    entry = state.entry(node)
    if entry is None or state.stopped:
        return False
    return entry.phase == IN_PROGRESS and entry.attempt == request.attempt


def _is_expected(entry: NodeEntry) -> bool:
    """Return whether a progress report is plausible: the entry is InProgress, or the final report overtook it."""
    overtaken = entry.reason_code == codes.VERIFYING or codes.is_reported_by_node(entry.phase, entry.reason_code)
    return entry.phase == IN_PROGRESS or overtaken
