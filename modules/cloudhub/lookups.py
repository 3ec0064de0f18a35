"""What remains of cloudhub in a controller whose hubs are separate: it answers their questions about jobs and Nodes."""

import asyncio

from beehive.errors import PeerFailedError, RequestTimeoutError, UnavailableError
from beehive.inbox import fail
from beehive.message import Envelope
from beehive.messages.hubs import ListGrants, NodeExists
from beehive.messages.kubernetes import ListJobs, ListNodes
from beehive.module import Endpoint
from beehive.router import Kinds
from modules.cloudhub.config import Config
from modules.cloudhub.mirror.grants import JobGrants, encoded


class HubLookups:
    """The module that saves each hub from caching every job and Node."""

    accepts: Kinds = (ListGrants, NodeExists)
    sends: Kinds = ()
    asks: Kinds = (ListJobs, ListNodes)

    def __init__(self, config: Config) -> None:
        self._config = config

    async def run(self, endpoint: Endpoint) -> None:
        """Serve requests concurrently until the inbox is closed."""
        grants = JobGrants(endpoint.ask, self._config.mirror.images)
        endpoint.ready()
        async with asyncio.TaskGroup() as group:
            try:
                async for envelope in endpoint.messages():
                    group.create_task(_serve(endpoint, grants, envelope))
            finally:
                grants.close()


async def _serve(endpoint: Endpoint, grants: JobGrants, envelope: Envelope) -> None:
    request = envelope.body
    try:
        if isinstance(request, ListGrants):
            endpoint.reply(envelope, encoded(*await grants.find(request)))
        else:
            endpoint.reply(envelope, await node_exists(endpoint, request.name))
    except (UnavailableError, RequestTimeoutError, PeerFailedError) as error:
        fail(envelope, str(error))


async def node_exists(endpoint: Endpoint, name: str) -> bool:
    """Return whether the informer has a Node of this name. Raise RequestTimeoutError or PeerFailedError."""
    return any(one.metadata.name == name for one in (await endpoint.ask(ListNodes(), 5.0)).items)
