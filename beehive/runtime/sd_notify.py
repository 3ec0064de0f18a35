"""Sends readiness, keep-alive and stopping notifications to systemd (`Type=notify`, see sd_notify(3)).

Without a notification socket it does nothing. A notification that cannot be sent is dropped silently.
"""

import contextlib
import os
import socket
from collections.abc import Mapping, MutableMapping

_MICRO = 1_000_000


class ServiceManager:
    """The service manager that started this process, if it asked for notifications."""

    def __init__(self, address: str = "", watchdog: float = 0.0) -> None:
        self._address = f"\0{address[1:]}" if address.startswith("@") else address
        self.keepalive_interval = watchdog / 2
        """Seconds between keep-alives, which is half of the unit's `WatchdogSec`; 0 if it asked for none."""

    def notify(self, *assignments: str) -> None:
        """Send assignments such as `READY=1`. This never blocks and never raises."""
        if not self._address:
            return
        with (
            contextlib.suppress(OSError),
            socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC) as channel,
        ):
            channel.sendto("\n".join(assignments).encode(), self._address)


def service_manager(environment: MutableMapping[str, str], pid: int = 0) -> ServiceManager:
    """Read systemd's variables and remove them from the environment, so that child processes do not notify for us."""
    address = environment.get("NOTIFY_SOCKET", "")
    watchdog = _watchdog(environment, pid or os.getpid())
    for name in ("NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"):
        environment.pop(name, None)
    return ServiceManager(address, watchdog)


def _watchdog(environment: Mapping[str, str], pid: int) -> float:
    """Return the watchdog timeout in seconds, or 0 if there is none for this process."""
    microseconds = environment.get("WATCHDOG_USEC", "")
    watched_pid = environment.get("WATCHDOG_PID", "")
    if not microseconds.isdigit() or watched_pid not in ("", str(pid)):
        return 0.0
    return int(microseconds) / _MICRO
