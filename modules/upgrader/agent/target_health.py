"""Follows one target's health since its last change: whether it runs, whether it has crashed, and its probes.

The health is the present state. A failure is an event, such as a crash, which the caller saves and reports even after
the service has recovered. A run is the life of the service from one start to its end.
"""

import math
from collections import Counter
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.nodes.inventory import (
    CRASHES,
    DEGRADED,
    DOWN,
    FAILED_PROBES,
    HEALTHY,
    MAX_HEALTH_TEXT,
    MISSED_PROBES,
    UNHEALTHY,
    UNKNOWN_HEALTH,
    Health,
)
from beehive.errors import BeehiveError, UnavailableError
from beehive.text import shortened
from modules.upgrader.agent.command_probes import run_command_probe
from modules.upgrader.agent.crashes import CrashDetector
from modules.upgrader.attempt.passed_probes import PassedProbes
from modules.upgrader.attempt.record import Record
from modules.upgrader.host.health.probes import COMMAND, CannotRunError, ProbeSpec
from modules.upgrader.host.host import Host
from modules.upgrader.host.process_supervisor import start_ticks
from modules.upgrader.host.services.service import Status, describe_exit
from modules.upgrader.redaction import describe_error, sanitised

_SEVERITY = (HEALTHY, DEGRADED, UNKNOWN_HEALTH, UNHEALTHY, DOWN)
_MIN_HOLD = 30.0
"""The least time in seconds for which a service must be better after a relapse, before that is reported."""
_MAX_HOLD = 300.0
"""The longest such time."""
_CALM = 3600.0
"""A worsening is a relapse if it follows the previous one within so many seconds."""
_MAX_COMMAND_INTERVAL = 300.0
_LOOP = 120.0
_MAX_RELAPSES = 1
"""After more relapses, a service counts as back only once it has worked for longer than `_MIN_HOLD`."""
_LASTING = 300.0
"""Seconds after which a failed probe counts again, so that a brief one in the past excuses none that lasts."""


class _Grace(NamedTuple):
    """A time in which a fault of the service is put down to something that happened around it."""

    cause: str
    began: float


class TargetHealth:
    """The health of one target between two changes. `now` is always on a monotonic clock."""

    def __init__(
        self,
        host: Host,
        change: Record | None,
        *,
        has_failed: bool = False,
        judged_run: str = "",
        examined_until: float | None = None,
    ) -> None:
        """Begin to follow a target.

        `change` is keadm's record of its last change, if any. The other arguments are what an earlier run of the
        agent has saved since that change: whether there was a failure, and the state of the `CrashDetector`.
        """
        self.health = Health(reason="it has not been observed yet")
        self.is_undecided = False
        """Whether the last observation has found a fault that may still pass, so that another should follow soon."""
        self.crashes = CrashDetector(
            host, has_changed=change is not None, judged_run=judged_run, examined_until=examined_until
        )
        self.is_running = False
        """Whether the last observation has found the service working. Unlike `health`, it follows at once."""
        self.runs = 0
        """How many different processes of the service have been observed."""
        self._host = host
        self.passed = PassedProbes(host)
        self._version = ""
        is_proven = change is None or bool(
            change.result and change.result.ok and not (change.ignored_probes or change.result.remarks)
        )
        self._is_recovering = has_failed or not is_proven
        """Whether the target has yet to show that it is healthy. Its command probes then run even if nobody watches."""
        self._status = Status()
        self._ticks = 0
        """The start time of the service's process, which tells it from a later process with the same ID."""
        self._probes: tuple[ProbeSpec, ...] = ()
        self._passed: set[ProbeSpec] = set()
        """The probes that have passed in the service's current run."""
        self._errors: dict[ProbeSpec, UnavailableError] = {}
        """The probes that are failing, with their last error."""
        self._failures: Counter[ProbeSpec] = Counter()
        """How many times in a row each probe has failed."""
        self._stops = 0
        """How many observations in a row have found the service stopped."""
        self._worsened_at = self._commands_at = -math.inf
        """When `health` last became worse, and when the command probes last ran to check for a recovery."""
        self._began = self._better_since = math.inf
        """When the first observation was made, and since when all observations have been better than `health`."""
        self._hold = 0.0
        """The seconds for which a better state must last before it is reported."""
        self._failure: str | None = None
        """The failure that the observation in progress has found, which `observe` returns."""
        self._grace: _Grace | None = None
        self.fault: str | None = None
        """The kind of `RecentFault` that the last observation has found."""
        self._has_failed = has_failed
        self._failed_at = -math.inf
        self._relapses = 0
        """How often in a row it has failed again within `_LOOP` seconds."""
        self._unhealthy_since: float | None = None
        self._counts_again_after = _LASTING

    @property
    def is_in_grace(self) -> bool:
        """Whether the service still has time to come back after a boot or another change."""
        return self._grace is not None

    def grant_grace(self, cause: str, now: float) -> None:
        """Give the service `probing.timeout` to come back after `cause`, unless it was broken before."""
        if not self.health.is_broken:
            self._grace = _Grace(cause, now)

    def observe(self, now: float, *, is_watched: bool, is_verified: bool = False, version: str = "") -> str | None:
        """Update `health`, and return a new crash or failure, if any. Blocks.

        With `is_verified`, keadm has just finished with the service, which therefore gets no more time to start.

        With `is_watched`, the cloud is waiting for this target's health, so its command probes run too.
        """
        self._version = version
        self._failure = None
        self.fault = None
        is_idle = False
        self._began = min(self._began, now)
        try:
            health = self._excuse(self._look(now, is_watched=is_watched, is_verified=is_verified), now)
            is_idle = self._has_failed and not self._status.pid and self.crashes.is_idle(self._status)
        except (BeehiveError, OSError) as error:
            health = _health(UNKNOWN_HEALTH, f"its service cannot be observed: {describe_error(error)}")
        self.is_undecided = health is None
        self.is_running = health is not None and health.is_working
        if health:
            self._note_relapse(health, now)
            self._settle(health, now)
            self._is_recovering = self.health.state != HEALTHY
            self._note_lasting(health, now)
            self._qualify(health, now, is_idle=is_idle)
        self._has_failed |= self._failure is not None
        return self._failure

    def _note_relapse(self, observed: Health, now: float) -> None:
        if self._failure or (self.health.is_back and observed.is_broken):
            self._relapses = self._relapses + 1 if now < self._failed_at + _LOOP else 0
            self._failed_at = now
        elif now >= self._failed_at + _LOOP:
            self._relapses = 0

    def _note_lasting(self, observed: Health, now: float) -> None:
        if observed.state != UNHEALTHY:
            self._unhealthy_since = None
        elif self._unhealthy_since is None:
            self._unhealthy_since = now
            self._counts_again_after = _LASTING
            self.fault = self.fault if self._failure else FAILED_PROBES
        elif now >= self._unhealthy_since + self._counts_again_after:
            self._counts_again_after *= 2
            self.fault = FAILED_PROBES

    def _qualify(self, observed: Health, now: float, *, is_idle: bool) -> None:
        """Say whether a target that is reported as broken was only stopped, or works again."""
        if self.health.is_broken:
            is_idle = self.health.state == DOWN and not self._failure and (is_idle or self.health.is_idle)
            works = observed.is_working or (self.health.is_back and not observed.is_broken)
            is_back = works and (self._relapses <= _MAX_RELAPSES or now > self._better_since + _MIN_HOLD)
            self.health = replace(self.health, is_idle=is_idle, is_back=is_back)

    def _excuse(self, health: Health | None, now: float) -> Health | None:
        """Return the health to report, given that a shutdown, a boot or another change may explain a fault.

        During a grace period, a broken service counts as unknown. If it is still broken afterwards, it has failed,
        unless it was stopped on request or starts on demand.
        """
        is_broken = health is not None and health.is_broken
        has_just_broken = is_broken and not self.health.is_broken
        is_new_fault = self._failure is not None or has_just_broken
        if is_new_fault and self._host.services.is_shutting_down():
            if self._grace or not self.crashes.has_own_cause:
                self._failure = self.fault = None
            return _health(UNKNOWN_HEALTH, "the host is shutting down")
        if self._grace is None:
            return health
        return self._judge_in_grace(health, now)

    def _judge_in_grace(self, health: Health | None, now: float) -> Health | None:
        """Return the health to report during a grace period, and end that period once its time is up."""
        assert self._grace
        is_broken = health is not None and health.is_broken
        self._failure = self.fault = None
        status = self._status
        if status.starting and not status.pid and not status.restarts:  # The first start waits for other units.
            self._grace = self._grace._replace(began=now)
        cause = self._grace.cause
        timeout = self._host.config.probing.timeout
        if now - self._grace.began < timeout:
            return _health(UNKNOWN_HEALTH, f"it has yet to recover from {cause}") if is_broken else health

        # The time is up. The grace period ends with the first observation that has a clear result.
        if health is None:
            return None
        self._grace = None
        if status.pid and health.state == DOWN:  # It was restarted a moment ago. A further crash will count.
            return _health(UNKNOWN_HEALTH, f"it has yet to recover from {cause}")
        if is_broken and (status.pid or not self.crashes.is_idle(status)):
            return self._fail(health.state, f"did not recover within {timeout:g} s of {cause}: {health.reason}")
        return health

    def _settle(self, observed: Health, now: float) -> None:
        """Update `health`: a worse state applies at once, and a better one only after it has lasted for a while.

        That waiting time doubles with each relapse, so that a flapping service stays unhealthy.
        """
        severity_increase = _SEVERITY.index(observed.state) - _SEVERITY.index(self.health.state)
        if severity_increase > 0:
            is_relapse = now - self._worsened_at < _CALM
            hold = max(_MIN_HOLD, 2 * self._hold) if is_relapse else self._host.config.soak
            self._hold = min(_MAX_HOLD, hold)
            self.health = observed
            self._worsened_at = now
            self._better_since = math.inf
        # The state has never worsened, so there is no reason to wait.
        elif self._worsened_at == -math.inf:
            self.health = observed
        # The state is no better, or is unknown, which proves no recovery. The wait for an improvement restarts.
        elif severity_increase == 0 or observed.state == UNKNOWN_HEALTH:
            self._better_since = math.inf
        else:
            self._better_since = min(self._better_since, now)
            if now - self._better_since >= self._hold:
                self.health = observed
                self._better_since = math.inf

    def _look(self, now: float, *, is_watched: bool, is_verified: bool) -> Health | None:
        """Return the service's health at this moment, or None if it is too early to tell."""
        host = self._host
        status = self._read_status()
        if not status.pid:
            return self._without_process(status)
        self._stops = 0
        if crash := self.crashes.find_crash(status):
            down = self._fail(DOWN, crash)  # The crash is noted even if the service has recovered from it.
            if host.age(status) < host.config.soak:
                return down
        if status.starting or status.stopping:
            return _health(UNKNOWN_HEALTH, "it is starting or stopping")
        if is_verified:
            self._passed.update(self._probes)

        # Command probes start programs, so an idle agent runs them only to find out whether the target has recovered.
        with_commands = is_watched
        if not is_watched and self._is_recovery_due(now):
            self._commands_at = now
            with_commands = True
        self._run_probes(status, with_commands=with_commands)
        return self._judge_probes(status)

    def _read_status(self) -> Status:
        """Ask the service manager only when the process has changed, so that an idle agent starts no program."""
        is_changing = self._status.starting or self._status.stopping
        if self._ticks and not is_changing and start_ticks(self._status.pid) == self._ticks:
            return self._status
        before = self._status
        self._status = self._host.services.status(self._host.service)
        self._ticks = start_ticks(self._status.pid)
        if (before.run, before.pid) != (self._status.run, self._status.pid):
            self._begin_run()
        return self._status

    def _begin_run(self) -> None:
        """Count the service's new process, if it has one, and forget the probe results of the previous one."""
        if self._status.pid:
            self.runs += 1
        self._probes = tuple(probe for probe in self._host.probes(self._status) if probe.is_local)
        self._passed = set()
        self._errors = {}
        self._failures = Counter()
        self._commands_at = -math.inf

    def _without_process(self, status: Status) -> Health | None:
        """Return the health of a service that has no process, or None if it is too early to tell.

        A crash counts at once. A stop counts only if it lasts, because it may be a part of a restart or a shutdown.
        """
        if status.starting or (status.active and not status.has_exited):
            return _health(UNKNOWN_HEALTH, "it is starting or stopping")
        if crash := self.crashes.find_crash(status):
            return self._fail(DOWN, crash)
        if status.active and not self.crashes.has_crashed(status):
            return _health(UNKNOWN_HEALTH, "it is restarting")
        self._stops += 1

        # A service that was working must be found stopped several times in a row. Any other counts as down at once.
        is_certain = not self.health.is_working or self._stops >= self._host.config.probing.failure_threshold
        if not is_certain:
            return None
        return _health(DOWN, describe_exit(status) if status.has_exited else "is stopped")

    def _is_recovery_due(self, now: float) -> bool:
        """Return whether it is time to run the command probes of an unhealthy target.

        The interval grows with the time for which the target has been unhealthy.
        """
        has_failing_command = any(probe.kind == COMMAND for probe in self._errors)
        if not self._is_recovering and not has_failing_command:
            return False
        unhealthy_seconds = now - max(self._began, self._worsened_at)
        interval = min(_MAX_COMMAND_INTERVAL, unhealthy_seconds / 10)
        return self.is_undecided or now - self._commands_at >= interval

    def _run_probes(self, status: Status, *, with_commands: bool) -> None:
        for probe in self._probes:
            if probe.kind == COMMAND and not with_commands:
                continue
            try:
                if probe.kind == COMMAND:
                    run_command_probe(self._host, probe)
                else:
                    self._host.prober(status)(probe)
            except UnavailableError as error:
                self._errors[probe] = error.with_traceback(None)
                self._failures[probe] += 1
                if self._failures[probe] == 1 and probe in self._passed:
                    self.fault = self.fault or MISSED_PROBES
            else:
                self._errors.pop(probe, None)
                del self._failures[probe]
                self._passed.add(probe)
                self.passed.note(self._version, [probe])

    def _judge_probes(self, status: Status) -> Health | None:
        """Return the worst result of the probes, or None if a failing probe has not reached its threshold yet.

        An unknown result outranks `Degraded`, because `Degraded` lets a change go on.
        """
        results = [self._judge(probe, error, status) for probe, error in self._errors.items()]
        # The list is reversed so that the first probe with each state gives the reason.
        by_state = {health.state: health for health in reversed(results) if health}
        if worst := by_state.get(UNHEALTHY):
            if self._host.services.status(self._host.service).stopping:  # A slow stop outlasts the probes.
                return _health(UNKNOWN_HEALTH, "it is starting or stopping")

            # Only the step to `Unhealthy` is a new failure.
            return worst if self.health.state == UNHEALTHY else self._fail(UNHEALTHY, worst.reason)
        if None in results:
            return None
        return by_state.get(UNKNOWN_HEALTH) or by_state.get(DEGRADED) or Health(state=HEALTHY)

    def _judge(self, probe: ProbeSpec, error: UnavailableError, status: Status) -> Health | None:
        """Return the health that one failing probe implies, or None if it has not failed often enough to tell."""
        probing = self._host.config.probing

        # A probe that has never passed says nothing against the change, so it only degrades the target.
        if not self.passed.is_required(probe, self._version):
            return _health(DEGRADED, f"fails probe {probe.name}: {error.reason}")
        if isinstance(error, CannotRunError):
            return _health(UNKNOWN_HEALTH, f"probe {probe.name} cannot be run: {error.reason}")
        if probe not in self._passed and self._host.age(status) < probing.timeout:
            return _health(UNKNOWN_HEALTH, f"it has yet to pass probe {probe.name}")
        is_certain = self._failures[probe] >= probing.failure_threshold
        return _health(UNHEALTHY, f"fails probe {probe.name}: {error.reason}") if is_certain else None

    def _fail(self, state: str, reason: str) -> Health:
        """Return this health, and note its reason as the new failure that `observe` returns."""
        health = _health(state, reason)
        self._failure = health.reason
        self.fault = FAILED_PROBES if state == UNHEALTHY else CRASHES
        return health


def _health(state: str, reason: str) -> Health:
    return Health(state=state, reason=shortened(sanitised(reason), MAX_HEALTH_TEXT))
