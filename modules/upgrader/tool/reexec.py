"""Runs an attempt requested by a user or by EdgeCore in keadm's own systemd unit, and waits for its result.

An upgrade may kill its caller: EdgeCore stops with its whole cgroup, and a shell may lose its connection. The separate
unit is unaffected. Without systemd or Beehive's units, the attempt runs in the calling process.
"""

import time
from pathlib import Path

from beehive.errors import EXIT_BUSY, UnavailableError
from beehive.messages.host import AttemptResult
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.lock import Busy, Holder, Lock, who_holds
from modules.upgrader.host.names import KEADM_COMMAND, attempt_key, unit_key
from modules.upgrader.host.service import ended
from modules.upgrader.host.systemd import has_unit
from modules.upgrader.tool.attempts import carry_out
from modules.upgrader.tool.record import Order, load_record
from modules.upgrader.tool.request import Request, settings_of, write_request

_POLL = 0.1
_PATIENCE = 15.0
"""Seconds to wait for another process to resume an attempt after keadm exits without a result."""


def carry_out_elsewhere(host: Host, order: Order, lock: Lock) -> AttemptResult:
    """Run the attempt, in its own unit if possible, and return its result. Raises Busy, UnavailableError or OSError."""
    if not _can_move(host):
        return carry_out(host, order)
    unit = host.tool_unit(order.uid, order.attempt)
    write_request(host.files, host.layout, request_of(order, host.config))
    lock.release()  # The unit acquires the lock itself.
    host.services.start(unit)
    print(f"Goes on in {unit.name}.service, whatever becomes of this terminal: journalctl -u {unit.name}", flush=True)
    return _followed(host, order)


def request_of(order: Order, config: Config) -> Request:
    """Convert a plan into a request for keadm's unit."""
    undo = order.event == "Rollback"
    return Request(
        job=order.job,
        uid=order.uid,
        attempt=order.attempt,
        undo=undo,
        from_version=order.backup,
        to_version=order.backup if undo else order.to_version,
        digest="" if undo else order.new_digest,
        tool=order.tool,
        image=order.image,
        settings=settings_of(config),
    )


def _can_move(host: Host) -> bool:
    if host.config.service_manager != "systemd" or host.layout.requests != Layout(Config()).requests:
        return False  # The packaged unit reads requests only from the default directory.
    return "/beehive-tool@" not in _control_group() and has_unit("beehive-tool@.service")


def is_called_by_target(host: Host) -> bool:
    """Return whether this process runs in the target service's cgroup, as when EdgeCore calls keadm."""
    return f"/{host.service.name}.service" in _control_group()


def _control_group() -> str:
    return Path("/proc/self/cgroup").read_text(encoding="utf-8")


def _followed(host: Host, order: Order) -> AttemptResult:
    unit, key = host.tool_unit(order.uid, order.attempt), attempt_key(order.uid, order.attempt)
    alive = time.monotonic()
    while True:
        status = host.services.status(unit)
        record = load_record(host.layout, key)
        if record and record.verdict and not status.active:
            return record.verdict
        if status.active or who_holds(host.layout.lock):
            alive = time.monotonic()
        if not status.active and status.exit_code == EXIT_BUSY and record is None:
            raise Busy(who_holds(host.layout.lock) or Holder(), time.time())
        if time.monotonic() - alive > _PATIENCE:
            raise UnavailableError(
                f"The tool {ended(status)} without a verdict (unit {unit_key(order.uid, order.attempt)}); "
                f"bring it to its end: {KEADM_COMMAND} recover edge"
            )
        time.sleep(_POLL)
