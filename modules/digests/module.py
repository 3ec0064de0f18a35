"""The digests module's message loop, which serves a limited number of lookups concurrently."""

import anyio

from beehive.api.version import image_tag
from beehive.errors import RejectedError, UnavailableError
from beehive.inbox import fail
from beehive.message import Envelope
from beehive.messages.images import DigestsResult, LookUpDigests, NoDigests
from beehive.module import Endpoint
from beehive.router import Kinds
from modules.digests.config import Config, checked
from modules.digests.manifest import address, parse_response, repository
from modules.digests.registry import fetch_manifest

_MAX_CONCURRENT_LOOKUPS = 8


class DigestsModule:
    """The module that answers `LookUpDigests` requests (see `beehive.messages.images`)."""

    accepts: Kinds = (LookUpDigests,)
    sends: Kinds = ()
    asks: Kinds = ()

    def __init__(self, config: Config) -> None:
        self._config = checked(config)
        self._slots = anyio.Semaphore(_MAX_CONCURRENT_LOOKUPS)

    async def run(self, endpoint: Endpoint) -> None:
        """Serve until the inbox is closed, then fail the requests that are still pending."""
        endpoint.ready()
        async with anyio.create_task_group() as lookups:
            async for envelope in endpoint.messages():
                lookups.start_soon(self._serve, endpoint, envelope)
            lookups.cancel_scope.cancel()

    async def _serve(self, endpoint: Endpoint, envelope: Envelope) -> None:
        try:
            async with self._slots:
                endpoint.reply(envelope, await self._look_up(envelope.body))
        finally:
            fail(envelope, f"{endpoint.name} stopped before it completed the request")

    async def _look_up(self, request: LookUpDigests) -> DigestsResult:
        host, config = address(request.host), self._config
        if not config.allows(host):
            return NoDigests(f"registry {host} is not on the allowlist; an administrator must add it to digests.hosts")
        name, tag = repository(request.image), image_tag(request.version)
        try:
            response = await fetch_manifest(host, name, tag, request.token, config.ca_file, config.timeout)
        except (RejectedError, UnavailableError) as error:
            return NoDigests(str(error), may_pass=isinstance(error, UnavailableError))
        return parse_response(response, host, f"{name}:{tag}")
