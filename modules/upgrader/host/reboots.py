"""Tells whether this host needs a reboot, and reboots it. A changed boot ID is the only proof of a reboot."""

import contextlib
import shutil
import subprocess
import time
from typing import NoReturn

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.service import COMMAND_ENVIRONMENT

FLAG = "/run/reboot-required"
_TIMEOUT = 60.0


def is_pending(layout: Layout) -> bool:
    """Return whether the distribution asks for a reboot: Debian's family by a file, Red Hat's by a command."""
    if layout.below(FLAG).exists():
        return True
    path = ":".join(str(layout.below(directory)) for directory in COMMAND_ENVIRONMENT["PATH"].split(":"))
    if program := shutil.which("needs-restarting", path=path):
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):
            done = subprocess.run(
                (program, "-r"),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                env=COMMAND_ENVIRONMENT | {"LC_ALL": "C"},
                timeout=_TIMEOUT,
                check=False,
            )
            return done.returncode == 1 and b"Reboot is required" in done.stdout  # Its errors exit with 1 as well.
    return False


def is_wanted(config: Config) -> bool:
    """Return whether the target's setting asks for a reboot now, after an installation."""
    return config.target.reboot == "Always" or (config.target.reboot == "IfRequired" and is_pending(Layout(config)))


def check_possible(config: Config) -> None:
    """Raise RejectedError if nothing would finish the attempt after a reboot."""
    if config.service_manager != "systemd":
        raise RejectedError("a reboot needs systemd, but upgrader.serviceManager is process; turn reboots off here")


def reboot(host: Host) -> NoReturn:
    """Ask for a reboot and wait to be ended by it. Raises UnavailableError if the host stays up."""
    keadm_log.info("rebooting the host")
    host.files.sync_all()
    host.services.reboot()
    time.sleep(host.config.reboot_timeout)
    raise UnavailableError(f"the host did not go down within {host.config.reboot_timeout:g} s (upgrader.rebootTimeout)")


def check_rebooted(host: Host, asked_in: str) -> None:
    """Raise UnavailableError if the boot ID is unchanged. Asking again instead could reboot the host in a loop."""
    if host.boot() == asked_in:
        if host.services.is_shutting_down():
            time.sleep(host.config.reboot_timeout)
        raise UnavailableError("keadm asked for a reboot, but the boot ID has not changed")
