"""Expose the informer's metrics, and warn when another controller writes a job's status."""

import functools
import logging
from collections.abc import Callable, Iterable

from beehive.api.nodes.node import Node
from beehive.api.objects.nodeupgradejob import KIND, NodeUpgradeJob
from beehive.environment import Environment
from beehive.messages.kubernetes import RecordEvent
from beehive.module_metrics import Metric, ModuleMetrics, Values
from modules.clients.kube.cache import Change, Gone
from modules.clients.kube.client import Client
from modules.informer import metrics as declared
from modules.informer.failed_nodes import count_failed_nodes
from modules.informer.foreign_writers import ANOTHER_CONTROLLER, ForeignWriters, warning
from modules.informer.recorder import Recorder

log = logging.getLogger("beehive.informer")


class JobMonitor:
    """The metrics and warnings of one run. Scrapes run in another thread, so data is replaced, never mutated."""

    def __init__(
        self,
        metrics: ModuleMetrics,
        foreign_writers: ForeignWriters,
        recorder: Recorder,
        environment: Environment,
        is_leader: Callable[[], bool],
    ) -> None:
        self._metrics = metrics
        self._foreign_writers = foreign_writers
        self._recorder = recorder
        self._environment = environment
        self._is_leader = is_leader
        self._jobs: tuple[NodeUpgradeJob, ...] | None = None
        """None before the first list. A value exported earlier would be wrong, and its correction look like a
        change.
        """
        self._others: tuple[NodeUpgradeJob, ...] = ()
        """The jobs of the other kinds."""
        self._nodes: dict[str, Node] = {}
        """A scrape only looks up single Nodes, so this may change meanwhile."""
        self._warned: set[str] = set()
        """The UIDs of jobs for which another writer has already been reported."""

    def derive(self, client: Client) -> None:
        """Register the metrics that are computed at scrape time."""
        derived = self._metrics.derived
        count = declared.NodeCount()
        of_jobs: dict[Metric, Callable[[tuple[NodeUpgradeJob, ...]], Values | float]] = {
            declared.JOBS: declared.by_phase,
            declared.SUSPENDED: declared.suspended,
            declared.OUTSIDE_WINDOW: lambda jobs: declared.outside_window(jobs, self._environment.now()),
            declared.NODES: count,
            declared.FAILED_NODES: lambda jobs: count_failed_nodes(jobs, self._nodes),
            declared.BUDGET: declared.budgets,
            declared.SPENT: declared.spent,
            declared.PROGRESS: declared.progress,
            declared.UNANSWERED: lambda jobs: declared.unanswered(jobs, self._environment.now()),
        }
        for metric, read in of_jobs.items():
            derived(metric, functools.partial(self._once_listed, read))
        derived(declared.TASK_JOBS, lambda: declared.by_kind_and_phase(self._others))
        derived(declared.TASK_NODES, lambda: declared.nodes_by_kind(self._others))
        derived(declared.CALLS, lambda: {labels: float(number) for labels, number in tuple(client.calls.items())})
        client.on_response = lambda verb, seconds: self._metrics.observe(declared.LATENCY, seconds, verb)
        derived(declared.CONTESTED, lambda: float(len(self._foreign_writers.recent(self._environment.now()))))
        derived(declared.EVENTS_DROPPED, lambda: float(self._recorder.dropped))
        derived(declared.WARNINGS_DROPPED, lambda: float(self._recorder.dropped_warnings))
        derived(declared.EVENTS_SUMMED_UP, lambda: float(self._recorder.summed_up))

    def _once_listed(self, read: Callable[[tuple[NodeUpgradeJob, ...]], Values | float]) -> Values | float:
        """Compute a metric from the jobs, or return no series until they have been listed."""
        jobs = self._jobs
        return {} if jobs is None else read(jobs)

    def nodes_changed(self, changes: Iterable[Change[Node]]) -> None:
        """Follow the Nodes, which show whether a failed node has been repaired."""
        for change in changes:
            if isinstance(change, Gone):
                self._nodes.pop(change.name, None)
            else:
                self._nodes[change.object.metadata.name] = change.object

    def jobs_changed(self, jobs: tuple[NodeUpgradeJob, ...], changes: Iterable[Change[NodeUpgradeJob]]) -> None:
        """Store the current jobs and, on the leader, check the changed ones for other writers."""
        self._jobs = tuple(job for job in jobs if job.kind == KIND)
        self._others = tuple(job for job in jobs if job.kind != KIND)
        for change in changes:
            if isinstance(change, Gone):
                self._foreign_writers.forget(change.name)
                self._warned.discard(change.uid)
            elif self._is_leader():
                self._warn_about_other_writer(change.object)

    def _warn_about_other_writer(self, job: NodeUpgradeJob) -> None:
        """Log a warning and emit an Event if another controller writes the job's status, once per job."""
        meta = job.metadata
        others = self._foreign_writers.recent(self._environment.now())
        if meta.name not in others or meta.uid in self._warned:
            return
        self._warned.add(meta.uid)
        note = warning({meta.name: others[meta.name]})
        log.warning("%s", note)
        self._recorder.record(
            RecordEvent(kind=job.kind, name=meta.name, uid=meta.uid, warning=True, reason=ANOTHER_CONTROLLER, note=note)
        )
