"""Decides how much of the installed version a requested rollback backs up first, so that it can return to it.

A rollback that restores the data loses today's without that backup. One that keeps the data loses nothing, but the old
version may damage data that it does not understand.
"""

import math

from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.clients.linux.resources import disk_free
from modules.upgrader.host.backups import covered, restorable
from modules.upgrader.host.backups.backup import Backup
from modules.upgrader.host.health import preflight
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout

DISK_FULL = "the disk is full"


def may_have_data(host: Host) -> bool:
    """Return False if a preset describes the target and it names no data, so that every rollback keeps the data.

    Its record then has the frozen form of a plain rollback, which the agent of any release can read.
    """
    return host.layout.is_own or bool(host.layout.data)


def check_way_back(host: Host, backup: Backup, *, keeps_data: bool, is_automatic: bool) -> list[str]:
    """Raise RejectedError if a rollback to this backup must not begin, and otherwise return its warnings."""
    if backup.lacks_data and not keeps_data and may_have_data(host):
        raise RejectedError(f"The backup of {backup.version} has no data; leave out --restore-data")
    if not may_have_data(host):
        return []
    must_save = keeps_data and needs_whole_backup(host, is_automatic=is_automatic, is_healthy=host.is_healthy())
    if keeps_data and host.is_healthy() and not host.installed_or_none():
        raise cannot_keep_data(f"{host.layout.executable} reports no version")
    if must_save:
        try:
            restorable.check_paths(host)
        except RejectedError as error:
            raise cannot_keep_data(error.reason) from error
    lacking = space_lacking(host, backup)
    if not lacking:
        return []
    need = f"{host.layout.backups} needs {math.ceil(lacking / 1_000_000)} MB more free space"
    if not keeps_data:
        raise cannot_restore_data(need)
    if must_save:
        raise cannot_keep_data(need)
    return [f"the data stays, but gets no backup, because {need}"]


def needs_whole_backup(host: Host, *, is_automatic: bool, is_healthy: bool) -> bool:
    """Return whether a rollback that keeps the data must save it first. Only a person or an outage justifies less."""
    return is_automatic and is_healthy and bool(host.layout.data)


def cannot_keep_data(cause: str) -> RejectedError:
    """Return the error for a rollback that keeps the data, and that would have no way back."""
    return RejectedError(f"Keeping the data needs a backup of the installed version, but {cause}")


def cannot_restore_data(cause: str) -> RejectedError:
    """Return the error for a rollback that would replace data of which it has no copy."""
    return RejectedError(f"Restoring the data needs a backup of today's data, but {cause}")


def space_lacking(host: Host, restored: Backup | None) -> int:
    """Return how many bytes are lacking to back up the installed version, and still restore and run another.

    `restored` is the backup that will be restored. The larger of the two versions must fit, besides the reserve.
    """
    installed_size = covered.size_of_installed(host.layout, preflight.viewer(host))
    size = max(installed_size, restored.paths.size if restored and restored.paths else 0)
    return max(0, size + host.config.limits.reserve_bytes - disk_free(host.layout.backups))


def layout_without_data(host: Host, restored: Backup | None) -> Layout | None:
    """Return the layout of a backup that has no data, or None if not even that leaves room for the restored program."""
    target = host.config.target
    settings = host.layout.config_patterns
    target = replace(target, database="", files=settings, exclude=(*target.exclude, *host.layout.data))
    layout = Layout(replace(host.config, target=target))
    size = covered.size_of_installed(layout, preflight.viewer(host)) + (restored.executable.size if restored else 0)
    return layout if size < disk_free(layout.backups) else None
