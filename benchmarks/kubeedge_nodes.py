"""The simulated EdgeCores of `kubeedge_fleet.py`. They speak KubeEdge's protocol without Beehive's additions."""

import asyncio
import json
import sys
import time
from pathlib import Path
from typing import Any

import uvloop

from beehive.environment import rfc3339
from modules.edgehub.client import Uplink
from tests.support.fakes.edges import Edges, serve
from tests.support.fakes.jobs import OLD


class EdgeCores(Edges):
    """Nodes that report the result of each action once, and acknowledge the objects that CloudCore sends."""

    async def _talk(self, node: str, server: str, link: Uplink) -> None:
        self.online.add(node)
        self.changed.set()
        speaking = asyncio.create_task(self._speak(node, link))
        try:
            async for frame in link.frames():
                message = json.loads(frame)
                route = message["route"]
                if route["operation"] == "Check":
                    self.records.runs.append((node, "", 0))
                    self._later(self._upgrade(link, route["resource"], message["content"]["version"]))
                else:
                    await self._send(link, route | {"operation": "response"}, "OK", message["header"]["msg_id"])
        finally:
            speaking.cancel()
            self.online.discard(node)
            link.cut()

    async def _send_inventory(self, node: str) -> None:
        """Send nothing, because an EdgeCore has no inventory."""

    async def _upgrade(self, link: Uplink, resource: str, version: str) -> None:
        """Take as long as a simulated agent, which has the same three steps of work."""
        route = {"source": "websocket", "group": "hub", "operation": "UpdateNodeActionStatus", "resource": resource}
        actions = {"Check": "", "WaitingConfirmation": "", "BackUp": f"{OLD},", "Upgrade": f"{OLD},{version}"}
        for action, versions in actions.items():
            if action != "WaitingConfirmation":
                await asyncio.sleep(self.settings.work / 3)
            result = {"action": action, "succ": True, "finishTime": rfc3339(time.time()), "extend": versions}
            await self._send(link, route, result)

    async def _send(self, link: Uplink, route: dict[str, str], content: Any, parent: str = "") -> None:
        header = {"msg_id": self._environment.new_id(), "parent_msg_id": parent, "timestamp": int(time.time() * 1000)}
        await link.send(json.dumps({"header": header, "route": route, "content": content}).encode())


if __name__ == "__main__":
    uvloop.run(serve(Path(sys.argv[1]), EdgeCores))
