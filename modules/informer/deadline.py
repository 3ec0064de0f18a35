"""Limit an API call to its deadline and to the time for which this process is the leader."""

import asyncio
from collections.abc import Awaitable, Callable

from beehive.errors import UnavailableError
from modules.informer.responses import Reply

Grant = Callable[[], float]
"""Returns the event loop time at which leadership expires. It is called before and during each write."""
Check = Callable[[], None]
"""Runs when a call has obtained its connection. Raises UnavailableError if the request may no longer be sent."""
_LEADS_NOT = "this process does not lead now"


class Limit:
    """One timer that ends a call at its deadline or when leadership expires. Leadership may be renewed meanwhile."""

    def __init__(self, loop: asyncio.AbstractEventLoop, deadline: float, grant: Grant | None) -> None:
        self._loop, self.deadline, self._grant = loop, deadline, grant

    def end(self) -> float:
        """Return the event loop time at which the call must end, given the current leadership expiry."""
        return min(self.deadline, self._grant()) if self._grant else self.deadline

    def check_grant(self) -> None:
        """Raise UnavailableError if leadership has expired."""
        if self._grant and self._grant() <= self._loop.time():
            raise UnavailableError(_LEADS_NOT) from None

    async def around(self, call: Awaitable[Reply]) -> Reply:
        """Await `call`. Raise TimeoutError if the limit is reached first."""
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
