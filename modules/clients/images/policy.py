"""Enforces the host's image policy, which is set by `images.allow` and `images.requireDigest`.

Permission to create jobs must not imply permission to run any image as root on every node.
"""

from collections.abc import Sequence

from beehive.errors import RejectedError
from modules.clients.oci.reference import Repository, matches, parse_repository

KUBEEDGE_ONLY = ("docker.io/kubeedge/installation-package",)
"""The repositories that are allowed by default."""


def check_image(image: str, pin: str, *, allow: Sequence[str], require_digest: bool, target: str = "") -> Repository:
    """Return the repository that a job's `image` names. Raises RejectedError if the host's policy forbids it."""
    repository = parse_repository(image)
    if not any(matches(pattern, repository.name) for pattern in allow):
        allowed = ", ".join(allow) or "none"
        setting = f"upgrader.targets.{target}.allow" if target else "upgrader.images.allow"
        raise RejectedError(f"This host does not allow images from {repository.name}; allowed: {allowed} ({setting}).")
    if require_digest and not pin:
        raise RejectedError(
            f"This host installs {repository.name} only by digest (upgrader.images.requireDigest), and the job pins"
            " none for this architecture; set spec.imageDigestGatter."
        )
    return repository
