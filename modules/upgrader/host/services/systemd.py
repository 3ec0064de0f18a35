"""Manages services through `systemctl`, `journalctl` and `busctl`, which are run without a shell."""

import contextlib
import math
import subprocess
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

from msgspec.structs import replace

from beehive.errors import UnavailableError
from beehive.files import read_text
from modules.clients.linux import procfs
from modules.clients.linux.kill import kill_processes
from modules.upgrader.host.names import checked_name
from modules.upgrader.host.services import run_ends, run_log
from modules.upgrader.host.services.logind import read_blockers
from modules.upgrader.host.services.service import STOP_TIMEOUT, RunEnd, Service, Status, Unit, stop_limit
from modules.upgrader.host.services.service_log import without_given_values
from modules.upgrader.host.services.systemctl_show import (
    ACTIVE_STATES,
    STATUS_PROPERTIES,
    UNIT_PROPERTIES,
    read_number,
    read_properties,
    read_seconds,
    read_status,
    read_unit,
    unquoted,
)
from modules.upgrader.redaction import CRASH_LINES, with_cause

_COMMAND_TIMEOUT = 20.0
_RELOAD_TIMEOUT = 90.0
_MARGIN = 15.0
_UNRESPONSIVE_TIMEOUT = 15.0
"""Seconds for which systemd may be unresponsive. It drops requests while it re-executes after its own upgrade."""
_POLL = 0.1
_LOG_LINES = 20
_HISTORY_LINES = 200
_AS_ENTRIES = ("--output=json", "--all", f"--output-fields={run_log.FIELDS}")
_STOP_TIMES = "ActiveExitTimestampMonotonic,InactiveEnterTimestampMonotonic,TimeoutStopUSec,SendSIGKILL"
_STOPPED_WITH = ("RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo")
"""The properties that list the units to which systemd propagates a stop."""
_STARTED_BY = ("WantedBy", "RequiredBy", "BoundBy", "UpheldBy", "TriggeredBy")
_GONE_AT_BOOT = ("enabled-runtime", "linked-runtime", "transient", "masked")
_LOGIND = Service("systemd-logind")
_LOGIND_MANAGER = ("org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager")
_DEFAULT_STOP_TIMEOUT = 90.0
_BOOTED = Path("/run/systemd/system")
"""This directory exists if the host was booted with systemd (see sd_booted(3))."""
_BY_SYSTEMD = range(200, 244)
"""Exit codes that systemd uses when it cannot execute the binary (see systemd.exec(5))."""


class SystemdServices:
    """The systemd `ServiceManager`. The unit's timeouts govern start and stop; those here guard against hangs."""

    def __init__(self, *, start_timeout: float, stop_timeout: float, out_of_order: bool = False) -> None:
        self._start_timeout = start_timeout
        # A caller running in a unit that the service is ordered after would otherwise wait for itself.
        job_mode = ("--job-mode=ignore-dependencies",) if out_of_order else ()
        self._start = ("systemctl", "start", *job_mode)
        self._stop_timeout = stop_timeout

    def start(self, service: Service) -> None:
        self.forget(service)  # A unit that has hit its start limit cannot start until it is reset.
        self._start_within_limit(service, time.monotonic())

    def restart(self, service: Service) -> None:
        """Restart the service with one request to systemd, which keeps the downtime short.

        If that request fails or takes too long, the status shows how far it has come. Without a new run, the service is
        stopped and started separately. A new run that is still starting gets the rest of its time. Otherwise the start
        has failed.
        """
        self.forget(service)
        previous_run = self._last_run(service)
        began = time.monotonic()
        start_limit, _ = self._start_limit(service)
        try:
            _run(("systemctl", "restart", unit_name(service)), min(self._stop_timeout, start_limit))
        except UnavailableError as error:
            status = self.status(service)
            has_new_run = status.run not in (previous_run, "")
            if not has_new_run:  # The old process is slow to stop, or systemd has lost the request.
                self._stop(service, began)
                self.start(service)
                return
            self._report_kill_in_restart(service, previous_run)
            if status.starting or status.pid:
                self._start_within_limit(service, began)
            else:
                self._explain_failed_start(service, error)
        else:
            self._report_kill_in_restart(service, previous_run)

    def _report_kill_in_restart(self, service: Service, run: str) -> None:
        """Report it if systemd has killed this run. The new run has reset `Result`, so only the journal can tell."""
        with contextlib.suppress(UnavailableError):
            shown = read_properties(_show(_STOP_TIMES, service))
            began = read_number(shown, "ActiveExitTimestampMonotonic")
            stop_microseconds = read_number(shown, "InactiveEnterTimestampMonotonic") - began
            allowed_seconds = read_seconds(shown.get("TimeoutStopUSec") or "infinity")
            # The timestamp is taken just after systemd's timer has started, so a kill can seem slightly early.
            has_ended_in_time = stop_microseconds / 1_000_000 < allowed_seconds - _POLL
            if not run or has_ended_in_time or shown.get("SendSIGKILL") == "no":
                return
            messages = []
            with contextlib.suppress(UnavailableError):
                messages = _journal(_HISTORY_LINES, ("_PID=1", f"INVOCATION_ID={run}"))
            # A service can extend its limit, so the journal decides. Without a journal, a kill is assumed.
            if not messages or any("timed out" in message for message in messages):
                service.on_kill(_describe_kill(unit_name(service), shown))

    def launch(self, service: Service) -> None:
        self.forget(service)
        _run(("systemctl", "start", "--no-block", unit_name(service)), _COMMAND_TIMEOUT)

    def stop(self, service: Service) -> Status:
        return self._stop(service, time.monotonic())

    def _stop(self, service: Service, began: float) -> Status:
        """Stop the service, and kill it if systemd has not done so by its limit, which counts from `began`."""
        before = self.status(service)
        was_active = before.active  # Otherwise a `Result` of timeout is that of an earlier run.
        main = procfs.read_process(before.pid) if before.pid and service.may_finish else None
        limit, limit_name = self._stop_limit(service)
        has_stopped = self._request_stop(service, began + limit)
        if not has_stopped:
            service.on_kill(f"{service.name} after {time.monotonic() - began:.0f} s ({limit_name})")
            with contextlib.suppress(UnavailableError):
                _run(("systemctl", "kill", "--signal=SIGKILL", unit_name(service)), _COMMAND_TIMEOUT)
        status = self._wait_until_stopped(service)
        if was_active:
            for description in killed_at_stop([unit_name(service)]):
                service.on_kill(description)

        # With `KillMode=none`, systemd calls the service stopped as soon as `ExecStop=` has ended.
        def main_process() -> list[procfs.Process]:
            now = procfs.read_process(main.pid) if main else None
            return [now] if main and now and now.started == main.started else []

        while main_process() and time.monotonic() < began + limit:
            time.sleep(_POLL)
        if kill_processes(main_process):
            service.on_kill(f"{service.name} after {time.monotonic() - began:.0f} s ({limit_name})")
        return status

    def _request_stop(self, service: Service, deadline: float) -> bool:
        """Have systemd stop the service, and return whether it has stopped by the deadline."""
        while True:
            with contextlib.suppress(UnavailableError):
                self._run_with_retry(service, ("systemctl", "stop"), max(1.0, deadline - time.monotonic()))
                return True
            status = self.status(service)
            # Somebody's `systemctl start` cancels the request, although the service is still saving its data.
            if not status.stopping or time.monotonic() >= deadline:
                return not status.active
            time.sleep(_POLL)

    def _stop_limit(self, service: Service) -> tuple[float, str]:
        """Return how long to wait for a stop, and what sets that limit. systemd enforces the unit's own timeout.

        A service that may finish saving its data gets the longer of `upgrader.stopTimeout` and the job's limit. Any
        other gets `upgrader.stopTimeout`, unless its unit asks for more.
        """
        longest = stop_limit(service, self._stop_timeout)
        if service.may_finish:
            return longest
        # A unit that raises TimeoutStopSec above systemd's default gets that time, up to the job's limit.
        longest_seconds, _ = longest
        if longest_seconds > self._stop_timeout:
            unit_timeout = read_seconds(self._shown(service, "TimeoutStopUSec"))
            is_raised = _DEFAULT_STOP_TIMEOUT < unit_timeout < math.inf
            if is_raised and unit_timeout + _MARGIN > self._stop_timeout:
                return min(longest, (unit_timeout + _MARGIN, "TimeoutStopSec"))
        return self._stop_timeout, STOP_TIMEOUT

    def _wait_until_stopped(self, service: Service) -> Status:
        deadline = time.monotonic() + _MARGIN
        while (status := self.status(service)).active:
            if time.monotonic() > deadline:
                raise UnavailableError(
                    f"{unit_name(service)} is still running after SIGKILL; see systemctl status {service.name}"
                )
            time.sleep(_POLL)
        return status

    def status(self, service: Service) -> Status:
        return status_of(service)

    def ends(self, service: Service, boot: str | None = None) -> Sequence[RunEnd]:
        unit = unit_name(service)
        which = f"_BOOT_ID={boot.replace('-', '')}" if boot else _this_boot()
        options = (which, "--output=json", f"--output-fields={run_ends.FIELDS}")
        try:
            return run_ends.read_ends(unit, _journal(_HISTORY_LINES, (*options, "_PID=1", f"UNIT={unit}")))
        except UnavailableError:
            return ()

    def log_tail(self, service: Service, lines: int) -> list[str]:
        return without_given_values(service, self._last_lines(service, lines))

    def _last_lines(self, service: Service, lines: int) -> list[str]:
        run = self._last_run(service)
        output = _journal(lines, (f"_SYSTEMD_INVOCATION_ID={run}",)) if run else []
        if output:
            return output
        # journald may fail to attribute the output of a very short-lived process to its invocation.
        began = self._shown(service, "ExecMainStartTimestamp")
        since = (f"--since={began}",) if began else ()
        entries = _journal(lines, (*since, *_AS_ENTRIES, f"_SYSTEMD_UNIT={unit_name(service)}"))
        # That time is in whole seconds, in which the process of the start before may have logged as well.
        restarts = self.status(service).restarts if entries else 0
        restarted = [end.run for end in self.ends(service)[-restarts:]] if restarts else []
        return run_log.read_lines(entries, [*restarted, run] if run else None)[-lines:]

    def forget(self, service: Service) -> None:
        with contextlib.suppress(UnavailableError):
            _run(("systemctl", "reset-failed", unit_name(service)), _COMMAND_TIMEOUT)

    def unit(self, service: Service) -> Unit:
        unit = read_unit(_show(UNIT_PROPERTIES, service))
        if not any("$" in argument for argument in unit.argv):
            return unit
        # The command line uses variables, which may also come from systemd's own environment.
        inherited = read_properties(_query(("systemctl", "show", "--property=Environment"))).get("Environment", "")
        return replace(unit, environment=f"{inherited} {unit.environment}")

    def dependents(self, service: Service) -> tuple[str, ...]:
        return tuple(name for name in stopped_with([unit_name(service)]) if name != unit_name(service))

    def launch_units(self, names: Sequence[str]) -> None:
        with contextlib.suppress(UnavailableError):  # A unit may have hit its start limit while the service was down.
            _run(("systemctl", "reset-failed", "--", *names), _COMMAND_TIMEOUT)
        _run(("systemctl", "start", "--no-block", "--", *names), _COMMAND_TIMEOUT)

    def reload(self) -> None:
        _run(("systemctl", "daemon-reload"), _RELOAD_TIMEOUT)

    def enable(self, service: Service, *, at_boot: bool) -> None:
        if at_boot:
            _run(("systemctl", "unmask", "--quiet", unit_name(service)), _RELOAD_TIMEOUT)
        _run(("systemctl", "enable" if at_boot else "disable", "--quiet", unit_name(service)), _RELOAD_TIMEOUT)

    def starts_at_boot(self, service: Service) -> bool:
        """Search upwards through the units that start the service, for one that the boot is sure to start."""
        default = read_properties(_query(("systemctl", "show", "--property=Id", "default.target"))).get("Id")
        seen = {unit_name(service)}
        names = [unit_name(service)]
        while names:
            starters: set[str] = set()
            for unit in show_units(names, "UnitFileState", *_STARTED_BY):
                name = unit.get("Id", "")
                state = unit.get("UnitFileState")
                if state == "enabled" or name == default or name.endswith(".device"):
                    return True
                if state not in _GONE_AT_BOOT:
                    starters |= names_in(unit, *_STARTED_BY)
            names = sorted(starters - seen)
            seen |= starters
        return False

    def reboot_blockers(self) -> list[str]:
        reply = self._ask_logind("call", "ListInhibitors")
        return [] if reply is None else read_blockers(reply)

    def reboot(self) -> None:
        # `systemctl reboot` would go around a logind that fails or refuses.
        try:
            if self._ask_logind("call", "Reboot", "b", "false") is None:
                command = ("systemctl", "start", "--no-block", "--job-mode=replace-irreversibly", "reboot.target")
                _run(command, _COMMAND_TIMEOUT)
        except UnavailableError:
            if not self.is_shutting_down():  # The shutdown may have ended the command before its reply.
                raise

    def is_shutting_down(self) -> bool:
        with contextlib.suppress(UnavailableError):
            if self._ask_logind("get-property", "PreparingForShutdown") == "b true\n":
                return True
        with contextlib.suppress(UnavailableError):
            return _run(("systemctl", "show", "--property=SystemState"), _COMMAND_TIMEOUT).endswith("=stopping\n")
        return False

    def _ask_logind(self, verb: str, *arguments: str) -> str | None:
        """Return logind's reply, or None if this host runs no logind. Raises UnavailableError if it fails."""
        try:
            return _run(("busctl", verb, *_LOGIND_MANAGER, *arguments), _COMMAND_TIMEOUT)
        except UnavailableError as error:
            if self._shown(_LOGIND, "ActiveState") != "active":
                return None
            interface = _LOGIND_MANAGER[-1]
            cause = error.reason.rpartition(interface)[2].strip()  # The reason begins with the whole command.
            raise UnavailableError(f"logind: {cause}; see systemctl status {_LOGIND.name}") from error

    def _run_with_retry(self, service: Service, command: Sequence[str], timeout: float) -> None:
        """Run a systemctl command, and retry once if it fails although the service has not exited.

        systemd may have lost the request.
        """
        end = time.monotonic() + timeout
        try:
            _run((*command, unit_name(service)), timeout)
        except UnavailableError:
            status = self.status(service)  # Waits until systemd responds again.
            left = end - time.monotonic()
            if status.exit_code is not None or status.signal or left <= 0:
                raise
            _run((*command, unit_name(service)), left)

    def _start_limit(self, service: Service) -> tuple[float, str]:
        """Return how long to wait for a start, and what sets that limit. systemd enforces the unit's own timeout."""
        return max((self._start_timeout + _MARGIN, "upgrader.startTimeout"), (service.limit, service.limit_name))

    def _start_within_limit(self, service: Service, began: float) -> None:
        limit, name = self._start_limit(service)
        try:
            self._run_with_retry(service, self._start, max(_POLL, began + limit - time.monotonic()))
        except UnavailableError as error:
            if time.monotonic() >= began + limit:
                raise UnavailableError(
                    f"{unit_name(service)} timed out: not ready after {limit:g} s ({name})"
                ) from error
            self._explain_failed_start(service, error)

    def _explain_failed_start(self, service: Service, error: UnavailableError) -> None:
        """Raise UnavailableError with the cause of a failed start.

        Nothing is raised if the program ran and exited, because the caller learns that from the status.
        """
        if timed_out := self._start_timed_out(service):
            raise UnavailableError(timed_out) from error
        if not self._ended_at_once(service):
            raise UnavailableError(self._why(service, error.reason)) from error

    def _start_timed_out(self, service: Service) -> str | None:
        """Describe a start that exceeded the unit's own timeout, or return None."""
        with contextlib.suppress(UnavailableError):
            shown = read_properties(_show("Result,TimeoutStartUSec", service))
            if shown.get("Result") == "timeout":
                text = (
                    f"{unit_name(service)} timed out: not ready after {shown.get('TimeoutStartUSec')} (TimeoutStartSec)"
                )
                return with_cause(text, self.log_tail(service, CRASH_LINES))
        return None

    def _ended_at_once(self, service: Service) -> bool:
        """Return whether the binary was executed and has already exited, which callers learn from the status."""
        with contextlib.suppress(UnavailableError):
            code = self.status(service).exit_code
            return code is not None and code not in _BY_SYSTEMD
        return False

    def _last_run(self, service: Service) -> str:
        return self._shown(service, "InvocationID")

    def _shown(self, service: Service, name: str) -> str:
        return read_properties(_show(name, service)).get(name, "")

    def _why(self, service: Service, output: str) -> str:
        """Return the cause of a failed start from the journal, because `systemctl` only reports that it failed."""
        with contextlib.suppress(UnavailableError):
            run = self._last_run(service)
            of_systemd = _journal(_LOG_LINES, (f"INVOCATION_ID={run}",)) if run else []
            causes = [line for line in of_systemd if "Failed at step" in line or "timed out" in line]
            if causes:
                return with_cause(causes[-1].rstrip("."), self.log_tail(service, CRASH_LINES))
            if run:
                return with_cause(
                    f"{unit_name(service)} did not start", self.log_tail(service, CRASH_LINES) or [output]
                )
        return output


def is_booted() -> bool:
    """Return whether this host was booted with systemd."""
    return _BOOTED.is_dir()


def show_units(names: Iterable[str], *properties: str) -> list[dict[str, str]]:
    """Return `Id`, `ActiveState` and these properties of each unit. Raises UnavailableError."""
    wanted = list(names)
    if not wanted:
        return []
    text = _query(("systemctl", "show", f"--property={','.join(('Id', 'ActiveState', *properties))}", "--", *wanted))
    return [read_properties(block) for block in text.split("\n\n")]


def names_in(unit: dict[str, str], *properties: str) -> set[str]:
    """Return the names that these properties of a unit list."""
    return {unquoted(name) for key in properties for name in unit.get(key, "").split()}


def is_active(unit: dict[str, str]) -> bool:
    """Return whether a unit of `show_units` is running, starting or stopping."""
    return unit.get("ActiveState") in ACTIVE_STATES


def watchdog_seconds(service: Service) -> float | None:
    """Return the unit's `WatchdogSec`, or None if it has none below a day. Raises UnavailableError.

    systemd shows it only while the service runs.
    """
    seconds = read_seconds(read_properties(_show("WatchdogUSec", service)).get("WatchdogUSec", ""))
    return seconds if 0 < seconds < math.inf else None


def is_invoked(service: Service) -> bool:
    """Return whether the service is running, without starting a program to find that out."""
    return (_BOOTED.with_name("units") / f"invocation:{service.name}.service").is_symlink()


def stopped_with(names: Sequence[str]) -> list[str]:
    """Return the running units among these, and those that stop with them. Raises UnavailableError."""
    running: list[str] = []
    seen = set(names)
    while units := show_units(names, *_STOPPED_WITH):  # The stop also propagates through units that are not running.
        running += [unit["Id"] for unit in units if is_active(unit) and "Id" in unit]
        dependents = {name for unit in units for name in names_in(unit, *_STOPPED_WITH)}
        names = sorted(dependents - seen)
        seen |= dependents
    return running


def ordered_after(names: Sequence[str]) -> set[str]:
    """Return the units that start after any of these, directly or through others. Raises UnavailableError.

    One of the given units is among them only if it is in an ordering cycle, or comes after another of them.
    """
    later: set[str] = set()
    while names:
        direct = {name for unit in show_units(names, "Before") for name in names_in(unit, "Before")}
        names = sorted(direct - later)
        later |= direct
    return later


def killed_at_stop(names: Iterable[str]) -> list[str]:
    """Describe those of these stopped units that systemd has killed at their own limit. Raises UnavailableError."""
    units = show_units(names, "Result", "TimeoutStopUSec", "SendSIGKILL")
    timed_out = (unit for unit in units if unit.get("Result") == "timeout" and not is_active(unit))
    return [_describe_kill(unit["Id"], unit) for unit in timed_out if unit.get("SendSIGKILL") != "no"]


def _describe_kill(name: str, shown: dict[str, str]) -> str:
    return f"{name.removesuffix('.service')} after {shown.get('TimeoutStopUSec')} (TimeoutStopSec)"


def stop_units(names: Sequence[str], *, wait: bool) -> None:
    """Stop these units, if there are any. Raises UnavailableError."""
    if names:
        options = () if wait else ("--no-block",)
        _run(("systemctl", "stop", *options, "--", *names), _DEFAULT_STOP_TIMEOUT + _MARGIN)


def start_units(names: Sequence[str]) -> None:
    """Start these units, even if they have failed, and wait for them. Raises UnavailableError."""
    with contextlib.suppress(UnavailableError):
        _run(("systemctl", "reset-failed", "--", *names), _COMMAND_TIMEOUT)
    _run(("systemctl", "start", "--", *names), _RELOAD_TIMEOUT)


def launch_transient(service: Service, properties: Sequence[str], argv: Sequence[str]) -> None:
    """Queue the start of a new unit, which systemd forgets when it has ended. Raises UnavailableError."""
    options = ("--quiet", "--no-block", "--collect", f"--unit={unit_name(service)}")
    _show("Id", service)  # Waits until systemd responds.
    try:
        _run(
            ("systemd-run", *options, *(f"--property={setting}" for setting in properties), "--", *argv),
            _COMMAND_TIMEOUT,
        )
    except UnavailableError as error:
        cause = error.reason.rpartition(argv[-1])[2].strip()  # The reason begins with the whole command.
        raise UnavailableError(f"systemd-run {cause}") from error


def status_of(service: Service) -> Status:
    """Return a unit's status. Raises UnavailableError."""
    return read_status(_show(STATUS_PROPERTIES, service))


def activating_units(pattern: str) -> list[Service]:
    """Return the matching services whose start has not ended. Raises UnavailableError."""
    listed = _query(("systemctl", "list-units", "--plain", "--full", "--no-legend", "--state=activating", pattern))
    return [Service(line.split()[0].removesuffix(".service")) for line in listed.splitlines() if line.strip()]


def kill_unit(service: Service) -> None:
    """Kill all processes of a unit, if it still exists, and wait until they are gone."""
    for command in (("kill", "--signal=SIGKILL"), ("stop",)):
        with contextlib.suppress(UnavailableError):
            _run(("systemctl", *command, unit_name(service)), _COMMAND_TIMEOUT)


def has_unit(name: str) -> bool:
    """Return whether systemd is available and knows this unit or template."""
    try:
        _run(("systemctl", "cat", name), _COMMAND_TIMEOUT)
    except UnavailableError:
        return False
    return True


def _show(names: str, service: Service) -> str:
    """Return the named properties of a unit."""
    return _query(("systemctl", "show", f"--property={names}", unit_name(service)))


def _query(command: Sequence[str]) -> str:
    """Run a command that changes nothing. Raises UnavailableError if systemd stays unresponsive."""
    end = time.monotonic() + _UNRESPONSIVE_TIMEOUT
    while True:
        try:
            return _run(command, _COMMAND_TIMEOUT)
        except UnavailableError:
            if time.monotonic() > end or not _BOOTED.is_dir():
                raise
        time.sleep(_POLL)


def _this_boot() -> str:
    """Return the argument of journalctl that selects this boot. In a system container, a sandbox sees another ID."""
    with contextlib.suppress(OSError):
        boot = read_text(Path("/proc/1/root/proc/sys/kernel/random/boot_id"), encoding="ascii")
        return f"_BOOT_ID={boot.strip().replace('-', '')}"
    return "--boot"


def _journal(lines: int, which: Sequence[str]) -> list[str]:
    """Return the last matching journal lines, oldest first, after asking journald to flush pending messages."""
    with contextlib.suppress(UnavailableError):
        _run(("journalctl", "--sync"), _COMMAND_TIMEOUT)
    return _read_journal(lines, which)


def log_so_far(run: str, lines: int) -> list[str]:
    """Return what the journal has of this run, without waiting for journald. It is not redacted, so never show it."""
    return _read_journal(lines, (f"_SYSTEMD_INVOCATION_ID={run}",))


def _read_journal(lines: int, which: Sequence[str]) -> list[str]:
    text = _run(("journalctl", "--no-pager", "--quiet", "--output=cat", f"--lines={lines}", *which), _COMMAND_TIMEOUT)
    return text.splitlines()[-lines:]


def unit_name(service: Service) -> str:
    """Return the name with its suffix. Raises RejectedError if it is not safe to use."""
    name, at, instance = service.name.partition("@")
    return f"{checked_name(name)}{at}{checked_name(instance) if at else ''}.service"


def _run(argv: Sequence[str], timeout: float) -> str:
    try:
        done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout, check=False)
    except FileNotFoundError as error:
        raise UnavailableError(f"This host has no {argv[0]}; set upgrader.serviceManager to process") from error
    except subprocess.TimeoutExpired as error:
        raise UnavailableError(f"{' '.join(argv)} timed out after {timeout:g} s") from error
    if done.returncode:
        if not _BOOTED.is_dir():
            raise UnavailableError("This host was not booted with systemd; set upgrader.serviceManager to process")
        output = done.stderr.decode(errors="replace").strip().splitlines()
        cause = output[0] if output else f"exit code {done.returncode}"
        raise UnavailableError(f"{' '.join(argv)} failed: {cause}")
    return done.stdout.decode(errors="replace")
