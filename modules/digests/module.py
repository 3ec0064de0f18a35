"""The digests module's message loop, which serves a limited number of lookups concurrently."""

from pathlib import Path

import anyio
import anyio.to_thread
from msgspec.structs import replace

from beehive.api.values.version import image_tag
from beehive.bus.inbox import fail
from beehive.bus.router import Kinds
from beehive.errors import RejectedError, UnavailableError
from beehive.message import Envelope
from beehive.messages.images import DigestsResult, ListTags, LookUpDigests, NoDigests, NoTags, Tags
from beehive.module import Endpoint
from modules.clients.oci.layout import MountedLayout
from modules.clients.oci.reference import content_digest, parse_repository, spellings
from modules.clients.oci.registry import ImageNotFoundError, RateLimitedError
from modules.digests.config import Config, checked
from modules.digests.manifest import RegistryResponse, address, parse_response
from modules.digests.registry import fetch_manifest, fetch_tags

_MAX_CONCURRENT_LOOKUPS = 8
_MAX_POLLED = 64


class DigestsModule:
    """The module that answers `LookUpDigests` and `ListTags` requests (see `beehive.messages.images`)."""

    accepts: Kinds = (LookUpDigests, ListTags)
    sends: Kinds = ()
    asks: Kinds = ()

    def __init__(self, config: Config) -> None:
        self._config = checked(config)
        self._slots = anyio.Semaphore(_MAX_CONCURRENT_LOOKUPS)
        self._polled: dict[tuple[str, str, str], RegistryResponse] = {}
        """By registry, repository and tag, the last manifests that rollouts have asked for."""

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
                if isinstance(envelope.body, ListTags):
                    endpoint.reply(envelope, await self._list_tags(envelope.body))
                else:
                    endpoint.reply(envelope, await self._look_up(envelope.body))
        finally:
            # This does nothing to a request that has been answered.
            fail(envelope, f"{endpoint.name} stopped before it completed the request")

    async def _list_tags(self, request: ListTags) -> Tags | NoTags:
        """Return the tags in the layout, and those in the registry if it is on the allowlist."""
        host = address(request.host)
        config = self._config
        tags: list[str] = []
        try:
            image = parse_repository(request.image)
            if config.layout:
                tags += await anyio.to_thread.run_sync(
                    MountedLayout(Path(config.layout)).tags, image, abandon_on_cancel=True
                )
            if config.allows(host):
                tags += await fetch_tags(host, image.path, request.token, config)
            elif not tags:
                return NoTags(_explain_not_allowed(host))
        except (RejectedError, UnavailableError) as error:
            return NoTags(str(error), _retry_after(error))
        return Tags(tuple(sorted(set(tags))))

    async def _look_up(self, request: LookUpDigests) -> DigestsResult:
        """Look up the digests in the layout, or in the registry if there is no layout or it lacks the image."""
        if not self._config.layout:
            return await self._in_registry(request)
        try:
            return await anyio.to_thread.run_sync(self._in_layout, request, abandon_on_cancel=True)
        except ImageNotFoundError as error:
            in_registry = await self._in_registry(request)
            if not isinstance(in_registry, NoDigests):
                return in_registry
            is_missing = in_registry.is_missing or not self._config.allows(address(request.host))
            return replace(in_registry, reason=f"{error} Also, {in_registry.reason}", is_missing=is_missing)
        except (RejectedError, UnavailableError) as error:
            return NoDigests(str(error), may_pass=isinstance(error, UnavailableError))

    def _in_layout(self, request: LookUpDigests) -> DigestsResult:
        """Look up the digests in the OCI layout. The hub's mirror prefers it too, so nodes get the pinned image."""
        image = parse_repository(request.image)
        layout = MountedLayout(Path(self._config.layout))
        tags = _possible_tags(request)
        tag = next((tag for tag in tags if layout.has(image, tag)), tags[0])
        body = layout.manifest(image, tag)
        return parse_response(RegistryResponse(body=body), f"layout {self._config.layout}", f"{image.name}:{tag}")

    async def _in_registry(self, request: LookUpDigests) -> DigestsResult:
        host = address(request.host)
        config = self._config
        if not config.allows(host):
            return NoDigests(_explain_not_allowed(host))
        try:
            name = parse_repository(request.image).path
        except RejectedError as error:
            return NoDigests(str(error))
        missing = []
        for tag in _possible_tags(request):
            known = self._polled.get((host, name, tag))
            try:
                response = await fetch_manifest(host, name, tag, request.token, config, known)
                break
            except ImageNotFoundError as error:
                missing.append(str(error))
            except (RejectedError, UnavailableError) as error:
                return NoDigests(str(error), isinstance(error, UnavailableError), _retry_after(error))
        else:
            return NoDigests(missing[0], is_missing=True)
        if request.polled_tag and response.digest == content_digest(response.body):
            self._polled[host, name, tag] = response
            if len(self._polled) > _MAX_POLLED:
                del self._polled[next(iter(self._polled))]
        return parse_response(response, f"registry {host}", f"{name}:{tag}")


def _possible_tags(request: LookUpDigests) -> tuple[str, ...]:
    tag = image_tag(request.version)
    return spellings(tag) if request.polled_tag in ("", tag) else (request.polled_tag,)


def _retry_after(error: RejectedError | UnavailableError) -> float | None:
    if isinstance(error, RateLimitedError):
        return error.retry_after or 0.0
    return error.retry_after if isinstance(error, UnavailableError) else None


def _explain_not_allowed(host: str) -> str:
    return f"registry {host} is not on the allowlist; an administrator must add it to digests.hosts"
