"""Implements `keadm recover`, which `beehive-recover.service` runs to complete attempts that have no result.

At boot it runs before the target service and performs only the on-disk phases, so the service starts once, from a
complete binary; keadm's unit then verifies it. When keadm's unit has failed too often, it rolls back in this process.
When run manually, it completes every unfinished attempt in this process.
"""

import argparse
import contextlib
import enum
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from beehive.errors import EXIT_FAILED, EXIT_OK, BeehiveError, UnavailableError
from modules.upgrader.attempt.hosts import host_of, launch_keadm
from modules.upgrader.attempt.inspection import lock_host, unit_runs
from modules.upgrader.attempt.record import Record, open_records, unacknowledged_record, unreported_records
from modules.upgrader.attempt.state_machine import give_up
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.host.program.keadm import sweep_keadm
from modules.upgrader.host.services.boot_order import remove_cycles
from modules.upgrader.host.services.service import Service, ServiceManager, Status
from modules.upgrader.host.services.systemd import SystemdServices
from modules.upgrader.keadm.attempts import executor_of, finish, finish_interrupted

_GAVE_UP = "keadm exited repeatedly without a result"


class Trigger(enum.Enum):
    """The reason why recovery was started."""

    BOOT = "boot"
    TOOL_FAILED = "tool failed"
    MANUAL = "person"


def trigger(environment: Mapping[str, str]) -> Trigger:
    """Determine from systemd's environment variables why recovery was started.

    The unit's runtime directory is empty after each boot. From systemd 251 on, MONITOR_UNIT names the failed unit that
    triggered this run.
    """
    directory = environment.get("RUNTIME_DIRECTORY", "")
    if not directory:
        return Trigger.MANUAL
    again = environment.get("MONITOR_UNIT") or _marker(directory).exists()
    return Trigger.TOOL_FAILED if again else Trigger.BOOT


def command(arguments: argparse.Namespace, config: Config) -> int:
    """Run `keadm recover edge`. Raises Busy while another keadm holds the host lock."""
    host = Host(config)
    why = trigger(os.environ)
    if why is Trigger.BOOT:
        _marker(os.environ["RUNTIME_DIRECTORY"]).touch()

        # This is the unit's first run since the boot. If a service already runs, it is too late for the work of a boot,
        # and the run is treated like one after a failure of keadm.
        if not _target_is_running(host):
            return at_boot(host)
        why = Trigger.TOOL_FAILED
    if why is Trigger.TOOL_FAILED and _keadm_restarts(host):
        return EXIT_OK
    with _lock(host, open_records(host.layout)):
        unfinished = open_records(host.layout)
        if why is Trigger.TOOL_FAILED:
            _roll_back(host)
        finish_interrupted(host)
    if unfinished:  # Otherwise a keadm that fails while posting would trigger recovery in an endless loop.
        _retry_cloud_report(host)
    return EXIT_OK


def _target_is_running(host: Host) -> bool:
    """Return whether an unfinished attempt's service is up, as when this unit was installed after the boot."""
    hosts = [host_of(host, record) for record in open_records(host.layout).values()]
    with contextlib.suppress(UnavailableError):
        return any(attempt_host.services.status(attempt_host.service).active for attempt_host in hosts)
    return False


def at_boot(host: Host) -> int:
    """Run the on-disk phases of unfinished attempts, then queue keadm's units. Errors must not stop the boot."""
    code = EXIT_OK
    unfinished = open_records(host.layout)
    if host.layout.etc.is_dir():  # Otherwise nothing has ever run here, and the lock cannot be created.
        code = _recover_all(host, unfinished)
    for record in unfinished.values():
        launch_keadm(host, record)
    _repair_boot_order(host)
    if not unfinished:
        _retry_cloud_report(host)
    return code


def _repair_boot_order(host: Host) -> None:
    """Remove the drop-ins that close an ordering cycle, and start the services that the cycle has kept down."""
    for unit in remove_cycles(host):
        service = Service(unit.removesuffix(".service"))
        with contextlib.suppress(BeehiveError):
            if host.services.starts_at_boot(service):
                host.services.launch(service)


def _recover_all(host: Host, unfinished: Mapping[str, Record]) -> int:
    """Run the on-disk phases of the unfinished attempts, write the missing reports, and return an exit code."""
    problems: list[Exception] = []
    with _collect_errors(problems), _lock(host, unfinished):
        _sweep(host)
        for key, record in unfinished.items():
            with _collect_errors(problems):
                attempt_host = host_of(host, record)
                stopped = Host(attempt_host.config, files=host.files, services=_StoppedServices(attempt_host.services))
                executor_of(stopped, key, record).run_at_boot()
        for key, record in unreported_records(host.layout).items():
            with _collect_errors(problems):
                attempt_host = host_of(host, record)
                finish(attempt_host, executor_of(attempt_host, key, record))
    return EXIT_FAILED if problems else EXIT_OK


@contextlib.contextmanager
def _collect_errors(problems: list[Exception]) -> Iterator[None]:
    """Print and collect one attempt's error, so that the other attempts are still recovered."""
    try:
        yield
    except (BeehiveError, OSError) as error:
        print(f"{error}; keadm will retry", file=sys.stderr)
        problems.append(error)


def _lock(host: Host, unfinished: Mapping[str, Record]) -> contextlib.AbstractContextManager[object]:
    """Lock the host in the name of the attempt, so that the agent waits for recovery as it would for keadm."""
    return lock_host(host, "Recover", next((record.plan for record in unfinished.values()), None))


def _sweep(host: Host) -> None:
    """Delete temporary files left by a power loss. The caller must hold the host lock."""
    layout = host.layout
    with contextlib.suppress(OSError):
        for directory in (layout.records, layout.requests, layout.config_copies):
            for leftover in directory.glob(".*.new"):
                host.files.remove(leftover)
        for leftover in layout.report.parent.glob(f".{layout.report.name}.new"):
            host.files.remove(leftover)
        for leftover in layout.backups.glob(".*.new"):
            host.files.remove_tree(leftover)
        host.program.sweep()
        sweep_keadm(host)


class _StoppedServices:
    """A service manager for early boot, which treats all services as stopped but can read and change their units."""

    def __init__(self, services: ServiceManager) -> None:
        self.unit = services.unit
        self.ends = services.ends
        self.reload = services.reload
        self.enable = services.enable
        self.starts_at_boot = services.starts_at_boot
        self.reboot_blockers = services.reboot_blockers
        self.reboot = services.reboot
        self.is_shutting_down = services.is_shutting_down

    def start(self, service: Service) -> None:
        """Do nothing, as the boot starts the service."""

    def launch(self, service: Service) -> None:
        """Do nothing, as the boot starts the service."""

    def stop(self, service: Service) -> Status:
        """Do nothing, as the service has not started yet."""
        return self.status(service)

    def restart(self, service: Service) -> None:
        """Do nothing, as the boot starts the service."""

    def status(self, service: Service) -> Status:
        return Status()

    def dependents(self, service: Service) -> tuple[str, ...]:
        return ()

    def launch_units(self, names: Sequence[str]) -> None:
        """Do nothing, as keadm starts them once the service runs."""

    def log_tail(self, service: Service, lines: int) -> list[str]:
        return []

    def forget(self, service: Service) -> None:
        """Do nothing, as there is no state to discard."""


def _keadm_restarts(host: Host) -> bool:
    """Return whether systemd will restart keadm. From version 254 on, it triggers recovery after every failure."""
    unfinished = open_records(host.layout).values()
    return any(unit_runs(host_of(host, record), record.plan.uid, record.plan.attempt) for record in unfinished)


def _roll_back(host: Host) -> None:
    for key, record in open_records(host.layout).items():
        attempt_host = _ignoring_order(host_of(host, record))
        finish(attempt_host, executor_of(attempt_host, key, give_up(record, _GAVE_UP)), undo=True)


def _ignoring_order(host: Host) -> Host:
    """Return a host that starts the service without waiting for this recovery unit, which it is ordered after."""
    config = host.config
    if config.service_manager != "systemd":
        return host
    services = SystemdServices(start_timeout=config.start_timeout, stop_timeout=config.stop_timeout, out_of_order=True)
    return Host(config, files=host.files, services=services)


def _retry_cloud_report(host: Host) -> None:
    """Start keadm's unit to post a result that the cloud has not acknowledged, for `cloud.timeout` seconds."""
    with contextlib.suppress(OSError):
        pending = unacknowledged_record(host.layout)
        if pending and (host.layout.identity / "identity.json").exists():
            launch_keadm(host, pending)


def _marker(directory: str) -> Path:
    return Path(directory) / "recovered"
