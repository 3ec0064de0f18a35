"""Expose the informer's metrics, and warn when another controller writes a job's status."""

import functools
import logging
from collections.abc import Callable, Iterable

from beehive.api.nodeupgradejob import KIND, NodeUpgradeJob
from beehive.environment import Environment
from beehive.messages.kubernetes import RecordEvent
from beehive.module_metrics import Metric, ModuleMetrics, Values
from modules.informer import metrics as shown
from modules.informer.cache import Change, Gone
from modules.informer.client import Client
from modules.informer.foreign_writers import ANOTHER, ForeignWriters, warning
from modules.informer.recorder import Recorder

log = logging.getLogger("beehive.informer")


class Exhibit:
    """The metrics and warnings of one run. Scrapes run in another thread, so data is replaced, never mutated."""

    def __init__(
        self,
        figures: ModuleMetrics,
        contest: ForeignWriters,
        recorder: Recorder,
        world: Environment,
        leads: Callable[[], bool],
    ) -> None:
        self._figures, self._contest, self._recorder = figures, contest, recorder
        self._world, self._leads = world, leads
        self._jobs: tuple[NodeUpgradeJob, ...] | None = None
        """None before the first list. A value exported earlier would be wrong, and its correction look like a
        change.
        """
        self._complained: set[str] = set()
        """The UIDs of jobs for which another writer has already been reported."""

    def derive(self, client: Client) -> None:
        """Register the metrics that are computed at scrape time."""
        derived, count = self._figures.derived, shown.NodeCount()
        of_jobs: dict[Metric, Callable[[tuple[NodeUpgradeJob, ...]], Values | float]] = {
            shown.JOBS: shown.by_phase,
            shown.SUSPENDED: shown.suspended,
            shown.NODES: count,
            shown.BUDGET: shown.budgets,
            shown.SPENT: shown.spent,
            shown.UNANSWERED: lambda jobs: shown.unanswered(jobs, self._world.now()),
        }
        for metric, read in of_jobs.items():
            derived(metric, functools.partial(self._once_listed, read))
        derived(shown.CALLS, lambda: {labels: float(number) for labels, number in tuple(client.calls.items())})
        derived(shown.CONTESTED, lambda: float(len(self._contest.standing(self._world.now()))))
        derived(shown.EVENTS_DROPPED, lambda: float(self._recorder.dropped))

    def _once_listed(self, read: Callable[[tuple[NodeUpgradeJob, ...]], Values | float]) -> Values | float:
        jobs = self._jobs
        return {} if jobs is None else read(jobs)

    def jobs_changed(self, jobs: tuple[NodeUpgradeJob, ...], changes: Iterable[Change[NodeUpgradeJob]]) -> None:
        """Store the current jobs and, on the leader, check the changed ones for other writers."""
        self._jobs = jobs
        for change in changes:
            if isinstance(change, Gone):
                self._contest.forget(change.name)
                self._complained.discard(change.uid)
            elif self._leads():
                self._complain(change.object)

    def _complain(self, job: NodeUpgradeJob) -> None:
        """Log a warning and emit an Event if another controller writes the job's status, once per job."""
        meta, others = job.metadata, self._contest.standing(self._world.now())
        if meta.name not in others or meta.uid in self._complained:
            return
        self._complained.add(meta.uid)
        note = warning({meta.name: others[meta.name]})
        log.warning("%s", note)
        self._recorder.record(
            RecordEvent(kind=KIND, name=meta.name, uid=meta.uid, warning=True, reason=ANOTHER, note=note)
        )
