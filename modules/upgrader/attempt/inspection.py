"""Observes the state of an attempt on the host, so that recovery after a restart does not rely on the journal alone."""

import contextlib

from beehive.api.version import same
from beehive.errors import RejectedError, UnavailableError
from beehive.messages.host import AttemptResult, ObservedState
from modules.upgrader.attempt.record import Record, load_record, open_records
from modules.upgrader.attempt.request import load_request
from modules.upgrader.host.backup import backup_digests, read_manifest
from modules.upgrader.host.host import Host
from modules.upgrader.host.lock import Holder, current_holder
from modules.upgrader.host.names import attempt_key
from modules.upgrader.versions import planning


def observe(host: Host, uid: str, attempt: int, version: str, now: float) -> ObservedState:
    """Return the observed state of an attempt. Blocks while it queries the binary and the service manager."""
    record = record_of(host, uid, attempt)
    result = result_of(host, uid, attempt)
    is_upgrade = bool(version)  # A configuration file is replaced by one rename, so it is always complete.
    return ObservedState(
        installed=host.installed_or_none(),
        healthy=is_healthy(host),
        complete=not is_upgrade or is_complete(host, record),
        unit_runs=unit_runs(host, uid, attempt),
        verdict=result,
        undecided=result is None
        and bool(open_records(host.layout) or record or (is_upgrade and lost_from(host, uid, attempt, version))),
        busy_with=busy_with(current_holder(host.layout.lock), uid, attempt, now),
    )


def result_of(host: Host, uid: str, attempt: int) -> AttemptResult | None:
    """Return the attempt's result. A success no longer counts once its rollback has been requested."""
    record = record_of(host, uid, attempt)
    if record is None or record.result is None:
        return None
    return None if planning.is_revert_pending(load_request(host.layout, uid, attempt), record) else record.result


def begun_from(host: Host, uid: str, attempt: int, version: str) -> str:
    """Return the version from which keadm has already begun this attempt, or an empty string if it has not."""
    if record := record_of(host, uid, attempt):
        return record.plan.from_version
    request = load_request(host.layout, uid, attempt)
    if request is None:  # The backups are kept apart from the records and the requests, and may be all that is left.
        backups = (read_manifest(path) for path in host.layout.backups.glob("[!.]*"))
        is_backed_up = any(backup and backup.attempt == attempt_key(uid, attempt) for backup in backups)
        return lost_from(host, uid, attempt, version) if is_backed_up else ""
    return request.from_version if unit_runs(host, uid, attempt) or planning.has_lost_record(host, request) else ""


def lost_from(host: Host, uid: str, attempt: int, version: str) -> str:
    """Return the version from which an attempt began whose record is lost, or an empty string if it is not lost.

    Without the request, the sign is that the host is at the target version while its latest backup is of another.
    """
    if request := load_request(host.layout, uid, attempt):
        return request.from_version if planning.has_lost_record(host, request) else ""
    backup = planning.latest_backup(host) if planning.is_unverified(host, version) else ""
    return "" if same(backup, version) else backup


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
    with contextlib.suppress(UnavailableError):
        status = host.services.status(host.service)
        return host.runs_installed(status) and not host.is_script_changed(status)
    return False


def is_complete(host: Host, record: Record | None) -> bool:
    """Return whether the installed binary is complete, which means that its digest is a known one.

    Without a record or any backup to compare with, it is enough that the binary reports a version.
    """
    from modules.upgrader.staging.stager import extracted_digests  # noqa: PLC0415 - loads the image client

    digest = host.program.digest()
    if record:
        return bool(digest) and digest in (record.plan.old_digest, record.plan.new_digest)
    known = backup_digests(host.layout) | extracted_digests(host.layout)
    return digest in known or bool(digest and not backup_digests(host.layout) and host.installed_or_none())


def busy_with(holder: Holder | None, uid: str, attempt: int, now: float) -> str:
    """Describe the lock holder, or return an empty string if the lock is free or held by this attempt."""
    if holder is None or (holder.uid, holder.attempt) == (uid, attempt):
        return ""
    return holder.describe(now)
