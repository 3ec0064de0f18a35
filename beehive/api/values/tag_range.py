"""Read the range in `follow.tags`, as npm and Flux write it or as plain comparisons.

A text that `parse_range` accepts keeps that meaning. Any other has npm's, and may also have commas between its parts.
As in Flux, a lower bound that ends with `-0` admits the pre-releases of all versions in the range.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from beehive.api.values.version import all_numbers, canonical, pre_release_rank
from beehive.api.values.version_range import MAX_RANGE_LENGTH, Bound, is_in_range, is_pre_release, parse_range

_PART = re.compile(
    r"(?P<operator>>=|<=|~>|[<>=^~]|)v?(?P<numbers>[0-9xX*.]{1,60}+)(?P<suffix>[-+][-+.0-9A-Za-z]{1,40}+|)"
)
_OPERATORS = (">=", "<=", "~>", ">", "<", "=", "^", "~")
_WILDCARDS = ("x", "X", "*")
_FULL = 3
"""How many numbers a version has for npm."""


class TagRange(NamedTuple):
    """A version is in the range if it meets all bounds of one alternative."""

    alternatives: tuple[tuple[Bound, ...], ...]
    is_npm: bool

    def has(self, version: str) -> bool:
        return any(is_in_range(version, bounds) and self._allows(version, bounds) for bounds in self.alternatives)

    def _allows(self, version: str, bounds: tuple[Bound, ...]) -> bool:
        """For npm, a pre-release counts only if a bound is a pre-release of the same version."""
        if not self.is_npm or not is_pre_release(version):
            return True
        return any(
            is_pre_release(bound.version) and all_numbers(bound.version) == all_numbers(version) for bound in bounds
        )

    def list_edges(self) -> Iterator[str]:
        """Yield versions at and just after each bound. A range that has none of them is empty."""
        yield "v0.0.0"
        for bounds in self.alternatives:
            for bound in bounds:
                major, minor, patch, fourth = all_numbers(bound.version) or (0, 0, 0, 0)
                yield from (bound.version, f"v{major}.{minor}.{patch + 1}", f"v{major}.{minor}.{patch}.{fourth + 1}")
                yield f"{bound.version}.0" if is_pre_release(bound.version) else bound.version


def read_range(text: str) -> TagRange | None:
    """Return the range, or None if the text is not one."""
    bounds = parse_range(text)
    return TagRange((bounds,), is_npm=False) if bounds else _read_npm(text)


def explain_difference(text: str) -> str | None:
    """Name a version about which npm would decide otherwise, or return None."""
    ours = read_range(text)
    npm = _read_npm(text)
    if ours is None or npm is None:
        return None
    for version in ours.list_edges():
        if ours.has(version) != npm.has(version):
            return f"it {'includes' if ours.has(version) else 'excludes'} {version}, unlike in npm and Flux"
    return None


def _read_npm(text: str) -> TagRange | None:
    if len(text) > MAX_RANGE_LENGTH:
        return None
    alternatives = []
    is_npm = True
    for alternative in text.split("||"):
        words = alternative.replace(",", " ").split()
        if words[1:-1] == ["-"]:
            words = [f">={words[0]}", f"<={words[-1]}"]
        words = "".join(word if word in _OPERATORS else f"{word} " for word in words).split()
        is_npm = is_npm and not any(word.endswith("-0") and not word.startswith("<") for word in words)
        parts = list(map(_read_part, words))
        if not parts or None in parts:
            return None
        alternatives.append(tuple(bound for part in parts for bound in part or ()))
    return TagRange(tuple(alternatives), is_npm)


def _read_part(word: str) -> tuple[Bound, ...] | None:
    match = _PART.fullmatch(word)
    if match is None:
        return None
    written = match["numbers"].split(".")
    while written and written[-1] in _WILDCARDS:
        written.pop()
    if len(written) > _FULL or not all(map(str.isdigit, written)) or (match["suffix"] and len(written) < _FULL):
        return None
    numbers = list(map(int, written))
    suffix = match["suffix"]
    if suffix == "-0":  # It stands for the lowest pre-release. The operator `<` excludes those anyway.
        suffix = "" if match["operator"] == "<" else "-alpha"
    lowest = canonical(_version(numbers) + suffix)
    if all_numbers(lowest) is None or pre_release_rank(lowest) is None:
        return None
    return _to_bounds(match["operator"] or "=", numbers, lowest)


def _to_bounds(operator: str, numbers: list[int], lowest: str) -> tuple[Bound, ...]:
    if not numbers:
        return (Bound("<" if operator in ("<", ">") else ">=", lowest),)
    if operator == "^":
        fixed = next((position for position, number in enumerate(numbers, 1) if number), len(numbers))
        return Bound(">=", lowest), Bound("<", _after(numbers[:fixed]))
    if operator.startswith("~"):
        return Bound(">=", lowest), Bound("<", _after(numbers[:2]))
    if len(numbers) == _FULL or operator in (">=", "<"):
        return (Bound(operator, lowest),)

    # The numbers stand for all versions that begin with them.
    if operator == "=":
        return Bound(">=", lowest), Bound("<", _after(numbers))
    return (Bound(">=" if operator == ">" else "<", _after(numbers)),)


def _version(numbers: list[int]) -> str:
    return "v" + ".".join(map(str, [*numbers, 0, 0, 0][:_FULL]))


def _after(numbers: list[int]) -> str:
    """Return the lowest version after all those that begin with these numbers."""
    return _version([*numbers[:-1], numbers[-1] + 1])
