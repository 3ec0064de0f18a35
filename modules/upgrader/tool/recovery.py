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
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from msgspec.structs import replace

from beehive.errors import EXIT_FAILED, EXIT_OK, BeehiveError, ConfigError, UnavailableError
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.host.keadm import sweep_keadm
from modules.upgrader.host.lock import Holder, held
from modules.upgrader.host.names import unit_key
from modules.upgrader.host.process import boot_id
from modules.upgrader.host.service import Service, ServiceManager, Status
from modules.upgrader.host.systemd import SystemdServices
from modules.upgrader.inspection import unit_runs
from modules.upgrader.tool.attempts import conclude, host_of, settle
from modules.upgrader.tool.executor import UpgradeExecutor
from modules.upgrader.tool.manual_rollback import given_up
from modules.upgrader.tool.phases import MOST_INTERRUPTIONS, Phase
from modules.upgrader.tool.providers import is_ours
from modules.upgrader.tool.record import Order, Record, open_records, unanswered, untold_records
from modules.upgrader.tool.reexec import request_of
from modules.upgrader.tool.request import read_request, write_request

_ON_DISK = frozenset({Phase.STOP, Phase.SAVE, Phase.SWAP, Phase.UNDO_STOP, Phase.UNDO_KEEP, Phase.UNDO_RESTORE})
"""The phases that need only a stopped service, and can therefore run at boot."""
_GAVE_UP = "the tool ended again and again without a verdict"


class Occasion(enum.Enum):
    """The reason why recovery was started."""

    BOOT = "boot"
    TOOL_FAILED = "tool failed"
    PERSON = "person"


def occasion(environment: Mapping[str, str]) -> Occasion:
    """Determine from systemd's environment variables why recovery was started.

    The unit's runtime directory is empty after each boot. From systemd 251 on, MONITOR_UNIT names the failed unit that
    triggered this run.
    """
    folder = environment.get("RUNTIME_DIRECTORY", "")
    if not folder:
        return Occasion.PERSON
    again = environment.get("MONITOR_UNIT") or _marker(folder).exists()
    return Occasion.TOOL_FAILED if again else Occasion.BOOT


def command(arguments: argparse.Namespace, config: Config | None) -> int:
    """Run `keadm recover edge`. Raises Busy while another keadm holds the host lock."""
    del arguments
    assert config is not None
    host, why = Host(config), occasion(os.environ)
    if why is Occasion.BOOT:
        _marker(os.environ["RUNTIME_DIRECTORY"]).touch()
        if not _runs_meanwhile(host):
            return at_boot(host)
        why = Occasion.TOOL_FAILED
    if why is Occasion.TOOL_FAILED and _goes_on(host):
        return EXIT_OK
    host.files.directory(host.layout.etc)
    with held(host.layout.lock, _holder(open_records(host.layout))):
        found = open_records(host.layout)
        if why is Occasion.TOOL_FAILED:
            _roll_back(host)
        settle(host)
    if found:  # Otherwise a keadm that fails while posting would trigger recovery in an endless loop.
        _tell_again(host)
    return EXIT_OK


def _runs_meanwhile(host: Host) -> bool:
    """Return whether an unfinished attempt's service is up, as when this unit was installed after the boot."""
    found = [host_of(host, record) for record in open_records(host.layout).values()]
    with contextlib.suppress(UnavailableError):
        return any(own.services.status(own.service).active for own in found)
    return False


def at_boot(host: Host) -> int:
    """Run the on-disk phases of unfinished attempts, then queue keadm's units. Errors must not stop the boot."""
    code, found = EXIT_OK, open_records(host.layout)
    _sweep(host)
    if found or untold_records(host.layout) or host.layout.lock.exists():
        code = _mend(host, found)
    for record in found.values():
        _launch(host, record)
    if not found:
        _tell_again(host)
    return code


def _mend(host: Host, found: Mapping[str, Record]) -> int:
    problems: list[Exception] = []
    with _left_to_the_tool(problems), held(host.layout.lock, _holder(found)):
        for key, record in found.items():
            with _left_to_the_tool(problems):
                AtBoot(host, key, record).mend()
        for key, record in untold_records(host.layout).items():
            with _left_to_the_tool(problems):
                own = host_of(host, record)
                conclude(own, UpgradeExecutor(own, key, record))
    return EXIT_FAILED if problems else EXIT_OK


@contextlib.contextmanager
def _left_to_the_tool(problems: list[Exception]) -> Iterator[None]:
    """Print and collect one attempt's error, so that the other attempts are still recovered."""
    try:
        yield
    except (BeehiveError, OSError) as error:
        print(f"{error}: left to the tool", file=sys.stderr)
        problems.append(error)


def _holder(found: Mapping[str, Record]) -> Holder:
    """Return a lock holder that names the attempt, so that the agent waits for recovery as it would for keadm."""
    us = Holder(step="Recover", pid=os.getpid(), boot=boot_id(), since=time.time())
    order = next((record.order for record in found.values()), None)
    return replace(us, job=order.job, uid=order.uid, attempt=order.attempt) if order else us


def _sweep(host: Host) -> None:
    """Delete temporary files left by a power loss. This is safe because nothing else is running yet."""
    layout = host.layout
    with contextlib.suppress(OSError):
        for folder in (layout.records, layout.requests, layout.etc):
            for left in folder.glob(".*.new"):
                host.files.remove(left)
        for left in layout.backups.glob(".*.new"):
            host.files.remove_tree(left)
        host.program.sweep()
        sweep_keadm(host)


class AtBoot(UpgradeExecutor):
    """The executor used at boot, before the target service starts."""

    def __init__(self, host: Host, key: str, record: Record) -> None:
        own = host_of(host, record)
        super().__init__(Host(own.config, files=host.files, services=_Still(own.services)), key, record)

    def mend(self) -> None:
        """Count the boot and run the on-disk phases until the service can safely start. Raises OSError."""
        boots = self.record.boots + 1
        undo = boots >= MOST_INTERRUPTIONS
        if undo:
            vain = f"this host came up {boots} times without a verdict, last in {self.record.phase.value}"
            self.record = given_up(self.record, vain)
        # Offset the increment in `_take_up`, because a boot does not count as a keadm start.
        self.record = replace(self.record, boots=boots, starts=self.record.starts - 1)
        self.program.sweep()
        self._take_up(undo)
        while self.record.phase in _ON_DISK and not self._needs_more():
            phase = self.record.phase
            self._go_on(phase, self._perform(phase))
        self.announce()  # systemd starts the service next, as part of the boot.

    def _needs_more(self) -> bool:
        """Return whether an external provider would run next. It may need other services, so the old binary boots."""
        return self.record.phase is Phase.SWAP and not is_ours(self.record.order)


class _Still:
    """A service manager for early boot, which treats all services as stopped but can read and change their units."""

    def __init__(self, services: ServiceManager) -> None:
        self.unit = services.unit
        self.reload = services.reload
        self.enable = services.enable

    def start(self, service: Service) -> None:
        """Do nothing, as the boot starts the service."""

    def launch(self, service: Service) -> None:
        """Do nothing, as the boot starts the service."""

    def stop(self, service: Service) -> None:
        """Do nothing, as the service has not started yet."""

    def status(self, service: Service) -> Status:
        del service
        return Status()

    def log_tail(self, service: Service, lines: int) -> list[str]:
        del service, lines
        return []

    def forget(self, service: Service) -> None:
        """Do nothing, as there is no state to discard."""


def _goes_on(host: Host) -> bool:
    """Return whether systemd will restart keadm. From version 254 on, it triggers recovery after every failure."""
    found = open_records(host.layout).values()
    return any(unit_runs(host_of(host, one), one.order.uid, one.order.attempt) for one in found)


def _roll_back(host: Host) -> None:
    for key, record in open_records(host.layout).items():
        own = _out_of_order(host_of(host, record))
        conclude(own, UpgradeExecutor(own, key, given_up(record, _GAVE_UP)), undo=True)


def _out_of_order(host: Host) -> Host:
    """Return a host that starts the service without waiting for this recovery unit, which it is ordered after."""
    config = host.config
    if config.service_manager != "systemd":
        return host
    services = SystemdServices(start_timeout=config.start_timeout, stop_timeout=config.stop_timeout, out_of_order=True)
    return Host(config, files=host.files, services=services)


def _launch(host: Host, record: Record) -> None:
    """Queue keadm's unit to start after recovery, first writing a request if the attempt was manual and has none."""
    order, own = record.order, host_of(host, record)
    place = host.layout.request(unit_key(order.uid, order.attempt))
    request = request_of(order, own.config)
    try:
        if not _is_request(place, order):
            write_request(host.files, host.layout, request)
        own.services.launch(own.tool_unit(order.uid, order.attempt))
    except (BeehiveError, OSError) as error:
        print(f"The tool cannot be started again: {error}", file=sys.stderr)


def _tell_again(host: Host) -> None:
    """Start keadm's unit to post a result that the cloud has not acknowledged, for `cloud.timeout` seconds."""
    with contextlib.suppress(OSError):
        untold = unanswered(host.layout)
        if untold and (host.layout.identity / "identity.json").exists():
            _launch(host, untold)


def _is_request(place: Path, order: Order) -> bool:
    with contextlib.suppress(ConfigError):
        request, _ = read_request(place)
        return (request.uid, request.attempt) == (order.uid, order.attempt)
    return False


def _marker(folder: str) -> Path:
    return Path(folder) / "recovered"
