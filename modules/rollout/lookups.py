"""Ask the sources that rollouts follow in the background, and keep their latest answers."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping

import anyio
from anyio.abc import TaskGroup
from anyio.lowlevel import checkpoint_if_cancelled

from beehive.api.values.version import image_tag
from beehive.errors import BeehiveError, UnavailableError
from beehive.messages.images import ListTags, LookUpDigests, NoDigests, NoTags
from beehive.module import Endpoint
from modules.clients.oci.reference import parse_repository
from modules.clients.oci.registry import ImageNotFoundError
from modules.rollout.plan.follow.offers import registry_of
from modules.rollout.plan.model import ChannelLookup, Lookup, LookupResult, TagsLookup

ReadChannel = Callable[[str], Awaitable[str]]
"""Returns the version that the named channel offers, as `channels.read` does."""
_RETRY_SHARE = 0.2
"""The share of the interval after which a lookup that has failed is repeated."""
_TIMEOUT = 1800.0
"""Seconds to wait for the digests module, which limits the time for each page of tags."""


class Lookups:
    """One polling task for each lookup, however many rollouts need it. `on_change` is called for each new answer."""

    def __init__(
        self,
        endpoint: Endpoint,
        read_channel: ReadChannel,
        interval: float,
        group: TaskGroup,
        on_change: Callable[[], None],
    ) -> None:
        self._endpoint = endpoint
        self._read_channel = read_channel
        self._interval = interval
        self._group = group
        self._on_change = on_change
        self._tasks: dict[Lookup, anyio.TaskHandle[None]] = {}
        self._results: dict[Lookup, LookupResult] = {}

    def results(self) -> Mapping[Lookup, LookupResult]:
        """Return the latest result of each lookup that has one."""
        return dict(self._results)

    def want(self, lookups: Collection[Lookup]) -> None:
        """Poll these lookups, and forget all others."""
        for lookup in self._tasks.keys() - set(lookups):
            self._tasks.pop(lookup).cancel()
            self._results.pop(lookup, None)
        for lookup in set(lookups) - self._tasks.keys():
            self._tasks[lookup] = self._group.create_task(self._poll(lookup))

    async def _poll(self, lookup: Lookup) -> None:
        while True:
            delay = self._interval
            try:
                result = await self._ask(lookup)
            except BeehiveError as error:
                result = LookupResult(error=str(error), is_missing=isinstance(error, ImageNotFoundError))
                retry_after = error.retry_after if isinstance(error, UnavailableError) else None
                delay = delay * _RETRY_SHARE if retry_after is None else max(delay, retry_after)
            await checkpoint_if_cancelled()  # The result of a forgotten lookup must not be stored.
            if self._results.get(lookup) != result:
                self._results[lookup] = result
                self._on_change()
            await asyncio.sleep(delay)

    async def _ask(self, lookup: Lookup) -> LookupResult:
        """Return what the source has. Raise a BeehiveError if that is not known."""
        if isinstance(lookup, ChannelLookup):
            return LookupResult(versions=(await self._read_channel(lookup.name),))
        host = registry_of(lookup)
        if isinstance(lookup, TagsLookup):
            tags = await self._endpoint.ask(ListTags(host=host, token=lookup.token, image=lookup.image), _TIMEOUT)
            if isinstance(tags, NoTags):
                raise UnavailableError(tags.reason, tags.retry_after)
            return LookupResult(versions=tags.names)
        image = lookup.image or parse_repository(lookup.image).name
        request = LookUpDigests(
            host=host,
            token=lookup.token,
            image=image,
            version=lookup.version,
            polled_tag=lookup.tag or image_tag(lookup.version),
        )
        digests = await self._endpoint.ask(request, _TIMEOUT)
        if isinstance(digests, NoDigests):
            if digests.is_missing:
                raise ImageNotFoundError(digests.reason)
            raise UnavailableError(digests.reason, digests.retry_after)
        return LookupResult(digests=digests.by_architecture or None)
