"""The controller's state for one job: its unwritten reports, the state of its writes, and its quarantine."""

from collections import deque
from collections.abc import Mapping
from enum import Enum, auto

from msgspec import Struct

from beehive.api.nodes.node import Node
from beehive.api.objects.kinds import kind_of
from beehive.api.objects.nodeupgradejob import (
    COMPLETED,
    FAILURE,
    IN_PROGRESS,
    NEW,
    NodeEntry,
    NodeUpgradeJob,
)
from beehive.messages.fleet import NodeMessage
from beehive.messages.tasks import TaskReport
from modules.taskmanager.cloud.rules.entries import find_left_broken
from modules.taskmanager.cloud.rules.jobs import begins, is_retried
from modules.taskmanager.cloud.write_state import WritePhase, WriteState
from modules.taskmanager.codes import AFTER_SUCCESS, VERIFYING
from modules.taskmanager.config import CloudConfig

MAX_PENDING_REPORTS = 64
"""The most unwritten reports kept per node and job. Further reports are not acknowledged, so the node repeats them."""
RESTORED = "the API server returned an older version, as when etcd was restored; all objects are listed again"


class PendingReport(Struct, frozen=True):
    """A report that no status holds yet, and the message that carried it."""

    report: TaskReport
    message: NodeMessage


class FinalizerRemoval(Enum):
    """How far this leader has got with removing the finalizer since the job finished.

    It does not do so twice: KubeEdge's controller, if it still runs, adds the same finalizer back, and both would write
    without end.
    """

    NOT_BEGUN = auto()
    REQUESTED = auto()
    DONE = auto()


class JobState:
    """A cached job with its unwritten reports and the state of its writes."""

    def __init__(self, job: NodeUpgradeJob, config: CloudConfig, now: float) -> None:
        self.job = job
        self.write = WriteState(job, config, now)
        self.finalizer_removal = FinalizerRemoval.NOT_BEGUN
        self.pending: dict[str, deque[PendingReport]] = {}
        """By node, its reports that no stored status holds yet, oldest first."""
        self.quarantined_generation: int | None = None
        """The generation for which the job is quarantined because planning raised an exception."""
        self.incident = ""
        """The incident ID under which that exception was logged."""
        # The remaining attributes cache what follows from the stored entries. `adopt` resets them when those change.
        self._indexes: dict[str, int] | None = None
        self._in_flight: list[NodeEntry] | None = None
        self._reported = 0
        """How many of the first InProgress entries are known to have a final report."""
        self._after_success: list[NodeEntry] | None = None
        self._left_broken: list[NodeEntry] | None = None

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
        cannot_begin = self.write.error is not None and begins(self.job)
        return self.is_quarantined or self.write.invalid_status is not None or cannot_begin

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
        is_writing = self.write.phase is not WritePhase.IDLE or self.write.error is not None
        if is_writing or self.pending or self.finalizer_removal is FinalizerRemoval.REQUESTED:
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

    @property
    def shows_unanswered_write(self) -> bool:
        """Whether a status whose write got no response has proved to be stored."""
        return self.write.phase is WritePhase.UNCERTAIN and self.write.is_unanswered(self.job.status)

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

    def may_end(self) -> bool:
        """Return whether the next plan may end the job, because every host has finished and no Node has to soak."""
        entries = self.in_flight()
        # This runs for each report, so it continues after the entries that earlier calls have found finished.
        while self._reported < len(entries) and self._has_final_report(entries[self._reported]):
            self._reported += 1
        have_all_reported = bool(entries) and self._reported == len(entries)
        has_finished = have_all_reported and not self.job.status.pending
        return has_finished and not self.job.spec.verification().min_ready_seconds

    def _has_final_report(self, entry: NodeEntry) -> bool:
        queue = self.pending.get(entry.node_name, ())
        return entry.reason_code == VERIFYING or any(queued.report.final for queued in queue)

    def after_success(self) -> list[NodeEntry]:
        """Return the stored entries that are being verified or rolled back. An ended job can have some too."""
        if self._after_success is None:
            entries = self.job.status.node_status or ()
            self._after_success = [entry for entry in entries if entry.reason_code in AFTER_SUCCESS]
        return self._after_success

    def left_broken(self) -> list[NodeEntry]:
        """Return the stored entries of the nodes that have failed and may still be out of service."""
        if self._left_broken is None:
            self._left_broken = find_left_broken(self.job.status)
        return self._left_broken

    def adopt(self, job: NodeUpgradeJob) -> None:
        """Replace the cached job unless the given one is older."""
        if is_older(job, self.job):
            return
        if job.status.node_status is not self.job.status.node_status:
            self._indexes = self._in_flight = self._after_success = self._left_broken = None
            self._reported = 0
        self.job = job

    def add_report(self, pending: PendingReport) -> bool:
        """Keep a report until it is written. Return False if too many of this node's reports are pending.

        A duplicate replaces the original, so that a long outage costs no memory; one acknowledgement covers both.
        Reports that came by HTTP POST are all kept, because each needs its own response.
        """
        queue = self.pending.setdefault(pending.message.node, deque())
        for index, queued in enumerate(queue):
            if queued.report == pending.report and not (queued.message.ticket or pending.message.ticket):
                queue[index] = pending
                return True
        if len(queue) >= MAX_PENDING_REPORTS:
            return False
        queue.append(pending)
        return True

    def reports(self) -> dict[str, tuple[TaskReport, ...]]:
        """Return the unwritten reports by node."""
        return {node: tuple(queued.report for queued in queue) for node, queue in self.pending.items()}

    def count_reports(self) -> dict[str, int]:
        """Count the unwritten reports by node."""
        return {node: len(queue) for node, queue in self.pending.items()}

    def take_reports(self, counts: Mapping[str, int] | None = None) -> list[PendingReport]:
        """Remove and return this many of each node's oldest reports, or by default all reports."""
        if counts is None:
            counts = self.count_reports()
        taken = []
        for node, count in counts.items():
            queue = self.pending[node]
            taken += [queue.popleft() for _ in range(count)]
            if not queue:
                del self.pending[node]
        return taken


def is_older(resource: NodeUpgradeJob | Node, other: NodeUpgradeJob | Node) -> bool:
    """Return whether `resource` has a lower resourceVersion than `other`.

    Return False unless both are numbers. If that guess is wrong, the next write gets a conflict, which corrects it.
    """
    return went_back(resource, other.metadata.resource_version)


def went_back(resource: NodeUpgradeJob | Node, resource_version: str) -> bool:
    """Return whether the object is older than the given resourceVersion."""
    own = resource.metadata.resource_version
    return own.isdecimal() and resource_version.isdecimal() and int(own) < int(resource_version)
