"""Shortens remarks to fit a limit. Items give way and are counted, and every code stays."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.objects.remarks.codes import MAX_ITEMS, Remark
from beehive.text import shortened

MAX_ITEM_LENGTH = 256


class _Limits(NamedTuple):
    items_of_warning: int
    items_of_note: int
    item_length: int = MAX_ITEM_LENGTH


_STEPS = (
    _Limits(MAX_ITEMS, MAX_ITEMS),
    _Limits(10, 3),
    _Limits(3, 1),
    _Limits(1, 1),
    _Limits(1, 1, item_length=58),
    _Limits(1, 0, item_length=58),
    _Limits(0, 0),
)


def shorter_forms(remarks: Sequence[Remark]) -> Iterator[tuple[Remark, ...]]:
    """Yield the remarks in ever shorter forms. Warnings keep their items longest, and the last form has none."""
    for limits in _STEPS:
        yield tuple(_within(remark, limits) for remark in remarks)


def _within(remark: Remark, limits: _Limits) -> Remark:
    remark = remark.limited(limits.items_of_warning if remark.warns else limits.items_of_note)
    return replace(remark, items=tuple(shortened(item, limits.item_length) for item in remark.items))
