"""Where a bug that one job trips ends (promise 11). No guarded block awaits: the end of the term must get through."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from beehive.figures import Figures
from beehive.seam import Seam
from beehive.world import World
from modules.taskmanager import figures as shown
from modules.taskmanager.cloud.alarm import Alarm
from modules.taskmanager.cloud.desk import JobDesk

log = logging.getLogger(__name__)


class Aside:
    """The seam of one term."""

    def __init__(self, alarm: Alarm, world: World, figures: Figures) -> None:
        self._alarm = alarm
        self._figures = figures
        self._plans = Seam("the plan of a job", world, log)

    @contextmanager
    def job(self, desk: JobDesk) -> Iterator[None]:
        """If the block trips, the job is set aside until its spec changes; the next look says so on it."""
        with self._plans.guarding(job=desk.job.metadata.name) as guard:
            yield
        if guard.incident and not desk.is_aside:
            desk.aside, desk.incident = desk.job.metadata.generation, guard.incident
            self._figures.add(shown.ERRORS, "plan")
            self._alarm.soon()
