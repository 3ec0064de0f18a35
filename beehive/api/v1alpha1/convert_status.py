"""Convert a job's status losslessly between v1alpha2 and v1alpha1, as plain JSON.

`project_status` returns the part of a v1alpha2 status that v1alpha1 can express. `apply_status` applies a v1alpha1
client's status on top of a v1alpha2 status, and leaves whatever the client did not change exactly as it was.

What the target version cannot express is carried in a preserved field: `status.v1alpha2` in v1alpha1, and
`status.v1alpha1` in v1alpha2. The latter is used only while applying it again would change nothing, so a later write by
the controller takes precedence.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from beehive.api.v1alpha1 import objects as v1alpha1
from beehive.api.v1alpha1.convert_entry import Job, apply_entry, project_entry

Json = dict[str, Any]

IN_V1ALPHA1 = "v1alpha2"
"""The name of the preserved field in a v1alpha1 status."""
IN_V1ALPHA2 = "v1alpha1"
"""The name of the preserved field in a v1alpha2 status."""

_STATES = {"Init": v1alpha1.UPGRADING, "InProgress": v1alpha1.UPGRADING} | dict.fromkeys(
    ("Completed", "Failure"), v1alpha1.COMPLETED
)
_PHASES: Mapping[str, str] = {
    "": "",
    v1alpha1.COMPLETED: "Completed",
    "Successful": "Completed",
    "Failed": "Failure",
}
"""The phase for each state, from the upgrade proposal or from KubeEdge, that does not mean InProgress."""


class SplitStatus(NamedTuple):
    """A status split into its own fields and the content of its preserved field."""

    own: Json
    kept: Json | None


def to_v1alpha1(status: Json, job: Job) -> Json:
    """Convert a v1alpha2 status to v1alpha1."""
    view = _view(status, job)
    # The preserved field is needed only if converting back would lose something.
    if to_v1alpha2(view, job, scout=status) == status:
        return view
    return {**view, IN_V1ALPHA1: status}


def to_v1alpha2(status: Json, job: Job, scout: Json | None = None) -> Json:
    """Convert a v1alpha1 status to v1alpha2.

    A caller that only compares the result with a known status passes that status as `scout`. If the first node entries
    already differ, the conversion is skipped and {} is returned.
    """
    written, preserved = _split(status, IN_V1ALPHA1)
    # If the client has changed nothing, the preserved v1alpha2 status is the exact result.
    if preserved is not None and _view(preserved, job) == written:
        return preserved
    if scout is not None and not _first_entries_match(written, scout, job):
        return {}
    previous = _split(preserved or {}, IN_V1ALPHA2).own
    converted = apply_status(written, previous, job)
    converted_back = project_status(converted, job)
    if converted_back == written:
        return converted
    # v1alpha2 cannot express all that the client wrote, so the rest goes into the preserved field.
    return {**converted, IN_V1ALPHA2: _without_derived(written, converted_back)}


def _first_entries_match(own: Json, scout: Json, job: Job) -> bool:
    """Return whether the first node entry of the v1alpha1 status `own` converts to the first entry of `scout`.

    Return True if either has no entries. For almost every job, this saves converting up to 5,000 entries.
    """
    entries = _entries(own)
    expected = scout.get("nodeStatus")
    if not entries or not isinstance(expected, list) or not expected:
        return True
    return bool(apply_entry(entries[0], None, job) == expected[0])


def _view(status: Json, job: Job) -> Json:
    """Return the status that a v1alpha1 client sees, without the preserved field.

    `status` is a v1alpha2 status. Usually the result is its plain projection. If it preserves what a v1alpha1 client
    wrote, that is returned instead, as long as it still leads to the same v1alpha2 status.
    """
    own, kept = _split(status, IN_V1ALPHA2)
    projected = project_status(own, job)
    if kept is None:
        return projected
    written = _with_derived(kept, projected)
    # What a v1alpha1 client wrote is shown only until the controller contradicts it. Derived entries are current.
    return written if apply_status(written, own, job) == own else projected


def _split(status: Json, name: str) -> SplitStatus:
    """Separate the preserved field called `name` from the status's own fields."""
    kept = status.get(name)
    if not isinstance(kept, dict):
        return SplitStatus(status, None)
    return SplitStatus({key: value for key, value in status.items() if key != name}, kept)


# ---- conversion without the preserved fields ------------------------------------------------------------------------


def project_status(status: Json, job: Job) -> Json:
    """Return the part of a v1alpha2 status that v1alpha1 can express."""
    view: Json = {}
    if state := _STATES.get(_text(status.get("phase")), ""):
        view["state"] = state
    if reason := status.get("reason"):
        view["reason"] = reason
    if "nodeStatus" in status:
        entries = status["nodeStatus"]
        view["status"] = [project_entry(entry, job) for entry in entries] if isinstance(entries, list) else entries
    return view


def apply_status(status: Json, below: Json, job: Job) -> Json:
    """Apply the v1alpha1 `status` on top of the v1alpha2 status `below`.

    A client that leaves out the list of nodes removes it. An explicit null is stored as null, so that converting back
    returns exactly what the client wrote.
    """
    new = dict(below)
    state = _text(status.get("state"))
    # Several phases have the same state, so the phase is replaced only if the client has changed the state.
    keeps_phase = "phase" in below and _STATES.get(_text(below["phase"]), "") == state
    if not keeps_phase:
        new["phase"] = _PHASES.get(state, "InProgress")
    _set(new, "reason", status.get("reason"))
    entries = _entries(status)
    if entries is not None:
        new["nodeStatus"] = _apply_entries(entries, below.get("nodeStatus"), job)
    elif isinstance(below.get("nodeStatus"), list):
        del new["nodeStatus"]
    is_explicit_null = "status" in status and status["status"] is None
    if is_explicit_null and entries is None:
        new["nodeStatus"] = None
    return new


def _entries(status: Json) -> list[Any] | None:
    """Return the node entries from the upgrade proposal's `status` field, or else from KubeEdge's `nodeStatus`."""
    for name in ("status", "nodeStatus"):
        entries = status.get(name)
        if isinstance(entries, list):
            return entries
    return None


def _apply_entries(entries: list[Any], below: Any, job: Job) -> list[Any]:
    """Apply each v1alpha1 entry on top of the same node's entry in the v1alpha2 list `below`."""
    old = below if isinstance(below, list) else []
    has_same_order = list(map(_name, entries)) == list(map(_name, old))
    if has_same_order:
        return [apply_entry(entry, old_entry, job) for entry, old_entry in zip(entries, old, strict=True)]
    # The list is reversed so that the first entry counts if a name occurs twice.
    by_name = {_name(old_entry): old_entry for old_entry in reversed(old)}
    return [apply_entry(entry, by_name.get(_name(entry)), job) for entry in entries]


def _without_derived(own: Json, derived: Json) -> Json:
    """Return the client's status with null for each node entry that equals the one in `derived`.

    `derived` is the v1alpha1 status that can be computed from v1alpha2. Only the entries that differ from it are
    stored, so that one unusual entry cannot double the size of a large job.
    """
    entries = own.get("status")
    derived_entries = derived.get("status")
    if not isinstance(entries, list) or not isinstance(derived_entries, list) or len(entries) != len(derived_entries):
        return own
    return {
        **own,
        "status": [
            None if entry == derived_entry else entry
            for entry, derived_entry in zip(entries, derived_entries, strict=True)
        ],
    }


def _with_derived(kept: Json, derived: Json) -> Json:
    """Reverse `_without_derived`: replace each null node entry with the one in `derived`."""
    entries = kept.get("status")
    derived_entries = derived.get("status")
    if not isinstance(entries, list) or not isinstance(derived_entries, list) or len(entries) != len(derived_entries):
        return kept
    return {
        **kept,
        "status": [
            derived_entry if entry is None else entry
            for entry, derived_entry in zip(entries, derived_entries, strict=True)
        ],
    }


def _name(entry: Any) -> str:
    return _text(entry.get("nodeName")) if isinstance(entry, dict) else ""


def _set(new: Json, key: str, value: Any) -> None:
    """Set the key to a non-empty value, or else remove its non-empty value. Empty and absent are equivalent."""
    if value:
        new[key] = value
    elif new.get(key):
        del new[key]


def _text(value: Any) -> str:
    return value if isinstance(value, str) else ""
