"""Translates records and requests between their form in memory and the one that all releases store.

In memory, a plan names its `work`, and each kind has a section of the record. On disk, all fields lie side by side.

A released keadm resumes whatever it can decode as a kind that it knows. All but a plain upgrade is therefore stored in
an envelope that releases before 0.3.0 cannot decode. Work that 0.3.0 lacks also has `reboot: null`, which it refuses.
"""

from typing import Any, TypeVar

import msgspec
from msgspec import Struct

_T = TypeVar("_T", bound=Struct)

SECTION_DEFAULTS: dict[str, Any] = {
    "saved_database": "",
    "data_since": 0.0,
    "announced": "",
    "snapshot": "",
    "restored": [],
    "healthy_targets": [],
    "prepared_targets": [],
}
"""The fields of the sections that every stored record has, with their defaults."""


class _Envelope(Struct, frozen=True):
    """The form that older releases ignore. They still count `number` in their sequence."""

    wrapped: dict[str, Any] | None = None
    number: int = 0


def encode_stored(value: Struct, *, runs_kubeadm: bool) -> bytes:
    """Encode a record or a request for its file."""
    stored = flatten(value)
    plan = _plans_in(stored)[0]
    is_plain = plan["reboot"] is False and not (plan["config"] or plan["packages"] or runs_kubeadm)
    return msgspec.json.encode(stored if is_plain else _Envelope(stored, stored.get("number", 0)))


def flatten(value: Struct) -> dict[str, Any]:
    """Return the stored fields of a record or a request."""
    stored = msgspec.json.decode(msgspec.json.encode(value), type=dict[str, Any])
    for plan in _plans_in(stored):
        if plan["work"] in ("", "ConfigUpdate", "Reboot"):
            plan.update(config=plan.pop("details"), reboot=plan.pop("work") == "Reboot")
        else:
            plan.update(reboot=None)
    sections = stored.pop("sections", {})
    return dict(**stored, **sections)  # This fails if a section reuses the name of a common field.


def decode_stored(data: bytes, wanted: type[_T]) -> _T:
    """Decode what any release has stored. Raises msgspec.MsgspecError."""
    stored = msgspec.json.decode(data, type=_Envelope).wrapped or msgspec.json.decode(data)
    try:
        for plan in _plans_in(stored):
            if "work" not in plan:
                plan.update(work=_work_of(plan), details=plan.get("config"))
    except (LookupError, TypeError, AttributeError) as error:
        raise msgspec.ValidationError(f"the plan is damaged: {error!r}") from None
    stored["sections"] = {
        name: msgspec.convert(value, type(SECTION_DEFAULTS.get(name, value)))
        for name, value in (SECTION_DEFAULTS | stored).items()
        if name not in wanted.__struct_encode_fields__
    }
    return msgspec.json.decode(msgspec.json.encode(stored), type=wanted)


def _work_of(plan: dict[str, Any]) -> str:
    """Return the work that a stored plan stands for. An update without its fields or its file counts as damaged."""
    if (config := plan.get("config")) is not None:
        msgspec.convert((config["fields"], config["location"]["path"]), tuple[dict[str, str], str])
    return "Reboot" if msgspec.convert(plan.get("reboot", False), bool) else "ConfigUpdate" if config else ""


def _plans_in(stored: dict[str, Any]) -> list[dict[str, Any]]:
    """Return a record's plans. A request has the same fields at its top level."""
    return [stored.get("order", stored), *([stored["fallback"]["first"]] if stored.get("fallback") else [])]
