"""Where an installation keeps its files. Self-upgrade (`modules/upgrader/presets.py`) uses the same directories."""

from pathlib import Path
from typing import NamedTuple

from beehive.config import drop_in_directory

COMMANDS = ("beehive", "kubectl-beehive", "kubectl-nuj", "kubectl_complete-beehive", "kubectl_complete-nuj")
PROGRAM = "/usr/local/lib/beehive/current/beehive"
"""What each of `COMMANDS` links to."""
AGENT = "beehive-edge.service"
RECOVER = "beehive-recover.service"
RECOVER_AGAIN = "beehive-recover-again.service"
TOOL = "beehive-tool@.service"


class Layout(NamedTuple):
    """The directories of a host, or of the file system that is mounted at `root`."""

    root: Path = Path("/")

    @property
    def is_this_host(self) -> bool:
        return self.root == Path("/")

    @property
    def lib(self) -> Path:
        """The directory with one tree for each version, and the links `current` and `tool` to two of them."""
        return self.root / "usr/local/lib/beehive"

    @property
    def program(self) -> Path:
        return self.lib / "current" / "beehive"

    @property
    def bin(self) -> Path:
        return self.root / "usr/local/bin"

    @property
    def units(self) -> Path:
        return self.root / "etc/systemd/system"

    @property
    def etc(self) -> Path:
        return self.root / "etc/beehive"

    @property
    def settings(self) -> Path:
        return self.etc / "edge.yaml"

    @property
    def drop_in(self) -> Path:
        """The settings that the cluster delivers."""
        return drop_in_directory(self.settings) / "50-cluster.yaml"

    @property
    def delivered(self) -> Path:
        """The directory with the files that the cluster delivers, such as public keys."""
        return self.etc / "files"

    @property
    def delivery_record(self) -> Path:
        """The names and digests of the files that the Pod has delivered, which are the only ones that it removes."""
        return self.data / "installer/delivered.json"

    @property
    def pod_copy(self) -> Path:
        """The copy of the package that the installer's Pod runs. `shipping/launcher/pod_host.go` makes it."""
        return self.root / "usr/local/lib/beehive-installer"

    @property
    def data(self) -> Path:
        return self.root / "var/lib/beehive"


def link_text(path: Path) -> str:
    """Return what a symbolic link holds, or an empty string if the path is not one."""
    return str(path.readlink()) if path.is_symlink() else ""
