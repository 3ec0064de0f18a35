"""The hub yields to the event loop, so that a burst of messages does not block sockets or Lease renewal."""

import asyncio
from pathlib import Path

from beehive.messages.fleet import SendToNode
from tests.support.hub.loopback import TASK, hub


async def test_hub_yields_during_a_burst_of_messages(tmp_path: Path) -> None:
    async with hub(tmp_path) as cloud:
        for number in range(1000):
            await cloud.peers.send(SendToNode(node=f"edge-{number}", body=TASK))
        seen = []
        while cloud.counted("tell_without_leadership") < 1000:
            await asyncio.sleep(0)
            seen.append(cloud.counted("tell_without_leadership"))
        steps = [after - before for before, after in zip([0, *seen], seen, strict=False)]
        assert 0 < max(steps) <= 128
