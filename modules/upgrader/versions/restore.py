"""Chooses a backup, and restores its binary, configuration, keadm, database and unit. Restoring is idempotent.

It also manages the database copy that an attempt takes while the service is stopped. A copy that could not be restored
is kept, and the next rollback to that version uses it, because a newer backup may contain data left by the failed
version. The copy is deleted once a later attempt has reached another version and then completed or rolled back.
"""

import contextlib
from pathlib import Path

from msgspec.structs import replace

from beehive.api.version import numbers, same
from beehive.environment import rfc3339
from beehive.errors import RejectedError
from modules.upgrader.attempt.manual_rollback import is_reverted, replaced_backup
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Fallback, Plan, Record, all_records
from modules.upgrader.host.backup import Backup, load_backup, read_manifest, restore_further, restore_ownership
from modules.upgrader.host.database import restore_database, set_aside
from modules.upgrader.host.files import Files, digest_of
from modules.upgrader.host.host import Host
from modules.upgrader.host.keadm import restore_keadm, sweep_keadm
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.rollback_points import rollback_points
from modules.upgrader.host.units import restore_unit
from modules.upgrader.versions.section import VersionSection


def restore(host: Host, record: Record, saved: Path, *, with_program: bool = True) -> None:
    """Restore the backup while the service is stopped. `saved` is the attempt's newer database copy, if it exists.

    Raises RejectedError, UnavailableError or OSError.
    """
    plan, layout, files = record.plan, host.layout, host.files
    path = backup_to_restore(layout, record)
    backup = load_backup(layout, plan.backup, path)
    program, config, tool = backup.executable, backup.file("config"), backup.file("tool")
    if with_program and host.program.digest() != program.sha256:
        host.program.swap(path / program.name, plan.backup, like_installed=False)
    if config and layout.config and digest_of(origin := layout.below(config.origin)) != config.sha256:
        files.directory(origin.parent)
        files.install(path / config.name, origin)
    restore_further(files, layout, backup, path)
    if tool:
        sweep_keadm(host)
        restore_keadm(host, path / tool.name, tool.sha256)
    if not record.data_untouched:
        is_own = not (is_reverted(plan) or record.fallback)
        digest = record.section(VersionSection).saved_database
        fresh = digest and is_own and digest_of(saved) == digest
        _restore_database(host, backup, path, saved if fresh else None)
    restore_ownership(files, layout, backup)
    aside = plan.event == "Upgrade" or is_reverted(plan)
    restore_unit(files, layout, backup, path, host.services, host.service, aside=aside)


def _restore_database(host: Host, backup: Backup, path: Path, newer: Path | None) -> None:
    """Restore the `newer` copy or else the backup's. If there was no database, rename one that has appeared since.

    The backup's copy returns to where it came from, because the restored configuration names that path.
    """
    database, files = host.layout.database, host.files
    entry = next((file for file in backup.files if file.role == "database"), None)
    if database is None:
        return
    if newer:
        files.directory(database.parent)
        restore_database(files, newer, database)
    elif entry and entry.name:
        origin = host.layout.below(entry.origin)
        files.directory(origin.parent)
        restore_database(files, path / entry.name, origin)
    elif entry and host.layout.below(entry.origin).resolve() == database.resolve():
        set_aside(files, database)


def adopt_database_copy(files: Files, layout: Layout, key: str, record: Record) -> Record:
    """Adopt for a requested rollback the copy that an earlier attempt failed to restore, and return the new record.

    Idempotent. Raises OSError.
    """
    if record.plan.event != "Rollback" or is_reverted(record.plan) or record.fallback:
        return record
    own = layout.saved_database(key)
    found = unrestored_copy(layout, record.plan.to_version, own)
    if found is None:
        return record
    path, before = found
    files.rename(path, own)
    files.sync(layout.records)
    return record.with_section(
        VersionSection, saved_database=before.section(VersionSection).saved_database, data_since=before.began
    )


def unrestored_copy(layout: Layout, version: str, *others: Path) -> tuple[Path, Record] | None:
    """Return the newest unrestored copy of this version's database and the record of the attempt that took it.

    Such a copy takes precedence over the backup. `others` are paths to which it may already have been moved.
    """
    for key, before in reversed(all_records(layout).items()):
        digest = before.section(VersionSection).saved_database
        if before.result and digest and same(_version(before.plan), version):
            for path in (*others, layout.saved_database(key)):
                if digest_of(path) == digest:
                    return path, before
    return None


def describe_copy(since: float) -> str:
    """Describe the data that a rollback restores from an earlier attempt's copy instead of from the backup."""
    return f"not the backup's, but the copy of {rfc3339(since)} that a failed rollback left"


def prune_database_copies(files: Files, layout: Layout, key: str, ended: Record, *, restored: bool) -> None:
    """Delete obsolete database copies, keeping only the newest one that may still be needed.

    `restored` means that this attempt's copy was restored and only the start of the service failed.
    """
    failed = is_reverted(ended.plan) or ended.fallback or (ended.phase is Phase.ROLLBACK_FAILED and not restored)
    own = layout.saved_database(key)
    old = [] if failed else [own]
    # Another version has accessed the data.
    accessed = bool(ended.section(VersionSection).saved_database) and not ended.data_untouched
    if own.exists() if failed else ended.phase is Phase.DONE or ended.plan.event == "Rollback" or accessed:
        others = all_records(layout).items()
        old += [layout.saved_database(one) for one, record in others if record.result and record.number < ended.number]
    for copy in old:
        if copy.exists():
            with contextlib.suppress(OSError):
                files.discard(copy)


def _version(plan: Plan) -> str:
    """Return the version whose data the attempt's copy contains."""
    return plan.from_version if plan.event == "Upgrade" else plan.to_version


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
    """Return the record changed to restore the next backup, or None if nothing is left to try.

    That is the newest one that was seen healthy, and so on. If none of them comes up, the cause is probably not the
    version. The first backup is then restored again, so that the host is not left with an older version and older
    data.
    """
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
