"""Contain exceptions raised while reconciling one job, so that other jobs continue.

A guarded block must not await, or the boundary would also catch the LeadershipLostError that ends a term.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary
from beehive.module_metrics import ModuleMetrics
from modules.taskmanager.cloud import metrics as shown
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.cloud.requeue import RequeueTimer

log = logging.getLogger(__name__)


class JobErrorBoundary:
    """The error boundary around each job's work during one leader term."""

    def __init__(self, alarm: RequeueTimer, world: Environment, figures: ModuleMetrics) -> None:
        self._alarm = alarm
        self._figures = figures
        self._plans = ErrorBoundary("the plan of a job", world, log)

    @contextmanager
    def job(self, desk: JobState) -> Iterator[None]:
        """Quarantine the job until its spec changes if the block raises. The next reconcile reports that on the job."""
        with self._plans.guarding(job=desk.job.metadata.name) as guard:
            yield
        if guard.incident and not desk.is_aside:
            desk.aside, desk.incident = desk.job.metadata.generation, guard.incident
            self._figures.add(shown.ERRORS, "plan")
            self._alarm.soon()
