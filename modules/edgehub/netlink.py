"""Watches for changes to the host's links, addresses and routes through a Linux netlink socket."""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable

log = logging.getLogger(__name__)

_LINK = 0x1
_IPV4_ADDRESS = 0x10
_IPV4_ROUTE = 0x40
_IPV6_ADDRESS = 0x100
_IPV6_ROUTE = 0x400
_GROUPS = _LINK | _IPV4_ADDRESS | _IPV4_ROUTE | _IPV6_ADDRESS | _IPV6_ROUTE
"""The RTMGRP_* multicast groups from linux/rtnetlink.h."""
_SETTLE = 0.3
"""The debounce delay in seconds, because one change produces several messages."""
_PAUSE = 2.0
"""The minimum interval between callbacks in seconds, so a flapping interface does not cause constant reconnects."""


class Routes:
    """A watcher that calls `changed` after network changes, at most every two seconds. It is inert without netlink."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._changed = changed
        self._loop = asyncio.get_running_loop()
        self._last = -_PAUSE
        self._timer: asyncio.TimerHandle | None = None
        self._socket: socket.socket | None = None
        try:
            self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0)
            self._socket.bind((0, _GROUPS))
        except (OSError, AttributeError) as error:
            log.info("cannot watch for route changes: %s", error)
            self.close()
        else:
            self._loop.add_reader(self._socket.fileno(), self._read)

    def close(self) -> None:
        """Stop watching."""
        if self._timer:
            self._timer.cancel()
        if self._socket is not None:
            self._loop.remove_reader(self._socket.fileno())
            self._socket.close()
            self._socket = None

    def _read(self) -> None:
        with contextlib.suppress(OSError):  # The socket is drained or has overflowed; both mean a change.
            while self._socket is not None and self._socket.recv(1 << 16):
                pass
        self.something_changed()

    def something_changed(self) -> None:
        """Schedule the callback unless it is already pending."""
        if self._timer is None:
            wait = max(_SETTLE, self._last + _PAUSE - self._loop.time())
            self._timer = self._loop.call_later(wait, self._notify)

    def _notify(self) -> None:
        self._timer = None
        self._last = self._loop.time()
        self._changed()
