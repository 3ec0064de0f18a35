"""Reads the remarks of a job's nodes, in whichever form the status has them."""

import re
from collections import defaultdict
from collections.abc import Iterable
from functools import lru_cache

from beehive.api.earlier.remarks import in_messages
from beehive.api.objects.nodeupgradejob import NodeEntry
from beehive.api.objects.remarks.codes import Remark, RemarkCode, known_code

_BITS = {code: 1 << position for position, code in enumerate(RemarkCode)}
_HEXADECIMAL = re.compile("[0-9a-f]{1,64}")


def remarks_of(entry: NodeEntry) -> tuple[Remark, ...]:
    """Return a node's remarks."""
    if entry.remark_bits:
        return _from_bits(entry.remark_bits)
    return entry.remarks or in_messages(entry.reason, entry.action_flow or ())


def warnings_of(entry: NodeEntry) -> tuple[Remark, ...]:
    """Return those of a node's remarks that warn."""
    return tuple(remark for remark in remarks_of(entry) if remark.warns)


def has_remark(entry: NodeEntry, code: RemarkCode) -> bool:
    """Return whether the node has made this remark."""
    return any(remark.code == code for remark in remarks_of(entry))


def items_of(entry: NodeEntry, code: RemarkCode) -> tuple[str, ...]:
    """Return the items of the node's remark with this code. A large job may have had no room for them."""
    return next((remark.items for remark in remarks_of(entry) if remark.code == code), ())


def warned_nodes(entries: Iterable[NodeEntry]) -> dict[str, list[str]]:
    """Return the names of the nodes that have each warning, by its code."""
    nodes = defaultdict[str, list[str]](list)
    for entry in entries:
        for warning in warnings_of(entry):
            nodes[warning.code].append(entry.node_name)
    return dict(nodes)


def count_warnings(entries: Iterable[NodeEntry]) -> dict[str, int] | None:
    """Return a job's `status.warnings`. This runs in every pass, so it reads no messages."""
    nodes = warned_nodes(entry for entry in entries if entry.remarks or entry.remark_bits)
    return {code: len(names) for code, names in nodes.items()} or None


def as_bits(remarks: Iterable[Remark]) -> str:
    """Return the codes of the remarks as a `NodeEntry.remark_bits`."""
    return f"{sum({_BITS[known_code(remark.code)] for remark in remarks}):x}"


@lru_cache(maxsize=256)
def _from_bits(text: str) -> tuple[Remark, ...]:
    bits = int(text, 16) if _HEXADECIMAL.fullmatch(text) else _BITS[RemarkCode.OTHER]
    if bits >> len(_BITS):  # A later release has more codes.
        bits |= _BITS[RemarkCode.OTHER]
    return tuple(code.of() for code, bit in _BITS.items() if bits & bit)
