"""Runs an attempt requested by a user or by EdgeCore in keadm's own systemd unit, and waits for its result.

An upgrade may kill its caller: EdgeCore stops with its whole cgroup, and a shell may lose its connection. The separate
unit is unaffected. Without systemd or Beehive's units, the attempt runs in the calling process.
"""

import time
from pathlib import Path

from beehive.errors import EXIT_BUSY, UnavailableError
from beehive.files import read_text
from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.deferral import raise_if_deferred
from modules.upgrader.attempt.record import Plan, load_record
from modules.upgrader.attempt.request import request_of, write_request
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.lock import Busy, Holder, Lock, current_holder
from modules.upgrader.host.names import KEADM_COMMAND, attempt_key, unit_key
from modules.upgrader.host.services.service import describe_exit
from modules.upgrader.host.services.systemd import has_unit
from modules.upgrader.keadm.attempts import run_attempt
from modules.upgrader.targets import Targets

_POLL = 0.1
_RESUME_TIMEOUT = 15.0
"""Seconds to wait for another process to resume an attempt after keadm exits without a result."""


def run_in_unit(host: Host, plan: Plan, lock: Lock) -> AttemptResult:
    """Run the attempt, in its own unit if possible, and return its result. Raises Busy, UnavailableError or OSError."""
    if not _has_own_unit(host):
        if len(Targets(host.config).names()) > 1 or host.layout.target:  # Another target's keadm may have to finish it.
            write_request(host.files, host.layout, request_of(plan, host.config))
        return run_attempt(host, plan)
    unit = host.tool_unit(plan.uid, plan.attempt)
    write_request(host.files, host.layout, request_of(plan, host.config))
    lock.release()  # The unit acquires the lock itself.
    host.services.start(unit)
    print(f"Continuing in {unit.name}.service, even if this terminal closes: journalctl -u {unit.name}", flush=True)
    return _wait_for_result(host, plan)


def _has_own_unit(host: Host) -> bool:
    if host.config.service_manager != "systemd" or host.layout.requests != Layout(Config()).requests:
        return False  # The packaged unit reads requests only from the default directory.
    return "/beehive-tool@" not in _control_group() and has_unit("beehive-tool@.service")


def is_called_by_target(host: Host) -> bool:
    """Return whether this process runs in the target service's cgroup, as when EdgeCore calls keadm."""
    return f"/{host.service.name}.service" in _control_group()


def _control_group() -> str:
    return read_text(Path("/proc/self/cgroup"))


def _wait_for_result(host: Host, plan: Plan) -> AttemptResult:
    """Wait until keadm's unit has ended with a result.

    Raises DeferredError, Busy if it could not take the host lock, or UnavailableError if nothing resumes the attempt.
    """
    unit = host.tool_unit(plan.uid, plan.attempt)
    key = attempt_key(plan.uid, plan.attempt)
    last_seen_alive = time.monotonic()
    while True:
        holder = current_holder(host.layout.lock)
        if holder and (holder.uid, holder.attempt) == (plan.uid, plan.attempt):
            time.sleep(_POLL)  # Queries would keep systemd busy while it stops and starts the service.
            last_seen_alive = time.monotonic()
            continue
        status = host.services.status(unit)
        record = load_record(host.layout, key)
        if record and record.result and not status.active:
            return record.result
        if not status.active:
            raise_if_deferred(host, plan.uid, plan.attempt)

        # Whoever holds the lock finishes an interrupted attempt first, so any holder is a reason to keep waiting.
        if status.active or current_holder(host.layout.lock):
            last_seen_alive = time.monotonic()
        if not status.active and status.exit_code == EXIT_BUSY and record is None:
            raise Busy(current_holder(host.layout.lock) or Holder(), time.time())
        if time.monotonic() - last_seen_alive > _RESUME_TIMEOUT:
            raise UnavailableError(
                f"keadm {describe_exit(status)} without a result (unit {unit_key(plan.uid, plan.attempt)}); "
                f"to finish the operation, run: {KEADM_COMMAND} recover edge"
            )
        time.sleep(_POLL)
