"""Have Pending nodes download their job's image ahead of their turn, a limited number at a time.

Only the results are stored, in the job's entries. A new leader asks the remaining nodes again, and they resume their
downloads. It stops any other node that reports a download.

A prefetch is not an attempt: it changes nothing that runs, so repeating it is harmless. The upgrade never relies on its
result. Its check verifies the staged files again and downloads what is missing, so failures are counted in one place.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import PENDING, PREFETCH_DONE, NodeEntry
from beehive.messages.tasks import PrefetchReport, PrefetchTask
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.base import Feature
from modules.taskmanager.cloud.features.prefetch.repetition import Due, Repetition
from modules.taskmanager.cloud.features.prefetch.rules import PrefetchFacts, prefetches
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.cloud.rules.auto_suspension import is_auto_suspended, needs_auto_suspension
from modules.taskmanager.cloud.rules.eligibility import eligible, one_host, still_selected
from modules.taskmanager.cloud.rules.jobs import age, rollout_of
from modules.taskmanager.cloud.rules.model import ALLOW, PendingUpdates, Plan, PlanContext
from modules.taskmanager.cloud.rules.result import OK, Failed, Ok
from modules.taskmanager.cloud.rules.task_spec import task_spec

RESEND_SECONDS = 60.0
"""Seconds after which a task is repeated if its node has not reported."""
_MAX_UNANSWERED = 5
_FIRST_BACKOFF = 60.0
_BACKOFF_FACTOR = 4
_MAX_BACKOFF = 86_400.0
"""The backoff grows quickly, because each try may cost a whole download on a metered link."""
_GATES = (still_selected, eligible, one_host)
"""The gates that a node must pass to prefetch. They all precede the gate that waits for the prefetch."""


class _Download(NamedTuple):
    """A node that was told to prefetch and has not reported a result."""

    uid: str
    job: str
    repetition: Repetition


class _Backoff(NamedTuple):
    """The time of a node's next try after a failure, and the delay that led to it."""

    retry_at: float
    delay: float


class Prefetcher(Feature):
    """The scheduler of prefetches. Its times are on the event loop's clock."""

    def set_up(self) -> None:
        self._downloads: dict[str, _Download] = {}
        """By node. A host runs one prefetch at a time."""
        self._results: dict[str, dict[str, Ok[None] | Failed]] = {}
        """By job UID and Pending node, the result of its last prefetch."""
        self._backoffs: dict[str, dict[str, _Backoff]] = {}
        """By job UID and node whose prefetch has failed, when to try again."""

    def observe(self) -> PrefetchFacts:
        """Return the results for the planner. Forget those of nodes that have started, which a retry asks again."""
        states = {state.uid: state for state in self._jobs()}
        self._backoffs = {uid: backoffs for uid, backoffs in self._backoffs.items() if uid in states}
        kept = {}
        for uid, results in self._results.items():
            if uid in states:
                kept[uid] = {node: result for node, result in results.items() if _awaits_image(states[uid].entry(node))}
        self._results = kept
        return PrefetchFacts(self._results)

    async def on_prefetch_report(self, node: str, report: PrefetchReport) -> bool:
        """Record a node's progress or result, and stop a download that this leader has not asked for.

        A report without a result means that the download is still running. A task without a spec stops it.
        """
        download = self._downloads.get(node)
        if download is None or download.uid != report.uid:
            if not report.result:
                await self._term.dispatcher.prefetch(node, PrefetchTask(job=report.job, uid=report.uid, spec=None))
        elif report.result:
            failure = Failed(codes.one_line(report.reason or "no reason was reported"))
            self._finish(node, OK if report.result == PREFETCH_DONE else failure)
            self._timer.batch()
        else:
            download.repetition.note_progress(self._timer.now)
        return True

    def _finish(self, node: str, result: Ok[None] | Failed) -> None:
        """Record the result of the node's prefetch, free its slot, and back off if it has failed."""
        uid = self._downloads.pop(node).uid
        self._results.setdefault(uid, {})[node] = result
        if isinstance(result, Failed):
            backoffs = self._backoffs.setdefault(uid, {})
            delay = min(_MAX_BACKOFF, backoffs[node].delay * _BACKOFF_FACTOR) if node in backoffs else _FIRST_BACKOFF
            backoffs[node] = _Backoff(self._timer.now + delay, delay)

    async def act(self, plan: Plan) -> None:
        """Stop the prefetches that are no longer wanted, fill the free slots, and send the tasks that are due."""
        states = {state.uid: state for state in self._jobs()}
        if not (states or self._downloads):
            return
        context = PlanContext(self._cache.nodes, self._cache.fleet(), PendingUpdates(), self._term.environment.now())
        busy = {entry.node_name for _, entry in self._cache.in_flight()}
        for node, download in list(self._downloads.items()):
            state = states.get(download.uid)
            if state and context.fleet.awaits_version(node):  # It has reconnected, and keeps its slot for now.
                continue
            if state is None or node in busy or not self._may_prefetch(state, state.entry(node), context):
                del self._downloads[node]
                await self._term.dispatcher.prefetch(node, PrefetchTask(job=download.job, uid=download.uid, spec=None))
        self._assign(states, busy, context)
        for node, download in list(self._downloads.items()):
            if context.fleet.is_served(node):
                await self._send_if_due(node, download, states[download.uid])

    def _jobs(self) -> list[JobState]:
        """Return the jobs whose nodes prefetch now, oldest first."""
        prefetching = (state for state in self._cache.unsettled.values() if prefetches(state.job) and state.open)
        now = self._term.environment.now()
        running = (
            state
            for state in prefetching
            if not (state.stopped or state.is_quarantined or is_auto_suspended(state.job))
        )
        return sorted(
            (state for state in running if not needs_auto_suspension(state.job, now)), key=lambda state: age(state.job)
        )

    def _may_prefetch(self, state: JobState, entry: NodeEntry | None, context: PlanContext) -> bool:
        return (
            entry is not None
            and _awaits_image(entry)
            and context.fleet.is_served(entry.node_name)
            and all(gate(state.job, entry, context) == ALLOW for gate in _GATES)
        )

    def _assign(self, states: Mapping[str, JobState], busy: set[str], context: PlanContext) -> None:
        """Give the free slots to nodes. The jobs of one rollout share theirs."""
        groups = {uid: rollout_of(state.job) or uid for uid, state in states.items()}
        used = Counter(groups[download.uid] for download in self._downloads.values())
        for uid, state in states.items():
            due = (entry for entry in self._due(state) if entry.node_name not in busy)
            candidates = (entry.node_name for entry in due if self._may_prefetch(state, entry, context))
            limit = state.job.spec.prefetch.concurrency if state.job.spec.prefetch else 0
            free_slots = max(0, limit - used[groups[uid]])
            for node in islice(candidates, free_slots):
                self._downloads[node] = _Download(
                    uid, state.job.metadata.name, Repetition(RESEND_SECONDS, _MAX_UNANSWERED)
                )
                used[groups[uid]] += 1

    def _due(self, state: JobState) -> Iterator[NodeEntry]:
        """Yield the entries of the idle nodes that have no result, or have failed and waited for their backoff."""
        results = self._results.get(state.uid, {})
        backoffs = self._backoffs.get(state.uid, {})
        for entry in state.job.status.node_status or ():
            node = entry.node_name
            if not _awaits_image(entry) or node in self._downloads or results.get(node) == OK:
                continue
            if node not in results or not self._timer.postpone_until(backoffs[node].retry_at):
                yield entry

    async def _send_if_due(self, node: str, download: _Download, state: JobState) -> None:
        """Send the node's prefetch task if it is new or due again. Fail the prefetch if the node keeps silent."""
        due = download.repetition.advance(self._timer.now, self._cache.sessions[node].epoch)
        if due is Due.GIVING_UP:
            self._finish(node, Failed(f"the node did not respond to {_MAX_UNANSWERED} requests"))
            self._timer.soon()
            return
        if due is Due.SENDING:
            status = state.job.status
            spec = replace(task_spec(state.job.spec, status.digests, node), builds=status.builds or ())
            await self._term.dispatcher.prefetch(node, PrefetchTask(job=download.job, uid=download.uid, spec=spec))
        self._timer.soon(download.repetition.resend_at)


def _awaits_image(entry: NodeEntry | None) -> bool:
    """Return whether the entry has yet to start, and is not stored as prefetched."""
    if entry is None or entry.phase != PENDING:
        return False
    return entry.prefetch != PREFETCH_DONE and entry.reason_code != codes.VERIFYING
