"""Observes the state of an attempt on the host, so that recovery after a restart does not rely on the journal alone."""

import contextlib
import os
import time

from msgspec.structs import replace

from beehive.errors import RejectedError, UnavailableError
from beehive.messages.host import AttemptResult, RunStep, WatchStep
from modules.upgrader.attempt.record import Plan, Record, load_record
from modules.upgrader.attempt.request import AttemptRequest, is_revert_pending, load_request
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import Holder, Lock, current_holder, take_lock
from modules.upgrader.host.names import attempt_key
from modules.upgrader.host.services.process import boot_id


def result_of(host: Host, uid: str, attempt: int) -> AttemptResult | None:
    """Return the attempt's result. A success no longer counts once its rollback has been requested."""
    record = record_of(host, uid, attempt)
    if record is None or record.result is None:
        return None
    return None if is_revert_pending(load_request(host.layout, uid, attempt), record) else record.result


def record_of(host: Host, uid: str, attempt: int) -> Record | None:
    """Return keadm's record of the attempt, or None if there is none or the UID is not a valid file name."""
    with contextlib.suppress(RejectedError):
        return load_record(host.layout, attempt_key(uid, attempt))
    return None


def is_finishing(host: Host) -> bool:
    """Return whether the host lock is held for an attempt that already has a result."""
    holder = current_holder(host.layout.lock)
    record = record_of(host, holder.uid, holder.attempt) if holder and holder.uid else None
    return record is not None and record.result is not None


def unit_runs(host: Host, uid: str, attempt: int) -> bool:
    """Return whether keadm is still running for this attempt."""
    with contextlib.suppress(RejectedError, UnavailableError):
        return host.services.status(host.tool_unit(uid, attempt)).active
    return False


def is_healthy(host: Host) -> bool:
    """Return whether the service is active and runs the installed binary."""
    status = host.status()
    return host.runs_installed(status) and not host.is_script_changed(status)


def busy_with(holder: Holder | None, uid: str, attempt: int, now: float) -> str:
    """Describe the lock holder, or return an empty string if the lock is free or held by this attempt."""
    if holder is None or (holder.uid, holder.attempt) == (uid, attempt):
        return ""
    return holder.describe(now)


def holder_for(step: str, owner: Plan | AttemptRequest | RunStep | WatchStep | None, now: float) -> Holder:
    """Describe this process as the holder of the host lock. The agent waits for a holder that names its attempt."""
    holder = Holder(step=step, pid=os.getpid(), boot=boot_id(), since=now)
    return replace(holder, job=owner.job, uid=owner.uid, attempt=owner.attempt) if owner else holder


def lock_host(
    host: Host, step: str, owner: Plan | AttemptRequest | RunStep | WatchStep | None = None
) -> contextlib.AbstractContextManager[Lock]:
    """Return the context in which this process has the host lock. Raises Busy or OSError."""
    host.files.directory(host.layout.etc)
    return take_lock(host.layout.lock, holder_for(step, owner, time.time()))
