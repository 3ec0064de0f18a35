"""Completes the restore of a service's unit, and orders the recovery at boot before that unit."""

import contextlib
import os
import re
from pathlib import PurePosixPath

from beehive.errors import UnavailableError
from modules.upgrader.host.backups.backup import NEEDS_NEWER, Backup
from modules.upgrader.host.backups.covered import NAMED, UNIT_DIRECTORIES, disk_of, scopes_of
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.pathset.disk import is_within
from modules.upgrader.host.services.service import Service, ServiceManager, Unit

_RECOVER = Service("beehive-recover")
_DROP_INS = "/etc/systemd/system/beehive-recover.service.d"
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


def misplaced_unit(backup: Backup, service: Service) -> str:
    """Return why the backup's unit files must not be written, or an empty string. A linked unit can be anywhere."""
    for file in backup.files:
        path = PurePosixPath(file.origin)
        is_known = path.name == f"{service.name}.service" or any(map(path.is_relative_to, UNIT_DIRECTORIES))
        if file.role == "unit" and file.name and file != NEEDS_NEWER and (".." in path.parts or not is_known):
            return f"The backup names a unit file at {path}, outside systemd's unit directories"
    return ""


def order_recovery(host: Host) -> None:
    """Add a drop-in to `beehive-recover.service`, unless that unit is not installed or already names the service.

    The service then never starts from a half-replaced program, and its volumes are mounted before they are restored.
    A failure is only logged: recovery also copes with a service that is already running.
    """
    for name in (host.service.name, *host.layout.also_restart):
        _order_before(host, name)


def _order_before(host: Host, name: str) -> None:
    unit = f"{name}.service"
    try:
        files = host.services.unit(_RECOVER).files
        mounts = _mount_units(host) if files else set()
        if not files or (unit in _ordered(host, files, "Before") and mounts <= _ordered(host, files, "After")):
            return
        directory = host.layout.below(_DROP_INS)
        host.files.directory(directory)
        directory.chmod(0o755)
        text = f"[Unit]\nBefore={unit}\n" + "".join(f"After={mount}\n" for mount in sorted(mounts))
        host.files.replace(directory / f"before-{name}.conf", text.encode(), 0o644)
        host.services.reload()
    except (UnavailableError, OSError) as error:
        keadm_log.warning("beehive-recover.service cannot be ordered before %s: %s", unit, error)


def _mount_units(host: Host) -> set[str]:
    """Return systemd's names for the mount points above and within the target's data."""
    disk = disk_of(host.layout)
    scopes = [disk.resolve(one, set()) for one in scopes_of(host.layout, disk, Unit()) if one.role in NAMED]
    paths = {path for one in scopes for path in one.paths}
    paths |= {path for one in scopes for pattern in one.patterns for path in disk.matches(pattern)}
    mounts = (one for one in disk.mounts if is_within(one, paths) or any(path.startswith(f"{one}/") for path in paths))
    names = (re.sub(rb"^\.|[^\w:./]", lambda odd: b"\\x%02x" % odd[0][0], os.fsencode(one[1:])) for one in mounts)
    return {f"{name.decode().replace('/', '-')}.mount" for name in names}


def _ordered(host: Host, files: tuple[str, ...], how: str) -> set[str]:
    units: set[str] = set()
    for file in files:
        with contextlib.suppress(OSError):
            text = host.layout.below(file).read_text(encoding="utf-8", errors="replace")
            units.update(*(line.partition("=")[2].split() for line in text.splitlines() if line.startswith(f"{how}=")))
    return units
