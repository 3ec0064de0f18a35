"""Helpers that count and update the node entries of a job's status."""

from collections.abc import Iterable, Sequence

import msgspec

from beehive.api.objects.nodeupgradejob import (
    DEFAULT_TIMEOUT,
    FAILURE,
    IN_PROGRESS,
    PENDING,
    UNKNOWN,
    JobStatus,
    NodeEntry,
    NodeUpgradeJobSpec,
)
from beehive.api.objects.reasons import ReasonCode
from beehive.api.values.tolerance import tolerance
from beehive.environment import parse_time, rfc3339
from modules.taskmanager import codes

OPEN = (PENDING, IN_PROGRESS)
_LEFT_BROKEN = (ReasonCode.ROLLBACK_FAILED, ReasonCode.NODE_UNHEALTHY, ReasonCode.REBOOT_FAILED)
DEFAULT_CONFIRMATION_SECONDS = 3600
"""Seconds that a node is assumed to wait for its administrator's confirmation if it reported no limit."""


def in_flight(entries: Iterable[NodeEntry]) -> int:
    """Count the InProgress entries. Each uses one of the job's concurrency slots."""
    return [entry.phase for entry in entries].count(IN_PROGRESS)


def moved(entry: NodeEntry, now: float, phase: str, code: str = "", reason: str = "") -> NodeEntry:
    """Return a copy of the entry that enters `phase` at `now`."""
    return msgspec.structs.replace(
        entry, phase=phase, reason_code=code, reason=reason, since=rfc3339(now), wait_seconds=0
    )


def since(entry: NodeEntry) -> float:
    """Return `entry.since` in seconds since the epoch. An invalid time gives 0.0, so the entry expires, not hangs."""
    return parse_time(entry.since)


def is_at_work(entry: NodeEntry) -> bool:
    """Return whether the host has begun, and so may be unable to stop."""
    return entry.phase == IN_PROGRESS and bool(entry.revision) and entry.reason_code != codes.WAITING


def deadline(entry: NodeEntry, spec: NodeUpgradeJobSpec) -> float:
    """Return the deadline of an InProgress entry, in seconds since the epoch."""
    waits = entry.wait_seconds or (DEFAULT_CONFIRMATION_SECONDS if entry.reason_code == codes.WAITING else 0)
    return since(entry) + waits + (spec.timeout_seconds or DEFAULT_TIMEOUT)


def attempt_of(entry: NodeEntry, status: JobStatus) -> int:
    """Return the entry's attempt. KubeEdge writes none, so its entries get the attempt of the job's current retry."""
    return entry.attempt or status.observed_retry + 1


def entries_of(status: JobStatus) -> tuple[NodeEntry, ...]:
    return status.node_status or ()


def find_left_broken(status: JobStatus) -> list[NodeEntry]:
    """Return the entries of the nodes that have failed and may still be out of service."""
    if not status.failed:
        return []
    return [entry for entry in entries_of(status) if entry.reason_code in _LEFT_BROKEN]


class Budget:
    """A job's failure budget, computed in exact arithmetic.

    Once nodes have been skipped because the budget was exceeded, it stays exceeded whatever late reports say. Only
    `spec.retry` resets it.
    """

    def __init__(self, tolerate: str, entries: Sequence[NodeEntry]) -> None:
        self.tolerance = tolerance(tolerate)
        self.total = len(entries)
        phases = [entry.phase for entry in entries]
        self.failed = phases.count(FAILURE) + phases.count(UNKNOWN)
        reason_codes = [entry.reason_code for entry in entries]
        self._unhealthy = reason_codes.count(codes.UNHEALTHY)
        self._was_exceeded = codes.BUDGET_EXCEEDED in reason_codes

    def count(self, entry: NodeEntry) -> None:
        """Count the entry if it has just become Failure or Unknown."""
        self.failed += entry.phase in (FAILURE, UNKNOWN)

    @property
    def exceeded(self) -> bool:
        return self._was_exceeded or self.tolerance.exceeded(self.failed, self.total)

    @property
    def is_overdrawn(self) -> bool:
        """Whether it is exceeded at least for now, by counting the changed hosts that may still recover."""
        return self._was_exceeded or self.tolerance.exceeded(self.failed + self._unhealthy, self.total)
