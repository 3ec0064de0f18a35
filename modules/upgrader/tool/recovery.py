"""What `beehive-recover.service` does with attempts that have no verdict (product.md 6.2; architecture.md 11 B).

At boot, before the target starts: what concerns the disk alone is finished or undone, so that the target starts once,
from a whole program; then the tool's unit verifies it. When the tool's unit has failed too often: a rollback, here.
Called by a person: whatever is open is brought to its end, here.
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
"""Phases that need nothing but a service that stands still, as it does before it starts at boot."""
_GAVE_UP = "the tool ended again and again without a verdict"


class Occasion(enum.Enum):
    """Why it runs."""

    BOOT = "boot"
    TOOL_FAILED = "tool failed"
    PERSON = "person"


def occasion(environment: Mapping[str, str]) -> Occasion:
    """By what systemd says. Its own folder in /run is empty once per boot; MONITOR_UNIT (systemd ≥ 251) names a failed
    unit that asked for us."""
    folder = environment.get("RUNTIME_DIRECTORY", "")
    if not folder:
        return Occasion.PERSON
    again = environment.get("MONITOR_UNIT") or _marker(folder).exists()
    return Occasion.TOOL_FAILED if again else Occasion.BOOT


def command(arguments: argparse.Namespace, config: Config | None) -> int:
    """`keadm recover edge`. Raises Busy while a tool is at work."""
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
    if found:  # and only then: a tool that cannot even tell would call us again and again
        _tell_again(host)
    return EXIT_OK


def _runs_meanwhile(host: Host) -> bool:
    """Is the target of an open attempt up? At boot it starts after us; but we may have been installed since."""
    found = [host_of(host, record) for record in open_records(host.layout).values()]
    with contextlib.suppress(UnavailableError):
        return any(own.services.status(own.service).active for own in found)
    return False


def at_boot(host: Host) -> int:
    """The disk's part of every open attempt, then the tool's units. Nothing that goes wrong here may stop the boot."""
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
    """What one attempt runs into is said, and keeps no other from its turn."""
    try:
        yield
    except (BeehiveError, OSError) as error:
        print(f"{error}: left to the tool", file=sys.stderr)
        problems.append(error)


def _holder(found: Mapping[str, Record]) -> Holder:
    """Named after the attempt, so that its agent waits for us as for its tool."""
    us = Holder(step="Recover", pid=os.getpid(), boot=boot_id(), since=time.time())
    order = next((record.order for record in found.values()), None)
    return replace(us, job=order.job, uid=order.uid, attempt=order.attempt) if order else us


def _sweep(host: Host) -> None:
    """What was being written beside its place when the power went; nobody is at work now."""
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
    """The tool before the target starts."""

    def __init__(self, host: Host, key: str, record: Record) -> None:
        own = host_of(host, record)
        super().__init__(Host(own.config, files=host.files, services=_Still(own.services)), key, record)

    def mend(self) -> None:
        """Bring the disk to the next state from which the target may start; count the boot. Raises OSError."""
        boots = self.record.boots + 1
        undo = boots >= MOST_INTERRUPTIONS
        if undo:
            vain = f"this host came up {boots} times without a verdict, last in {self.record.phase.value}"
            self.record = given_up(self.record, vain)
        # It is not the tool that starts here: its own count stays as it is.
        self.record = replace(self.record, boots=boots, starts=self.record.starts - 1)
        self.program.sweep()
        self._take_up(undo)
        while self.record.phase in _ON_DISK and not self._needs_more():
            phase = self.record.phase
            self._go_on(phase, self._perform(phase))
        self.announce()  # it is the boot that starts it

    def _needs_more(self) -> bool:
        """Would a provider be run, which may need what is not up yet? The old program lies there whole: that boots."""
        return self.record.phase is Phase.SWAP and not is_ours(self.record.order)


class _Still:
    """The services of a host that has not started them yet; their units are there already."""

    def __init__(self, services: ServiceManager) -> None:
        self.unit = services.unit
        self.reload = services.reload
        self.enable = services.enable

    def start(self, service: Service) -> None:
        """Its own boot does that."""

    def launch(self, service: Service) -> None:
        """Its own boot does that."""

    def stop(self, service: Service) -> None:
        """It stands still."""

    def status(self, service: Service) -> Status:
        del service
        return Status()

    def log_tail(self, service: Service, lines: int) -> list[str]:
        del service, lines
        return []

    def forget(self, service: Service) -> None:
        """There is nothing."""


def _goes_on(host: Host) -> bool:
    """Will systemd start the tool once more? From version 254 on it calls us after each failure, not the last alone."""
    found = open_records(host.layout).values()
    return any(unit_runs(host_of(host, one), one.order.uid, one.order.attempt) for one in found)


def _roll_back(host: Host) -> None:
    for key, record in open_records(host.layout).items():
        own = _out_of_order(host_of(host, record))
        conclude(own, UpgradeExecutor(own, key, given_up(record, _GAVE_UP)), undo=True)


def _out_of_order(host: Host) -> Host:
    """The target is ordered after the unit that we run in: its start must not wait for our end."""
    config = host.config
    if config.service_manager != "systemd":
        return host
    services = SystemdServices(start_timeout=config.start_timeout, stop_timeout=config.stop_timeout, out_of_order=True)
    return Host(config, files=host.files, services=services)


def _launch(host: Host, record: Record) -> None:
    """Start the tool's unit as soon as we have ended; an attempt by hand gets the request that it never had."""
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
    """The cloud has not answered: the tool's unit says it (once more), for `cloud.patience` seconds."""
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
