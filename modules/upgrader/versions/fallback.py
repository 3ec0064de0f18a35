"""Chooses what to restore when a rollback does not come up: the newest backup that was seen healthy, and so on.

If none of them comes up, the cause is probably not the version. The first backup is then restored again, so that the
host is not left with an older version and older data.
"""

from pathlib import Path

from msgspec.structs import replace

from beehive.api.version import numbers, same
from beehive.errors import RejectedError
from modules.upgrader.attempt.manual_rollback import is_reverted, replaced_backup
from modules.upgrader.attempt.record import Fallback, Plan, Record
from modules.upgrader.host.backup import load_backup, read_manifest
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.rollback_points import rollback_points
from modules.upgrader.versions.section import VersionSection


def backup_to_restore(layout: Layout, record: Record) -> Path:
    """Return the directory of the backup that the attempt's rollback phases restore."""
    if record.fallback:
        return layout.backups / Path(record.fallback.directory).name
    return first_backup(layout, record.plan)


def first_backup(layout: Layout, plan: Plan) -> Path:
    """Return the directory of the backup that the plan names."""
    return replaced_backup(layout, plan) if is_reverted(plan) else layout.backup(plan.backup)


def is_pointless(layout: Layout, record: Record) -> bool:
    """Return whether an upgrade's own backup holds the program that has just failed, and was never seen healthy."""
    plan = record.plan
    if plan.event != "Upgrade" or record.section(VersionSection).restored or plan.old_digest != plan.new_digest:
        return False
    backup = read_manifest(layout.backup(plan.backup))
    return backup is not None and not backup.is_rollback_point


def fall_back(host: Host, record: Record, problem: str) -> Record | None:
    """Return the record changed to restore the next backup, or None if nothing is left to try."""
    if record.plan.packages:  # The program of an older backup would not be the one in the package database.
        return None
    first = record.fallback.first if record.fallback else record.plan
    error = record.fallback.error if record.fallback else problem
    tried = (*record.section(VersionSection).restored, first_backup(host.layout, first).name)
    for path, listed in rollback_points(host.layout).items():
        if path.name in tried or listed.replaced or not _suits_datastore(host, first, listed.version):
            continue
        try:
            backup = load_backup(host.layout, listed.version, path)
        except (RejectedError, OSError):
            continue
        plan = replace(first, backup=backup.version, old_digest=backup.executable.sha256)
        fallback = Fallback(directory=path.name, first=first, error=error)
        return replace(record, plan=plan, fallback=fallback, rollback_error="", data_untouched=False)
    return replace(record, plan=first, fallback=None, rollback_error="") if record.fallback else None


def _suits_datastore(host: Host, first: Plan, version: str) -> bool:
    """Return whether the version may run on a cluster's datastore, which is not restored and has a minor version."""
    if not host.config.target.snapshot or same(first.from_version, first.to_version):
        return True
    return (numbers(version) or ())[:2] == (numbers(first.backup) or ())[:2]
