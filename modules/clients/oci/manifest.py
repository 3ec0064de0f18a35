"""Selects an image's manifest for this host's platform, and checks that the host can install it."""

from typing import Final, Protocol

from beehive.errors import RejectedError
from modules.clients.oci import CONFIG_TYPES, INDEX_TYPES, LAYER_TYPES, MANIFEST_TYPES
from modules.clients.oci.documents import decode
from modules.clients.oci.model import (
    Config,
    Descriptor,
    Index,
    Manifest,
    PartialPlatform,
)
from modules.clients.oci.reference import check_digest

_KERNEL_NAMES: Final = {
    "x86_64": "amd64",
    "aarch64": "arm64",
    "armv8l": "arm/v7",
    "armv7l": "arm/v7",
    "armv6l": "arm/v6",
    "i686": "386",
    "riscv64": "riscv64",
    "ppc64le": "ppc64le",
    "s390x": "s390x",
    "loongarch64": "loong64",
}
_USUAL_VARIANT: Final = {"arm": "v7", "arm64": "v8", "amd64": "v1"}
_VARIANTS_NEWEST_FIRST: Final[dict[str, tuple[str, ...]]] = {
    "arm": ("v7", "v6", "v5"),
    "amd64": ("v4", "v3", "v2", "v1"),
}


class Limits(Protocol):
    """How large an image may be."""

    @property
    def layers(self) -> int: ...

    @property
    def download(self) -> int: ...


def architecture_of(kernel_name: str) -> str:
    """Convert the output of `uname -m` to an OCI architecture name."""
    if kernel_name not in _KERNEL_NAMES:
        raise RejectedError(f"Machine {kernel_name!r} is not a supported architecture.")
    return _KERNEL_NAMES[kernel_name]


def choose(index: Index, architecture: str) -> Descriptor:
    """Return the best manifest for this architecture. Raises RejectedError listing the available platforms."""
    first_by_platform: dict[tuple[str, str], Descriptor] = {}
    for entry in index.manifests:
        platform = _key(entry)
        if platform is not None:
            first_by_platform.setdefault(platform, entry)
    for platform in acceptable(architecture):
        if platform in first_by_platform:
            return first_by_platform[platform]
    available = ", ".join(sorted({f"{name}/{variant}".rstrip("/") for name, variant in first_by_platform}))
    raise RejectedError(f"The image is not built for {architecture}, only for {available or 'no platform at all'}.")


def acceptable(architecture: str) -> tuple[tuple[str, str], ...]:
    """Return the compatible (architecture, variant) pairs, best first. A missing variant means the default one."""
    name, _, variant = architecture.partition("/")
    variant = variant or _USUAL_VARIANT.get(name, "")
    if name == "arm" and variant == "v8":
        variant = "v7"  # A 32-bit system on an ARMv8 processor runs the images for v7.
    variants = _VARIANTS_NEWEST_FIRST.get(name, ())
    if variant not in variants:
        return ((name, variant),)
    same_or_older = variants[variants.index(variant) :]
    return tuple((name, compatible) for compatible in same_or_older)


def can_run(built: PartialPlatform, architecture: str) -> bool:
    """Return whether a host of this `architecture` can run a container that was `built` for a platform.

    An amd64 host also runs 386 containers, and an arm64 host also runs arm containers.
    """
    if built.os not in ("", "linux"):
        return False
    built_architecture = _KERNEL_NAMES.get(built.architecture, built.architecture).partition("/")[0]
    host_architecture = architecture.partition("/")[0]
    if built_architecture == host_architecture == "arm" and built.variant:
        return (built_architecture, built.variant) in acceptable(architecture)
    return built_architecture in (host_architecture, {"amd64": "386", "arm64": "arm"}.get(host_architecture))


def _key(entry: Descriptor) -> tuple[str, str] | None:
    """Return the architecture and variant of an index entry, or None if it is not an image for Linux."""
    if entry.platform is None or entry.media_type not in MANIFEST_TYPES + INDEX_TYPES:
        return None
    return _normal(entry.platform.os, entry.platform.architecture, entry.platform.variant)


def _normal(system: str, architecture: str, variant: str) -> tuple[str, str] | None:
    """Return the architecture and its variant, with the default variant filled in, or None if the OS is not Linux."""
    if system != "linux":
        return None
    return architecture, variant or _USUAL_VARIANT.get(architecture, "")


def check_manifest(manifest: Manifest, limits: Limits) -> int:
    """Reject unsupported or oversized images, and return the total download size of the layers in bytes."""
    if manifest.config.media_type not in CONFIG_TYPES:
        raise RejectedError(
            f"This is not a container image but an artefact of type {manifest.config.media_type[:99]!r}."
        )
    if len(manifest.layers) > limits.layers:
        raise RejectedError(
            f"The image has {len(manifest.layers)} layers, more than the {limits.layers} that are allowed."
        )
    for descriptor in (manifest.config, *manifest.layers):
        check_digest(descriptor.digest)
        if descriptor.size < 0:
            raise RejectedError("The image's manifest lists a negative size.")
    for layer in manifest.layers:
        if layer.media_type not in LAYER_TYPES:
            raise RejectedError(f"The image has a layer of type {layer.media_type[:99]!r}, which cannot be read here.")
    total = sum(layer.size for layer in manifest.layers)
    if total > limits.download:
        raise RejectedError(
            f"The image's layers have {total:,} bytes, more than the {limits.download:,} that are allowed."
        )
    return total


def read_config(body: bytes, manifest: Manifest, architecture: str) -> Config:
    """Parse the configuration, and reject it if it is for another platform or does not match the manifest."""
    config = decode(Config, body, "The image's configuration")
    wanted = acceptable(architecture)
    host_architecture, _, _ = architecture.partition("/")
    # A configuration that names no variant is accepted for every variant of its architecture.
    fits_any_variant = config.os == "linux" and not config.variant and config.architecture == host_architecture
    if not fits_any_variant and _normal(config.os, config.architecture, config.variant) not in wanted:
        built = "/".join(filter(None, (config.os, config.architecture, config.variant)))
        raise RejectedError(
            f"The image's configuration says that it is built for {built}; this host is linux/{architecture}."
        )
    if len(config.rootfs.diff_ids) != len(manifest.layers):
        raise RejectedError("The image's configuration and its manifest disagree about the number of layers.")
    for diff_id in config.rootfs.diff_ids:
        check_digest(diff_id)
    return config
