"""Restores a service's unit file, drop-ins and enablement from a backup."""

from pathlib import Path, PurePosixPath

from beehive.errors import RejectedError
from modules.upgrader.host.backup import Backup, SavedFile, further_files
from modules.upgrader.host.files import Files, digest_of
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.service import Service, ServiceManager

_DIRECTORIES = (
    "/etc/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
)
_AT_BOOT = ("enabled", "enabled-runtime")
_NOT_AT_BOOT = ("disabled", "masked", "masked-runtime")


def restore_unit(
    files: Files,
    layout: Layout,
    backup: Backup,
    source: Path,
    services: ServiceManager,
    service: Service,
    *,
    aside: bool,
) -> None:
    """Restore the unit from the backup at `source`, and reload systemd if needed.

    With `aside`, unit files and drop-ins that are not in the backup are renamed to `*.failed`, because they came with
    the version being rolled back. Raises RejectedError, UnavailableError or OSError.
    """
    saved = [file for file in backup.files if file.role == "unit" and file.name]
    if not saved:
        return
    now = services.unit(service)
    changed = [file for file in saved if digest_of(_place(layout, file.origin)) != file.sha256]
    for file in changed:
        path = _place(layout, file.origin)
        files.directory(path.parent)
        files.install(source / file.name, path)
    known = {_place(layout, file.origin) for file in saved}
    extra = [path for path in map(layout.below, now.files) if path not in known and path.exists()] if aside else []
    for path in extra:
        files.rename(path, path.with_name(f"{path.name}.failed"))
        files.sync(path.parent)
    if changed or extra:
        services.reload()
    if enable_as(services, service, now.enablement, backup.enablement):
        files.sync_all()  # systemctl does not sync the symlinks it creates.


def enable_as(services: ServiceManager, service: Service, now: str, before: str) -> bool:
    """Restore whether the service starts at boot, and return whether it changed. States like `static` are ignored."""
    if before in _AT_BOOT and now not in _AT_BOOT:
        services.enable(service, at_boot=True)
    elif before in _NOT_AT_BOOT and now in _AT_BOOT:
        services.enable(service, at_boot=False)
    else:
        return False
    return True


def _place(layout: Layout, origin: str) -> Path:
    """Resolve the path of a saved unit file. Raises RejectedError if it is outside systemd's unit directories."""
    path = PurePosixPath(origin)
    if ".." in path.parts or not any(path.is_relative_to(directory) for directory in _DIRECTORIES):
        raise RejectedError(f"The backup names a unit file at {origin}, outside systemd's unit directories")
    return layout.below(origin)


def is_current(layout: Layout, backup: Backup, unit_files: tuple[str, ...]) -> bool:
    """Return whether the backup has the database, and the current configuration and unit files."""
    config = backup.file("config")
    if layout.config and digest_of(layout.config) != (config.sha256 if config else ""):
        return False
    if layout.database and layout.database.is_file() and not backup.file("database"):
        return False  # The agent's sandbox hides some directories, such as /home.
    further = {layout.below(file.origin): file.sha256 for file in backup.further}
    if further != {path: digest_of(path) for path in further_files(layout)}:
        return False
    saved = {file.origin: file.sha256 for file in _units(backup)}
    return saved == {origin: digest_of(layout.below(origin)) for origin in unit_files}


def _units(backup: Backup) -> list[SavedFile]:
    return [file for file in backup.files if file.role == "unit"]
