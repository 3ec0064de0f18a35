"""What installing and uninstalling both ask of the host: root's rights, systemd, and an upgrade in progress."""

import os
import subprocess
from pathlib import Path

from beehive.errors import BeehiveError, RejectedError
from modules.installer.layout import Layout


class UpgradingError(BeehiveError):
    """keadm is upgrading the host, so its installation must not change."""


def say(text: str) -> None:
    """Print a line of progress."""
    print(f"beehive: {text}", flush=True)


def require_root() -> None:
    """Raise RejectedError unless this process runs as root."""
    if os.geteuid() != 0:
        raise RejectedError("run this as root, for example with sudo.")


def has_running_systemd(layout: Layout) -> bool:
    """Return whether systemd manages the layout's services at present."""
    return layout.is_this_host and Path("/run/systemd/system").is_dir()


def require_idle() -> None:
    """Raise UpgradingError while a unit of keadm is running."""
    listed = systemctl("list-units", "--plain", "--no-legend", "--state=active,activating", "beehive-tool@*").split()
    if listed:
        raise UpgradingError(
            f"{listed[0]} is upgrading this host. Wait for it, then run this again. Nothing was changed."
        )


def systemctl(*arguments: str, check: bool = True) -> str:
    """Run systemctl and return its output. With `check`, raises RejectedError if it fails."""
    done = subprocess.run(
        ("systemctl", *arguments),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
    )
    if check and done.returncode:
        raise RejectedError(f"systemctl {' '.join(arguments)} failed: {done.stderr.strip()}")
    return done.stdout
