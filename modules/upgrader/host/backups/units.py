"""Completes the restore of a service's unit."""

from pathlib import PurePosixPath

from modules.upgrader.host.backups.backup import Backup
from modules.upgrader.host.backups.covered import UNIT_DIRECTORIES
from modules.upgrader.host.services.service import Service, ServiceManager

_AT_BOOT = ("enabled", "enabled-runtime")
_NOT_AT_BOOT = ("disabled", "masked", "masked-runtime")


def enable_as(services: ServiceManager, service: Service, now: str, before: str) -> bool:
    """Restore whether the service starts at boot, and return whether it changed. States like `static` are ignored."""
    if before in _AT_BOOT and now not in _AT_BOOT:
        services.enable(service, at_boot=True)
    elif before in _NOT_AT_BOOT and now in _AT_BOOT:
        services.enable(service, at_boot=False)
    else:
        return False
    return True


def misplaced_unit(backup: Backup, service: Service) -> str | None:
    """Return why the backup's unit files must not be written, or None. A linked unit can be anywhere."""
    for file in backup.files:
        is_saved_unit = file.role == "unit" and file.name
        if not is_saved_unit:
            continue
        path = PurePosixPath(file.origin)
        is_known = path.name == f"{service.name}.service" or any(map(path.is_relative_to, UNIT_DIRECTORIES))
        if ".." in path.parts or not is_known:
            return f"The backup names a unit file at {path}, outside systemd's unit directories"
    return None
