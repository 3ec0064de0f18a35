"""Reads images from a local OCI layout, stored in a directory or a tar file."""

from pathlib import Path
from typing import Protocol

import anyio.from_thread
import anyio.to_thread

from beehive.errors import RejectedError, UnavailableError
from modules.clients.images.extraction.decompress import CHUNK, Measured
from modules.clients.images.extraction.unpack import Extent, open_extent
from modules.clients.images.request import Limits
from modules.clients.oci.layout import NAMES, fit
from modules.clients.oci.manifest import read_document
from modules.clients.oci.model import Descriptor, Index
from modules.clients.oci.reference import Repository, check_digest, content_digest
from modules.clients.oci.registry import ImageNotFoundError


class Files(Protocol):
    """Access to a layout's files by relative path."""

    def find(self, name: str) -> Extent:
        """Return the location of a file. Raises ImageNotFoundError if it does not exist."""


class DirectoryFiles:
    """The files of a directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def find(self, name: str) -> Extent:
        file = self._directory / name
        try:
            return Extent(file, 0, file.stat().st_size)
        except (FileNotFoundError, NotADirectoryError) as error:
            raise ImageNotFoundError(f"There is no {file}.") from error
        except OSError as error:
            raise UnavailableError(f"{file} cannot be read: {error.strerror}.") from error


def read_layout(directory: Path, repository: Repository, limits: Limits) -> "LayoutImages":
    """Open a layout directory. Blocks. Raises UnavailableError if it is missing, as its disk may not be mounted yet."""
    index = directory / "index.json"
    if not index.exists():
        raise UnavailableError(f"There is no {index}.")
    return LayoutImages(f"Layout {directory}", DirectoryFiles(directory), repository, limits)


class LayoutImages:
    """One repository in a layout."""

    def __init__(self, name: str, files: Files, repository: Repository, limits: Limits) -> None:
        self.name = name
        self.received = 0
        self.keeps_digests = True
        self._files = files
        self._repository = repository
        self._limits = limits

    async def document(self, reference: str) -> tuple[bytes, str]:
        return await anyio.to_thread.run_sync(self._document, reference)

    async def referrers(self, digest: str) -> tuple[Descriptor, ...]:
        """Return the entries without a name. ORAS and `cosign save` store signatures so."""
        entries = await anyio.to_thread.run_sync(self._entries)
        return tuple(entry for entry in entries if not set(NAMES) & set(entry.annotations or ()))

    async def small(self, blob: Descriptor) -> bytes:
        return await anyio.to_thread.run_sync(self._small, blob)

    async def layer(self, blob: Descriptor, work: Path) -> Extent:
        return await anyio.to_thread.run_sync(self._layer, blob)

    def _document(self, reference: str) -> tuple[bytes, str]:
        if reference.startswith("sha256:"):
            extent = self._files.find(_blob_name(reference))
            return read_all(extent, self._limits.document), ""
        entry = self._entry(reference)
        return self._small(entry), entry.media_type

    def _entries(self) -> tuple[Descriptor, ...]:
        index = read_document(read_all(self._files.find("index.json"), self._limits.document))
        return index.manifests if isinstance(index, Index) else ()

    def _entry(self, tag: str) -> Descriptor:
        entries = self._entries()
        named = [entry for entry in entries if fit(entry.annotations, self._repository, tag) == "name"]
        matching = named or [entry for entry in entries if fit(entry.annotations, self._repository, tag) == "tag"]
        if not matching:
            raise ImageNotFoundError(f"{self.name} has no {self._repository.name}:{tag}.")
        if len({entry.digest for entry in matching}) > 1:
            raise RejectedError(f"{self.name} has several images under the name {self._repository.name}:{tag}.")
        return matching[0]

    def _small(self, blob: Descriptor) -> bytes:
        body = read_all(self._blob_extent(blob), self._limits.document)
        if content_digest(body) != blob.digest:
            raise RejectedError(f"{self.name} holds a file that does not have its digest {blob.digest}.")
        return body

    def _layer(self, blob: Descriptor) -> Extent:
        extent = self._blob_extent(blob)
        with open_extent(extent) as read:
            measured = Measured(read, blob.size, "A layer of the image", anyio.from_thread.check_cancelled)
            measured.drain()
        measured.check(blob.digest)
        return extent

    def _blob_extent(self, blob: Descriptor) -> Extent:
        extent = self._files.find(_blob_name(blob.digest))
        if extent.size != blob.size:
            raise RejectedError(f"{self.name} holds {extent.size:,} bytes where the manifest names {blob.size:,}.")
        return extent


def read_all(extent: Extent, limit: int) -> bytes:
    """Read a small file. Raises RejectedError if it exceeds `limit` bytes."""
    if extent.size > limit:
        raise RejectedError(f"{extent.file} holds {extent.size:,} bytes where at most {limit:,} are allowed.")
    with open_extent(extent) as read:
        pieces = []
        while piece := read(CHUNK):
            pieces.append(piece)
    return b"".join(pieces)


def _blob_name(digest: str) -> str:
    return f"blobs/{check_digest(digest).replace(':', '/')}"
