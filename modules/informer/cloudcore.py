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
            if is_present is not None:
                self._record(is_present)
            self.checked.set()
            await anyio.sleep(_INTERVAL / 10 if is_present is None else _INTERVAL)

    def _record(self, is_present: bool) -> None:
        was_present = self._present
        self._present = is_present
        if is_present or was_present:
            self._publish(is_present)

    async def _ask(self) -> bool | None:
        """Return whether CloudCore's API group is served, or None if the API server gave no clear answer."""
        try:
            reply = await self._client.get(GROUP)
        except UnavailableError:
            return None
        if succeeded(reply):
            return True
        return False if reply.status in (403, 404) else None
