"""Enforces the host's image policy, which is set by `images.allow` and `images.requireDigest`.

Permission to create jobs must not imply permission to run any image as root on every node.
"""

import re
from collections.abc import Sequence

from beehive.errors import RejectedError
from modules.upgrader.images.reference import DEFAULT_HOST, Repository, parse_repository

KUBEEDGE_ONLY = ("docker.io/kubeedge/installation-package",)
"""The repositories that are allowed by default."""


def check_image(image: str, pin: str, *, allow: Sequence[str], require_digest: bool, target: str = "") -> Repository:
    """Return the repository that a job's `image` names. Raises RejectedError if the host's policy forbids it.

    A pattern matches a fully qualified repository. `*` matches within one path component and `**` across components.
    """
    repository = parse_repository(image)
    if not any(_matches(pattern, repository.name) for pattern in allow):
        allowed = ", ".join(allow) or "none"
        setting = f"upgrader.targets.{target}.allow" if target else "upgrader.images.allow"
        raise RejectedError(f"This host does not allow images from {repository.name}; allowed: {allowed} ({setting}).")
    if require_digest and not pin:
        raise RejectedError(
            f"This host installs {repository.name} only by digest (upgrader.images.requireDigest), and the job pins"
            " none for this architecture; set spec.imageDigestGatter."
        )
    return repository


def _matches(pattern: str, name: str) -> bool:
    host, slash, _ = pattern.partition("/")
    full = pattern if slash and ("." in host or ":" in host or "*" in host or host == "localhost") else ""
    pieces = re.split(r"(\*{1,2})", full or f"{DEFAULT_HOST}/{pattern}")
    wild = {"*": "[^/]*", "**": ".*"}
    return re.fullmatch("".join(wild.get(piece, re.escape(piece)) for piece in pieces), name) is not None
