"""Resolves a tag or pinned digest to the manifest for one architecture."""

import contextlib

import msgspec

from beehive.errors import RejectedError
from modules.clients.images.images import Images
from modules.clients.images.request import ImageRequest, Limits, Resolved
from modules.clients.oci.documents import read_document
from modules.clients.oci.manifest import check_manifest, choose, read_config
from modules.clients.oci.model import Config, Descriptor, Index, Manifest
from modules.clients.oci.reference import check_digest, content_digest, parse_repository
from modules.clients.oci.registry import ImageNotFoundError

_NESTED = 3


class Found(msgspec.Struct, frozen=True):
    """A resolved image with its manifest and configuration. Its layers have not been read."""

    image: Resolved
    manifest: Manifest
    config: Config
    indexes: tuple[bytes, ...] = ()
    """The indexes through which the manifest was found, outermost first."""
    body: bytes = b""
    """The manifest as it was received."""


async def resolve_image(images: Images, request: ImageRequest, limits: Limits) -> Found:
    """Resolve the request at one source, verifying every document on the way to the platform's manifest."""
    tag = request.wanted_tag()
    pin = check_digest(request.pin) if request.pin else ""
    if pin:
        body, declared = await _pinned(images, pin, tag)
    else:
        body, declared = await fetch_tagged(images, request)
    top_digest = content_digest(body)
    digest = top_digest
    document = read_document(body, declared)
    indexes = []
    for _ in range(_NESTED):
        if not isinstance(document, Index):
            break
        entry = choose(document, request.architecture)
        digest = check_digest(entry.digest)
        indexes.append(body)
        body = await _listed(images, entry)
        document = read_document(body, entry.media_type)
    if isinstance(document, Index):
        raise RejectedError("The image's index is nested too deeply.")
    size = check_manifest(document, limits)
    config = read_config(await images.small(document.config), document, request.architecture)
    image = Resolved(
        reference=f"{parse_repository(request.image).name}:{tag}",
        source=images.name,
        index_digest=top_digest if top_digest != digest else None,
        manifest_digest=digest if images.keeps_digests else None,
        architecture=request.architecture,
        layers=len(document.layers),
        size=size,
    )
    return Found(image, document, config, tuple(indexes), body)


async def fetch_tagged(images: Images, request: ImageRequest) -> tuple[bytes, str]:
    """Fetch the document of the first possible tag that exists. If none does, raise the error for the first."""
    first, *others = request.possible_tags()
    try:
        return await images.document(first)
    except ImageNotFoundError:
        for tag in others:
            with contextlib.suppress(RejectedError):  # The hub of an earlier release denies this tag.
                return await images.document(tag)
        raise


async def _pinned(images: Images, pin: str, tag: str) -> tuple[bytes, str]:
    """Fetch the pinned document, wherever the tag points. If it is missing, name the tag's digest in the error."""
    try:
        body, declared = await images.document(pin)
    except ImageNotFoundError as error:
        with contextlib.suppress(ImageNotFoundError):
            tagged, _ = await images.document(tag)
            raise RejectedError(
                f"{images.name} has nothing with the pinned digest {pin}; its tag {tag} is {content_digest(tagged)}."
            ) from error
        raise
    if content_digest(body) != pin:
        raise RejectedError(
            f"{images.name} returned a manifest with the digest {content_digest(body)} where {pin} is pinned."
        )
    return body, declared


async def _listed(images: Images, entry: Descriptor) -> bytes:
    body, _ = await images.document(entry.digest)
    if len(body) != entry.size or content_digest(body) != entry.digest:
        raise RejectedError(f"{images.name} returned a manifest that is not the one its index names ({entry.digest}).")
    return body
