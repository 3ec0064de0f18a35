"""Orders `beehive-recover.service` before a target's services, and after the mounts of its data.

A service then never starts from a half-replaced program, and its volumes are mounted before they are restored. systemd
breaks an ordering cycle by not starting one of its units, so a drop-in has only what closes no cycle among the
dependencies that systemd reports. Recovery also copes with a service that is already running.
"""

import contextlib
import os
import re
from pathlib import Path

from msgspec import Struct

from beehive.errors import UnavailableError
from beehive.files import read_text
from modules.upgrader.host.backups.covered import NAMED, disk_of, scopes_of
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.pathset.disk import is_within
from modules.upgrader.host.services import systemd
from modules.upgrader.host.services.service import Service, Unit

_RECOVER = Service("beehive-recover")
_RECOVER_UNIT = "beehive-recover.service"
_DROP_INS = "/etc/systemd/system/beehive-recover.service.d"


class DropIn(Struct, frozen=True):
    """A drop-in of `beehive-recover.service` that keadm has written."""

    path: Path
    unit: str
    mounts: frozenset[str]


def own_drop_ins(directory: Path) -> list[DropIn]:
    """Return the drop-ins in this directory that are as keadm writes them. Any other is the administrator's."""
    drop_ins = []
    for path in sorted(directory.glob("before-*.conf")):
        unit = f"{path.stem.removeprefix('before-')}.service"
        lines = read_text(path, errors="replace").splitlines()
        mount_lines = [line for line in lines if line.startswith("After=") and line.endswith(".mount")]
        if lines == ["[Unit]", f"Before={unit}", *mount_lines]:
            drop_ins.append(DropIn(path, unit, frozenset(line.removeprefix("After=") for line in mount_lines)))
    return drop_ins


def order_recovery(host: Host) -> None:
    """Add the drop-ins for the target, unless recovery is not installed or is ordered already. A failure is logged."""
    remove_cycles(host)
    for name in (host.service.name, *host.layout.also_restart):
        try:
            _order_before(host, name)
        except (UnavailableError, OSError) as error:
            keadm_log.warning("%s cannot be ordered before %s.service: %s", _RECOVER_UNIT, name, error)


def remove_cycles(host: Host) -> list[str]:
    """Remove keadm's drop-ins that close a cycle, as after a change of a unit. Return the units that they named.

    A failure is only logged.
    """
    if not host.has_systemd:
        return []
    removed = []
    try:
        drop_ins = own_drop_ins(host.layout.below(_DROP_INS))
        if not drop_ins:
            return []
        after_recovery = systemd.ordered_after([_RECOVER_UNIT])
        is_in_cycle = _RECOVER_UNIT in after_recovery
        if not is_in_cycle:
            return []
        for drop_in in drop_ins:
            # A drop-in is part of the cycle if one of its mounts comes after recovery, or if its service comes before
            # recovery.
            if drop_in.mounts & after_recovery or _RECOVER_UNIT in systemd.ordered_after([drop_in.unit]):
                keadm_log.warning("removing %s, because it closes an ordering cycle", drop_in.path)
                host.files.remove(drop_in.path)
                host.files.sync(drop_in.path.parent)
                removed.append(drop_in.unit)
        if removed:
            host.services.reload()
    except (UnavailableError, OSError) as error:
        keadm_log.warning("the order of %s cannot be checked: %s", _RECOVER_UNIT, error)
    return removed


def _order_before(host: Host, name: str) -> None:
    """Write the drop-in that orders recovery before this service, leaving out whatever would close a cycle."""
    unit = f"{name}.service"
    files = host.services.unit(_RECOVER).files
    if not files:
        return
    mounts = _mount_units(host)
    if _is_ordered(host, files, unit, mounts):
        return
    if host.has_systemd:
        # If recovery already comes after the service, it cannot also come before it.
        if _RECOVER_UNIT in systemd.ordered_after([unit]):
            keadm_log.info("%s starts too early in the boot for %s to come before it", unit, _RECOVER_UNIT)
            return
        # Nor can recovery wait for a mount that comes after it or after the service.
        mounts -= systemd.ordered_after([_RECOVER_UNIT, unit])
        if _is_ordered(host, files, unit, mounts):
            return
    directory = host.layout.below(_DROP_INS)
    host.files.directory(directory)
    directory.chmod(0o755)
    text = f"[Unit]\nBefore={unit}\n" + "".join(f"After={mount}\n" for mount in sorted(mounts))
    host.files.replace(directory / f"before-{name}.conf", text.encode(), 0o644)
    host.services.reload()


def _is_ordered(host: Host, files: tuple[str, ...], unit: str, mounts: set[str]) -> bool:
    return unit in _listed(host, files, "Before") and mounts <= _listed(host, files, "After")


def _listed(host: Host, files: tuple[str, ...], directive: str) -> set[str]:
    """Return the units that these unit files list in a directive."""
    units: set[str] = set()
    for file in files:
        with contextlib.suppress(OSError):
            for line in read_text(host.layout.below(file), errors="replace").splitlines():
                if line.startswith(f"{directive}="):
                    units.update(line.partition("=")[2].split())
    return units


def _mount_units(host: Host) -> set[str]:
    """Return systemd's names for the mount points above and within the target's data."""
    disk = disk_of(host.layout)
    scopes = [disk.resolve(scope, set()) for scope in scopes_of(host.layout, disk, Unit()) if scope.role in NAMED]
    paths = {path for scope in scopes for path in scope.paths}
    for scope in scopes:
        for pattern in scope.patterns:
            paths.update(disk.matches(pattern))
    return {
        _mount_unit_name(mount_point)
        for mount_point in disk.mounts
        if is_within(mount_point, paths) or any(path.startswith(f"{mount_point}/") for path in paths)
    }


def _mount_unit_name(mount_point: str) -> str:
    """Escape a mount point as `systemd-escape --path --suffix=mount` does."""

    def as_hexadecimal(match: re.Match[bytes]) -> bytes:
        return b"\\x%02x" % ord(match.group())

    relative_path = os.fsencode(mount_point[1:])
    escaped = re.sub(rb"^\.|[^\w:./]", as_hexadecimal, relative_path)
    return f"{escaped.decode().replace('/', '-')}.mount"
