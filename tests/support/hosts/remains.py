"""Stops and unmounts the hosts left by aborted test sessions, using the PID files that those sessions wrote.

A process is identified by its PID, the boot ID and its start time, never by its name.
"""

import contextlib
import fcntl
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path

from modules.upgrader.host.process_supervisor import start_ticks
from modules.upgrader.host.services.process import boot_id
from tests.support.hosts import groups

PREFIX = "beehive-hosts-"
OWNER, HOST = "owner.process", "host.process"
_TIMEOUT = 20.0
RELEASE_DISKS = f"grep -o '/[^ ]*/{PREFIX}[^ ]*/root ' /proc/self/mounts | xargs -r umount --lazy || true"
"""A command for a new mount namespace, which would otherwise keep the disks of test hosts mounted."""


def record_process(place: Path, *pids: int, name: str = "") -> None:
    """Write a PID file. `name` is the name of the host that the processes belong to."""
    lines = [f"{boot_id()} {name}", *(f"{pid} {start_ticks(pid)}" for pid in pids)]
    place.write_text("\n".join(lines) + "\n")


def live_processes(place: Path) -> list[int]:
    """Return the PIDs in a PID file that still refer to the same processes."""
    with contextlib.suppress(OSError, ValueError):
        head, *lines = place.read_text().splitlines()
        if head.split()[0] == boot_id():
            pairs = [tuple(map(int, line.split())) for line in lines]
            return [pid for pid, ticks in pairs if ticks and start_ticks(pid) == ticks]
    return []


def stop_abandoned_hosts(parent: Path) -> list[str]:
    """Clean up every session below `parent` whose process is gone, and return the removed directories."""
    return [str(directory) for directory in parent.glob(f"{PREFIX}*") if _end_session(directory)]


def _end_session(directory: Path) -> bool:
    owner = directory / OWNER
    try:
        file = owner.open("rb")
    except FileNotFoundError:  # The session is just starting.
        return False
    with file:
        fcntl.flock(file, fcntl.LOCK_EX)  # Two test processes may try to clean up at once.
        if not owner.exists() or live_processes(owner):
            return False
        for host in directory.glob(f"*/{HOST}"):
            _end(host)
        shutil.rmtree(directory)
    return True


def _end(host: Path) -> None:
    deadline = time.monotonic() + _TIMEOUT
    while pids := live_processes(host):
        for pid in [one for known in pids for one in (*_below(known), known)]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        if time.monotonic() > deadline:
            raise TimeoutError(f"the host in {host.parent} does not end: processes {pids}")
        time.sleep(0.05)
    root = host.parent / "root"
    while os.path.ismount(root) and time.monotonic() < deadline:
        subprocess.run(["umount", str(root)], capture_output=True, check=False)
        time.sleep(0.05)
    name = host.read_text().split("\n", 1)[0].partition(" ")[2]
    if name:
        groups.remove(groups.make(name))


def _below(pid: int) -> list[int]:
    """Return a process's descendants, each after its own children."""
    found: list[int] = []
    with contextlib.suppress(OSError):
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            found += [*_below(int(child)), int(child)]
    return found
