"""Tells the crashes of a service from the other ends of its runs, which are interruptions.

A run is the life of the service from one start to its end, and `Status.run` identifies it. An end is the service
manager's record of how a run has finished.
"""

import signal
from collections.abc import Sequence

from modules.upgrader.host.host import Host
from modules.upgrader.host.services import activation
from modules.upgrader.host.services.service import EndCause, RunEnd, Status, describe_exit

_ENDED = " ended"
"""The suffix in `judged_run` for a run that has itself crashed, as opposed to one that has followed a crash."""


class CrashDetector:
    """Examines each end of one service once. It asks the service manager only after the process has changed."""

    def __init__(self, host: Host, *, has_changed: bool, judged_run: str, examined_until: float | None = None) -> None:
        """Create the detector.

        `has_changed` says that keadm has changed the service. It has then started it explicitly, which resets the count
        of automatic restarts. All restarts in that count have followed the change, so they count as crashes even if
        they happened before the first observation. `judged_run` and `examined_until` are the values that an earlier
        detector has saved.
        """
        self.judged_run = judged_run
        """The last run that has ended in a crash, or has followed one. It is saved, so that no crash counts twice."""
        self._was_stopped = False
        """Whether the last end was one that somebody asked for."""
        self._host = host
        self._counts_earlier_restarts = has_changed
        self._previous: Status | None = None
        """The status at the last call of `find_crash` that saw a difference, or None before the first call."""
        self.examined_until = examined_until
        """The time of the latest end that has been examined, or None before the first examination."""
        self.interruptions: list[RunEnd] = []
        """The ends that were no crashes. The caller removes those that it has counted."""
        self.has_own_cause = False
        """Whether the last call of `find_crash` found a crash from before any request to stop the service."""

    def find_crash(self, status: Status) -> str | None:
        """Describe the latest crash since the last call, if there was one. Blocks."""
        previous = self._previous
        self.has_own_cause = False
        if previous is not None and _identify(previous) == _identify(status):
            return None
        all_ends = self._host.services.ends(self._host.service)
        current_run = status.run if status.pid else None
        ends = [end for end in all_ends if end.run != current_run]
        self._previous = status
        new_ends = self._select_new(ends, status)

        # The records say why each run has ended. If some are missing, only the status can be judged.
        if not _records_all_runs(ends, previous, status):
            crash = self._judge_status(status, is_first=previous is None)
            if crash is None and previous and previous.pid and previous.pid != status.pid:
                self.interruptions.append(RunEnd(previous.run, EndCause.REQUESTED, 0.0))
            return crash
        crash = None
        self._was_stopped = ends[-1].cause is EndCause.REQUESTED
        for end in new_ends:
            if description := self._judge_end(end, status, is_last=end is ends[-1]):
                crash = description
                self.judged_run = end.run + _ENDED
                self.has_own_cause |= not end.was_stop_queued
            else:
                self.interruptions.append(end)
        return crash

    def find_crash_before_boot(self, boot: str, examined_until: float) -> str | None:
        """Describe a crash that the agent has missed at the end of an earlier boot, if the journal has kept it."""
        for end in reversed(self._host.services.ends(self._host.service, boot)):
            if end.at <= examined_until or end.run + _ENDED == self.judged_run:
                break
            if end.cause is EndCause.FAILED and not end.was_stop_queued:
                return f"{describe_exit(end.exit) if end.exit else 'failed'} before the last boot"
        return None

    def has_crashed(self, status: Status) -> bool:
        """Return whether the run of a service without a process was found to have ended in a crash."""
        return self.judged_run == status.run + _ENDED

    def is_idle(self, status: Status) -> bool:
        """Return whether a service without a process was stopped on request, or waits to be started on demand."""
        return self._was_stopped or (not self.has_crashed(status) and self._starts_on_demand())

    def _select_new(self, ends: Sequence[RunEnd], status: Status) -> Sequence[RunEnd]:
        """Return the ends that have not been examined yet.

        The first examination goes back only as far as the restarts that count, and none past the last judged run.
        """
        examined_until = self.examined_until
        self.examined_until = max([examined_until or 0.0, *(end.at for end in ends)])
        if examined_until is None:
            # Each automatic restart has followed one end, and a service without a process has had one more.
            count = (status.restarts if self._restarts_count(status) else 0) + (0 if status.pid else 1)
            new_ends = ends[max(0, len(ends) - count) :]
        else:
            new_ends = [end for end in ends if end.at > examined_until]

        # Skip the ends up to the crash that an earlier run of the agent has counted.
        for index, end in enumerate(new_ends):
            if end.run + _ENDED == self.judged_run:
                return new_ends[index + 1 :]
        return new_ends

    def _restarts_count(self, status: Status) -> bool:
        """Return whether restarts from before the first observation count as crashes.

        They do if they followed a change, or if the process is younger than the soak time.
        """
        return self._counts_earlier_restarts or self._host.age(status) < self._host.config.soak

    def _judge_end(self, end: RunEnd, status: Status, *, is_last: bool) -> str | None:
        """Describe the end of a run if it counts as a crash. A clean exit counts if it is final."""
        # The end is current if the service has had no process since.
        is_current = is_last and not status.pid
        if end.cause is EndCause.FAILED:
            if is_current and status.has_exited:
                return describe_exit(status)
            how = describe_exit(end.exit) if end.exit else "failed"
            return how if is_current else f"{how}, and was restarted"

        # Any other end is no crash, unless the service has exited cleanly by itself.
        if end.cause is not EndCause.EXITED:
            return None
        stays_down = is_current and not status.active and not status.starting
        if stays_down and not self._starts_on_demand():
            return f"{describe_exit(status) if status.signal else 'exited by itself'}, and was not restarted"
        return None

    def _starts_on_demand(self) -> bool:
        return self._host.has_systemd and bool(activation.triggers_of((self._host.service,)))

    def _judge_status(self, status: Status, *, is_first: bool) -> str | None:
        """Judge a service whose manager has no record of its ends. Each automatic restart then counts as a crash."""
        # The service runs. If it was restarted automatically, the run before this one has crashed, which counts once.
        if status.pid:
            if not status.restarts or status.run == self.judged_run:
                return None
            self.judged_run = status.run
            if is_first and not self._restarts_count(status):
                return None
            return "exited, and was restarted"

        # The service has no process. Its exit is a crash, unless it looks like a stop or has been counted already.
        self._was_stopped = status.has_exited and not status.active and _is_clean(status)
        if not status.has_exited or self._was_stopped or self.has_crashed(status):
            return None
        self.judged_run = status.run + _ENDED
        return describe_exit(status)


def _identify(status: Status) -> tuple[object, ...]:
    return status.run, status.pid, status.restarts, status.active


def _records_all_runs(ends: Sequence[RunEnd], previous: Status | None, status: Status) -> bool:
    """Return whether `ends` has a record for each run of the service that is known to be over.

    Records can be missing because the journal is off, full or rotated.
    """
    ended_runs = set()
    if previous is not None and previous.pid and (previous.run, previous.pid) != (status.run, status.pid):
        ended_runs.add(previous.run)
    if not status.pid and status.run:
        ended_runs.add(status.run)
    return bool(ends) and ended_runs <= {end.run for end in ends}


def _is_clean(status: Status) -> bool:
    """Return whether the process has ended as it does when somebody stops it."""
    stop_signals = (signal.SIGTERM, signal.SIGINT)
    shell_codes = [128 + number for number in stop_signals]  # A shell exits so when the signal has ended its child.
    return status.exit_code in (None, 0, *shell_codes) and status.signal in (0, *stop_signals)
