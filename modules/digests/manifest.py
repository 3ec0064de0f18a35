"""Convert an image's manifest to digests or to an error for the job."""

from msgspec import Struct

from beehive.api.values.limits import MAX_ARCHITECTURES
from beehive.errors import RejectedError
from beehive.messages.images import Digests, DigestsResult, NoDigests
from modules.clients.oci import INDEX, INDEX_TYPES, MANIFEST, MANIFEST_TYPES
from modules.clients.oci.documents import read_as
from modules.clients.oci.model import Outline, PartialPlatform, PlatformEntry
from modules.clients.oci.reference import content_digest

_DEFAULT_ARCHITECTURES = ("amd64", "arm64")
"""The architectures pinned for a single manifest, which names no platform. v1alpha1's `value` pins the same ones."""
_DEFAULT_PORT = ":443"


def address(host: str) -> str:
    """Normalise `host[:port]` for comparison: lower case and without the default HTTPS port."""
    return host.lower().removesuffix(_DEFAULT_PORT)


class RegistryResponse(Struct, frozen=True):
    """A manifest as a registry returned it."""

    content_type: str = ""
    digest: str = ""
    """The `Docker-Content-Digest` header."""
    body: bytes = b""


def parse_response(response: RegistryResponse, source: str, image: str) -> DigestsResult:
    """Return the digests by architecture, or the reason there are none. `source` and `image` are used in messages."""
    digest = content_digest(response.body)
    if response.digest.startswith("sha256:") and response.digest != digest:
        return NoDigests(f"{source} returned a manifest that does not match its Docker-Content-Digest")
    try:
        document = read_as(Outline, Outline, response.body, "The manifest")
    except RejectedError:
        return NoDigests(f"{source} did not return an image manifest")
    kind = document.media_type or response.content_type.partition(";")[0].strip()
    kind = kind or (MANIFEST if document.manifests is None else INDEX)  # It is optional in a layout.
    if kind in INDEX_TYPES and document.manifests is not None:
        return _of_index(document.manifests, digest, source, image)
    if kind in MANIFEST_TYPES and document.layers is not None:
        return Digests(dict.fromkeys(_DEFAULT_ARCHITECTURES, digest))
    return NoDigests(f"{source} did not return an image manifest")


def _of_index(entries: tuple[PlatformEntry, ...], digest: str, source: str, image: str) -> DigestsResult:
    """Return the index's own digest for each Linux platform that it lists, or why it cannot be used."""
    platforms = [entry.platform for entry in entries if entry.platform is not None and entry.platform.os == "linux"]
    names = sorted(
        {
            _name(platform)
            for platform in platforms
            if platform.architecture.isascii() and platform.architecture.isalnum()
        }
    )
    if not names:
        return NoDigests(f"{image} in {source} is not built for any Linux platform")
    if len(names) > MAX_ARCHITECTURES:
        return NoDigests(f"{image} in {source} is built for more than {MAX_ARCHITECTURES} platforms")
    return Digests(dict.fromkeys(names, digest))


def _name(platform: PartialPlatform) -> str:
    """Return the platform's key in a job's digests. Only 32-bit `arm` includes its variant; arm64 is always v8."""
    variant = platform.variant if platform.variant.isascii() and platform.variant.isalnum() else ""
    return f"{platform.architecture}/{variant}" if variant and platform.architecture == "arm" else platform.architecture
