"""Parse and compare versions such as `v1.23.1`, `v1.30.4+k3s1`, `v1.23.1-acme.5` and `v2.90`."""

import re

from beehive.api.values.limits import ANY_VERSION, MAX_VERSION_LENGTH, PRESET_NAMES, VERSION

_VERSION = re.compile(VERSION)
_NUMBERS = re.compile(r"v?([0-9]{1,18})\.([0-9]{1,18})\.([0-9]{1,18})(?![0-9])")
_ANY_VERSION = re.compile(ANY_VERSION)
_ALL_NUMBERS = re.compile(r"v?(?P<numbers>[0-9]{1,18}(?:\.[0-9]{1,18}){1,3})(?!\.?[0-9])")
_DISTRIBUTION = re.compile(r"[-+](k3s[0-9]+|rke2r[0-9]+)\Z")
_STANDARD_SUFFIX = re.compile(r"(?:-(?P<pre_release>(?:alpha|beta|rc)[0-9]*(?:\.[0-9A-Za-z]{1,18})*))?(?:\+.*)?")
_PRE_RELEASE = re.compile(r"\A-(?:alpha|beta|rc)[0-9.]*+(?=\Z|\+)")


def normalised(version: str) -> str:
    """Add the leading `v` to a version such as `1.12.1`. Return anything else unchanged."""
    return f"v{version}" if version[:1].isdigit() else version


def is_version(version: str) -> bool:
    """Return whether this is a version, with or without `v`, that fits the 63 characters of a tag or directory."""
    return len(version) <= MAX_VERSION_LENGTH and _VERSION.fullmatch(version) is not None


def is_any_version(version: str) -> bool:
    """Like `is_version`, but also accept two or four numbers."""
    return len(version) <= MAX_VERSION_LENGTH and _ANY_VERSION.fullmatch(version) is not None


def is_version_for(version: str, target: str | None) -> bool:
    """Return whether a job with this `spec.target` may have this version."""
    return is_any_version(version) if target and target not in PRESET_NAMES else is_version(version)


def image_tag(version: str) -> str:
    """Return the version's image tag. Tags cannot contain `+`, so `v1.30.4+k3s1` becomes `v1.30.4-k3s1`."""
    return normalised(version).replace("+", "-")


def same_tag(one: str, other: str) -> bool:
    """Return whether two versions have the same image tag."""
    return one == other or image_tag(one) == image_tag(other)


def canonical(version: str) -> str:
    """Return the version as its program prints it. The image tag `v1.30.4-k3s1` becomes `v1.30.4+k3s1`."""
    return _DISTRIBUTION.sub(r"+\1", normalised(version))


def is_distribution(version: str) -> bool:
    """Return whether this is a version of K3s or RKE2."""
    return _DISTRIBUTION.search(version) is not None


def same(one: str, other: str) -> bool:
    """Return whether two versions are equal, ignoring a missing leading `v` and the spelling of an image tag."""
    return one == other or canonical(one) == canonical(other)


def agent_version(whole: str) -> str:
    """Return `v1.22.0` for the kubelet version `v1.30.4-kubeedge-v1.22.0`, and any other version unchanged."""
    return whole.rpartition("-kubeedge-")[2]


def is_newer(one: str, other: str) -> bool:
    """Return whether `one` is newer than `other`.

    Alpha, beta and rc releases are ordered as in semantic versioning. So are the builds of K3s and RKE2 by their
    numbers. Other suffixes and build metadata have no order.
    """
    own = all_numbers(one)
    others = all_numbers(other)
    if own is None or others is None:
        return False
    if own != others:
        return own > others
    own_rank = pre_release_rank(one)
    other_rank = pre_release_rank(other)
    if own_rank == other_rank and build_number(one) and build_number(other):
        return build_number(one) > build_number(other)
    return own_rank is not None and other_rank is not None and own_rank > other_rank


def build_number(version: str) -> int:
    """Return the 2 of `+k3s2` or `+rke2r2`, and 0 for a version of any other program."""
    build = _DISTRIBUTION.search(version)
    return int(build[1].removeprefix("k3s").removeprefix("rke2r")[:9]) if build else 0


def shape_of(version: str) -> tuple[int, str]:
    """Return how many numbers the version has, and its variant, such as `-alpine` or `+k3s`.

    Neither a pre-release nor the number of a build is a part of the variant.
    """
    text = canonical(version)
    match = _ALL_NUMBERS.match(text)
    if not match:
        return 0, text
    variant = _PRE_RELEASE.sub("", text[match.end() :])
    return match["numbers"].count(".") + 1, variant.rstrip("0123456789") if is_distribution(
        text
    ) else variant.partition("+")[0]


def pre_release_rank(version: str) -> tuple[bool, list[tuple[bool, int, str]]] | None:
    """Return the sort key that orders the pre-releases and the final release of one patch version.

    The key's first item is True for the final release. Return None for a vendor's suffix such as `-acme.5`, which
    has no order.

    The second item has a key for each dot-separated part of a pre-release. So `-alpha.1` sorts before `-rc.2`, that
    before `-rc.10`, and that before the final release.
    """
    suffix = _ALL_NUMBERS.sub("", canonical(version), count=1)
    match = _STANDARD_SUFFIX.fullmatch(suffix)
    if not match:
        return None
    pre_release = match["pre_release"]
    if not pre_release:
        return True, []
    return False, [_identifier_order(identifier) for identifier in pre_release.split(".")]


def _identifier_order(identifier: str) -> tuple[bool, int, str]:
    """Return the sort key of a part of a pre-release. As in semantic versioning, numbers sort by value, before text."""
    if identifier.isdigit():
        return False, int(identifier), ""
    return True, 0, identifier


def all_numbers(version: str) -> tuple[int, ...] | None:
    """Return four numbers, with zeros for those that the version lacks, or None if it does not start like a version."""
    match = _ALL_NUMBERS.match(version)
    if not match:
        return None
    written = tuple(map(int, match["numbers"].split(".")))
    return written + (0,) * (4 - len(written))


def numbers(version: str) -> tuple[int, int, int] | None:
    """Return the major, minor and patch numbers, or None if the string does not start like a version."""
    match = _NUMBERS.match(version)
    if not match:
        return None
    major, minor, patch = match.groups()
    return int(major), int(minor), int(patch)
