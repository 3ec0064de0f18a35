"""Builds the plan (`Plan`) of an attempt from the current state of the host."""

import contextlib

from beehive.errors import RejectedError
from modules.upgrader.host.backup import load_backup
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import MANIFEST
from modules.upgrader.host.names import KEADM_COMMAND, attempt_key
from modules.upgrader.host.sequence import sort_key
from modules.upgrader.tool.record import Plan, load_record
from modules.upgrader.tool.request import Request
from modules.upgrader.tool.result import rollback_to


def by_request(host: Host, request: Request) -> Plan:
    """Return the plan for a request: the one in the attempt's record if it exists, otherwise a new one."""
    record = load_record(host.layout, attempt_key(request.uid, request.attempt))
    if record:
        return record.plan
    if request.undo:
        installed = host.installed_or_none() or request.to_version
        return rollback(host, request.uid, installed, request.from_version, job=request.job, attempt=request.attempt)
    return Plan(
        job=request.job,
        uid=request.uid,
        attempt=request.attempt,
        from_version=request.from_version,
        to_version=request.to_version,
        old_digest=host.program.digest(),
        new_digest=request.digest,
        tool=request.tool,
        image=request.image,
        backup=request.from_version,
    )


def manual_upgrade(host: Host, uid: str, from_version: str, to_version: str, digest: str) -> Plan:
    """Return the plan for a manual upgrade."""
    old = host.program.digest()
    return Plan(
        uid=uid,
        from_version=from_version,
        to_version=to_version,
        old_digest=old,
        new_digest=digest,
        backup=from_version,
    )


def rollback(host: Host, uid: str, from_version: str, backup: str, *, job: str = "", attempt: int = 0) -> Plan:
    """Return the plan for restoring a backup, whose binary is `old_digest`. Raises RejectedError if it is damaged."""
    program = load_backup(host.layout, backup).file("executable")
    assert program is not None
    return Plan(
        job=job,
        uid=uid,
        attempt=attempt,
        event="Rollback",
        from_version=from_version,
        to_version=backup,
        old_digest=program.sha256,
        new_digest=host.program.digest(),
        backup=backup,
    )


def repair_command(host: Host, backup: str) -> str:
    """Return the command that repairs a failed rollback: restore this backup or the newest one, or reinstall."""
    whole = [version for _, version, _ in _backups(host)]
    if not backup or backup in whole:
        return rollback_to(backup)
    return rollback_to(whole[-1]) if whole else f"{KEADM_COMMAND} upgrade edge --toVersion {backup}"


def restart_command(host: Host) -> str:
    """Return the command for a restored service that is down or hung. A restart covers both cases."""
    return f"{'systemctl ' if host.config.service_manager == 'systemd' else ''}restart {host.service.name}"


def matches_latest_backup(host: Host, installed: str) -> bool:
    """Return whether the newest backup contains exactly the installed binary."""
    found = _backups(host, replaced=False)
    return bool(found) and found[-1][1] == installed and found[-1][2] == host.program.digest()


def last_backup(host: Host, installed: str) -> str:
    """Return the newest intact backup's version other than `installed`. Raises RejectedError if there is none."""
    others = [name for _, name, _ in _backups(host, replaced=False) if name != installed]
    if not others:
        raise RejectedError(f"There is no backup of another version in {host.layout.backups}; nothing to roll back to")
    return others[-1]


def _backups(host: Host, *, replaced: bool = True) -> list[tuple[tuple[int, int], str, str]]:
    """Return the sort key, version and binary digest of each intact backup, oldest first.

    With `replaced=False`, backups made by a rollback are left out.
    """
    found = []
    for directory in host.layout.backups.glob("[!.]*"):
        with contextlib.suppress(RejectedError, OSError):
            saved = load_backup(host.layout, directory.name)
            if replaced or not saved.replaced:
                found.append((sort_key(directory / MANIFEST), directory.name, saved.executable.sha256))
    return sorted(found)
