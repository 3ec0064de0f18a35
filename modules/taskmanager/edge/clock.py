"""Read the host's boot ID and boot clock. Leases are measured on that clock because nobody can set it."""

import time
from functools import lru_cache
from pathlib import Path

from beehive.files import read_text
from modules.taskmanager.edge.state import Moment

_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


def host_moment(wall: float) -> Moment:
    """Return the current moment, given the wall-clock time."""
    return Moment(wall, _boot(), time.clock_gettime(time.CLOCK_BOOTTIME))


@lru_cache
def _boot() -> str:
    return read_text(_BOOT_ID).strip()
