"""The request and result types of the image client."""

from pathlib import Path
from typing import Literal

import msgspec

from beehive.errors import RejectedError
from modules.clients.oci import MAX_MANIFEST_BYTES
from modules.clients.oci.reference import spellings, tag_of

MIB = 1024 * 1024

Policy = Literal["elf", "any"]
"""The check applied before a file is installed: `elf` requires an executable for this host, `any` checks nothing."""


class WantedFile(msgspec.Struct, frozen=True, kw_only=True):
    """A file to extract from the image. Only `to` determines its destination; the image cannot influence that."""

    path: str
    """The path in the image, such as `/usr/local/bin/keadm`. Links are resolved within the image."""
    alternatives: tuple[str, ...] = ()
    """Further paths in the image. If it lacks `path`, the first of these that it has is taken."""
    to: Path
    """The absolute destination. Missing directories get mode 0700, and an existing file is replaced atomically."""
    mode: int = 0o700
    """The permission bits of the installed file. The mode, owner and timestamps in the image are ignored."""
    policy: Policy = "elf"
    optional: bool = False
    """Whether to skip the file if the image does not contain it."""
    directory: bool = False
    """Whether to extract everything below `path` into `to`. Executables get mode 0755, other files 0644, and links
    become regular files. `policy` applies only to files that are also requested individually. The files of a release
    that `beehive image build` has made stay private if they are so in the image.
    """
    keeps_symlinks: bool = False
    """Whether the symlinks below a directory stay symlinks. They may then lead anywhere."""
    is_listed: bool = False
    """Whether the digests of a directory's files are noted beside it, so that they need not be read again.

    Such a directory keeps its empty directories, and the symlinks to its own files.
    """


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """Limits on the resources that an image may consume. All sizes are in bytes."""

    file: int = 512 * MIB
    """The maximum size of an extracted file."""
    files: int = 200_000
    """The maximum number of files in an extracted directory."""
    download: int = 2048 * MIB
    """The maximum total download size of an image's layers."""
    unpacked: int = 4096 * MIB
    """The maximum total size of the uncompressed layers. Only the requested files are written to disk, and this also
    limits their total size, counting each link as a file.
    """
    reserve: int = 0
    """The space that must remain free at the destination."""
    entries: int = 400_000
    """The maximum number of files and directories in all layers, including implied parent directories."""
    names: int = 64 * MIB
    """The maximum total length of all entry names."""
    document: int = MAX_MANIFEST_BYTES
    """The maximum size of an index, manifest, configuration or token response."""
    layers: int = 128
    patch_memory: int = 1024 * MIB
    """The most memory that applying a patch may take."""


class ImageRequest(msgspec.Struct, frozen=True, kw_only=True):
    """The image to fetch and the architecture to select."""

    image: str = ""
    """The repository from `spec.image`, or empty for KubeEdge's. `version` overrides any tag or digest in it."""
    version: str
    """The job's `spec.version`: `v1.23.0`; `1.23.0` is read as `v1.23.0`, `v1.30.4+k3s1` has the tag `v1.30.4-k3s1`."""
    architecture: str
    """An OCI architecture name such as `amd64` or `arm/v7`. `manifest.architecture_of` converts the kernel's name."""
    pin: str = ""
    """The digest of the image index or of this platform's manifest. If empty, the tag is resolved."""
    tag: str = ""
    """The tag, if it is not that of `version`."""

    def wanted_tag(self) -> str:
        """Return the tag to resolve. Raises RejectedError if `version` has none."""
        return self.tag or tag_of(self.version)

    def possible_tags(self) -> tuple[str, ...]:
        """Return the wanted tag, and any that stands for it at a source that lacks it."""
        return (self.tag,) if self.tag else spellings(self.wanted_tag())


class Signature(msgspec.Struct, frozen=True):
    """A cosign signature that has not been verified."""

    format: Literal["bundle", "simple"]
    payload: bytes
    value: bytes


class Evidence(msgspec.Struct, frozen=True, omit_defaults=True):
    """Everything that is needed to check an image's signatures again without a source. None of it is trusted."""

    signatures: tuple[Signature, ...] = ()
    indexes: tuple[bytes, ...] = ()
    """The indexes that lead to the platform's manifest. The signature of an index covers all that it lists."""


class Resolved(msgspec.Struct, frozen=True, kw_only=True):
    """A resolved image whose layers have not been read."""

    reference: str
    """The full repository and tag, such as `docker.io/kubeedge/installation-package:v1.23.0`."""
    source: str
    """A description of the source for messages."""
    index_digest: str | None
    """The digest of the index, or None if the reference points directly to a manifest."""
    manifest_digest: str | None
    """The manifest's digest, which can pin a later request. None for a `docker save` archive, which has none."""
    architecture: str
    layers: int
    size: int
    """The total download size of the layers in bytes."""
    evidence: Evidence = Evidence()
    """The image's signatures, if any were required."""


class PlacedFile(msgspec.Struct, frozen=True, kw_only=True):
    """A file or a directory that has been installed and synced at its destination."""

    path: str
    to: Path
    size: int
    sha256: str
    """The digest of the file or of the tree, as `sha256:…`."""


class DeltaUse(msgspec.Struct, frozen=True):
    """What became of an image's delta."""

    result: Literal["applied", "failed", "unmatched"]
    text: str
    """A clause for the log and the node's message."""


class Fetched(msgspec.Struct, frozen=True, kw_only=True):
    """An image whose requested files have all been installed."""

    image: Resolved
    files: tuple[PlacedFile, ...]
    received: int
    """The layer bytes that this call received over the network from `image.source`, including interrupted transfers."""
    delta: DeltaUse | None = None
    left_out: tuple[str, ...] = ()
    """The names of the release's files that were not requested."""


def check_files(files: tuple[WantedFile, ...]) -> None:
    """Raise RejectedError if no file is requested, or if a destination is relative, contains `..` or is repeated."""
    if not files:
        raise RejectedError("No file is requested from the image; name at least one.")
    places = [file.to for file in files]
    for file in files:
        if not file.to.is_absolute() or ".." in file.to.parts:
            raise RejectedError(
                f"{file.to} is not an absolute path without '..'; say where {file.path} is to be placed."
            )
        if places.count(file.to) > 1:
            raise RejectedError(f"{file.to} is the destination of two files; give each file its own.")
