"""Lets a host that is simulated in a directory reboot, without any effect on the machine that runs it.

The simulator, such as the demo, writes an ID into `BOOT_ID` at each boot. When `REBOOT_REQUEST` appears, it stops the
host's processes, removes that file and boots the host again. Both paths are below `upgrader.root`.
"""

from pathlib import Path

from beehive.files import read_text
from modules.upgrader.config import Config
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.services.process import ProcessServices
from modules.upgrader.host.services.service import Service

BOOT_ID = "run/simulator/boot-id"
REBOOT_REQUEST = "run/simulator/reboot"


def has_simulator(config: Config) -> bool:
    """Return whether a simulator boots this host. That is never so for a real one."""
    root = Path(config.root)
    return config.service_manager == "process" and root != Path("/") and (root / BOOT_ID).exists()


class SimulatedServices(ProcessServices):
    """The `ServiceManager` of a host that a simulator boots."""

    def __init__(self, layout: Layout, *, stop_timeout: float) -> None:
        super().__init__(layout.running, layout.logs, stop_timeout=stop_timeout)
        self._root = layout.root

    def boot_id(self) -> str:
        """Return the ID of the current simulated boot."""
        return read_text(self._root / BOOT_ID, encoding="ascii")

    def starts_at_boot(self, service: Service) -> bool:
        return True

    def reboot(self) -> None:
        (self._root / REBOOT_REQUEST).touch()

    def is_shutting_down(self) -> bool:
        return (self._root / REBOOT_REQUEST).exists()
