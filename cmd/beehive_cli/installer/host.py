"""What installing and uninstalling both ask of the host: root's rights, systemd, and an upgrade in progress."""

import os
import subprocess
from pathlib import Path

from beehive.errors import BeehiveError, RejectedError
from beehive_cli.installer.layout import RECOVER, RECOVER_AGAIN, TOOL, Layout
from modules.upgrader.host.interface import read_status

WAIT = "Wait for it, then run this again. Nothing was changed."


class UpgradingError(BeehiveError):
    """keadm is upgrading the host, so its installation must not change."""


def print_progress(text: str) -> None:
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
    """Raise UpgradingError while keadm or its recovery is running in a unit, or is queued to."""
    # Without `--all`, the list has the units that are active, have failed, or have a job.
    patterns = (TOOL.replace("@", "@*"), RECOVER, RECOVER_AGAIN)
    for line in systemctl("list-units", "--plain", "--full", "--no-legend", *patterns).splitlines():
        unit = next(word for word in line.split() if word.endswith(".service"))
        status = read_status(systemctl("show", "--property=ActiveState,SubState,Job", "--", unit))
        if status.active or status.starting:
            activity = "recovering an upgrade of" if unit in (RECOVER, RECOVER_AGAIN) else "upgrading"
            raise UpgradingError(f"{unit} is {activity} this host. {WAIT}")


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
