"""Giving way: what is done for 5,000 nodes at once must not hold the loop, on which sockets and the Lease live."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from typing import TypeVar

T = TypeVar("T")
_BREATH = 250
"""Nodes, each with some 50 µs of work."""


class LeadershipLostError(Exception):
    """The grant ended while others had their turn. What was read under it may be another leader's by now, so what was
    begun is not gone on with; the next grant reads everything afresh."""


class Yielder:
    """Of one term. The books stand still while others have their turn: only the module's own task writes in them."""

    def __init__(self, leads: Callable[[], bool]) -> None:
        self._leads = leads

    def check(self) -> None:
        """Raises Over where the grant has ended."""
        if not self._leads():
            raise LeadershipLostError

    async def take(self) -> None:
        """Others have their turn. Raises Over."""
        await asyncio.sleep(0)
        self.check()

    async def after(self, nodes: int) -> None:
        """Others have their turn if the work was for many nodes. Raises Over."""
        if nodes >= _BREATH:
            await self.take()

    async def between(self, items: Iterable[T]) -> AsyncIterator[T]:
        """Each in order; after some of them others have their turn. Raises Over."""
        for count, item in enumerate(items, 1):
            yield item
            if count % _BREATH == 0:
                await self.take()
