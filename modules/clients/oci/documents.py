"""Reads from a manifest or an index what it refers to. The mirror passes the bytes on unchanged."""

import msgspec
from msgspec import Struct

from beehive.errors import RejectedError
from modules.clients.oci import INDEX, INDEX_TYPES, MANIFEST, MANIFEST_TYPES
from modules.clients.oci.model import (
    Links,
)
from modules.clients.oci.reference import check_digest, content_digest

_FIELDS = msgspec.json.Decoder(Links)


class Document(Struct, frozen=True):
    """A manifest or an index."""

    body: bytes
    digest: str
    media_type: str
    manifests: tuple[str, ...]
    blobs: dict[str, int]
    """The size of each blob by its digest."""
    subject: str
    """The digest of the manifest that this one is attached to, if any."""


def parse(body: bytes, origin: str) -> Document:
    """Parse a document. Raises RejectedError, whose message begins with `origin`."""
    try:
        fields = _FIELDS.decode(body)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise RejectedError(f"{origin} has a manifest that cannot be read: {error}") from None
    blobs = (*([fields.config] if fields.config else ()), *(fields.layers or ()))
    refers_to_nothing = not blobs and fields.manifests is None
    if refers_to_nothing or any(blob.size < 0 for blob in blobs):
        raise RejectedError(f"{origin} has a manifest that is neither a valid OCI nor a Docker schema 2 manifest")
    implied = MANIFEST if fields.manifests is None else INDEX
    return Document(
        body=body,
        digest=content_digest(body),
        media_type=fields.media_type if fields.media_type in INDEX_TYPES + MANIFEST_TYPES else implied,
        manifests=tuple(check_digest(entry.digest) for entry in fields.manifests or ()),
        blobs={check_digest(blob.digest): blob.size for blob in blobs},
        subject=fields.subject.digest if fields.subject else "",
    )


def index_of(referrers: list[Document]) -> bytes:
    """Return the response of the referrers API that lists these documents."""

    def described(document: Document) -> dict[str, object]:
        fields = _FIELDS.decode(document.body)
        kind = fields.artifact_type or (fields.config.media_type if fields.config else "")
        optional = {"artifactType": kind, "annotations": fields.annotations}
        required = {"mediaType": document.media_type, "digest": document.digest, "size": len(document.body)}
        return required | {name: value for name, value in optional.items() if value}

    return msgspec.json.encode({"schemaVersion": 2, "mediaType": INDEX, "manifests": list(map(described, referrers))})
