"""Converts keadm's records and requests, as decoded JSON, from the forms in which earlier releases stored them."""

from typing import Any

import msgspec
from msgspec import Struct

from beehive.api.objects.remarks.codes import Remark, combined
from beehive.api.objects.remarks.text import read_remarks

_KEEPING_DATA = "RollbackKeepingData"
"""Releases 0.6.0 to 0.9.0 stored a rollback that keeps the data as this `work`."""


class _Envelope(Struct, frozen=True):
    """Releases 0.3.0 to 0.9.0 stored all but a plain upgrade in this. Its `number` counts in the sequence."""

    wrapped: dict[str, Any] | None = None
    number: int = 0


class _RemarksAsText(Struct, frozen=True):
    """The fields in which releases up to 0.9.0 recorded remarks as text. Those up to 0.7.0 had no others."""

    later_settings: str = ""
    unsaved: str = ""
    of_trees: tuple[str, ...] = ()
    left: str = ""
    process_remarks: dict[str, tuple[str, ...]] = {}


def unwrap(data: bytes) -> dict[str, Any]:
    """Return the fields of a stored record or request. Raises msgspec.MsgspecError."""
    return msgspec.json.decode(data, type=_Envelope).wrapped or msgspec.json.decode(data, type=dict[str, Any])


def wrap_update(stored: dict[str, Any]) -> object:
    """Return the record of a configuration update in an envelope, and anything else as it is.

    Release 0.9.0 looks only there for the values that it must hide from a service's log.
    """
    is_update = stored.get("order", {}).get("config") is not None
    return _Envelope(stored, stored["number"]) if is_update else stored


def convert_plan(plan: dict[str, Any]) -> None:
    """Turn the work that stands for keeping the data into the field."""
    if plan.get("work") == _KEEPING_DATA:
        plan.update(work="", keeps_data=True)


def convert_remarks(stored: dict[str, Any]) -> None:
    """Replace a record's remarks as text by data. Raises msgspec.ValidationError."""
    text = msgspec.convert(stored, _RemarksAsText)
    for name in _RemarksAsText.__struct_fields__:
        stored.pop(name, None)
    on_processes = (heading + ", ".join(names) for heading, names in text.process_remarks.items())
    in_text = read_remarks(text.later_settings, text.unsaved, *text.of_trees, text.left, *on_processes)
    as_data = msgspec.convert(stored.get("remarks", ()), tuple[Remark, ...])
    known_codes = {remark.code for remark in as_data}
    missing = [remark for remark in in_text if remark.code not in known_codes]
    if missing:
        stored["remarks"] = combined((*as_data, *missing))
