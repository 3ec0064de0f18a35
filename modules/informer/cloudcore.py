"""Find out whether KubeEdge's CloudCore is installed, by an API group without which it cannot start.

Every authenticated user may read the API server's discovery, so this needs no permission.
"""

from collections.abc import Callable

import anyio

from beehive.errors import UnavailableError
from modules.clients.kube.client import Client
from modules.clients.kube.responses import succeeded

GROUP = "/apis/reliablesyncs.kubeedge.io"
_INTERVAL = 30.0


class CloudCoreDetector:
    """Polls for CloudCore. `publish` gets each answer while it is present, and the first one after it has gone."""

    def __init__(self, client: Client, publish: Callable[[bool], None]) -> None:
        self._client = client
        self._publish = publish
        self._present = False
        self.checked = anyio.Event()
        """Set after the first attempt, whatever its result."""

    async def run(self) -> None:
        """Poll until cancelled. A request that fails leaves the last answer in force, and is soon repeated."""
        while True:
            is_present = await self._ask()
            if is_present is not None and (is_present or self._present):
                self._present = is_present
                self._publish(is_present)
            self.checked.set()
            await anyio.sleep(_INTERVAL if is_present is not None else _INTERVAL / 10)

    async def _ask(self) -> bool | None:
        """Return whether CloudCore's API group is served, or None if the API server gave no clear answer."""
        try:
            reply = await self._client.get(GROUP)
        except UnavailableError:
            return None
        return succeeded(reply) if succeeded(reply) or reply.status in (403, 404) else None
