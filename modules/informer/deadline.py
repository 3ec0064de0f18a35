"""How long a call may last: to its deadline, and never beyond the grant of leadership (product.md 3.4)."""

import asyncio
from collections.abc import Awaitable, Callable

from beehive.errors import UnavailableError
from modules.informer.responses import Reply

Grant = Callable[[], float]
"""Until when, on the loop's clock, it is ours to write; asked at the moment of each write, and while it lasts."""
Check = Callable[[], None]
"""Raises UnavailableError where a call that has its connection may not be sent any more."""
_LEADS_NOT = "this process does not lead now"


class Limit:
    """Ends a call at its deadline, or with the grant, which may be renewed meanwhile: one timer for both."""

    def __init__(self, loop: asyncio.AbstractEventLoop, deadline: float, grant: Grant | None) -> None:
        self._loop, self.deadline, self._grant = loop, deadline, grant

    def end(self) -> float:
        """On the loop's clock, as it stands now."""
        return min(self.deadline, self._grant()) if self._grant else self.deadline

    def check_grant(self) -> None:
        """Raises UnavailableError when it has ended."""
        if self._grant and self._grant() <= self._loop.time():
            raise UnavailableError(_LEADS_NOT) from None

    async def around(self, call: Awaitable[Reply]) -> Reply:
        """Raises TimeoutError."""
        async with asyncio.timeout(None) as scope:
            self._timer = self._loop.call_at(self.end(), self._look, scope)
            try:
                return await call
            finally:
                self._timer.cancel()

    def _look(self, scope: asyncio.Timeout) -> None:
        if (end := self.end()) <= self._loop.time():
            scope.reschedule(end)
        else:
            self._timer = self._loop.call_at(end, self._look, scope)
