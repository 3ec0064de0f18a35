"""Parse and compare agent versions such as `v1.23.1`, `v1.30.4+k3s1` and `v1.23.1-acme.5`."""

import re

from beehive.api.limits import MAX_VERSION_LENGTH, VERSION

_VERSION = re.compile(VERSION)
_NUMBERS = re.compile(r"v?([0-9]{1,18})\.([0-9]{1,18})\.([0-9]{1,18})(?![0-9])")


def normalised(version: str) -> str:
    """Add the leading `v` to a version such as `1.12.1`. Return anything else unchanged."""
    return f"v{version}" if version[:1].isdigit() else version


def is_version(version: str) -> bool:
    """Return whether this is a version, with or without `v`, that fits the 63 characters of a tag or directory."""
    return len(version) <= MAX_VERSION_LENGTH and _VERSION.fullmatch(version) is not None


def image_tag(version: str) -> str:
    """Return the version's image tag. Tags cannot contain `+`, so `v1.30.4+k3s1` becomes `v1.30.4-k3s1`."""
    return normalised(version).replace("+", "-")


def same(one: str, other: str) -> bool:
    """Return whether two versions are equal, ignoring a missing leading `v`."""
    return normalised(one) == normalised(other)


def agent_version(whole: str) -> str:
    """Return `v1.22.0` for the kubelet version `v1.30.4-kubeedge-v1.22.0`, and any other version unchanged."""
    return whole.rpartition("-kubeedge-")[2]


def is_newer(one: str, other: str) -> bool:
    """Return whether `one` is newer than `other` by major.minor.patch. Vendor suffixes have no order."""
    own, others = numbers(one), numbers(other)
    return own is not None and others is not None and own > others


def numbers(version: str) -> tuple[int, int, int] | None:
    """Return the major, minor and patch numbers, or None if the string does not start like a version."""
    found = _NUMBERS.match(version)
    if not found:
        return None
    major, minor, patch = found.groups()
    return int(major), int(minor), int(patch)
