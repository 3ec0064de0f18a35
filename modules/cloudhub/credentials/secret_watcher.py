"""Reload Secrets when they change. Each watcher runs independently, so one failing Secret delays no other."""

import asyncio
from collections.abc import Awaitable, Callable

import anyio
from anyio.lowlevel import checkpoint_if_cancelled

from beehive.backoff import doubling
from beehive.errors import RejectedError, UnavailableError

_FRESH = 3600.0
"""Seconds between reloads in the absence of a change. These reloads also renew the hub's certificate."""


class SecretWatcher:
    """A loop that keeps Secrets loaded.

    `load` reads and applies the Secrets. If it raises UnavailableError or RejectedError, `cannot` is called with the
    error's text.
    """

    def __init__(self, load: Callable[[], Awaitable[None]], cannot: Callable[[str], None]) -> None:
        self._load = load
        self._cannot = cannot
        self.stale = asyncio.Event()
        """Set when the Secrets may have changed."""

    async def catch_up(self) -> None:
        """Load the Secrets, retrying with backoff until that succeeds."""
        for delay in doubling(0.25, 10.0):
            self.stale.clear()
            try:
                await self._load()
            except (UnavailableError, RejectedError) as error:
                await checkpoint_if_cancelled()  # Nothing would clear the error of a hub that has just closed.
                self._cannot(str(error))
                await self._wait_for_change(delay)
            else:
                return

    async def follow(self) -> None:
        """Reload the Secrets after each change and at regular intervals, until cancelled."""
        while True:
            await self._wait_for_change(_FRESH)
            await self.catch_up()

    async def _wait_for_change(self, seconds: float) -> None:
        with anyio.move_on_after(seconds):
            await self.stale.wait()
