"""Measures the host's CPU, memory and disk usage."""

import os
import time
from pathlib import Path

from beehive.errors import UnavailableError
from beehive.files import read_text

_INTERVAL = 0.1


def cpu_percent() -> float:
    """Return the usage of all CPUs in percent, sampled over 0.1 seconds."""
    total_before, idle_before = _cpu_ticks()
    time.sleep(_INTERVAL)
    total_after, idle_after = _cpu_ticks()
    total = total_after - total_before
    idle = idle_after - idle_before
    return 100.0 * (1 - idle / total) if total else 0.0


def mem_percent() -> float:
    """Return the memory usage in percent, excluding memory that the kernel can reclaim."""
    available, total = _memory()
    return 100.0 * (1 - available / total)


def mem_available() -> int:
    """Return the bytes of memory that are free or that the kernel can reclaim."""
    available, _total = _memory()
    return available


def _memory() -> tuple[int, int]:
    """Return the available and the total bytes of memory."""
    try:
        lines = read_text(Path("/proc/meminfo"), encoding="ascii").splitlines()
        kibibytes = {}
        for line in lines:
            name, _, rest = line.partition(":")
            kibibytes[name] = int(rest.split()[0])
        return kibibytes["MemAvailable"] * 1024, kibibytes["MemTotal"] * 1024
    except (OSError, KeyError, ValueError) as error:
        raise UnavailableError(f"Memory usage cannot be read from /proc/meminfo: {error}") from error


def disk_percent(path: Path) -> float:
    """Return the usage in percent of the file system that holds `path`, computed as `df` does."""
    usage = _file_system(path)
    used = usage.f_blocks - usage.f_bfree
    return 100.0 * used / (used + usage.f_bavail) if used + usage.f_bavail else 100.0


def disk_free(path: Path) -> int:
    """Return the available bytes on the file system that holds `path`, which need not exist yet."""
    usage = _file_system(path)
    return usage.f_bavail * usage.f_frsize


def _file_system(path: Path) -> os.statvfs_result:
    while not path.exists() and path != path.parent:
        path = path.parent
    try:
        return os.statvfs(path)
    except OSError as error:
        raise UnavailableError(f"The free space on {path} cannot be read: {error.strerror}") from error


def _cpu_ticks() -> tuple[int, int]:
    """Return the total and the idle CPU ticks. Idle includes iowait."""
    try:
        all_cpus = read_text(Path("/proc/stat"), encoding="ascii").partition("\n")[0]
        # Eight counters follow the line's label. The further ones, for guests, are already included in those.
        ticks = [int(text) for text in all_cpus.split()[1:9]]
    except (OSError, ValueError) as error:
        raise UnavailableError(f"CPU usage cannot be read from /proc/stat: {error}") from error
    idle = ticks[3]
    iowait = ticks[4]
    return sum(ticks), idle + iowait
