"""Read the API server's version, which every authenticated user may do."""

import msgspec
from msgspec import Struct

from beehive.errors import UnavailableError
from beehive.messages.kubernetes import Unreachable
from modules.clients.kube.client import Client
from modules.clients.kube.responses import error_message, succeeded


class _Version(Struct, frozen=True, rename="camel"):
    git_version: str


async def get_server_version(client: Client) -> str | Unreachable:
    """Return the version of the API server that responds, such as `v1.34.3`."""
    try:
        reply = await client.get("/version")
        if not succeeded(reply):
            return Unreachable(error_message(reply))
        return msgspec.json.decode(reply.body, type=_Version).git_version
    except UnavailableError as error:
        return Unreachable(error.reason)
    except msgspec.MsgspecError as error:
        return Unreachable(f"the API server's version cannot be decoded: {error}")
