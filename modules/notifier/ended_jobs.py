"""Remember finished jobs, because a TTL may delete one before its end is told."""

from collections.abc import Sequence

from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.environment import parse_time
from modules.notifier.notices import NEWS_SECONDS
from modules.rules.attention.jobs import has_ended

_MAX_ENTRIES = 20_000
_ENTRIES_PER_JOB = 10
"""A job's own size, counted in entries."""


class EndedJobs:
    """The finished jobs that this process has seen as the leader."""

    def __init__(self) -> None:
        self._jobs: dict[str, NodeUpgradeJob] = {}

    def add(self, job: NodeUpgradeJob) -> None:
        self._jobs[job.metadata.uid] = job

    def find_deleted(self, stored: Sequence[NodeUpgradeJob], now: float) -> list[NodeUpgradeJob]:
        """Remember the stored jobs, and return the latest of those that are gone. Forget the others."""
        known = {uid for uid, job in self._jobs.items() if not job.spec.rehearse}  # A rehearsal changes nothing.
        gone = known - {job.metadata.uid for job in stored}
        deleted = []
        room = _MAX_ENTRIES
        for job in sorted((self._jobs[uid] for uid in gone), key=_ended_at, reverse=True):
            if room > 0 and now < _ended_at(job) + NEWS_SECONDS:
                deleted.append(job)
                room -= _ENTRIES_PER_JOB + len(job.status.node_status or ())
        self._jobs = {job.metadata.uid: job for job in (*stored, *deleted) if has_ended(job)}
        return deleted


def _ended_at(job: NodeUpgradeJob) -> float:
    return parse_time(job.status.completion_time)
