"""Emit Events and log lines for status writes in the background, so that they never delay a node."""

import logging
from collections import deque
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain, islice

import anyio

from beehive.api.objects.nodeupgradejob import JobStatus, NodeUpgradeJob
from beehive.environment import rfc3339
from beehive.error_boundary import ErrorBoundary
from modules.taskmanager.cloud.plan.events import Line, events, log_lines, warnings_since
from modules.taskmanager.cloud.term import Term

log = logging.getLogger(__name__)
_LARGE_BATCH = 8
"""The number of newly assigned nodes whose Events would take the open connections away from the first cordons."""
_LINES_PER_BATCH = 128
_BATCH_DELAY = 0.04
"""The log lines per batch, and the seconds before a large batch in which cordons and nodes get the CPU."""
_INHERITED = 600.0
"""The age in seconds up to which a new leader records warnings again."""


class EventRecorder:
    """The recorder of one leader term. An exception loses only one write's remaining output; the job continues."""

    def __init__(self, term: Term) -> None:
        self._cache = term.cache
        self._requests = term.requests
        self._boundary = ErrorBoundary("the Events of a job", term.environment, log)
        self._unlogged: deque[Iterator[Line]] = deque()
        """For each status write, its log lines that have yet to be written, oldest write first."""
        self._in_order = anyio.Lock(fast_acquire=True)

    def inherit(self, now: float) -> None:
        """Record the recent warnings again, because the previous leader may have ended before it wrote them."""
        for job in self._cache.jobs().values():
            with self._boundary.guarding(job=job.metadata.name):
                self._requests.record_events(warnings_since(rfc3339(now - _INHERITED), job, self._cache.nodes))

    def record(self, before: JobStatus, job: NodeUpgradeJob) -> None:
        """Record the change from the status `before` to the job's stored status. Writes are recorded in order."""
        self._requests.start(partial(self._record_events, before, job))
        self._unlogged.append(self._lines(before, job))
        if len(self._unlogged) == 1:  # Otherwise `_log_all` is still running, and will get to these lines.
            self._requests.start(self._log_all)

    async def _record_events(self, before: JobStatus, job: NodeUpgradeJob) -> None:
        """Emit the Events for one status write.

        This happens promptly, because the next leader would repeat only the warnings. After a write that assigns
        many nodes, the Events wait briefly, so that the first cordons get the connections to the API server.
        """
        async with self._in_order:
            if job.status.in_progress - before.in_progress >= _LARGE_BATCH:
                await anyio.sleep(_BATCH_DELAY)
            with self._boundary.guarding(job=job.metadata.name):
                self._requests.record_events(events(before, job, self._cache.nodes))

    async def _log_all(self) -> None:
        """Write the queued log lines in batches, and let other tasks run between the batches."""
        batch: list[Line] = []
        try:
            while self._unlogged:
                batch = list(islice(self._unlogged[0], _LINES_PER_BATCH))
                if not batch:
                    self._unlogged.popleft()
                    continue
                is_large = len(batch) > _LINES_PER_BATCH // 4
                await anyio.sleep(_BATCH_DELAY if is_large else 0)
                _log(batch)
        finally:  # if the term has ended, the remaining lines can still be logged
            _log(chain(batch, *self._unlogged))

    def _lines(self, before: JobStatus, job: NodeUpgradeJob) -> Iterator[Line]:
        with self._boundary.guarding(job=job.metadata.name):
            yield from log_lines(before, job)


def _log(lines: Iterable[Line]) -> None:
    for line in lines:
        log.log(logging.WARNING if line.warning else logging.INFO, line.text, extra=line.fields)
