"""Keeps up with Secrets. Each follower goes at its own pace, so that the trouble of one holds up no other."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from beehive.backoff import doubling
from beehive.errors import RejectedError, UnavailableError

_FRESH = 3600.0
"""Seconds: so often the Secrets are read even if nothing said that they changed, and certificates are renewed."""


class SecretWatcher:
    """`load` reads and applies them; `cannot` is told why it raised UnavailableError or RejectedError."""

    def __init__(self, load: Callable[[], Awaitable[None]], cannot: Callable[[str], None]) -> None:
        self._load, self._cannot = load, cannot
        self.stale = asyncio.Event()
        """The Secrets may say something else by now."""

    async def catch_up(self) -> None:
        """Tries until it works."""
        for delay in doubling(0.25, 10.0):
            self.stale.clear()
            try:
                await self._load()
            except (UnavailableError, RejectedError) as trouble:
                self._cannot(str(trouble))
                await self._rest(delay)
            else:
                return

    async def follow(self) -> None:
        """For ever."""
        while True:
            await self._rest(_FRESH)
            await self.catch_up()

    async def _rest(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.stale.wait()
