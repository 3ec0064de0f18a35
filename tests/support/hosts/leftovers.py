"""Detects resources leaked by a test session: mounts, loop devices, running hosts and its directory."""

import subprocess
from pathlib import Path


def found(directory: Path) -> list[str]:
    """Describe each leaked resource of the session whose directory is `directory`."""
    return [*_mounts(directory), *_loops(directory), *_machines(directory), *_directory(directory)]


def _directory(directory: Path) -> list[str]:
    return [f"{directory} is still there"] if directory.exists() else []


def _mounts(directory: Path) -> list[str]:
    lines = Path("/proc/self/mounts").read_text().splitlines()
    return [f"{line.split()[1]} is still mounted" for line in lines if str(directory) in line]


def _loops(directory: Path) -> list[str]:
    listed = subprocess.run(["losetup", "-n", "-O", "NAME,BACK-FILE"], capture_output=True, text=True, check=True)
    return [f"{line.split()[0]} still holds a disk" for line in listed.stdout.splitlines() if str(directory) in line]


def _machines(directory: Path) -> list[str]:
    """Describe the processes in other mount namespaces that still have one of the session's disks mounted."""
    left, here = [], Path("/proc/self/ns/mnt").readlink()
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if (process / "ns/mnt").readlink() == here or str(directory) not in (process / "mountinfo").read_text():
                continue
            left.append(f"process {process.name} ({(process / 'comm').read_text().strip()}) still runs in a host")
        except OSError:
            continue
    return left
