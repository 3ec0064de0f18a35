"""The service manager interface. `systemd.py` and `process.py` implement it and share one contract test."""

from collections.abc import Callable, Sequence
from enum import Enum
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from modules.clients.linux.kill import signal_name

COMMAND_ENVIRONMENT = {
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "LANG": "C.UTF-8",
    "HOME": "/root",
}
"""The variables that every command gets, whatever the environment of the agent or keadm is."""
STOP_TIMEOUT = "upgrader.stopTimeout"


def _ignore_kill(_description: str) -> None:
    """Do nothing, for a caller that does not need to know."""


class Service(Struct, frozen=True):
    """The definition of a service, or of one keadm run."""

    name: str
    """The unit name without `.service`."""
    argv: tuple[str, ...] = ()
    """The command line. Only the process manager uses it; systemd reads the unit."""
    restarts: int = 0
    """The maximum number of restarts after a failure. Only the process manager uses it; systemd reads the unit."""
    environment: tuple[tuple[str, str], ...] = ()
    """Variables that the process manager adds to the inherited environment."""
    limit: float = 0.0
    """The bound in seconds on the unit's own start and stop timeouts, which may be infinite. 0 allows no extra time."""
    limit_name: str = ""
    """What sets `limit`, for the error message."""
    records: Path | None = None
    """For a target, the directory of keadm's records. The values that they set are removed from its log lines."""
    may_finish: bool = False
    """Whether a stop waits up to `limit` for the service to save its data, even if its unit sets no timeout."""
    on_kill: Callable[[str], None] = _ignore_kill
    """Called if a stop ends in a kill, with the service's name and the limit that it has exceeded."""


class Status(Struct, frozen=True):
    """The current state of a service, as reported by its manager."""

    active: bool = False
    pid: int = 0
    """The PID of the main process while the service is active."""
    restarts: int = 0
    """The number of automatic restarts since the last explicit start."""
    exit_code: int | None = None
    """The exit code of the last main process, if it exited normally and the exit was observed."""
    signal: int = 0
    """The number of the signal that terminated the process."""
    lasted: float | None = None
    """Seconds from the start of the process to its exit."""
    run: str = ""
    """An identifier of the latest start in this boot, whoever caused it. Empty if none is known."""
    starting: bool = False
    """Whether a start is queued or in progress, as during the boot."""
    stopping: bool = False
    """Whether the manager is ending the service, whatever the cause."""

    @property
    def has_exited(self) -> bool:
        """Whether it is known how the last process ended."""
        return self.exit_code is not None or self.signal > 0


class EndCause(Enum):
    """Why a run of a service has ended."""

    REQUESTED = "requested"
    """Somebody stopped or restarted it, or the host was shut down."""
    TIME_LIMIT = "time limit"
    """It reached its `RuntimeMaxSec`."""
    EXITED = "exited"
    """Its process ended without a request, in a way that the manager calls clean."""
    FAILED = "failed"


class RunEnd(Struct, frozen=True):
    """The end of one run of a service."""

    run: str
    """The `Status.run` that has ended."""
    cause: EndCause
    at: float
    """Seconds since the boot."""
    exit: Status | None = None
    """The exit code or the signal of a process that has failed."""
    was_stop_queued: bool = False
    """Whether the manager was already waiting to stop the service, as it does during a shutdown."""


class Unit(Struct, frozen=True):
    """A service's unit configuration. All fields are empty if the manager has no units."""

    files: tuple[str, ...] = ()
    """The host paths of the unit file, followed by its drop-ins."""
    enablement: str = ""
    """systemd's `UnitFileState`, such as `enabled`, `disabled` or `static`."""
    starts: str = ""
    """The host path of the binary that the unit starts, or empty if unknown."""
    argv: tuple[str, ...] = ()
    """The words of the unit's command line. An argument with spaces, such as a shell's command, is split."""
    problem: str = ""
    """Why the unit cannot be restarted, to follow its name, or empty if it can."""
    remedy: str | None = None
    """What to do about that problem."""
    environment: str = ""
    """The assignments of the manager and of `Environment=`, as quoted words. They can hold secrets."""
    environment_files: tuple[str, ...] = ()
    """The host paths of `EnvironmentFile=`, which may be patterns."""
    unset_environment: str = ""
    directory: str = ""
    """The working directory, or empty for the root."""
    needs_reload: bool = False
    """Whether the unit's files have changed since the manager read them."""
    user: str = ""
    group: str = ""
    kind: str = ""
    """The unit's `Type=`."""


class ServiceManager(Protocol):
    """A blocking interface for starting and stopping services. Every method raises UnavailableError on failure.

    Callers need not retry, because implementations already wait out a briefly unresponsive manager.
    """

    def start(self, service: Service) -> None:
        """Start the service unless it is active. Return once its process is running or has already exited."""

    def launch(self, service: Service) -> None:
        """Queue a start that follows the service's pending dependencies, and return without waiting for them."""

    def stop(self, service: Service) -> Status:
        """Stop the service if it is running, killing it if necessary. Return its status once it has exited."""

    def restart(self, service: Service) -> None:
        """Stop and start the service with as little time in between as the manager allows. Return as `start` does."""

    def status(self, service: Service) -> Status:
        """Return the service's status. An unknown service is reported as inactive."""

    def ends(self, service: Service, boot: str | None = None) -> Sequence[RunEnd]:
        """Return how the service's last runs in a boot have ended, oldest first, as far as that is recorded.

        `boot` is the ID of an earlier boot, or None for this one.
        """

    def log_tail(self, service: Service, lines: int) -> list[str]:
        """Return the last log lines since the service's latest start, oldest first."""

    def forget(self, service: Service) -> None:
        """Discard the state kept for a service that has exited."""

    def unit(self, service: Service) -> Unit:
        """Return the service's unit configuration, which is empty if the manager has no unit files."""

    def dependents(self, service: Service) -> tuple[str, ...]:
        """Return the names of the running units that stopping this service would stop as well."""

    def launch_units(self, names: Sequence[str]) -> None:
        """Queue a start of the units that `dependents` returned, without waiting for them."""

    def reload(self) -> None:
        """Reload all unit files."""

    def enable(self, service: Service, *, at_boot: bool) -> None:
        """Enable or disable starting the service at boot."""

    def starts_at_boot(self, service: Service) -> bool:
        """Return whether the service is enabled, or is pulled in by a unit that starts at boot."""

    def reboot_blockers(self) -> list[str]:
        """Describe each program that has asked that the host be not shut down now."""

    def reboot(self) -> None:
        """Begin an orderly reboot of the host, and return."""

    def is_shutting_down(self) -> bool:
        """Return whether the host is going down, or is about to once its programs have prepared for that."""


def stop_limit(service: Service, stop_timeout: float) -> tuple[float, str]:
    """Return how long a service that may finish saving has to stop, and what sets that limit."""
    return max((stop_timeout, STOP_TIMEOUT), (service.limit, service.limit_name))


def describe_exit(status: Status) -> str:
    """Describe how the process exited, to follow a subject: `exited with code 1 after 0.3 s`."""
    digits = 1 if (status.lasted or 0.0) >= 0.1 else 2
    after = f" after {status.lasted:.{digits}f} s" if status.lasted is not None else ""
    if status.signal:
        return f"was killed by {signal_name(status.signal)}{after}"
    if status.exit_code is None:
        return f"stopped{after} with an unknown exit code"
    return f"exited with code {status.exit_code}{after}"
