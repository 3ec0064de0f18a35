"""What `make test-system` needs of the machine: the right to mount and to boot hosts, and Debian packages."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.support.hosts import groups

_TRIALS = {
    "mount a file system": "unshare --mount mount -t tmpfs tmpfs lower",
    "mount an overlay in the temporary directory": (
        "unshare --mount mount -t overlay overlay -o lowerdir=lower,upperdir=upper,workdir=work lower"
    ),
    "attach a loop device": 'truncate -s 1M disk && device=$(losetup --find --show disk) && losetup --detach "$device"',
    "create the namespaces of a host": "unshare --pid --fork --mount-proc --net --uts --ipc true",
}
_SERVICE_COMMANDS = {
    "deb-systemd-helper": '[ "$1" != enable ] || { shift; set -- update-state "$@"; }\nexec /usr/bin/${0##*/} "$@"',
    "update-rc.d": '[ "$2" != defaults ] || set -- "$1" defaults-disabled\nexec /usr/sbin/${0##*/} "$@"',
    "deb-systemd-invoke": "",
    "invoke-rc.d": "",
    "systemctl": 'case " $* " in *" enable "*|*" preset"*|*start" "*) exit ;; esac\nexec /bin/${0##*/} "$@"',
}
"""Replacements for the commands by which a package enables and starts its services. A service is recorded as disabled,
so that a later upgrade of its package leaves it so. Unlike a `policy-rc.d`, they cannot outlive the installation.
"""


class CannotRunError(Exception):
    """A requirement of the tests is missing. The message says what to do."""


def require_privileges() -> None:
    """Try what the tests do as root, and raise ``CannotRunError`` with everything that this machine refuses."""
    if os.geteuid() != 0:
        raise CannotRunError("these tests mount disks and boot hosts: run them as root, or run `make test-rootless`")
    refused = []
    with tempfile.TemporaryDirectory() as directory:
        for name in ("lower", "upper", "work"):
            Path(directory, name).mkdir()
        for what, script in _TRIALS.items():
            done = subprocess.run(["sh", "-c", script], cwd=directory, capture_output=True, text=True, check=False)
            if done.returncode:
                refused.append(f"{what} ({' '.join(done.stderr.split())})")
    try:
        groups.remove(groups.make(f"beehive-trial-{os.getpid()}"))
    except OSError as error:
        refused.append(f"create a control group ({error})")
    if refused:
        lines = "".join(f"\n  cannot {what}" for what in refused)
        raise CannotRunError(f"these tests need a virtual machine or a privileged container. This machine{lines}")


def install(packages: Sequence[str]) -> None:
    """List and install Debian packages. No package is removed, and no service is enabled or started."""
    wanted = f"these tests need {' and '.join(packages)}: run `apt-get install {' '.join(packages)}` as root"
    if os.geteuid() != 0 or shutil.which("apt-get") is None:
        raise CannotRunError(wanted)

    def apt(*arguments: str) -> str:
        done = subprocess.run(
            ["apt-get", *arguments], env={**os.environ, "DEBIAN_FRONTEND": "noninteractive"},
            stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
        )  # fmt: skip
        if done.returncode:
            raise CannotRunError(f"{wanted}; doing so failed: {done.stderr.strip()[-500:]}")
        return done.stdout

    apt("update")
    request = ("install", "--yes", "--no-remove", "--no-install-recommends", *packages)
    further = sorted(set(re.findall(r"^Inst (\S+)", apt("--simulate", *request), re.MULTILINE)) - set(packages))
    sys.stderr.write(f"installing {' '.join(packages)}\nwith their dependencies: {' '.join(further) or 'none'}\n")
    with tempfile.TemporaryDirectory() as directory:
        for name, script in _SERVICE_COMMANDS.items():
            Path(directory, name).write_text(f"#!/bin/sh\n{script}\n")
            Path(directory, name).chmod(0o755)
        apt("-o", f"DPkg::Path={directory}:/usr/sbin:/usr/bin:/sbin:/bin", *request)
