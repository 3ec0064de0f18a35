"""Order releases, and select them by a range such as `>=2.1.0 <3.0.0`."""

import operator
import re
from collections.abc import Callable
from typing import NamedTuple

from beehive.api.values.version import all_numbers, build_number, canonical, image_tag, is_any_version, pre_release_rank

MAX_RANGE_LENGTH = 200
_BOUND = re.compile(r"(?P<comparison>>=|<=|>|<|=)(?P<version>\S+)")
_BUILD = re.compile(r"\+(?P<distribution>k3s|rke2r)(?P<number>[0-9]{1,9})\Z")

ReleaseOrder = tuple[tuple[int, ...], tuple[bool, list[tuple[bool, int, str]]], int]
_COMPARISONS: dict[str, Callable[[ReleaseOrder, ReleaseOrder], bool]] = {
    ">=": operator.ge,
    "<=": operator.le,
    ">": operator.gt,
    "<": operator.lt,
    "=": operator.eq,
}


class Bound(NamedTuple):
    """One comparison of a range."""

    comparison: str
    version: str


def release_order(version: str) -> ReleaseOrder:
    """Return the sort key that puts later releases last. It agrees with `is_newer` wherever that has an order."""
    # A version with a vendor's suffix has no rank, and sorts like the final release.
    rank = pre_release_rank(version) or (True, [])
    return all_numbers(version) or (), rank, build_number(version)


def is_later(version: str, other: str) -> bool:
    """Return whether `version` is a later release than `other`."""
    return release_order(version) > release_order(other)


def distribution_of(version: str) -> str | None:
    """Return `k3s` or `rke2r` for a version of those distributions, and None for any other."""
    build = _BUILD.search(canonical(version))
    return build["distribution"] if build else None


def version_of_tag(tag: str) -> str | None:
    """Return the version whose image has this tag, or None for tags such as `latest`, `2.1.0` and `v2.1.0-arm64`."""
    version = canonical(tag)
    is_ordered = is_any_version(version) and pre_release_rank(version) is not None
    return version if is_ordered and image_tag(version) == tag else None


def parse_range(text: str) -> tuple[Bound, ...] | None:
    """Return the bounds of a range, or None if it is not valid."""
    bounds = []
    for word in text.split():
        parts = _BOUND.fullmatch(word)
        if parts is None:
            return None
        version = parts["version"]
        if not is_any_version(version) or pre_release_rank(version) is None:
            return None
        bounds.append(Bound(parts["comparison"], canonical(version)))
    return tuple(bounds) if bounds and len(text) <= MAX_RANGE_LENGTH else None


def is_in_range(version: str, bounds: tuple[Bound, ...]) -> bool:
    """Return whether the version meets every bound. A pre-release counts only if a bound is one."""
    if is_pre_release(version) and not any(is_pre_release(bound.version) for bound in bounds):
        return False
    return all(_meets(version, bound) for bound in bounds)


def _meets(version: str, bound: Bound) -> bool:
    has_build_number = distribution_of(bound.version) is not None
    if bound.comparison == "<" and not is_pre_release(bound.version) and not has_build_number:
        # Only the numbers are compared, so that `<3.0.0` also excludes 3.0.0-rc1.
        return (all_numbers(version) or ()) < (all_numbers(bound.version) or ())
    # A build number such as `+k3s2` counts only if the bound has one too.
    compared = version if has_build_number else _BUILD.sub("", canonical(version))
    return _COMPARISONS[bound.comparison](release_order(compared), release_order(bound.version))


def is_pre_release(version: str) -> bool:
    rank = pre_release_rank(version)
    if rank is None:
        return False
    is_final, _ = rank
    return not is_final
