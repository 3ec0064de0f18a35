"""Restores the binary, configuration, keadm, database and unit from a backup. Restoring is idempotent."""

from pathlib import Path

from modules.upgrader.host.backup import give_back, load_backup
from modules.upgrader.host.database import restore_database, set_aside
from modules.upgrader.host.files import digest_of
from modules.upgrader.host.host import Host
from modules.upgrader.host.keadm import restore_keadm, sweep_keadm
from modules.upgrader.host.units import restore_unit
from modules.upgrader.tool.manual_rollback import came_back, kept_in
from modules.upgrader.tool.record import Record


def restore(host: Host, record: Record, saved: Path) -> None:
    """Restore the backup while the service is stopped. `saved` is the attempt's newer database copy, if it exists.

    Raises RejectedError, UnavailableError or OSError.
    """
    order, layout, files = record.order, host.layout, host.files
    place = kept_in(layout, order) if came_back(order) else layout.backup(order.backup)
    backup = load_backup(layout, order.backup, place)
    program, config, tool = backup.executable, backup.file("config"), backup.file("tool")
    if host.program.digest() != program.sha256:
        host.program.swap(place / program.name, order.backup, like_installed=False)
    if config and layout.config and digest_of(layout.config) != config.sha256:
        files.directory(layout.config.parent)
        files.install(place / config.name, layout.config)
    if tool:
        sweep_keadm(host)
        restore_keadm(host, place / tool.name, tool.sha256)
    if not record.at_rest:
        copy = backup.file("database")
        fresh = record.saved_database and not came_back(order) and digest_of(saved) == record.saved_database
        _restore_database(host, saved if fresh else place / copy.name if copy else None)
    give_back(files, layout, backup)
    aside = order.event == "Upgrade" or came_back(order)
    restore_unit(files, layout, backup, place, host.services, host.service, aside=aside)


def _restore_database(host: Host, copy: Path | None) -> None:
    """Restore the database from `copy`. If `copy` is None, there was no database, and a new one is renamed."""
    database, files = host.layout.database, host.files
    if database is None:
        return
    if copy:
        files.directory(database.parent)
        restore_database(files, copy, database)
    else:
        set_aside(files, database)
