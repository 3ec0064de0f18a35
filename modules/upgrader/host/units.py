"""Restores a service's unit from a backup, and orders the recovery at boot before that unit."""

import contextlib
import re
from pathlib import Path, PurePosixPath

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.host.backup import Backup, further_files
from modules.upgrader.host.files import Files, digest_of
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.service import Service, ServiceManager

_DIRECTORIES = (
    "/etc/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
)
_RECOVER = Service("beehive-recover")
_DROP_INS = "/etc/systemd/system/beehive-recover.service.d"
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
    saved = {file.origin: file.sha256 for file in backup.files if file.role == "unit"}
    return saved == {origin: digest_of(layout.below(origin)) for origin in unit_files}


def order_recovery(host: Host) -> None:
    """Add a drop-in to `beehive-recover.service`, unless that unit is not installed or already names the service.

    The service then never starts from a half-replaced program. A failure is only logged: recovery also copes
    with a service that is already running.
    """
    unit = f"{host.service.name}.service"
    try:
        files = host.services.unit(_RECOVER).files
        if not files or unit in _ordered_before(host, files):
            return
        directory = host.layout.below(_DROP_INS)
        host.files.directory(directory)
        directory.chmod(0o755)
        host.files.replace(directory / f"before-{host.service.name}.conf", f"[Unit]\nBefore={unit}\n".encode(), 0o644)
        host.services.reload()
    except (UnavailableError, OSError) as error:
        keadm_log.warning("beehive-recover.service cannot be ordered before %s: %s", unit, error)


def _ordered_before(host: Host, files: tuple[str, ...]) -> set[str]:
    units: set[str] = set()
    for file in files:
        with contextlib.suppress(OSError):
            text = host.layout.below(file).read_text(encoding="utf-8", errors="replace")
            units.update(" ".join(re.findall(r"^Before=(.*)$", text, re.MULTILINE)).split())
    return units
