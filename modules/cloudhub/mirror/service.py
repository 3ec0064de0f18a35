"""Decides whether a node may have a manifest or a blob, and gets it from the image that it belongs to."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

from msgspec import Struct

from beehive.errors import BeehiveError, PeerFailedError, RequestTimeoutError, UnavailableError
from beehive.messages.kubernetes import Jobs, ListJobs
from modules.cloudhub.config import Mirror as Config
from modules.cloudhub.metrics import MirrorUsage
from modules.cloudhub.mirror.blob import Blob
from modules.cloudhub.mirror.cache import BlobCache
from modules.cloudhub.mirror.connections import Connections
from modules.cloudhub.mirror.documents import Document
from modules.cloudhub.mirror.errors import DeniedError
from modules.cloudhub.mirror.image import Image
from modules.cloudhub.mirror.permissions import Grant, Permissions
from modules.cloudhub.mirror.shared_calls import CLOSED, SharedCalls
from modules.cloudhub.mirror.sources import Sources
from modules.cloudhub.mirror.transfer import Pacer

_FRESH_INTERVAL = 2.0
"""The minimum seconds between two lists from the API server, which any node can cause."""


class Wanted(Struct, frozen=True):
    """A node's request."""

    node: str
    path: str
    host: str
    """The registry in the image's name, or empty if the client has not named it."""
    reference: str

    @property
    def repository(self) -> str:
        """The repository, for messages."""
        return f"{self.host}/{self.path}".lstrip("/")[:200]


class Mirror:
    """The mirror during one term as leader. Its methods raise RejectedError or UnavailableError."""

    def __init__(
        self, config: Config, directory: Path, ask: Callable[[ListJobs], Awaitable[Jobs]], usage: MirrorUsage
    ) -> None:
        self.usage = usage
        self.connections = Connections(config.max_connections, usage)
        self.pacer = Pacer(config.max_bytes_per_second, usage)
        self._ask = ask
        self._calls = SharedCalls()
        self._cache = BlobCache(Path(config.cache or directory), config.cache_bytes, usage)
        self._sources = Sources(config, self._cache, self._calls)
        self._permissions = Permissions(config.images)
        self._images: dict[Grant, Image] = {}
        self._next_fresh = 0.0
        self._closed = False

    async def manifest(self, wanted: Wanted) -> Document:
        """Return a manifest or an index by its tag or digest."""
        image = await self._find(wanted, lambda image: image.has_manifest(wanted.reference))
        return await image.manifest(wanted.reference)

    async def referrers(self, wanted: Wanted) -> Document:
        """Return the index of the manifests that are attached to a digest."""
        image = await self._find(wanted, lambda image: image.has_subject(wanted.reference))
        return await image.referrers(wanted.reference)

    async def blob(self, wanted: Wanted) -> Blob:
        """Return a blob by its digest."""
        image = await self._find(wanted, lambda image: image.has_blob(wanted.reference))
        return await image.blob(wanted.reference)

    def close(self) -> None:
        """Stop all downloads."""
        self._closed = True
        self._calls.close()
        self._cache.close()
        for image in self._images.values():
            image.close()

    async def _find(self, wanted: Wanted, has: Callable[[Image], bool]) -> Image:
        """Return the node's image that has what it asks for.

        A node can be told to start before the informer has seen that change, so a refusal needs a fresh list of jobs.
        """
        await self._update(fresh=False)
        tried = self._images_of(wanted)
        if found := await _first(wanted, tried, has):
            return found
        await self._calls.run("fresh", self._update_fresh, 0)
        images = self._images_of(wanted)
        if found := await _first(wanted, [image for image in images if image not in tried], has):
            return found
        if not images:
            why = f"no unfinished job names {wanted.repository} for the node {wanted.node}"
            raise DeniedError(f"{why}, nor does cloudhub.mirror.images")
        raise DeniedError(
            f"{wanted.reference} does not belong to an image of {wanted.repository} that a job names for {wanted.node}"
        )

    def _images_of(self, wanted: Wanted) -> list[Image]:
        grants = self._permissions.of(wanted.node, wanted.path, wanted.host)
        self._images |= {grant: Image(grant, self._sources) for grant in grants if grant not in self._images}
        return [self._images[grant] for grant in grants]

    async def _update_fresh(self) -> None:
        clock = asyncio.get_running_loop().time
        await asyncio.sleep(self._next_fresh - clock())
        self._next_fresh = clock() + _FRESH_INTERVAL
        await self._update(fresh=True)

    async def _update(self, *, fresh: bool) -> None:
        try:
            jobs = await self._ask(ListJobs(fresh=fresh, all_kinds=True))
        except (RequestTimeoutError, PeerFailedError):
            raise UnavailableError("it cannot read the jobs from the API server") from None
        if self._closed:
            raise UnavailableError(CLOSED)
        self._permissions.update(jobs.items)
        for grant in self._images.keys() - self._permissions.grants():
            self._images.pop(grant).close()


async def _first(wanted: Wanted, images: list[Image], has: Callable[[Image], bool]) -> Image | None:
    """Return the image for which the condition holds. The failure of one job's image does not affect another's."""
    found = next(filter(has, images), None)
    if found or not wanted.reference.startswith("sha256"):
        return found
    problems: list[BeehiveError] = []
    for image in images:
        try:
            if await image.search(has):
                return image
        except BeehiveError as error:
            problems.append(error)
    if problems:
        raise next((one for one in problems if isinstance(one, UnavailableError)), problems[0])
    return None
