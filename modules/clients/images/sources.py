"""The kinds of image source, and the settings for connecting to registries.

These values come only from the host's configuration and identity, never from a job.
"""

from collections.abc import Callable, Mapping
from pathlib import Path

import msgspec

from modules.clients.images.pace import Pace
from modules.clients.images.request import DeltaUse
from modules.clients.oci.credentials import Credentials
from modules.clients.oci.registry import Tls


class RegistrySource(
    msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="registry", forbid_unknown_fields=True
):
    """A registry that implements the OCI distribution protocol: either the image's own or a mirror."""

    host: str = ""
    """The mirror's `host[:port]`, or empty for the registry in the image name."""
    prefix: str = ""
    """The prefix added to repository names on this mirror, such as `dockerhub-proxy/`."""
    mirrors: str = ""
    """The only registry for whose images this source is used, such as `docker.io`. Empty means all."""
    is_hub: bool = False
    """Whether this is the hub's mirror. The host presents its node's certificate there, and no login."""

    # The following come from containerd's configuration.
    path: str = ""
    """The repository's path at this source, if it is not the prefix and the usual path."""
    api_path: str = "/v2"
    namespace: str = ""
    plain_http: bool = False
    http_fallback: bool = False
    headers: Mapping[str, str] = {}
    tls: Tls = Tls()
    login: Credentials | None = None
    resolves: bool = True
    """Whether the source is trusted to say which image a tag means. Otherwise it serves only pinned images."""


class LayoutSource(
    msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="layout", forbid_unknown_fields=True
):
    """A local directory in the OCI image layout."""

    directory: Path


class ArchiveSource(
    msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="archive", forbid_unknown_fields=True
):
    """A local tar file: an OCI layout (`skopeo copy … oci-archive:`) or what `docker save` writes."""

    file: Path


class StoreSource(msgspec.Struct, frozen=True, kw_only=True, tag_field="kind", tag="store", forbid_unknown_fields=True):
    """The content store of a containerd on this host. Its layers are also used for an image from another source."""

    directory: Path
    ctr: tuple[str, ...]
    """The command that runs `ctr` for this containerd."""


class UnusableSource(msgspec.Struct, frozen=True, tag_field="kind", tag="unusable"):
    """A file of the host's runtime that may name sources but cannot be read. It is mentioned if all others fail."""

    reason: str


Source = RegistrySource | LayoutSource | ArchiveSource | StoreSource | UnusableSource


class Access(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The settings for connecting to registries."""

    plain_http: tuple[str, ...] = ()
    """The `host[:port]` of registries that use plain HTTP. All others must present a trusted certificate."""
    ca_file: Path | None = None
    """A PEM file with CAs to trust in addition to the system's."""
    auth_file: Path | None = None
    """A credentials file in the format of Docker's `config.json`, read only when a registry requires authentication.
    Credentials are sent only to their own registry and to the token server that it names.
    """
    connect_timeout: float = 10.0
    """The connection timeout in seconds."""
    read_timeout: float = 30.0
    """Seconds without data after which a transfer counts as interrupted."""
    attempts: int = 5
    """The maximum number of consecutive failed transfers that make no progress."""
    pause: float = 0.5
    """The initial retry delay in seconds. It doubles with each further failure that makes no progress."""
    proxy: str = ""
    """The proxy to use instead of the environment's."""
    pace: Pace | None = None
    """The limit on the rate at which layers and patches are received."""
    use_hub: bool = True
    """Whether to ask the hub's mirror, which serves only the images of jobs."""
    documents: dict[tuple[str, ...], tuple[bytes, str]] | None = None
    """A cache of the indexes, manifests and configurations that registries returned. Calls that share it resolve a tag
    only once, which is what Docker Hub's rate limit counts.
    """
    reached: set[str] = msgspec.field(default_factory=set)
    """The registries that have answered a call with these settings. The hub is not among them."""
    on_progress: Callable[[int, int], None] | None = None
    """A callback for the bytes of the layers that are on this host so far, and their total size."""
    on_read: Callable[[str, int], None] = lambda _source, _size: None
    """A callback for the kind of source (see `metrics.SOURCES`) and the number of layer bytes just read from it."""
    on_delta: Callable[[DeltaUse], None] = lambda _use: None
    """A callback for what became of the image's delta, once the files are extracted."""
