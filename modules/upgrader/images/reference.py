"""Image references. The hub's mirror reads them in the same way, so they are defined in `modules.net.reference`."""

from modules.net.reference import (
    DEFAULT_HOST,
    DEFAULT_REPOSITORY,
    Repository,
    address_of,
    check_digest,
    in_full,
    parse_repository,
    tag_of,
    without_tag,
)

__all__ = [
    "DEFAULT_HOST",
    "DEFAULT_REPOSITORY",
    "Repository",
    "address_of",
    "check_digest",
    "in_full",
    "parse_repository",
    "tag_of",
    "without_tag",
]
