"""Orders the boot-time recovery before a target's unit, so that the unit never starts from a half-replaced program."""

import contextlib
import re

from beehive.errors import UnavailableError
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.service import Service

_RECOVER = Service("beehive-recover")
_DROP_INS = "/etc/systemd/system/beehive-recover.service.d"


def order_recovery(host: Host) -> None:
    """Add a drop-in to `beehive-recover.service`, unless that unit is not installed or already names the service.

    A failure is only logged: recovery also copes with a service that is already running.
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
