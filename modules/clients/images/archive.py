"""Reads images from a local tar file, plain or gzipped, which is either an OCI layout or the output of `docker
save`.
"""

import posixpath
from collections.abc import Callable
from pathlib import Path
from typing import Final

import anyio.to_thread
import msgspec

from beehive.errors import RejectedError, UnavailableError
from modules.clients.images.extraction.tar import TarReader
from modules.clients.images.images import Images
from modules.clients.images.layout import LayoutImages
from modules.clients.images.request import Limits
from modules.clients.oci import DOCKER_CONFIG, DOCKER_LAYER, DOCKER_MANIFEST
from modules.clients.oci.documents import decode
from modules.clients.oci.files import Extent, open_extent, read_all
from modules.clients.oci.model import Config, Descriptor
from modules.clients.oci.reference import Repository, content_digest, parse_repository
from modules.clients.oci.registry import ImageNotFoundError

_MAX_FILES: Final = 10_000
_MAX_UNCOMPRESSED: Final = 64 << 30
_LINKS: Final = 5


class ArchiveFiles:
    """An index of the files in a tar archive, built by scanning it once for their offsets."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._extents: dict[str, Extent] = {}
        self._links: dict[str, str] = {}
        try:
            whole = Extent(file, 0, file.stat().st_size)
        except FileNotFoundError as error:
            raise UnavailableError(f"There is no {file}.") from error
        except OSError as error:
            raise UnavailableError(f"{file} cannot be read: {error.strerror}.") from error
        with open_extent(whole) as read:
            self._gzipped = read(2) == b"\x1f\x8b"
        content = Extent(file, 0, _MAX_UNCOMPRESSED, gzipped=True) if self._gzipped else whole
        with open_extent(content) as read:
            self._scan(read)

    def find(self, name: str) -> Extent:
        for _ in range(_LINKS):
            if name in self._extents:
                return self._extents[name]
            if name not in self._links:
                break
            name = self._links[name]
        raise ImageNotFoundError(f"{self._file} has no {name!r}.")

    def _scan(self, read: Callable[[int], bytes]) -> None:
        at = 0

        def counted(count: int) -> bytes:
            nonlocal at
            data = read(count)
            at += len(data)
            return data

        for number, member in enumerate(TarReader(counted)):
            if number >= _MAX_FILES:
                raise RejectedError(f"{self._file} has more than the {_MAX_FILES:,} files that are allowed.")
            name = posixpath.normpath(member.name)
            if member.kind == "file":
                self._extents[name] = Extent(self._file, at, member.size, self._gzipped)
            elif member.kind == "symlink":
                self._links[name] = posixpath.normpath(posixpath.join(posixpath.dirname(name), member.target))
            elif member.kind == "link":
                self._links[name] = posixpath.normpath(member.target)


class _Saved(msgspec.Struct, rename="pascal"):
    """One image in the `manifest.json` that `docker save` writes."""

    config: str
    repo_tags: tuple[str, ...] | None
    layers: tuple[str, ...]


class DockerImages:
    """One repository in a `docker save` archive. The format keeps no registry manifest, so no digest can be pinned."""

    def __init__(self, name: str, files: ArchiveFiles, repository: Repository, limits: Limits) -> None:
        self.name = name
        self.received = 0
        self.keeps_digests = False
        self._files = files
        self._repository = repository
        self._limits = limits
        self._blobs: dict[str, Extent] = {}

    async def document(self, reference: str) -> tuple[bytes, str]:
        return await anyio.to_thread.run_sync(self._document, reference)

    async def referrers(self, digest: str) -> tuple[Descriptor, ...]:
        return ()

    async def small(self, blob: Descriptor) -> bytes:
        return await anyio.to_thread.run_sync(read_all, self._blobs[blob.digest], self._limits.document)

    async def layer(self, blob: Descriptor, work: Path) -> Extent:
        return self._blobs[blob.digest]

    def _document(self, reference: str) -> tuple[bytes, str]:
        """Synthesise the manifest that the archive lacks. Layers are verified against the configuration's digests."""
        if reference.startswith("sha256:"):
            raise RejectedError(
                f"{self.name} comes from 'docker save' and keeps no digest; use an OCI archive for a pin."
            )
        saved = self._saved(reference)
        config = self._blob(saved.config, DOCKER_CONFIG, "")
        body = read_all(self._blobs[config.digest], self._limits.document)
        diff_ids = decode(Config, body, "The image's configuration").rootfs.diff_ids
        if len(diff_ids) != len(saved.layers):
            raise RejectedError(f"{self.name} is corrupt: its configuration lists a different number of layers.")
        pairs = zip(saved.layers, diff_ids, strict=True)
        layers = [self._blob(name, DOCKER_LAYER, diff_id) for name, diff_id in pairs]
        manifest = {"schemaVersion": 2, "mediaType": DOCKER_MANIFEST, "config": config, "layers": layers}
        return msgspec.json.encode(manifest), DOCKER_MANIFEST

    def _saved(self, tag: str) -> _Saved:
        body = read_all(self._files.find("manifest.json"), self._limits.document)
        for image in decode(tuple[_Saved, ...], body, f"manifest.json of {self.name}"):
            for name in image.repo_tags or ():
                repository, _, saved_tag = name.rpartition(":")
                if saved_tag == tag and parse_repository(repository) == self._repository:
                    return image
        raise ImageNotFoundError(f"{self.name} has no {self._repository.name}:{tag}.")

    def _blob(self, name: str, media_type: str, digest: str) -> Descriptor:
        extent = self._files.find(posixpath.normpath(name))
        digest = digest or content_digest(read_all(extent, self._limits.document))
        self._blobs[digest] = extent
        return Descriptor(media_type, digest, extent.size)


def read_archive(file: Path, repository: Repository, limits: Limits) -> Images:
    """Detect the archive's format and return its images. Blocks."""
    files = ArchiveFiles(file)
    for name, kind in (("index.json", LayoutImages), ("manifest.json", DockerImages)):
        try:
            files.find(name)
        except ImageNotFoundError:
            continue
        images: Images = kind(f"Archive {file}", files, repository, limits)
        return images
    raise RejectedError(
        f"{file} is neither an OCI archive nor one of 'docker save'; of compressed archives, only gzip is supported."
    )
