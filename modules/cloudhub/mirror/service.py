"""Decides whether a node may have a manifest or a blob, and gets it from the image that it belongs to."""

from collections.abc import Callable
from pathlib import Path

from msgspec import Struct

from beehive.errors import BeehiveError, UnavailableError
from beehive.messages.hubs import ListGrants
from modules.clients.oci.documents import Document
from modules.cloudhub.config import Mirror as Config
from modules.cloudhub.metrics import MirrorUsage
from modules.cloudhub.mirror.blob import Blob
from modules.cloudhub.mirror.cache import BlobCache
from modules.cloudhub.mirror.connections import Connections
from modules.cloudhub.mirror.errors import DeniedError
from modules.cloudhub.mirror.grants import GrantSource
from modules.cloudhub.mirror.image import Image
from modules.cloudhub.mirror.permissions import Grant
from modules.cloudhub.mirror.shared_calls import CLOSED, SharedCalls
from modules.cloudhub.mirror.sources import Sources
from modules.cloudhub.mirror.transfer import Pacer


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
    """The mirror while the hub is open. Its methods raise RejectedError or UnavailableError."""

    def __init__(self, config: Config, directory: Path, grants: GrantSource, usage: MirrorUsage) -> None:
        self.usage = usage
        self.connections = Connections(config.max_connections, usage)
        self.pacer = Pacer(config.max_bytes_per_second, usage)
        self._grants = grants
        self._calls = SharedCalls()
        self._cache = BlobCache(Path(config.cache or directory), config.cache_bytes, usage)
        self._sources = Sources(config, self._cache, self._calls)
        self._images: dict[Grant, Image] = {}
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
        self._grants.close()
        self._calls.close()
        self._cache.close()
        for image in self._images.values():
            image.close()

    async def _find(self, wanted: Wanted, has: Callable[[Image], bool]) -> Image:
        """Return the image for which `has` is true, among those that the node may download. Raise DeniedError if none.

        A node can be told to start before the informer has seen that change, so a refusal needs a fresh list of jobs.
        """
        tried = await self._images_of(wanted, fresh=False)
        if matching := await _first(wanted, tried, has):
            return matching
        images = await self._images_of(wanted, fresh=True)
        if matching := await _first(wanted, [image for image in images if image not in tried], has):
            return matching
        if not images:
            why = f"no unfinished job names {wanted.repository} for the node {wanted.node}"
            raise DeniedError(f"{why}, nor does cloudhub.mirror.images")
        raise DeniedError(
            f"{wanted.reference} does not belong to an image of {wanted.repository} that a job names for {wanted.node}"
        )

    async def _images_of(self, wanted: Wanted, *, fresh: bool) -> list[Image]:
        """Return the node's images in the repository, and close those whose jobs have ended."""
        request = ListGrants(node=wanted.node, path=wanted.path, host=wanted.host, fresh=fresh)
        grants, of_all_jobs = await self._grants.find(request)
        if self._closed:
            raise UnavailableError(CLOSED)
        for grant in self._images.keys() - of_all_jobs:
            self._images.pop(grant).close()
        self._images |= {grant: Image(grant, self._sources) for grant in grants if grant not in self._images}
        return [self._images[grant] for grant in grants]


async def _first(wanted: Wanted, images: list[Image], has: Callable[[Image], bool]) -> Image | None:
    """Return the first image for which `has` is true, or None.

    If no image is known to match and the reference contains a digest, each image's documents are searched. An error in
    one image does not stop the search in the others. It is raised only if none matches, and an error that a retry may
    cure is preferred.
    """
    matching = next(filter(has, images), None)
    if matching or not wanted.reference.startswith("sha256"):
        return matching
    problems: list[BeehiveError] = []
    for image in images:
        try:
            if await image.search(has):
                return image
        except BeehiveError as error:
            problems.append(error)
    if problems:
        raise next((problem for problem in problems if isinstance(problem, UnavailableError)), problems[0])
    return None
