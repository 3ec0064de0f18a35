"""The interface that every image source implements."""

from pathlib import Path
from typing import Protocol

from modules.clients.oci.files import Extent
from modules.clients.oci.model import Descriptor


class Images(Protocol):
    """One repository at one source. Methods raise ImageNotFoundError, RejectedError or UnavailableError."""

    name: str
    """A description of the source for messages."""
    received: int
    """The number of layer bytes received over the network."""
    keeps_digests: bool
    """Whether the source preserves original manifests, so that their digests match those at other sources."""

    async def document(self, reference: str) -> tuple[bytes, str]:
        """Return the index or manifest for a tag or digest, and its declared media type, which may be empty."""

    async def referrers(self, digest: str) -> tuple[Descriptor, ...]:
        """Return the manifests that may refer to this digest and that no tag leads to."""

    async def small(self, blob: Descriptor) -> bytes:
        """Return a small blob, such as the image configuration, after verifying its size and digest."""

    async def layer(self, blob: Descriptor, work: Path) -> Extent:
        """Make a layer available locally, verify its size and digest, and return its location."""
