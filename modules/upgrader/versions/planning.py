"""Builds the plan and the initial record of an attempt from its request and the current state of the host.

The *request* is the file in which the agent tells keadm what to do. The *record* is the file in which keadm keeps the
attempt's plan and progress. Either can be lost, and the state of the host must then show how far the attempt has come.
"""

import contextlib
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.api.values.version import same
from beehive.errors import RejectedError
from modules.upgrader.attempt.inspection import record_of, unit_runs
from modules.upgrader.attempt.lost_link import has_waited_long
from modules.upgrader.attempt.manual_rollback import begin_revert, is_reverted
from modules.upgrader.attempt.operation import Operation
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Plan, Record, all_records, load_record
from modules.upgrader.attempt.request import AttemptRequest, is_revert_pending, load_request, plan_of
from modules.upgrader.attempt.result import REVERT_REASON, rollback_command
from modules.upgrader.attempt.state_machine import withdraw
from modules.upgrader.attempt.stopping import with_release_start
from modules.upgrader.attempt.transitions import Fact
from modules.upgrader.host.backups.backup import backup_digests, load_backup, read_manifest
from modules.upgrader.host.backups.rollback_points import rollback_points
from modules.upgrader.host.backups.sequence import sort_key
from modules.upgrader.host.health import preflight
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import MANIFEST
from modules.upgrader.host.names import attempt_key, keadm_command
from modules.upgrader.host.system.package_database import installed_builds
from modules.upgrader.versions.provenance import is_revised
from modules.upgrader.versions.restore import fall_back, first_backup
from modules.upgrader.versions.section import VersionSection
from modules.upgrader.versions.way_back import may_have_data

_LOST = "keadm's record of the attempt was lost, so the new version is unverified"


class _IntactBackup(NamedTuple):
    """A backup that has been verified. Sorting puts the oldest first."""

    sort_key: tuple[int, int]
    version: str
    program_digest: str


_LASTING_HARM = (
    RemarkCode.PODS_FAILED,
    RemarkCode.RECREATE_PODS,
    RemarkCode.VOLUMES_EMPTIED,
    RemarkCode.PODS_UNCHECKED,
    RemarkCode.KILLED_AT_STOP,
)
"""The remarks of an upgrade that its rollback does not make good."""


def record_for(host: Host, request: AttemptRequest) -> Record:
    """Return the record from which keadm continues for a request. Raises RejectedError if a backup is unusable.

    An existing record is continued, or is reopened if its success has to be reverted. Without a record, an attempt that
    has already changed the host is rolled back. Otherwise this is a new upgrade or a new rollback.
    """
    record = load_record(host.layout, attempt_key(request.uid, request.attempt))
    if record:
        return _reopen_for_rollback(host, record) if is_revert_pending(request, record) else record
    if request.revert:
        return _rollback_without_record(host, request, REVERT_REASON)
    if has_lost_record(host, request):
        return _rollback_without_record(host, request, _LOST)
    if not (request.undo or request.from_backup):
        return Record(plan=plan_of(request, host.current_digest()))
    # A job that asks for a rollback (`from_backup`) names the backup as its goal. An `undo` returns to where the
    # upgrade began.
    backup_version = request.to_version if request.from_backup else request.from_version
    installed = host.installed_or_none() or request.to_version
    plan = rollback(host, request.uid, installed, backup_version, job=request.job, attempt=request.attempt)
    # A job's `undo` without a record has no backup that is known to be from just before the new version.
    is_requested = request.from_backup or not request.job
    plan = replace(plan, keeps_data=request.keeps_data if is_requested else may_have_data(host))
    operation = Operation.ROLLBACK_JOB if request.from_backup else Operation.ROLLBACK
    return Record(plan=replace(plan, operation=operation, timeout=request.timeout, origin=request.origin))


def has_lost_record(host: Host, request: AttemptRequest) -> bool:
    """Return whether keadm began this request although it has no readable record."""
    key = attempt_key(request.uid, request.attempt)
    if load_record(host.layout, key):
        return False
    if host.layout.record(key).exists():  # It is damaged.
        return True
    changes_version = not request.undo and not same(request.from_version, request.to_version)
    return changes_version and is_unverified(host, request.to_version)


def is_unverified(host: Host, version: str) -> bool:
    """Return whether the host is at this version although no attempt explains how it got there."""
    # The last attempt explains the version if it is still unfinished, or if it has ended at that version.
    last = next(reversed(all_records(host.layout).values()), None)
    explained = last is not None and (last.result is None or same(last.result.to_version, version))
    return not explained and same(host.current_or_none().version, version)


def _rollback_without_record(host: Host, request: AttemptRequest, reason: str) -> Record:
    """Rebuild a record that returns the host to the version from which the request started."""
    digest = ""
    was_healthy = False
    with contextlib.suppress(RejectedError):
        backup = load_backup(host.layout, request.from_version)
        digest = backup.executable.sha256
        was_healthy = bool(backup.healthy)
    plan = replace(plan_of(request, digest), new_digest=request.digest or host.program.digest())
    return _begin_rollback(host, Record(plan=plan, reason=reason, was_healthy=was_healthy))


def _reopen_for_rollback(host: Host, record: Record) -> Record:
    """Turn the record of a success into that of its rollback.

    One write thus withdraws the success and starts the rollback, which any release can then resume. The probes and the
    dependent units stay those of the upgrade.
    """
    record = replace(
        record.with_section(VersionSection, saved_database=""),
        result=None,
        acknowledged=False,
        reason=REVERT_REASON,
        down=0.0,
        ended=0.0,
    )
    return _begin_rollback(host, begin_revert(record, REVERT_REASON) if record.plan.is_rollback else record)


def _begin_rollback(host: Host, record: Record) -> Record:
    """Return the record at the start of a rollback, or at a terminal phase if the host must not be touched."""
    plan = record.plan
    status = host.services.status(host.service)
    installed = host.installed_or_none()
    # The attempt's version is no longer installed. A third version is left alone, and the old version needs no rollback
    # if it already runs.
    if installed and not same(installed, plan.to_version):
        if not same(installed, plan.from_version):
            return _refuse_rollback(record, f"the host has since moved to {installed}")
        if host.runs_installed(status):
            return withdraw(replace(record, dependents=()), Fact.ALREADY_BACK)
    try:
        preflight.check_replaceable(host)
        record = _with_usable_backup(host, record)
    except RejectedError as error:
        return _refuse_rollback(record, error.reason)
    # Only what the rollback needs is carried over. All progress of the earlier phases starts afresh.
    reopened = Record(
        plan=record.plan,
        fallback=record.fallback,
        reason=record.reason,
        kept=record.kept,
        was_healthy=record.was_healthy,
        probes=record.probes,
        ignored_probes=record.ignored_probes,
        dependents=record.dependents,
        reboot_from=record.reboot_from,
        remarks=tuple(record.remarks_with(*_LASTING_HARM)),
    )
    return withdraw(with_release_start(reopened, record))


def _with_usable_backup(host: Host, record: Record) -> Record:
    """Return the record with the digest of its backup's program. Raises RejectedError if that backup is damaged.

    A host on which nothing runs well takes the last healthy backup instead.
    """
    plan = record.plan
    try:
        backup = load_backup(host.layout, plan.backup, first_backup(host.layout, plan))
    except RejectedError as error:
        if not host.is_healthy():
            with_fallback = fall_back(host, record, error.reason)
            if with_fallback:
                return with_fallback
        raise
    return replace(record, plan=replace(plan, old_digest=backup.executable.sha256))


def _refuse_rollback(record: Record, problem: str) -> Record:
    error = f"{problem}; nothing was changed"
    return withdraw(replace(record, rollback_error=error, dependents=()), Fact.CANNOT_GO_BACK)


def manual_upgrade(host: Host, uid: str, from_version: str, to_version: str, digest: str) -> Plan:
    """Return the plan for a manual upgrade."""
    old = host.current_digest()
    return Plan(
        uid=uid,
        from_version=from_version,
        to_version=to_version,
        old_digest=old,
        new_digest=digest,
        backup=from_version,
        packages=host.layout.packages,
    )


def rollback(host: Host, uid: str, from_version: str, backup: str, *, job: str = "", attempt: int = 0) -> Plan:
    """Return the plan for restoring a backup, whose binary is `old_digest`. Raises RejectedError if it is damaged."""
    program = load_backup(host.layout, backup).executable
    return Plan(
        job=job,
        uid=uid,
        attempt=attempt,
        operation=Operation.ROLLBACK,
        from_version=from_version,
        to_version=backup,
        old_digest=program.sha256,
        new_digest=host.program.digest(),
        backup=backup,
        packages=host.layout.packages,
    )


def repair_command(host: Host, backup: str, *, restores_data: bool) -> str:
    """Return the command that repairs a failed rollback: restore this backup or the newest one, or reinstall."""
    intact_versions = [intact.version for intact in _backups(host)]
    target = host.layout.target
    if backup in intact_versions:
        return rollback_command(backup, target, restores_data=restores_data and may_have_data(host))
    if intact_versions:
        return rollback_command(_preferred_backup(host, intact_versions), target)
    return f"{keadm_command('upgrade', target)} --toVersion {backup}"


def matches_latest_backup(host: Host, installed: str) -> bool:
    """Return whether the newest backup contains exactly the installed binary."""
    backups = _backups(host, replaced=False)
    if not backups:
        return False
    newest = backups[-1]
    return newest.version == installed and newest.program_digest == host.program.digest()


def latest_backup(host: Host) -> str | None:
    """Return the version of the newest intact backup that no rollback made, or None."""
    backups = _backups(host, replaced=False)
    return backups[-1].version if backups else None


def last_backup(host: Host, installed: str) -> str:
    """Return the newest intact backup's version other than `installed`, preferring those that were seen healthy.

    After an update of only the packages' revision, it is `installed` itself. Raises RejectedError if there is none.
    """
    if is_revised(all_records(host.layout).values(), installed) and has_other_revision(host, installed):
        return installed
    others = [backup.version for backup in _backups(host, replaced=False) if backup.version != installed]
    if not others:
        raise RejectedError(f"There is no backup of another version in {host.layout.backups}; nothing to roll back to")
    return _preferred_backup(host, others)


def has_kept_data(host: Host, version: str) -> bool:
    """Return whether the host has last gone back to this version without the data of its backup."""
    for record in reversed(all_records(host.layout).values()):
        plan = record.plan
        # An attempt to restore that data afterwards may have failed, and then changes nothing about the answer.
        is_futile = plan.is_rollback and same(plan.from_version, plan.to_version) and not _has_gone_back(record)
        if plan.changes_program and not (is_futile or record.ended_unchanged):
            is_fallback = record.fallback is not None or has_waited_long(record)
            has_kept = is_fallback or (plan.keeps_data and not is_reverted(plan))
            return has_kept and bool(record.section(VersionSection).restored) and same(plan.backup, version)
    return False


def can_restore_kept_data(host: Host, version: str) -> bool:
    """Like `has_kept_data`, but raise RejectedError if a later attempt has replaced that backup."""
    if not has_kept_data(host, version):
        return False
    backup = read_manifest(host.layout.backup(version))
    others = [other for path in host.layout.backups.glob("[!.]*") if (other := read_manifest(path)) and other != backup]
    if backup and others and backup.number > max(other.number for other in others):
        raise RejectedError(f"A later attempt has replaced the backup of {version}, which now has only today's data")
    return True


def _has_gone_back(record: Record) -> bool:
    return record.phase is Phase.ROLLED_BACK and not (is_reverted(record.plan) or record.ended_unchanged)


def has_other_revision(host: Host, version: str) -> bool:
    """Return whether the backup of a version has other revisions of the target's packages than the installed ones."""
    backup = read_manifest(host.layout.backup(version))
    return bool(backup and backup.builds and backup.builds != installed_builds(host.layout.packages))


def _preferred_backup(host: Host, oldest_first: list[str]) -> str:
    """Return the newest of these versions whose backup is a rollback point, or else simply the newest."""
    points = rollback_points(host.layout)
    healthy = [name for name in oldest_first if host.layout.backups / name in points]
    return healthy[-1] if healthy else oldest_first[-1]


def _backups(host: Host, *, replaced: bool = True) -> list[_IntactBackup]:
    """Return the intact backups, oldest first.

    With `replaced=False`, backups made by a rollback are left out.
    """
    backups = []
    for directory in host.layout.backups.glob("[!.]*"):
        with contextlib.suppress(RejectedError, OSError):
            saved = load_backup(host.layout, directory.name)
            if replaced or not saved.replaced:
                backups.append(_IntactBackup(sort_key(directory / MANIFEST), directory.name, saved.executable.sha256))
    return sorted(backups)


def begun_from(host: Host, uid: str, attempt: int, version: str) -> str | None:
    """Return the version from which keadm has already begun this attempt, or None if it has not.

    `version` is the attempt's goal. The best evidence that is left is used: the record, or else the request, or else a
    backup that was made for this attempt.
    """
    if record := record_of(host, uid, attempt):
        return record.plan.from_version
    request = load_request(host.layout, uid, attempt)
    if request is None:  # The backups are kept apart from the records and the requests, and may be all that is left.
        backups = (read_manifest(path) for path in host.layout.backups.glob("[!.]*"))
        is_backed_up = any(backup and backup.attempt == attempt_key(uid, attempt) for backup in backups)
        return lost_from(host, uid, attempt, version) if is_backed_up else None
    return request.from_version if unit_runs(host, uid, attempt) or has_lost_record(host, request) else None


def lost_from(host: Host, uid: str, attempt: int, version: str) -> str | None:
    """Return the version from which an attempt began, if its record is lost. Otherwise return None.

    If the request is gone too, a record counts as lost when the host is at the attempt's version while its latest
    backup is of another one.
    """
    if request := load_request(host.layout, uid, attempt):
        return request.from_version if has_lost_record(host, request) else None
    if not is_unverified(host, version):
        return None
    backup = latest_backup(host)
    if backup is None or same(backup, version):
        return None
    return backup


def is_complete(host: Host, record: Record | None) -> bool:
    """Return whether the installed binary is complete, which means that its digest is a known one.

    Without a record or any backup to compare with, it is enough that the binary reports a version.
    """
    from modules.upgrader.staging.stager import extracted_digests  # noqa: PLC0415 - loads the image client

    digest = host.program.digest()
    if record:
        return bool(digest) and digest in (record.plan.old_digest, record.plan.new_digest)
    if digest in backup_digests(host.layout) | extracted_digests(host.layout):
        return True
    # The program is missing, or there are backups to compare it with and it matches none.
    if not digest or backup_digests(host.layout):
        return False
    return bool(host.installed_or_none())
