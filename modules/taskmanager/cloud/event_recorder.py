"""Emit Events and log lines for status writes in the background, so that they never delay a node."""

import asyncio
import logging
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import chain, islice

from beehive.api.nodeupgradejob import JobStatus, NodeUpgradeJob
from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.plan.events import Line, events, log_lines
from modules.taskmanager.cloud.requests import AsyncRequests

log = logging.getLogger(__name__)
_WAVE = 8
"""The number of newly assigned nodes whose Events would take the open connections away from the first cordons."""
_TURN, _PAUSE = 128, 0.04
"""The log lines per batch, and the seconds before a large batch in which cordons and nodes get the CPU."""


class EventRecorder:
    """The recorder of one leader term. An exception loses only one write's remaining output; the job continues."""

    def __init__(self, books: ClusterCache, background: AsyncRequests, world: Environment) -> None:
        self._books, self._background = books, background
        self._seam = ErrorBoundary("the story of a job", world, log)
        self._untold: deque[Iterator[Line]] = deque()
        self._in_order = asyncio.Lock()

    def tell(self, before: JobStatus, job: NodeUpgradeJob) -> None:
        """Record the change from the status `before` to the job's stored status. Writes are recorded in order."""
        self._background.start(self._tell_events(before, job))
        self._untold.append(self._lines(before, job))
        if len(self._untold) == 1:
            self._background.start(self._log_all())

    async def _tell_events(self, before: JobStatus, job: NodeUpgradeJob) -> None:
        """Emit the Events promptly, since the next leader will not. Only the first cordons of a large batch go
        first.
        """
        async with self._in_order:
            if job.status.in_progress - before.in_progress >= _WAVE:
                await asyncio.sleep(_PAUSE)
            with self._seam.guarding(job=job.metadata.name):
                self._background.tell(events(before, job, self._books.nodes))

    async def _log_all(self) -> None:
        some: list[Line] = []
        try:
            while self._untold:
                while some := list(islice(self._untold[0], _TURN)):
                    await asyncio.sleep(_PAUSE if len(some) > _TURN // 4 else 0)
                    _log(some)
                self._untold.popleft()
        finally:  # if the term has ended, the remaining lines can still be logged
            _log(chain(some, *self._untold))

    def _lines(self, before: JobStatus, job: NodeUpgradeJob) -> Iterator[Line]:
        with self._seam.guarding(job=job.metadata.name):
            yield from log_lines(before, job)


def _log(lines: Iterable[Line]) -> None:
    for line in lines:
        log.log(logging.WARNING if line.warning else logging.INFO, line.text, extra=line.about)
