"""The `control` settings: where the agent listens for local requests, and who may send them."""

from pathlib import Path
from typing import ClassVar

from beehive.config import Duration, Settings


class Config(Settings, frozen=True, kw_only=True):
    """The agent's local control socket and its optional HTTP endpoint."""

    POSITIVE: ClassVar = ("timeout",)

    FORMER_NAMES: ClassVar = {"patience": "timeout"}

    socket: str = ""
    """Path of the UNIX socket for `beehive edge status|confirm|reject|logs`. If empty, it is `control.sock` in
    `runtime.data`. With `group`, use a directory that the group can enter, such as
    `/run/beehive-control/control.sock`.
    """
    group: str = ""
    """Group whose members may use the socket in addition to root. If empty, only root may."""
    http: str = ""
    """Loopback address, such as `127.0.0.1:10550`, for KubeEdge's `POST /api/v1/taskupgrade/confirm-upgrade`. The
    endpoint has no authentication, so any user of this host can confirm. If empty, it is disabled.
    """
    timeout: Duration = Duration(5)
    """Time allowed for a client to send its request, and for a module to respond to it."""


def socket_path(config: Config, data: Path) -> Path:
    """Return the socket's path for a process whose data directory is `data`."""
    return Path(config.socket) if config.socket else data / "control.sock"
