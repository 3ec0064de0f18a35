"""Looks up manifests in a directory in the OCI image layout, for the hub's mirror and for the digests of jobs."""

from collections.abc import Mapping
from pathlib import Path

import msgspec

from beehive.errors import RejectedError, UnavailableError
from modules.clients.oci import MAX_MANIFEST_BYTES
from modules.clients.oci.model import (
    Listing,
    NamedEntry,
)
from modules.clients.oci.reference import Repository, check_digest, content_digest, parse_repository
from modules.clients.oci.registry import ImageNotFoundError

NAMES = ("io.containerd.image.name", "org.opencontainers.image.ref.name")
"""The annotations in which an index names an image."""


class Layout:
    """A layout that may change at any time, and that may still be an empty directory.

    The methods block. They raise ImageNotFoundError, another RejectedError, or UnavailableError.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def path(self, digest: str) -> Path:
        """Return the file of a manifest or a blob."""
        return self._directory / "blobs" / check_digest(digest).replace(":", "/")

    def digests(self) -> list[str]:
        """Return the digests of the manifests that the layout's index lists."""
        return list(dict.fromkeys(entry.digest for entry in self._entries()))

    def has(self, repository: Repository, reference: str) -> bool:
        """Return whether there is a manifest with this tag or digest."""
        try:
            return bool(self.manifest(repository, reference))
        except ImageNotFoundError:
            return False

    def manifest(self, repository: Repository, reference: str) -> bytes:
        """Return the verified manifest or index with this tag or digest."""
        digest = reference if reference.startswith("sha256:") else self._tagged(repository, reference)
        body = _read(self.path(digest))
        if content_digest(body) != digest:
            raise RejectedError(f"{self.path(digest)} does not have its digest; delete it and copy the image again.")
        return body

    def tags(self, repository: Repository) -> list[str]:
        """Return the tags under which `manifest` finds an image of this repository."""
        tags: set[str] = set()
        for entry in self._entries():
            names = [(entry.annotations or {}).get(key, "") for key in NAMES]
            candidates = {name.rpartition(":")[2] for name in names if name}
            tags.update(tag for tag in candidates if fit(entry.annotations, repository, tag))
        return sorted(tags)

    def _tagged(self, repository: Repository, tag: str) -> str:
        """Return the digest of the image with this tag. An entry with the full name wins over one with only the tag."""
        fits = [(fit(entry.annotations, repository, tag), entry.digest) for entry in self._entries()]
        named = {digest for matched_by, digest in fits if matched_by == "name"}
        tagged = {digest for matched_by, digest in fits if matched_by == "tag"}
        digests = named or tagged
        if not digests:
            raise ImageNotFoundError(f"Layout {self._directory} has no {repository.name}:{tag}.")
        if len(digests) > 1:
            raise RejectedError(f"Layout {self._directory} has several images under the name {repository.name}:{tag}.")
        return digests.pop()

    def _entries(self) -> tuple[NamedEntry, ...]:
        path = self._directory / "index.json"
        try:
            return msgspec.json.decode(_read(path), type=Listing[NamedEntry]).manifests or ()
        except ImageNotFoundError:
            return ()
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:  # It may be half written.
            raise UnavailableError(f"{path} is not an OCI index: {error}.") from None


def fit(annotations: Mapping[str, str] | None, repository: Repository, tag: str) -> str:
    """Return how an index entry matches the image: "name" for the full name, "tag" for the tag alone, or ""."""
    names = [text for key in NAMES if (text := (annotations or {}).get(key))]
    if any(is_name(text, repository, tag) for text in names):
        return "name"
    return "tag" if names and all(text == tag for text in names) else ""


def is_name(text: str, repository: Repository, tag: str) -> bool:
    """Return whether a name in a layout means this repository and tag."""
    name, colon, named_tag = text.rpartition(":")
    if not colon or named_tag != tag or "/" in named_tag:
        return False
    try:
        return parse_repository(name) == repository
    except RejectedError:
        return False


def _read(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            body = file.read(MAX_MANIFEST_BYTES + 1)
    except FileNotFoundError:
        raise ImageNotFoundError(f"There is no {path}.") from None
    except OSError as error:
        raise UnavailableError(f"{path} cannot be read: {error.strerror}.") from None
    if len(body) > MAX_MANIFEST_BYTES:
        raise RejectedError(f"{path} has more than the {MAX_MANIFEST_BYTES:,} bytes that a manifest may have.")
    return body
