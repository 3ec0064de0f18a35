"""Fetch Nodes and jobs from the informer as the input for admission warnings.

Warnings are optional. If the informer does not respond quickly, the review proceeds without them.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from beehive.errors import PeerFailedError, RequestTimeoutError, UndeliverableError
from beehive.message import Request
from beehive.messages.kubernetes import ListJobs, ListNodes
from modules.admission.cluster_view import NOTHING, Known, look

Ask = Callable[[Request[Any], float], Awaitable[Any]]
_FRESH = 3.0
"""Seconds for which a result is cached, so that a burst of reviews shares one request."""
_PATIENCE = 0.3


class ClusterPoller:
    """A short-lived cache of the cluster view. Concurrent callers share one refresh."""

    def __init__(self, ask: Ask) -> None:
        self._ask = ask
        self._last, self._until = NOTHING, 0.0
        self._asking: asyncio.Future[None] | None = None

    async def known(self) -> Known:
        """Return a view that is at most a few seconds old, or NOTHING if the informer did not respond."""
        loop = asyncio.get_running_loop()
        if loop.time() >= self._until and self._asking is None:
            self._asking = loop.create_future()
            try:
                self._last = await self._looked()
            finally:
                self._until = loop.time() + _FRESH
                self._asking.set_result(None)
                self._asking = None
        elif self._asking is not None:
            await asyncio.shield(self._asking)
        return self._last

    async def _looked(self) -> Known:
        try:
            nodes = await self._ask(ListNodes(), _PATIENCE)
            jobs = await self._ask(ListJobs(), _PATIENCE)
        except (RequestTimeoutError, PeerFailedError, UndeliverableError):
            return NOTHING
        return look(nodes.items, jobs.items)
