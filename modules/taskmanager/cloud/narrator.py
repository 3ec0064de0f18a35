"""Tells the story of what was written, in the log and as Events, beside the work: no node waits for a line."""

import asyncio
import logging
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import islice

from beehive.api.nodeupgradejob import JobStatus, NodeUpgradeJob
from beehive.seam import Seam
from beehive.world import World
from modules.taskmanager.cloud.background import Background
from modules.taskmanager.cloud.books import Books
from modules.taskmanager.story import Line, events, log_lines

log = logging.getLogger(__name__)
_TURN, _PAUSE = 128, 0.04
"""So many lines are written at once, each time after so many seconds in which cordons and nodes have the CPU."""


class Narrator:
    """Of one term. A bug here costs the rest of one write's story, and the job goes on (promise 11)."""

    def __init__(self, books: Books, background: Background, world: World) -> None:
        self._books, self._background = books, background
        self._seam = Seam("the story of a job", world, log)
        self._untold: deque[tuple[JobStatus, NodeUpgradeJob, Iterator[Line]]] = deque()

    def tell(self, before: JobStatus, job: NodeUpgradeJob) -> None:
        """This job stands where that status stood. Writes are told in their order."""
        self._untold.append((before, job, self._lines(before, job)))
        if len(self._untold) == 1:
            self._background.start(self._tell_all())

    async def _tell_all(self) -> None:
        try:
            while self._untold:
                await self._tell(*self._untold[0])
                self._untold.popleft()
        finally:  # the term is over: Events are not ours to write any more, the log is
            for _, _, lines in self._untold:
                _log(lines)

    async def _tell(self, before: JobStatus, job: NodeUpgradeJob, lines: Iterator[Line]) -> None:
        while some := list(islice(lines, _TURN)):
            try:
                await asyncio.sleep(_PAUSE if len(some) == _TURN else 0)
            finally:
                _log(some)
        with self._seam.guarding(job=job.metadata.name):
            self._background.tell(events(before, job, self._books.nodes))

    def _lines(self, before: JobStatus, job: NodeUpgradeJob) -> Iterator[Line]:
        with self._seam.guarding(job=job.metadata.name):
            yield from log_lines(before, job)


def _log(lines: Iterable[Line]) -> None:
    for line in lines:
        log.log(logging.WARNING if line.warning else logging.INFO, line.text, extra=line.about)
