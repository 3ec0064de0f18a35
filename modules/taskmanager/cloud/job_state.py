"""The controller's state for one job: its unwritten reports, the writes whose outcome is unknown, its quarantine."""

import logging
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.kinds import kind_of
from beehive.api.node import Node
from beehive.api.nodeupgradejob import (
    COMPLETED,
    FAILURE,
    IN_PROGRESS,
    NEW,
    JobStatus,
    NodeEntry,
    NodeUpgradeJob,
)
from beehive.backoff import doubling
from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary
from beehive.messages.fleet import NodeMessage
from beehive.messages.tasks import TaskReport
from beehive.module_metrics import ModuleMetrics
from modules.taskmanager.cloud.metrics import ERRORS
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.cloud.rules.jobs import begins, is_retried
from modules.taskmanager.cloud.rules.rate_limit import Bucket
from modules.taskmanager.codes import AFTER_SUCCESS
from modules.taskmanager.config import CloudConfig

MAX_PENDING_REPORTS = 64
"""The most unwritten reports kept per node and job. Further reports are not acknowledged, so the node repeats them."""
RESTORED = "the API server returned an older version, as when etcd was restored; all objects are listed again"


class PendingReport(Struct, frozen=True):
    """A report that no status holds yet, and the message that carried it."""

    report: TaskReport
    message: NodeMessage


class JobState:
    """A cached job with its unwritten reports and the state of its writes."""

    def __init__(self, job: NodeUpgradeJob, config: CloudConfig, now: float) -> None:
        self.job = job
        self.bucket = Bucket(config.burst, config.flush, now)
        self.not_before = 0.0
        """The earliest time of the next write, on the event loop's clock. It is used mainly for backoff."""
        self.base = job.status
        """The stored status when the last write began. The watch may deliver that write before its response arrives."""
        self.base_version = ""
        """The resourceVersion from which the last write was computed. The watch may deliver a newer one first."""
        self.writing = False
        """Whether a write awaits its response. The job is not planned until the response arrives."""
        self.unanswered: list[JobStatus] = []
        """Statuses that may or may not have been stored. Of tries that differ only in timestamps, the last is kept."""
        self.pending: dict[str, deque[PendingReport]] = {}
        self.in_write: dict[str, int] = {}
        """By node, how many of its reports the current write includes."""
        self.rejected_status: JobStatus | None = None
        """A status that the API server rejected permanently. The same status is not submitted again."""
        self.error = ""
        """Why the last write failed, if an operator should know. It is empty after a successful write."""
        self.quarantined_generation = -1
        """The generation for which the job is quarantined because planning raised an exception, or -1."""
        self.incident = ""
        """The incident ID under which that exception was logged."""
        self.releasing = False
        """This leader has tried to remove the finalizer since the job finished."""
        self.released = False
        """This leader removed the finalizer after the job finished. It does not do so twice: KubeEdge's controller, if
        it still runs, adds the same finalizer back, and both would write without end."""
        self._config = config
        self._delays = doubling(config.initial_backoff, config.max_backoff)
        self._rejection = ""
        self._indexes: dict[str, int] | None = None
        self._in_flight: list[NodeEntry] | None = None
        self._after_success: list[NodeEntry] | None = None

    @property
    def uid(self) -> str:
        return self.job.metadata.uid

    @property
    def deleting(self) -> bool:
        return self.job.metadata.deletion_timestamp is not None

    @property
    def stopped(self) -> bool:
        """Whether the job was aborted or deleted. No node is started then, even if it is already assigned."""
        return self.deleting or self.job.spec.abort

    @property
    def has_finalizer(self) -> bool:
        """Whether the job carries Beehive's finalizer."""
        return kind_of(self.job).finalizer in (self.job.metadata.finalizers or ())

    @property
    def is_quarantined(self) -> bool:
        """Whether the job is quarantined: planning raised an exception, and the spec has not changed since."""
        return self.quarantined_generation == self.job.metadata.generation

    @property
    def is_stuck(self) -> bool:
        """Whether other jobs should not wait for this one: it is quarantined, rejected permanently or cannot start."""
        return self.is_quarantined or self.rejected_status is not None or (bool(self.error) and begins(self.job))

    @property
    def open(self) -> bool:
        return self.job.status.phase not in (COMPLETED, FAILURE)

    @property
    def active(self) -> bool:
        """Whether the job is open or a retry is about to reopen it. Such a job needs the finalizer to be planned."""
        return self.open or is_retried(self.job)

    @property
    def is_settled(self) -> bool:
        """Whether the job has ended and needs nothing more, apart from its deletion after a TTL."""
        if self.writing or self.pending or self.unanswered or self.error or self.releasing != self.released:
            return False
        if self.active or self.deleting or self.job.metadata.finalizers or self.is_quarantined:
            return False
        return self.job.status.observed_generation == self.job.metadata.generation and not self.after_success()

    @property
    def is_foreign(self) -> bool:
        """Whether the job is running with a status that lacks Beehive's fields.

        Either KubeEdge's controller wrote the status, or it was read under a CRD without those fields. Its attempt
        numbers are meaningless until Beehive has written it.
        """
        return self.open and self.job.status.phase != NEW and not self.job.status.observed_generation

    def entry(self, node: str) -> NodeEntry | None:
        """Return the node's entry in the stored status."""
        entries = self.job.status.node_status or ()
        if self._indexes is None:
            self._indexes = {entry.node_name: index for index, entry in enumerate(entries)}
        index = self._indexes.get(node)
        return None if index is None else entries[index]

    def in_flight(self) -> list[NodeEntry]:
        """Return the stored InProgress entries, or none if the job has ended."""
        if self._in_flight is None:
            self._in_flight = [entry for entry in self.job.status.node_status or () if entry.phase == IN_PROGRESS]
        return self._in_flight if self.open else []

    def after_success(self) -> list[NodeEntry]:
        """Return the stored entries that are being verified or rolled back. An ended job can have some too."""
        if self._after_success is None:
            entries = self.job.status.node_status or ()
            self._after_success = [entry for entry in entries if entry.reason_code in AFTER_SUCCESS]
        return self._after_success

    def adopt(self, job: NodeUpgradeJob) -> bool:
        """Replace the cached job unless the given one is older. Return whether it was replaced."""
        if is_older(job, self.job):
            return False
        if job.status.node_status is not self.job.status.node_status:
            self._indexes = self._in_flight = self._after_success = None
        self.job = job
        return True

    def add_report(self, pending: PendingReport) -> bool:
        """Keep a report until it is written. Return False if too many of this node's reports are pending.

        A duplicate replaces the original, so that a long outage costs no memory; one acknowledgement covers both.
        Reports that came by HTTP POST are all kept, because each needs its own response.
        """
        queue = self.pending.setdefault(pending.message.node, deque())
        for index, one in enumerate(queue):
            if one.report == pending.report and not (one.message.ticket or pending.message.ticket):
                queue[index] = pending
                return True
        if len(queue) >= MAX_PENDING_REPORTS:
            return False
        queue.append(pending)
        return True

    def reports(self) -> dict[str, tuple[TaskReport, ...]]:
        """Return the unwritten reports by node."""
        return {node: tuple(one.report for one in queue) for node, queue in self.pending.items()}

    def begin_write(self, status: JobStatus, planned: bool = True) -> None:
        """Record the start of a status write. A `planned` status includes all reports received so far."""
        self.begin()
        self.base = self.job.status
        self.in_write = {node: len(queue) for node, queue in self.pending.items()} if planned else {}
        if self.unanswered and is_alike(self.unanswered[-1], status):
            self.unanswered.pop()
        self.unanswered.append(status)

    def begin(self) -> None:
        """Record the start of any write to the job."""
        self.writing, self.base_version = True, self.job.metadata.resource_version

    def has_changed(self, job: NodeUpgradeJob) -> bool:
        """Return whether the job differs from the one that the last write was computed from.

        The same resourceVersion can read differently once Beehive's CRD replaces one that lacks fields.
        """
        return job.metadata.resource_version != self.base_version or job.status != self.job.status

    def written(self) -> list[PendingReport]:
        """Record a successful write, and return the reports that it stored so that they can be acknowledged."""
        stored = []
        for node, count in self.in_write.items():
            queue = self.pending[node]
            stored += [queue.popleft() for _ in range(count)]
            if not queue:
                del self.pending[node]
        self._stored()
        return stored

    def found(self) -> bool:
        """Return whether an unanswered write proves to be stored. Its reports remain here for `take_stored`."""
        if self.writing or not self._is_unanswered():
            return False
        self._stored()
        return True

    def _is_unanswered(self) -> bool:
        """Return whether the stored status is the result of one of the unanswered writes."""
        status = self.job.status
        return status in self.unanswered or (
            status is not self.base and any(is_alike(one, status) for one in self.unanswered)
        )

    def _stored(self) -> None:
        self.settled()
        self.rejected_status, self._rejection, self.error = None, "", ""
        self._delays = doubling(self._config.initial_backoff, self._config.max_backoff)

    def settled(self) -> None:
        """Record that the outcome of all earlier writes is known."""
        self.writing = False
        self.in_write = {}
        self.unanswered = []

    def conflicted(self) -> None:
        """Record a conflict. The stored status is another writer's, or comes from an earlier unanswered write."""
        is_stored = self._is_unanswered()
        self.settled()
        if is_stored:
            self.unanswered = [self.job.status]

    def unknown(self, now: float) -> None:
        """Record that the outcome of the last write is unknown, and back off."""
        self.writing = False
        self.in_write = {}
        self.not_before = now + next(self._delays)

    def rejected(self, now: float, why: str, permanent: bool) -> bool:
        """Record that the last write was rejected, and back off. Return whether the reason is new."""
        self.rejected_status = self.unanswered[-1] if self.unanswered and permanent else None
        self.settled()
        self.not_before = now + next(self._delays)
        is_new, self._rejection = why != self._rejection, why
        return is_new

    def take_stored(self, is_stored: Callable[[PendingReport], bool]) -> tuple[PendingReport, ...]:
        """Remove and return the reports that are already stored, stopping at each node's first that is not."""
        stored: list[PendingReport] = []
        for node, queue in list(self.pending.items()):
            while queue and is_stored(queue[0]):
                stored.append(queue.popleft())
            if not queue:
                del self.pending[node]
        return tuple(stored)

    def drop_pending(self) -> list[PendingReport]:
        """Remove and return all pending reports, when no write is going to store them."""
        everything = [one for queue in self.pending.values() for one in queue]
        self.pending = {}
        self.in_write = {}
        return everything


def is_older(one: NodeUpgradeJob | Node, other: NodeUpgradeJob | Node) -> bool:
    """Compare by resourceVersion. Return False unless both are numbers; a later 409 corrects a wrong guess."""
    return went_back(one, other.metadata.resource_version)


def went_back(one: NodeUpgradeJob | Node, resource_version: str) -> bool:
    """Return whether the object is older than the given resourceVersion."""
    own = one.metadata.resource_version
    return own.isdecimal() and resource_version.isdecimal() and int(own) < int(resource_version)


def is_alike(one: JobStatus, other: JobStatus) -> bool:
    """Return whether two statuses are equal apart from their timestamps."""
    return one.done == other.done and _timeless(one) == _timeless(other)


def _timeless(status: JobStatus) -> JobStatus:
    entries = tuple(replace(entry, since="") for entry in status.node_status or ())
    pending = tuple(replace(one, last_transition_time="") for one in status.conditions or ())
    return replace(status, start_time=None, completion_time=None, node_status=entries, conditions=pending)


log = logging.getLogger(__name__)


class JobErrorBoundary:
    """The error boundary around each job's work, so that an exception in one job does not affect the others.

    A guarded block must not await, or the boundary would also catch the LeadershipLostError that ends a term.
    """

    def __init__(self, timer: RequeueTimer, environment: Environment, metrics: ModuleMetrics) -> None:
        self._timer = timer
        self._metrics = metrics
        self._plans = ErrorBoundary("the plan of a job", environment, log)

    @contextmanager
    def job(self, state: JobState) -> Iterator[None]:
        """Quarantine the job until its spec changes if the block raises. The next reconcile reports that on the job."""
        with self._plans.guarding(job=state.job.metadata.name) as guard:
            yield
        if guard.incident and not state.is_quarantined:
            state.quarantined_generation, state.incident = state.job.metadata.generation, guard.incident
            self._metrics.add(ERRORS, "plan")
            self._timer.soon()
