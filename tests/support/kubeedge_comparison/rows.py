"""The row type of the tables in `tests/vectors/kubeedge/differences.md`."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple


class Row(NamedTuple):
    """One test vector with KubeEdge's result and Beehive's."""

    case: str
    theirs: str
    ours: str
    why: str = ""
    """Why the results differ, or an empty string if they are the same."""


def with_reasons(cases: Iterable[tuple[str, str, str]], why: Mapping[str, str]) -> list[Row]:
    """Build a row from each (case, theirs, ours), taking its reason from `why`."""
    return [Row(case, theirs, ours, why.get(case, "")) for case, theirs, ours in cases]
