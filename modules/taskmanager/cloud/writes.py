"""Patch a job's status, finalizer and suspension. The controller acts on a new status only once it is stored."""

import asyncio
import logging
from collections.abc import Callable

import msgspec

from beehive.api.kinds import kind_of
from beehive.api.meta import Condition, set_condition
from beehive.api.nodeupgradejob import JobStatus, NodeEntry, NodeUpgradeJob
from beehive.environment import rfc3339
from beehive.messages.kubernetes import (
    Conflict,
    DeleteJob,
    NotFound,
    Patched,
    PatchJob,
    PatchJobStatus,
    PatchOperation,
    RecordEvent,
    Rejected,
    Unreachable,
    WriteResult,
)
from beehive.module_metrics import ModuleMetrics
from beehive.text import shortened
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.job_state import RESTORED, JobErrorBoundary, JobState, PendingReport, is_alike, went_back
from modules.taskmanager.cloud.metrics import ERRORS
from modules.taskmanager.cloud.plan.scheduler import head_start
from modules.taskmanager.cloud.plan.status_patch import status_patch
from modules.taskmanager.cloud.requests import AsyncRequests, JobWritten, StatusWritten
from modules.taskmanager.cloud.rules.auto_suspension import suspension_patch, uid_patch
from modules.taskmanager.cloud.rules.summary import PROGRESSING

log = logging.getLogger(__name__)
_HEAD_START = 0.03
"""Seconds for which the first cordons of a large batch get the CPU and connections before the rest is planned."""


class Written(msgspec.Struct, frozen=True):
    """A completed status write: the job, its previous status, and the reports that the write stored."""

    state: JobState
    before: JobStatus
    stored: tuple[PendingReport, ...]

    def moved(self) -> list[tuple[NodeEntry, NodeEntry]]:
        """Return the old and new version of each entry whose phase changed."""
        pairs = zip(self.before.node_status or (), self.state.job.status.node_status or (), strict=False)
        return [(old, new) for old, new in pairs if old is not new and old.phase != new.phase]


class JobWriter:
    """The writer of jobs for one leader term."""

    def __init__(
        self, cache: ClusterCache, requests: AsyncRequests, metrics: ModuleMetrics, boundary: JobErrorBoundary
    ) -> None:
        self._boundary = boundary
        self._cache = cache
        self._metrics = metrics
        self._requests = requests

    def now(self) -> float:
        """Return the time on the event loop's clock."""
        return asyncio.get_running_loop().time()

    def status(self, state: JobState, status: JobStatus, planned: bool = True) -> None:
        """Start writing the status, unless it was rejected permanently before or the rate limit is reached."""
        if state.rejected_status is not None and is_alike(state.rejected_status, status):
            return
        if not state.bucket.take(self.now()):
            return
        with self._boundary.job(state):
            operations = status_patch(state.job.status, status)
            state.begin_write(status, planned)
            self._patch_status(state, operations)

    def _patch_status(self, state: JobState, operations: tuple[PatchOperation, ...]) -> None:
        meta, term = state.job.metadata, self._requests.term
        request = PatchJobStatus(
            name=meta.name,
            uid=meta.uid,
            resource_version=meta.resource_version,
            operations=operations,
            kind=state.job.kind,
        )
        self._requests.ask(
            request, lambda answer, took: StatusWritten(term=term, uid=meta.uid, answer=answer, took=took)
        )

    def report_quarantine(self, state: JobState, now: float) -> None:
        """Write a condition that reports the job's quarantine, unless it is stored already. `now` is wall-clock
        time.
        """
        why = "the controller raised an internal error for this job; no node is started until its spec changes"
        quarantine = Condition(
            type=PROGRESSING,
            status="False",
            reason="SetAside",
            message=f"{why} (incident {state.incident})",
            last_transition_time=rfc3339(now),
            observed_generation=state.job.metadata.generation,
        )
        conditions = set_condition(state.job.status.conditions or (), quarantine)
        if conditions != state.job.status.conditions:
            waiting = quarantine.message if state.open else ""
            status = msgspec.structs.replace(state.job.status, conditions=conditions, waiting=waiting)
            self.status(state, status, planned=False)

    def finalizer(self, state: JobState, present: bool) -> None:
        """Add Beehive's finalizer to the job and annotate it with its UID, or remove the finalizer."""
        finalizers, own = state.job.metadata.finalizers or (), kind_of(state.job).finalizer
        if present:
            where = "/metadata/finalizers/-" if finalizers else "/metadata/finalizers"
            operation = PatchOperation(op="add", path=where, value=own if finalizers else [own])
        else:
            operation = PatchOperation(op="remove", path=f"/metadata/finalizers/{finalizers.index(own)}")
        self._patch_job(state, (operation, *(uid_patch(state.job) if present else ())))

    def auto_suspend(self, state: JobState, now: float) -> None:
        """Suspend a job that must not start without an operator's approval. `now` is wall-clock time."""
        self._patch_job(state, suspension_patch(state.job, now))

    def delete(self, state: JobState) -> None:
        """Delete the job, unless it has changed since it was cached."""
        meta, term = state.job.metadata, self._requests.term
        state.begin()
        request = DeleteJob(name=meta.name, uid=meta.uid, resource_version=meta.resource_version, kind=state.job.kind)
        self._requests.ask(request, lambda answer, _: JobWritten(term=term, uid=meta.uid, answer=answer))

    def _patch_job(self, state: JobState, operations: tuple[PatchOperation, ...]) -> None:
        meta, term = state.job.metadata, self._requests.term
        state.begin()
        request = PatchJob(
            name=meta.name,
            uid=meta.uid,
            resource_version=meta.resource_version,
            operations=operations,
            kind=state.job.kind,
        )
        self._requests.ask(request, lambda answer, _: JobWritten(term=term, uid=meta.uid, answer=answer))

    def handle_response(self, state: JobState, answer: WriteResult, gone: Callable[[JobState], None]) -> Written | None:
        """Handle the response to a write, and return the write if it succeeded. Call `gone` if the job is deleted."""
        match answer:
            case Patched(object=NodeUpgradeJob() as job):
                state.adopt(job)
                if head_start(job.spec, state.base):
                    state.not_before = self.now() + _HEAD_START
                return Written(state, state.base, tuple(state.written()))
            case Conflict(object=NodeUpgradeJob() as job) if went_back(job, state.base_version):
                state.error = RESTORED
                state.unknown(self.now())
            case Conflict(object=NodeUpgradeJob() as job) if state.has_changed(job):
                state.adopt(job)
                state.conflicted()
            case NotFound():
                state.settled()
                gone(state)
            case Rejected(reason=why, may_pass=may_pass):
                state.error = why
                self._rejected(state, why, permanent=not may_pass)
            case Unreachable(reason=why):
                self._metrics.add(ERRORS, "unanswered")
                log.warning("writing job %s failed and will be retried: %s", state.job.metadata.name, why)
                state.error = why
                state.unknown(self.now())
            case _:
                state.unknown(self.now())
        return None

    def _rejected(self, state: JobState, why: str, permanent: bool) -> None:
        name = state.job.metadata.name
        self._metrics.add(ERRORS, "refused")
        if state.rejected(self.now(), why, permanent):
            log.error("the API server rejected a write to job %s: %s", name, why)
            event = RecordEvent(
                kind=state.job.kind,
                name=name,
                uid=state.uid,
                warning=True,
                reason="StatusRefused",
                note=shortened(why, 1000),
            )
            self._requests.record_events((event,))
