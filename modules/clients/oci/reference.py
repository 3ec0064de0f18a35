"""Converts a job's `image` and `version` to a fully qualified image reference.

Names are normalised as Docker does: the default registry is docker.io, where a single-component name gets the prefix
`library/`. The version overrides any tag or digest in `image`.
"""

import hashlib
import re

import msgspec

from beehive.errors import RejectedError

DEFAULT_REPOSITORY = "kubeedge/installation-package"
DEFAULT_HOST = "docker.io"
_HUB_ALIASES = ("index.docker.io", "registry-1.docker.io")
_HUB_ADDRESS = "registry-1.docker.io"

_HOST = re.compile(
    r"(?:[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?(?:\.[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?)*|\[[0-9a-fA-F:]+\])"
    r"(?::[0-9]{1,5})?"
)
_PATH = re.compile(r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*(?:/[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*)*")
_TAG = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,127}")
_DIGEST = re.compile(r"sha256:[0-9a-f]{64}")
_WRITTEN = re.compile(r"(?::[A-Za-z0-9_][A-Za-z0-9._-]{0,127})?(?:@sha256:[0-9a-fA-F]{64})?")
"""The optional tag and digest that may follow a repository name."""
_VERSION = re.compile(r"v?[0-9]+\.[0-9]+(?:[-+][0-9A-Za-z.+-]+|\.[0-9]+(?:[-+.][0-9A-Za-z.+-]+)?)?")
_MAX_LENGTH = 255


class Repository(msgspec.Struct, frozen=True):
    """A fully qualified repository."""

    host: str
    path: str

    @property
    def name(self) -> str:
        """Return the name used in messages and policies, such as `docker.io/kubeedge/installation-package`."""
        return f"{self.host}/{self.path}"

    @property
    def address(self) -> str:
        """Return the `host[:port]` to connect to."""
        return address_of(self.host)


class Tagged(msgspec.Struct, frozen=True):
    """An image with its tag, and the digest that it must have, if any."""

    repository: Repository
    tag: str
    pin: str = ""

    @property
    def name(self) -> str:
        """Return the full repository and the tag."""
        return f"{self.repository.name}:{self.tag}"


def parse_tagged(image: str) -> Tagged:
    """Parse `repository:tag` or `repository:tag@digest`. Raises RejectedError."""
    repository = parse_repository(image)
    tag, _, pin = image.removeprefix(without_tag(image)).removeprefix(":").partition("@")
    if not tag:
        raise RejectedError(f"{image[:_MAX_LENGTH]!r} has no tag; write one like registry.k8s.io/pause:3.10.")
    return Tagged(repository, tag, pin.lower())


class PodImage(msgspec.Struct, frozen=True):
    """An image as a container runtime understands it. A digest outranks a tag, and the default tag is `latest`."""

    repository: Repository
    reference: str
    """The digest, or else the tag."""

    @property
    def digest(self) -> str:
        """Return the digest, or an empty string if the image has only a tag."""
        return self.reference if ":" in self.reference else ""

    @property
    def name(self) -> str:
        """Return the name under which containerd stores the image."""
        return f"{self.repository.name}{'@' if self.digest else ':'}{self.reference}"


def parse_pod_image(image: str) -> PodImage:
    """Parse an image as it is written in a Pod. Raises RejectedError."""
    if not image:
        raise RejectedError("An image's name is empty; write one like registry.k8s.io/pause:3.10.")
    repository = parse_repository(image)
    tag, _, digest = image.removeprefix(without_tag(image)).removeprefix(":").partition("@")
    return PodImage(repository, digest.lower() or tag or "latest")


def address_of(host: str) -> str:
    """Return a registry's network address. Docker Hub's differs from the host in its image names."""
    return _HUB_ADDRESS if host in (DEFAULT_HOST, *_HUB_ALIASES) else host


def parse_repository(image: str) -> Repository:
    """Parse `spec.image`, ignoring its tag and digest. Raises RejectedError if it is not a valid image name."""
    text = without_tag(image or DEFAULT_REPOSITORY)
    first, slash, rest = text.partition("/")
    # As in Docker, the first component is a registry if it has a dot, a port or a capital letter, or is `localhost`.
    has_registry = bool(slash) and ("." in first or ":" in first or first == "localhost" or first != first.lower())
    host, path = (first, rest) if has_registry else (DEFAULT_HOST, text)
    if host in _HUB_ALIASES:
        host = DEFAULT_HOST
    if host == DEFAULT_HOST and "/" not in path:
        path = f"library/{path}"
    valid_suffix = _WRITTEN.fullmatch(image.removeprefix(text) if image else "")
    if (
        not valid_suffix
        or len(image) > 2 * _MAX_LENGTH
        or len(path) > _MAX_LENGTH
        or not _HOST.fullmatch(host)
        or not _PATH.fullmatch(path)
    ):
        raise RejectedError(
            f"{image[:_MAX_LENGTH]!r} is not the name of an image; write one like {DEFAULT_REPOSITORY}."
        )
    return Repository(host.lower(), path)


def without_tag(image: str) -> str:
    """Remove `@digest` and `:tag` from an image name, keeping any registry port."""
    text = image.partition("@")[0]
    head, colon, tail = text.rpartition(":")
    return head if colon and "/" not in tail and not tail.endswith("]") else text


def tag_of(version: str) -> str:
    """Return a version's tag: `1.12.1` → `v1.12.1`, and `v1.30.4+k3s1` → `v1.30.4-k3s1`, as tags cannot contain `+`."""
    if not _VERSION.fullmatch(version):
        raise RejectedError(f"{version[:_MAX_LENGTH]!r} is not a version; write one like v1.23.0.")
    tag = (version if version.startswith("v") else f"v{version}").replace("+", "-")
    if not _TAG.fullmatch(tag):
        raise RejectedError(
            f"Version {version[:_MAX_LENGTH]!r} is not a valid image tag; a tag has at most 128 characters."
        )
    return tag


def spellings(tag: str) -> tuple[str, str]:
    """Return the tags under which a version's image is looked for, in order: `v2.1.0`, and then `2.1.0`."""
    return tag, tag.removeprefix("v")


def in_full(image: str, version: str) -> str:
    """Return the repository and tag, such as `docker.io/kubeedge/installation-package:v1.23.0`."""
    return f"{parse_repository(image).name}:{tag_of(version)}"


def content_digest(data: bytes) -> str:
    """Return the digest of a manifest or a blob."""
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def check_digest(digest: str) -> str:
    """Return the digest in lower case. Raises RejectedError unless it is `sha256:` and 64 hexadecimal digits."""
    lowered = digest.lower()
    if not _DIGEST.fullmatch(lowered):
        raise RejectedError(f"{digest[:_MAX_LENGTH]!r} is not a digest; write sha256: and 64 hexadecimal digits.")
    return lowered


def matches(pattern: str, name: str) -> bool:
    """Return whether a pattern of an allowlist matches a fully qualified repository.

    `*` matches within one path component and `**` across components.
    """
    first, slash, _ = pattern.partition("/")
    looks_like_host = first == "localhost" or any(character in first for character in ".:*")
    if not (slash and looks_like_host):
        pattern = f"{DEFAULT_HOST}/{pattern}"
    wildcards = {"*": "[^/]*", "**": ".*"}
    pieces = re.split(r"(\*{1,2})", pattern)
    expression = "".join(wildcards.get(piece, re.escape(piece)) for piece in pieces)
    return re.fullmatch(expression, name) is not None
