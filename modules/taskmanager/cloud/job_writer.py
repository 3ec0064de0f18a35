"""Patch a job's status, finalizer and hold. The controller acts on a new status only once it is stored."""

import asyncio
import logging
from collections.abc import Callable

import msgspec

from beehive.api.meta import Condition, set_condition
from beehive.api.nodeupgradejob import FINALIZER, JobStatus, NodeEntry, NodeUpgradeJob
from beehive.environment import rfc3339
from beehive.messages.kubernetes import (
    Conflict,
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
from modules.taskmanager.cloud import metrics as shown
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.job_state import SET_BACK, JobState, PendingReport, is_alike, went_back
from modules.taskmanager.cloud.plan.hold import hold_patch
from modules.taskmanager.cloud.plan.scheduler import head_start
from modules.taskmanager.cloud.plan.status_patch import status_patch
from modules.taskmanager.cloud.plan.summary import PROGRESSING
from modules.taskmanager.cloud.quarantine import JobErrorBoundary
from modules.taskmanager.cloud.requests import AsyncRequests
from modules.taskmanager.cloud.results import JobWritten, StatusWritten

log = logging.getLogger(__name__)
_HEAD_START = 0.03
"""Seconds for which the first cordons of a large batch get the CPU and connections before the rest is planned."""


class Written(msgspec.Struct, frozen=True):
    """A completed status write: the job, its previous status, and the reports that the write stored."""

    desk: JobState
    before: JobStatus
    seen: tuple[PendingReport, ...]

    def moved(self) -> list[tuple[NodeEntry, NodeEntry]]:
        """Return the old and new version of each entry whose phase changed."""
        pairs = zip(self.before.node_status or (), self.desk.job.status.node_status or (), strict=False)
        return [(old, new) for old, new in pairs if old is not new and old.phase != new.phase]


class JobWriter:
    """The writer of jobs for one leader term."""

    def __init__(
        self, books: ClusterCache, background: AsyncRequests, figures: ModuleMetrics, aside: JobErrorBoundary
    ) -> None:
        self._aside = aside
        self._books = books
        self._figures = figures
        self._background = background

    def now(self) -> float:
        """Return the time on the event loop's clock."""
        return asyncio.get_running_loop().time()

    def status(self, desk: JobState, status: JobStatus, planned: bool = True) -> None:
        """Start writing the status, unless it was rejected permanently before or the rate limit is reached."""
        if desk.denied is not None and is_alike(desk.denied, status):
            return
        if not desk.bucket.take(self.now()):
            return
        with self._aside.job(desk):
            operations = status_patch(desk.job.status, status)
            desk.begin_write(status, planned)
            self._patch_status(desk, operations)

    def _patch_status(self, desk: JobState, operations: tuple[PatchOperation, ...]) -> None:
        meta, term = desk.job.metadata, self._background.term
        request = PatchJobStatus(
            name=meta.name, uid=meta.uid, resource_version=meta.resource_version, operations=operations
        )
        self._background.ask(
            request, lambda answer, took: StatusWritten(term=term, uid=meta.uid, answer=answer, took=took)
        )

    def set_aside(self, desk: JobState, now: float) -> None:
        """Write a condition that reports the job's quarantine, unless it is stored already. `now` is wall-clock
        time.
        """
        why = "its plan failed inside the controller; nothing is started until its spec changes"
        said = Condition(
            type=PROGRESSING,
            status="False",
            reason="SetAside",
            message=f"{why} (log mark {desk.incident})",
            last_transition_time=rfc3339(now),
            observed_generation=desk.job.metadata.generation,
        )
        conditions = set_condition(desk.job.status.conditions or (), said)
        if conditions != desk.job.status.conditions:
            waiting = said.message if desk.open else ""
            status = msgspec.structs.replace(desk.job.status, conditions=conditions, waiting=waiting)
            self.status(desk, status, planned=False)

    def finalizer(self, desk: JobState, there: bool) -> None:
        """Add Beehive's finalizer to the job if `there` is true, and remove it otherwise."""
        present = desk.job.metadata.finalizers or ()
        if there:
            where = "/metadata/finalizers/-" if present else "/metadata/finalizers"
            operation = PatchOperation(op="add", path=where, value=FINALIZER if present else [FINALIZER])
        else:
            operation = PatchOperation(op="remove", path=f"/metadata/finalizers/{present.index(FINALIZER)}")
        self._patch_job(desk, (operation,))

    def hold(self, desk: JobState, now: float) -> None:
        """Suspend a job that is too old to start without an operator's approval. `now` is wall-clock time."""
        self._patch_job(desk, hold_patch(desk.job, now))

    def _patch_job(self, desk: JobState, operations: tuple[PatchOperation, ...]) -> None:
        meta, term = desk.job.metadata, self._background.term
        desk.begin()
        request = PatchJob(name=meta.name, uid=meta.uid, resource_version=meta.resource_version, operations=operations)
        self._background.ask(request, lambda answer, _: JobWritten(term=term, uid=meta.uid, answer=answer))

    def answered(self, desk: JobState, answer: WriteResult, gone: Callable[[JobState], None]) -> Written | None:
        """Handle the response to a write, and return the write if it succeeded. Call `gone` if the job is deleted."""
        match answer:
            case Patched(object=NodeUpgradeJob() as job):
                desk.adopt(job)
                if head_start(job.spec, desk.base):
                    desk.not_before = self.now() + _HEAD_START
                return Written(desk, desk.base, tuple(desk.written()))
            case Conflict(object=NodeUpgradeJob() as job) if went_back(job, desk.decided_on):
                desk.trouble = SET_BACK
                desk.unknown(self.now())
            case Conflict(object=NodeUpgradeJob() as job) if desk.is_news(job):
                desk.adopt(job)
                desk.overtaken()
            case NotFound():
                desk.settled()
                gone(desk)
            case Rejected(reason=why, may_pass=may_pass):
                desk.trouble = why
                self._denied(desk, why, for_good=not may_pass)
            case Unreachable(reason=why):
                self._figures.add(shown.ERRORS, "unanswered")
                log.warning("job %s cannot be written for now: %s", desk.job.metadata.name, why)
                desk.trouble = why
                desk.unknown(self.now())
            case _:
                desk.unknown(self.now())
        return None

    def _denied(self, desk: JobState, why: str, for_good: bool) -> None:
        name = desk.job.metadata.name
        self._figures.add(shown.ERRORS, "refused")
        if desk.refused(self.now(), why, for_good):
            log.error("the API server refuses to store what job %s came to: %s", name, why)
            event = RecordEvent(
                kind="NodeUpgradeJob",
                name=name,
                uid=desk.uid,
                warning=True,
                reason="StatusRefused",
                note=shortened(why, 1000),
            )
            self._background.tell((event,))
