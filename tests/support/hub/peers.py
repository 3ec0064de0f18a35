"""Connected peers and CA changes for the tests of the hub over real TLS."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from websockets.asyncio.client import ClientConnection

from beehive.messages import wire
from beehive.messages.fleet import NodeOnline
from beehive.messages.kubernetes import PutSecret, SecretChanged
from modules.cloudhub.credentials import pki
from modules.cloudhub.credentials.secret_store import SecretStore
from tests.support.hub.loopback import Hub, hub, raw

UPGRADE = {
    "Upgrade": "websocket", "Connection": "Upgrade", "Sec-WebSocket-Key": "A" * 22 + "==",
    "Sec-WebSocket-Version": "13", "ConnectionUse": "msg", "node_id": "edge-a",
}  # fmt: skip


async def echo(websocket: ClientConnection) -> None:
    """Send a control message through TLS, the decoder and the node registry, and check the response."""
    ping = wire.Frame(wire.Header("m"), wire.Route("websocket", "", "hub", "ping", "node"))
    await websocket.send(wire.encode(ping).decode())
    answer = json.loads(await websocket.recv())
    assert (answer["route"]["operation"], answer["content"]) == ("response", "ack")


@asynccontextmanager
async def connected(directory: Path, **settings: Any) -> AsyncIterator[tuple[Hub, ClientConnection]]:
    """Yield a hub and the connection of one node."""
    async with hub(directory, **settings) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", directory / "a")
        websocket = await raw(cloud.server, directory / "a")
        await cloud.peers.receive(NodeOnline)
        yield cloud, websocket


async def change_ca(cloud: Hub, change: Any) -> pki.Authority:
    """Change the CA as `beehive ca rotate` or `retire` does, and wait until the hub has loaded it."""

    async def ask(request: Any) -> Any:
        return cloud.secrets.put(request) if isinstance(request, PutSecret) else cloud.secrets.get(request)

    made = await SecretStore(ask, cloud.module._config.secrets).change_authority(change)
    cloud.peers.publish(SecretChanged(name="beehive-ca"))
    return made
