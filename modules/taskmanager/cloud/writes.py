"""Write to jobs, and follow up each stored status. The controller acts on a new status only once it is stored.

`write_state.py` has the states through which a write passes.
"""

import logging
from collections.abc import Container, Mapping

import msgspec

from beehive.api.objects.meta import Condition, set_condition
from beehive.api.objects.nodeupgradejob import (
    COMPLETED,
    FAILURE,
    IN_PROGRESS,
    KIND,
    PENDING,
    SUCCESSFUL,
    JobStatus,
    NodeEntry,
    NodeUpgradeJob,
)
from beehive.api.objects.waits import WaitCode, wait_of
from beehive.environment import rfc3339
from beehive.messages.kubernetes import (
    Conflict,
    DeleteJob,
    NotFound,
    Patched,
    PatchJob,
    PatchJobStatus,
    PatchOperation,
    Rejected,
    Unreachable,
)
from modules.taskmanager import codes
from modules.taskmanager.cloud.event_recorder import EventRecorder
from modules.taskmanager.cloud.features.cordon.patcher import CordonPatcher
from modules.taskmanager.cloud.job_state import RESTORED, FinalizerRemoval, JobState, went_back
from modules.taskmanager.cloud.metrics import ERRORS
from modules.taskmanager.cloud.orphans import OrphanRecorder
from modules.taskmanager.cloud.plan.events import job_event
from modules.taskmanager.cloud.plan.scheduler import head_start
from modules.taskmanager.cloud.plan.status_patch import status_patch
from modules.taskmanager.cloud.reports import ReportHandler
from modules.taskmanager.cloud.requests import JobWritten, StatusWritten
from modules.taskmanager.cloud.rules.auto_suspension import needs_auto_suspension, suspension_patch
from modules.taskmanager.cloud.rules.entries import entries_of
from modules.taskmanager.cloud.rules.model import Plan
from modules.taskmanager.cloud.rules.summary import PROGRESSING, with_waits
from modules.taskmanager.cloud.term import Term
from modules.taskmanager.cloud.write_state import is_alike

log = logging.getLogger(__name__)
_HEAD_START = 0.03
"""Seconds for which the first cordons of a large batch get the CPU and connections before the rest is planned."""
_ROUNDING_MARGIN = 1e-6


class JobWriter:
    """The writer of jobs for one leader term."""

    def __init__(
        self, term: Term, reports: ReportHandler, cordons: CordonPatcher, orphans: OrphanRecorder, events: EventRecorder
    ) -> None:
        self._term = term
        self._cache = term.cache
        self._timer = term.timer
        self._reports = reports
        self._cordons = cordons
        self._orphans = orphans
        self._events = events
        self._included: dict[str, Mapping[str, int]] = {}
        """By job UID and node, how many of its reports the status that is being written includes."""

    # ---- starting writes --------------------------------------------------------------------------------------------

    def may_write(self, state: JobState) -> bool:
        """Return whether the job may be written now. If it is merely too early, schedule a reconcile for later."""
        now = self._timer.now
        if state.write.is_in_flight:
            return False
        writable_at = state.write.next_at(now)
        is_early = writable_at > now + _ROUNDING_MARGIN
        if is_early:
            self._timer.soon(writable_at)
        return not is_early

    def may_write_end(self, state: JobState) -> bool:
        """Return whether the job may be about to end, and a status that says so could be written now."""
        now = self._timer.now
        return not state.write.is_in_flight and state.may_end() and state.write.next_at(now, ends_job=True) <= now

    def auto_suspend(self) -> None:
        """Suspend old and restored jobs. That is the first write to such a job, and precedes any planning."""
        now = self._term.environment.now()
        for state in self._cache.unsettled.values():
            if needs_auto_suspension(state.job, now) and self.may_write(state):
                self.patch(state, suspension_patch(state.job, now))

    async def write_statuses(self, plan: Plan, postponed: Container[str]) -> None:
        """Start writing the plan's statuses, and acknowledge the reports that were planned but changed nothing."""
        unchanged = [
            state
            for uid, state in self._cache.unsettled.items()
            if not (uid in plan.statuses or uid in postponed or state.is_quarantined)
        ]
        for uid, status in plan.statuses.items():
            state = self._cache.states[uid]
            self._term.dispatcher.assume_started(state)
            self._write_status(state, status, state.count_reports())
        for state in self._cache.unsettled.values():
            if state.is_quarantined and not state.deleting and self.may_write(state):
                self._report_quarantine(state)
        for state in unchanged:
            await self._reports.acknowledge(state, state.take_reports())

    def _write_status(self, state: JobState, status: JobStatus, reports: Mapping[str, int]) -> None:
        """Start writing the status, unless it was rejected permanently before or the rate limit is reached."""
        write = state.write
        began = self._timer.now
        if write.invalid_status and is_alike(write.invalid_status, status):
            return
        ends_job = state.open and status.phase in (COMPLETED, FAILURE)
        has_token = write.bucket.take(began, in_advance=ends_job)
        if not has_token:
            return
        with self._term.guarding(state):
            request = PatchJobStatus(operations=status_patch(state.job.status, status), **_identify(state.job))
            write.begin(state.job, status)
            self._included[state.uid] = reports
            self._term.requests.write(
                request,
                lambda answer: StatusWritten(
                    term=self._term.number, uid=state.uid, answer=answer, took=self._timer.now - began
                ),
            )

    def _report_quarantine(self, state: JobState) -> None:
        """Write a condition that reports the job's quarantine, unless it is stored already."""
        why = "the controller raised an internal error for this job; no node is started until its spec changes"
        quarantine = Condition(
            type=PROGRESSING,
            status="False",
            reason="SetAside",
            message=f"{why} (incident {state.incident})",
            last_transition_time=rfc3339(self._term.environment.now()),
            observed_generation=state.job.metadata.generation,
        )
        conditions = set_condition(state.job.status.conditions or (), quarantine)
        if conditions != state.job.status.conditions:
            waits = [wait_of(WaitCode.UNKNOWN, quarantine.message)] if state.open else []
            status = with_waits(msgspec.structs.replace(state.job.status, conditions=conditions), waits)
            self._write_status(state, status, reports={})

    def patch(self, state: JobState, operations: tuple[PatchOperation, ...]) -> None:
        """Patch the job's metadata or spec."""
        self._write_job(state, PatchJob(operations=operations, **_identify(state.job)))

    def delete(self, state: JobState) -> None:
        self._write_job(state, DeleteJob(**_identify(state.job)))

    def _write_job(self, state: JobState, request: PatchJob | DeleteJob) -> None:
        state.write.begin(state.job)
        self._term.requests.write(
            request, lambda answer: JobWritten(term=self._term.number, uid=state.uid, answer=answer)
        )

    # ---- their outcomes ---------------------------------------------------------------------------------------------

    async def handle_response(self, response: StatusWritten | JobWritten) -> None:
        """Move the job's write to its next state.

        A conflict has three cases. If the job's version has gone back, etcd was restored. If the job has changed, the
        newer one is cached and planned again. Any other conflict is treated like a write without a response.
        """
        state = self._cache.states.get(response.uid)
        included = self._included.pop(response.uid, {})
        self._timer.soon()
        if state is None:
            return
        write = state.write
        now = self._timer.now
        match response.answer:
            case Patched(object=NodeUpgradeJob() as job, took=took):
                state.adopt(job)
                before = write.base
                write.stored(state.job, not_before=now + _HEAD_START if head_start(job.spec, before) else now)
                self._timer.hurry()
                if isinstance(response, StatusWritten):
                    write.bucket.wrote(took or response.took)  # Only here, since failures would skew the latency.
                    await self._follow_up(state, before, included)
                elif state.finalizer_removal is FinalizerRemoval.REQUESTED:
                    state.finalizer_removal = FinalizerRemoval.DONE
            case Conflict(object=NodeUpgradeJob() as job) if went_back(job, write.base_version):
                write.lost(now, RESTORED)
            case Conflict(object=NodeUpgradeJob() as job) if _has_changed(job, state):
                state.adopt(job)
                write.conflicted(state.job)
            case NotFound():
                await self._orphans.job_gone(state)
            case Rejected(reason=why, may_pass=may_pass):
                self._report_rejection(state, why)
                write.rejected(now, why, permanent=not may_pass)
            case Unreachable(reason=why):
                self._term.metrics.add(ERRORS, "unanswered")
                log.warning("writing job %s failed and will be retried: %s", state.job.metadata.name, why)
                write.lost(now, why)
            case _:
                write.lost(now)

    async def confirm_unanswered(self, state: JobState) -> None:
        """Follow up a status that has proved to be stored although its write got no response."""
        before = state.write.base
        state.write.stored(state.job)
        await self._follow_up(state, before, self._reports.count_stored(state))

    async def _follow_up(self, state: JobState, before: JobStatus, included: Mapping[str, int]) -> None:
        """Acknowledge the reports in a stored status, cancel the nodes that the controller ended, and emit Events.

        `before` is the status that it has replaced. `included` says, by node, how many of the oldest pending reports it
        holds.
        """
        stored = state.take_reports(included)
        finals = [pending for pending in stored if pending.report.final and state.job.kind == KIND]
        async for pending in self._term.yielder.between(finals):
            self._term.dispatcher.observe_steps(pending.message.node, pending.report)
        await self._reports.acknowledge(state, stored)
        for old, new in zip(entries_of(before), entries_of(state.job.status), strict=False):
            # The controller has taken the node out of InProgress, so its host may still be working.
            if old.phase == IN_PROGRESS and new.phase != IN_PROGRESS and not _is_reported_by_node(old, new):
                await self._term.dispatcher.cancel(state, new, "the deadline has passed")
            # The success came after the node had left InProgress, so no uncordon will add it to the Node's history.
            if new.phase == SUCCESSFUL and old.phase not in (IN_PROGRESS, SUCCESSFUL):
                self._cordons.succeeded_late(state, new)
        self._events.record(before, state.job)
        await self._term.yielder.pause()

    def _report_rejection(self, state: JobState, why: str) -> None:
        self._term.metrics.add(ERRORS, "refused")
        if why != state.write.last_rejection:
            log.error("the API server rejected a write to job %s: %s", state.job.metadata.name, why)
            self._term.requests.record_events((job_event(state.job, "StatusRefused", why, warning=True),))


def _identify(job: NodeUpgradeJob) -> dict[str, str]:
    """Return the fields that make a write fail if the job has changed since it was cached."""
    meta = job.metadata
    return {"kind": job.kind, "name": meta.name, "uid": meta.uid, "resource_version": meta.resource_version}


def _has_changed(job: NodeUpgradeJob, state: JobState) -> bool:
    """Return whether the job differs from the one that the last write was computed from.

    The same resourceVersion can read differently once Beehive's CRD replaces one that lacks fields.
    """
    return job.metadata.resource_version != state.write.base_version or job.status != state.job.status


def _is_reported_by_node(old: NodeEntry, new: NodeEntry) -> bool:
    """Return whether the node's own report caused the change, by ending the entry or by requeueing it as busy."""
    requeued = new.phase == PENDING and new.revision > old.revision
    return requeued or codes.is_reported_by_node(new.phase, new.reason_code)
