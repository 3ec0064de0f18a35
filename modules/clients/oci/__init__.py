"""OCI images for every part of Beehive: their documents and names, the registry client, and the layout on disk.

This is a library, not a module on the bus. This file has the media types and limits of the OCI image specification 1.1,
and their equivalents in Docker's schema 2.
"""

from typing import Final

MAX_MANIFEST_BYTES: Final = 4 * 1024 * 1024
"""The maximum size of a manifest or an index, following the OCI distribution specification."""

INDEX: Final = "application/vnd.oci.image.index.v1+json"
MANIFEST: Final = "application/vnd.oci.image.manifest.v1+json"
CONFIG: Final = "application/vnd.oci.image.config.v1+json"
GZIP_LAYER: Final = "application/vnd.oci.image.layer.v1.tar+gzip"
DOCKER_MANIFEST: Final = "application/vnd.docker.distribution.manifest.v2+json"
DOCKER_CONFIG: Final = "application/vnd.docker.container.image.v1+json"
DOCKER_LAYER: Final = "application/vnd.docker.image.rootfs.diff.tar"

INDEX_TYPES: Final = (INDEX, "application/vnd.docker.distribution.manifest.list.v2+json")
MANIFEST_TYPES: Final = (MANIFEST, DOCKER_MANIFEST)
CONFIG_TYPES: Final = (CONFIG, DOCKER_CONFIG)
LAYER_TYPES: Final = (
    "application/vnd.oci.image.layer.v1.tar",
    GZIP_LAYER,
    "application/vnd.oci.image.layer.v1.tar+zstd",
    DOCKER_LAYER,
    f"{DOCKER_LAYER}.gzip",
    f"{DOCKER_LAYER}.zstd",
)
ACCEPT: Final = ", ".join(MANIFEST_TYPES + INDEX_TYPES)
"""The `Accept` header of a request for a manifest."""
PROGRAMS_IN_IMAGE = "/usr/local/bin"
RELEASE_IN_IMAGE = "/release"
"""Where `image build` puts the single files of a user's own service, and the content of its archive or directory."""
