"""Verifies that the service starts, runs the expected version, passes its probes and stays up."""

import itertools
import time
from collections.abc import Callable, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.api.values.version import same
from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.attempt.downtime import Downtime
from modules.upgrader.attempt.executor import Attempt
from modules.upgrader.attempt.lost_link import Link, LinkWait
from modules.upgrader.attempt.passed_probes import PassedProbes
from modules.upgrader.attempt.pod_probe import PodProbe
from modules.upgrader.attempt.waiting import waiting
from modules.upgrader.host.health.cloud_link import starts_only_with_link
from modules.upgrader.host.health.probes import CONNECTED, LEASE, CannotRunError, NotApplicableError, ProbeSpec
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.services.service import EndCause, Service, Status, describe_exit
from modules.upgrader.redaction import CRASH_LINES, with_cause

_EXEC_POLL = 0.05
_POLL = 0.2
_EXIT_TIMEOUT = 3.0
"""Seconds to wait for a stopping service, in order to report how it has ended."""
_MAX_RESTARTS = 2
"""How often a requested restart may begin the verification again."""


class _ProbeError(RejectedError):
    """A probe has failed the verification."""

    def __init__(self, probe: ProbeSpec, reason: str) -> None:
        super().__init__(reason)
        self.probe = probe


class _Observers(NamedTuple):
    """What an attempt adds to a verification."""

    note_health: Callable[[bool], None] = lambda _: None
    """Is told whether the service runs and passes its local probes."""
    link: LinkWait | None = None


_NO_OBSERVERS = _Observers()


def baseline(host: Host, *, wait: bool, by_job: bool = False) -> tuple[tuple[ProbeSpec, ...], tuple[str, ...]]:
    """Probe the service before it is stopped. Return the probes that pass, and the names of those that fail.

    With `wait`, a service that has only just started, as after a power cut, gets as long as a new version would.
    Otherwise its probes would be ignored, and a broken version accepted.

    Raises RejectedError in two cases. With `by_job`, the agent has lost its connection, so nothing could show that the
    new agent can connect. With `wait`, a probe cannot be run although the service is running.
    """
    probing = host.config.probing
    deadline = time.monotonic() + (probing.timeout if wait else 0)
    status = host.services.status(host.service)
    while status.starting and time.monotonic() < deadline:
        time.sleep(_POLL)
        status = host.services.status(host.service)
    probes = host.probes(status)
    if not (probes and status.active and status.pid):
        return (), tuple(probe.name for probe in probes)
    # The time for which the service has run already counts against its time to pass the probes.
    deadline = min(deadline, time.monotonic() + probing.timeout - host.age(status))
    failed = _find_failing(host, status, probes, deadline)
    for probe, error in failed.items():
        if by_job and probe.kind == CONNECTED and not isinstance(error, NotApplicableError):
            raise RejectedError(error.reason)
        if wait and isinstance(error, CannotRunError) and host.current_or_none().running:
            raise RejectedError(error.explain(probe))
        keadm_log.warning("probe %s already fails: %s", probe.name, error.reason)
    return tuple(probe for probe in probes if probe not in failed), tuple(probe.name for probe in failed)


def _find_failing(
    host: Host, status: Status, probes: Sequence[ProbeSpec], deadline: float
) -> dict[ProbeSpec, UnavailableError]:
    """Retry the failing probes until the deadline or a restart of the service, and return the remaining errors."""
    probing = host.config.probing
    run = host.prober(status)
    remaining = list(dict.fromkeys(probes))
    tries = 0
    while True:
        tries += 1
        failed = {}
        for probe in remaining:
            if error := _failure(run, probe):
                failed[probe] = error
        remaining = list(failed)

        # All probes have passed, except for those that do not apply to this service, which no retry would change.
        if all(isinstance(error, NotApplicableError) for error in failed.values()):
            return failed
        has_tried_enough = tries >= probing.failure_threshold
        if has_tried_enough and (time.monotonic() > deadline or host.services.status(host.service).pid != status.pid):
            return failed
        time.sleep(min(_POLL, probing.period))


def verify(
    host: Host,
    version: str,
    probes: Sequence[ProbeSpec] | Callable[[Status], Sequence[ProbeSpec]] = (),
    on_active: Callable[[], None] = lambda: None,
    sharing: Sequence[Service] = (),
    observers: _Observers = _NO_OBSERVERS,
) -> None:
    """Wait until the probes pass, and then for the soak time without a restart. Raises RejectedError otherwise.

    `on_active` is called once the service's process runs, and so is `probes` if it is a function. The services in
    `sharing` have been started after the change as well, and must stay up just as long. If somebody restarts one of
    these services, the verification begins again.
    """
    watched = (host, *map(host.with_service, sharing))
    for restarts in itertools.count(1):
        runs = [watched_host.status().run for watched_host in watched]
        try:
            _verify_run(host, version, probes, on_active, sharing, observers)
        except RejectedError as error:
            if not host.status().pid:
                observers.note_health(False)
            restarted = [
                watched_host
                for watched_host, run in zip(watched, runs, strict=True)
                if _was_restarted_on_request(watched_host, run)
            ]
            if not restarted:
                raise
            name = restarted[0].service.name
            if restarts > _MAX_RESTARTS:
                raise RejectedError(f"{name} was told to restart {restarts} times during the soak") from error
            keadm_log.warning("%s was told to restart, so its verification begins again", name)
        else:
            return


def verify_change(
    attempt: Attempt,
    version: str,
    probes: Sequence[ProbeSpec] | Callable[[Status], Sequence[ProbeSpec]],
    on_active: Callable[[], None],
    sharing: Sequence[Service] = (),
) -> None:
    """Verify what the attempt has changed. If only the host's own link to the cloud is missing, wait for that."""
    with waiting(attempt.host, attempt.record.plan) as say:
        link = LinkWait(attempt, PodProbe(attempt).is_passing, say)
        try:
            verify(attempt.host, version, probes, on_active, sharing, _Observers(Downtime(attempt).note, link))
        except _ProbeError as error:
            if not error.probe.is_local and (outage := link.find_outage()):
                link.note_failure()
                raise RejectedError(f"{version} did not pass probe {error.probe.name}: {outage}") from error
            raise


def verify_previous(
    attempt: Attempt,
    version: str,
    probes: Sequence[ProbeSpec],
    on_active: Callable[[], None],
    sharing: Sequence[Service] = (),
) -> None:
    """Verify what ran just before the attempt. It need not pass the probes that need a link which keadm lacks too."""
    host = attempt.host
    link = Link(attempt)
    observers = _Observers(Downtime(attempt).note)
    need_link = {probe for probe in probes if probe.kind == LEASE or starts_only_with_link(host)}
    # A link that returns during the verification may leave the program no time to reconnect.
    was_cut_off = need_link and link.find_outage()
    try:
        verify(host, version, probes, on_active, sharing, observers)
    except _ProbeError as error:
        if error.probe not in need_link or not (was_cut_off or link.find_outage()):
            raise
        keadm_log.warning("%s, and the cloud is unreachable; only the other probes count", error.reason)
        verify(host, version, [probe for probe in probes if probe not in need_link], on_active, sharing, observers)
        link.note_still_cut_off()


def verify_repair(attempt: Attempt, version: str) -> None:
    """Run the required probes that already failed before the stop, after the rest of the verification has passed.

    Going back would not repair them, so one that still fails is only remarked, and that remark fails the node. Raises
    RejectedError if the service has failed in another way meanwhile.
    """
    host = attempt.host
    ignored = attempt.record.ignored_probes
    if not ignored:
        return
    status = host.status()
    passed = PassedProbes(host)
    probes: Sequence[ProbeSpec] = host.probes(status)
    if attempt.record.plan.is_rollback:
        probes = passed.for_rollback(probes, version)
    broken = [
        probe
        for probe in probes
        if probe.name in ignored and probe.kind != CONNECTED and passed.is_required(probe, version)
    ]
    if not broken:
        return
    failed = _find_failing(host, status, broken, time.monotonic() + host.config.probing.timeout - host.age(status))
    _check(host, version, status)
    working = [probe for probe in probes if probe.is_local and probe in attempt.record.probes]
    for probe, error in _find_failing(host, status, working, 0.0).items():
        raise RejectedError(f"{version} failed probe {probe.name}: {error.reason}")
    passed.note(version, [probe for probe in broken if probe not in failed])
    for probe in broken:
        _judge_repair(attempt, probe, failed.get(probe))


def _judge_repair(attempt: Attempt, probe: ProbeSpec, error: UnavailableError | None) -> None:
    """Record the probe's result. It stays ignored if its failure says nothing about the service."""
    if isinstance(error, NotApplicableError) or (error and not probe.is_local and Link(attempt).find_outage()):
        return
    ignored = tuple(name for name in attempt.record.ignored_probes if name != probe.name)
    attempt.record = replace(attempt.record, ignored_probes=ignored)
    if error:
        keadm_log.warning("probe %s still fails: %s", probe.name, error.reason)
        attempt.record = attempt.record.with_remarks(RemarkCode.STILL_FAILING.of([probe.name]))


def _was_restarted_on_request(host: Host, run: str) -> bool:
    """Return whether the service runs again, and `run` and every later run were ended on request.

    A new run alone does not show that: a socket, a timer or a watchdog also starts a service that has crashed.
    """
    deadline = time.monotonic() + host.config.stop_timeout + host.config.start_timeout
    status = host.status()
    while status.starting and time.monotonic() < deadline:  # The restart is still under way.
        time.sleep(_EXEC_POLL)
        status = host.status()
    runs_again = status.active and status.run != run

    # `restarts` counts only automatic restarts, which follow a crash.
    if not run or not runs_again or status.restarts:
        return False
    ends = list(itertools.dropwhile(lambda end: end.run != run, host.services.ends(host.service)))
    return bool(ends) and all(end.cause is EndCause.REQUESTED for end in ends)


def _verify_run(
    host: Host,
    version: str,
    probes: Sequence[ProbeSpec] | Callable[[Status], Sequence[ProbeSpec]],
    on_active: Callable[[], None],
    sharing: Sequence[Service],
    observers: _Observers,
) -> None:
    """Verify one run of the service and of the services in `sharing`. Any restart raises RejectedError."""
    first = _until_active(host, version)
    siblings = [(host.with_service(service), f"{version} in {service.name}") for service in sharing]
    sibling_statuses = [_until_active(sibling, subject, runs_target=False) for sibling, subject in siblings]
    on_active()
    health = _Health(host, version, probes(first) if callable(probes) else probes, first, observers)
    health.wait_until_passing()
    try:
        running = host.running(first)
    except RejectedError:
        _check(host, version, first)  # If the service has exited, report that instead.
        raise
    if not same(running, version):
        raise RejectedError(f"{host.service.name} runs {running}, not {version}")
    health.soak()
    for (sibling, subject), status in zip(siblings, sibling_statuses, strict=True):
        _check(sibling, subject, status)
        if sibling.replaced_executable(status):
            raise RejectedError(f"{sibling.service.name} still runs the program that was replaced")
    last = host.services.status(host.service)
    if not host.runs_installed(last):
        raise RejectedError(f"{host.service.name} does not run the program at {host.layout.executable}")
    # During the soak, the agent may have begun to hang, and any program may have updated itself.
    if not same(running := host.running(last), version):
        raise RejectedError(f"{host.service.name} has changed from {version} to {running} during the soak")


class _Health:
    """The state of the probes of one run of the service. Its methods raise RejectedError once the run has failed."""

    def __init__(
        self,
        host: Host,
        version: str,
        probes: Sequence[ProbeSpec],
        first: Status,
        observers: _Observers = _NO_OBSERVERS,
    ) -> None:
        self._observers = observers
        self._host = host
        self._version = version
        self._first = first
        """The service's status when this run was first seen. Any other process or restart count means that it has
        failed.
        """
        self._probing = host.config.probing
        self._run = host.prober(first)
        self._due = dict.fromkeys(probes, 0.0)
        """When each probe is to run next, on the monotonic clock. One that has not passed yet is always due."""
        self._pending = dict.fromkeys(probes, "")
        """The probes that have not passed yet, with their last error."""
        self._failures = dict.fromkeys(probes, 0)
        """Consecutive failures of each probe since it last passed."""
        self._deadline = time.monotonic() + self._probing.timeout
        """When the pending probes must have passed. Later, when EdgeCore must have renewed its Lease again."""

    def wait_until_passing(self) -> None:
        """Wait until each probe has passed once."""
        self._probe()
        while self._pending:
            if self._is_overdue():
                probe, error = next(iter(self._pending.items()))
                limit = f"upgrader.probing.timeout ({self._probing.timeout:g} s)"
                raise _ProbeError(probe, f"{self._version} did not pass probe {probe.name} within {limit}: {error}")
            self._poll(self._probing.period)

    def soak(self) -> None:
        """Watch the service for the soak time. At its end, each probe must pass once more."""
        self._deadline = time.monotonic() + self._probing.timeout
        end = time.monotonic() + self._host.soak()
        while (left := end - time.monotonic()) > 0:
            self._poll(left)
        # Make the passing probes due at once. A failing one keeps its interval.
        self._due = {probe: due if self._failures[probe] else 0.0 for probe, due in self._due.items()}
        self._probe()
        while any(self._failures.values()):
            self._poll(self._probing.period)

    def _is_up(self) -> bool:
        return not any(probe.is_local and (probe in self._pending or self._failures[probe]) for probe in self._due)

    def _is_overdue(self) -> bool:
        """Return whether the time for a failing probe is up. A lost link extends it while the local probes pass."""
        if self._observers.link and self._is_up():
            self._deadline = self._observers.link.extend(self._deadline)
        return time.monotonic() > self._deadline

    def _poll(self, longest: float) -> None:
        time.sleep(min(_POLL, longest))
        _check(self._host, self._version, self._first)
        self._probe()

    def _probe(self) -> None:
        """Run the probes that are due. A probe's failures count only after it has passed once."""
        try:
            self._run_due_probes()
        finally:
            self._observers.note_health(self._is_up())

    def _run_due_probes(self) -> None:
        due_probes = [probe for probe, due in self._due.items() if due <= time.monotonic()]
        for probe in due_probes:
            error = _failure(self._run, probe)
            if error and probe in self._pending:
                self._pending[probe] = error.reason
                continue
            self._pending.pop(probe, None)
            self._due[probe] = time.monotonic() + self._probing.period
            if error is None:
                self._failures[probe] = 0
                if not probe.is_local:
                    self._note_connected()
                continue
            self._failures[probe] += 1
            count = self._failures[probe]
            # After any break, such as a restart of CloudCore, EdgeCore waits for two heartbeats before it reconnects.
            may_reconnect = probe.kind == LEASE and not self._is_overdue()
            if count >= self._probing.failure_threshold and not may_reconnect:
                _check(self._host, self._version, self._first)  # If the service has exited, report that instead.
                verdict = f"{self._version} failed probe {probe.name} {count} times in a row"
                raise _ProbeError(probe, f"{verdict}: {error.reason}")

    def _note_connected(self) -> None:
        if self._observers.link:
            self._observers.link.end()
        if not self._pending:
            self._deadline = time.monotonic() + self._probing.timeout


def _failure(run: Callable[[ProbeSpec], None], probe: ProbeSpec) -> UnavailableError | None:
    try:
        run(probe)
    except UnavailableError as error:
        return error
    return None


def _until_active(host: Host, version: str, *, runs_target: bool = True) -> Status:
    """Wait until the service's process runs, and return its status. Raises RejectedError if it exits or is late.

    With `runs_target`, it also waits for the process to execute the target's program. If that has not happened in time,
    the status is returned anyway, and the caller's later checks decide. `version` only names the subject of an error.
    """
    deadline = time.monotonic() + host.config.start_timeout
    while True:
        status = host.services.status(host.service)
        late = time.monotonic() > deadline
        # With Type=simple, systemd reports a service as active between its fork and its exec.
        has_first_process = status.active and status.pid and not status.restarts
        if has_first_process and (late or not runs_target or host.runs_program(status)):
            return status
        ended_by_itself = not status.pid and (status.exit_code is not None or status.signal)
        if not status.active or status.restarts or ended_by_itself:
            raise _exit_error(host, version, status)
        if late:
            limit = f"upgrader.startTimeout ({host.config.start_timeout:g} s)"
            raise RejectedError(f"{version} did not start within {limit}")
        time.sleep(_EXEC_POLL)


def _check(host: Host, version: str, first: Status) -> None:
    """Raise RejectedError if the service has stopped or restarted since it had the status `first`."""
    status = host.services.status(host.service)
    if not status.active or status.stopping or status.pid != first.pid or status.restarts != first.restarts:
        raise _exit_error(host, version, status)


def _exit_error(host: Host, version: str, status: Status) -> RejectedError:
    """Return the error for a run that has ended. systemd shows its exit code only once the stop is complete."""
    deadline = time.monotonic() + _EXIT_TIMEOUT
    while status.stopping and time.monotonic() < deadline:
        time.sleep(_EXEC_POLL)
        status = host.services.status(host.service)
    log = host.log_tail(host.service, CRASH_LINES)
    ending = f"was restarted {status.restarts} times" if status.restarts else describe_exit(status)
    return RejectedError(with_cause(f"{version} {ending}", log))
