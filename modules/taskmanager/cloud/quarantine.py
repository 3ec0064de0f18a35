"""Where a bug that one job trips ends (promise 11). No guarded block awaits: the end of the term must get through."""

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
    """The seam of one term."""

    def __init__(self, alarm: RequeueTimer, world: Environment, figures: ModuleMetrics) -> None:
        self._alarm = alarm
        self._figures = figures
        self._plans = ErrorBoundary("the plan of a job", world, log)

    @contextmanager
    def job(self, desk: JobState) -> Iterator[None]:
        """If the block trips, the job is set aside until its spec changes; the next look says so on it."""
        with self._plans.guarding(job=desk.job.metadata.name) as guard:
            yield
        if guard.incident and not desk.is_aside:
            desk.aside, desk.incident = desk.job.metadata.generation, guard.incident
            self._figures.add(shown.ERRORS, "plan")
            self._alarm.soon()
