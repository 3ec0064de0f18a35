"""The state of the writes to one job, of which at most one is in flight.

| From                 | Event        | To                                                              |
|----------------------|--------------|-----------------------------------------------------------------|
| any but IN_FLIGHT    | `begin`      | IN_FLIGHT                                                       |
| any                  | `stored`     | IDLE                                                            |
| IN_FLIGHT            | `lost`       | UNCERTAIN if a status may have been stored, and otherwise IDLE  |
| IN_FLIGHT            | `conflicted` | UNCERTAIN if an earlier write was the cause, and otherwise IDLE |
| IN_FLIGHT            | `rejected`   | REJECTED                                                        |

Only these methods change the state.
"""

from enum import Enum

from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import JobStatus, NodeUpgradeJob
from beehive.backoff import doubling
from modules.taskmanager.cloud.rules.rate_limit import Bucket
from modules.taskmanager.config import CloudConfig


class WritePhase(Enum):
    IDLE = "the outcome of every status write is known"
    IN_FLIGHT = "a write awaits its response, and the job is not planned until then"
    UNCERTAIN = "a status may have been stored without having been followed up"
    REJECTED = "the API server rejected the last write"


class WriteState:
    """One job's writes, with their backoff and rate limit. Times are on the event loop's clock."""

    def __init__(self, job: NodeUpgradeJob, config: CloudConfig, now: float) -> None:
        self.phase = WritePhase.IDLE
        self.base = job.status
        """The stored status when the last status write began. The watch may deliver that write before its response."""
        self.base_version = ""
        """The resourceVersion from which the last write was computed."""
        self.unanswered: list[JobStatus] = []
        """Statuses that may or may not have been stored. Of tries that differ only in timestamps, the last is kept."""
        self.invalid_status: JobStatus | None = None
        """A status that the API server rejected permanently. The same status is not submitted again."""
        self.error: str | None = None
        """Why writes have failed since the last success, if an operator should know."""
        self.last_rejection: str | None = None
        """The reason of the last rejection, so that the same one is reported only once."""
        self.not_before = 0.0
        """The end of the backoff, before which no write may begin."""
        self.bucket = Bucket(config.burst, config.flush, now)
        self._backoff = config.initial_backoff, config.max_backoff
        self._delays = doubling(*self._backoff)

    @property
    def is_in_flight(self) -> bool:
        return self.phase is WritePhase.IN_FLIGHT

    def next_at(self, now: float, *, ends_job: bool = False) -> float:
        """Return the earliest time of the next status write."""
        return max(self.not_before, self.bucket.next_at(now, in_advance=ends_job))

    def is_unanswered(self, status: JobStatus) -> bool:
        """Return whether this stored status is the result of one of the unanswered writes."""
        if status in self.unanswered:
            return True
        if status is self.base:  # Nothing has been stored since the write began, however alike the two statuses are.
            return False
        # An earlier try may have been stored. It differs from the last one, which was kept, in its timestamps.
        return any(is_alike(sent, status) for sent in self.unanswered)

    def begin(self, job: NodeUpgradeJob, status: JobStatus | None = None) -> None:
        """Record the start of a write: of this status, or else of another part of the job."""
        self.phase = WritePhase.IN_FLIGHT
        self.base_version = job.metadata.resource_version
        if status is not None:
            self.base = job.status
            if self.unanswered and is_alike(self.unanswered[-1], status):
                self.unanswered.pop()
            self.unanswered.append(status)

    def stored(self, job: NodeUpgradeJob, not_before: float = 0.0) -> None:
        """Record that a write has succeeded, as its response or the watch shows."""
        self.phase = WritePhase.IDLE
        self.unanswered = []
        self.base = job.status  # release the previous status, since ended jobs stay cached
        self.invalid_status = self.last_rejection = self.error = None
        self.not_before = max(self.not_before, not_before)
        self._delays = doubling(*self._backoff)

    def lost(self, now: float, why: str | None = None) -> None:
        """Record that the outcome of the write is unknown, and back off."""
        self.phase = WritePhase.UNCERTAIN if self.unanswered else WritePhase.IDLE
        self.error = why or self.error
        self.not_before = now + next(self._delays)

    def conflicted(self, job: NodeUpgradeJob) -> None:
        """Record a conflict. The job's status is another writer's, or comes from an earlier unanswered write."""
        self.unanswered = [job.status] if self.is_unanswered(job.status) else []
        self.phase = WritePhase.UNCERTAIN if self.unanswered else WritePhase.IDLE

    def rejected(self, now: float, why: str, *, permanent: bool) -> None:
        """Record that the write was rejected, and back off."""
        self.invalid_status = self.unanswered[-1] if self.unanswered and permanent else None
        self.phase = WritePhase.REJECTED
        self.unanswered = []
        self.not_before = now + next(self._delays)
        self.error = self.last_rejection = why


def is_alike(status: JobStatus, other: JobStatus) -> bool:
    """Return whether two statuses are equal apart from their timestamps."""
    return status.done == other.done and _timeless(status) == _timeless(other)


def _timeless(status: JobStatus) -> JobStatus:
    entries = tuple(replace(entry, since="") for entry in status.node_status or ())
    conditions = tuple(replace(condition, last_transition_time="") for condition in status.conditions or ())
    return replace(status, start_time=None, completion_time=None, node_status=entries, conditions=conditions)
