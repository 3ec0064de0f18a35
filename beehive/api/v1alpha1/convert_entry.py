"""Convert one node's status entry between v1alpha2 and v1alpha1, as plain JSON."""

from collections.abc import Mapping
from typing import Any, NamedTuple

from beehive.api.objects.reasons import ReasonCode
from beehive.api.v1alpha1 import objects as v1alpha1
from beehive.api.v1alpha1.objects import ROLLBACK_FAILED, ROLLED_BACK, SUCCESS

Json = dict[str, Any]


class Job(NamedTuple):
    """The job's fields that appear in a v1alpha1 entry's history."""

    uid: str
    version: str


_ENDED = frozenset({"Successful", "Failure", "Unknown", "Skipped"})
_RESULT_OF: dict[str, str] = {ReasonCode.ROLLED_BACK: ROLLED_BACK, ReasonCode.ROLLBACK_FAILED: ROLLBACK_FAILED}
_OUTCOMES: Mapping[str, tuple[str, str]] = {
    SUCCESS: ("Successful", ""),
    ROLLED_BACK: ("Failure", ReasonCode.ROLLED_BACK),
    ROLLBACK_FAILED: ("Failure", ReasonCode.ROLLBACK_FAILED),
}
_PHASES: Mapping[str, str] = {
    "": "Pending",
    v1alpha1.COMPLETED: "Unknown",
    "Successful": "Successful",
    "Failed": "Failure",
}
"""The phase for each v1alpha1 state that has no result. Any state not listed here means InProgress."""


def project_entry(entry: Any, job: Job) -> Any:
    """Convert a v1alpha2 entry to v1alpha1, dropping what that cannot express. A non-object is returned as is."""
    if not isinstance(entry, dict):
        return entry
    view: Json = {"nodeName": entry["nodeName"]} if "nodeName" in entry else {}
    phase = entry.get("phase")
    if phase == "InProgress":
        view["state"] = v1alpha1.UPGRADING
    elif isinstance(phase, str) and phase in _ENDED:
        view["state"] = v1alpha1.COMPLETED
    else:
        return view
    if history := _history(entry, phase, job):
        view["history"] = history
    return view


def _history(entry: Json, phase: str, job: Job) -> Json:
    """Return the `history` of a v1alpha1 entry, with only the fields that have a value.

    The job's version is added only if there is another field, so that a node without any result has no history.
    """
    attempt = entry.get("attempt")
    code = entry.get("reasonCode")
    history: Json = {}
    if attempt and job.uid:
        history["historyID"] = f"{job.uid}.{attempt}"
    if version := entry.get("historicVersion"):
        history["fromVersion"] = version
    if result := _result(entry, phase, code):
        history["result"] = result
    if reason := entry.get("reason") or code:
        history["reason"] = reason
    if since := entry.get("since"):
        history["upgradeTime"] = since
    if history and job.version:
        history["toVersion"] = job.version
    return history


def _result(entry: Json, phase: str, code: Any) -> str:
    """Derive the v1alpha1 result. KubeEdge writes no reason code and marks a rolled-back node as Successful.

    An entry with a reason code is Beehive's, and the code says whether the node was rolled back. Without a code, only
    the last action shows that. The result is empty for a node that has not ended, or failed without a rollback.
    """
    if phase not in ("Successful", "Failure"):
        return ""
    if code:
        if phase == "Failure" and isinstance(code, str):
            return _RESULT_OF.get(code, "")
        return _OF_PHASE[phase]
    flow = entry.get("actionFlow")
    last = flow[-1] if isinstance(flow, list) and flow else None
    if isinstance(last, dict) and last.get("action") == "RollBack":
        return ROLLED_BACK if last.get("status") == "True" else ROLLBACK_FAILED
    return _OF_PHASE[phase]


_OF_PHASE = {"Successful": SUCCESS, "Failure": ""}


def apply_entry(told: Any, below: Any, job: Job) -> Any:
    """Return the v1alpha2 entry that results when a client writes the v1alpha1 entry `told`.

    `below` is the node's existing v1alpha2 entry, or None. Whatever the client has not changed keeps its value.
    """
    if not isinstance(told, dict):
        return told
    if not isinstance(below, dict):
        below = None
    old_view = project_entry(below, job) if below is not None else {}
    if below is not None and old_view == told:
        return below
    new: Json = dict(below or {})
    if "nodeName" in told:
        new["nodeName"] = told["nodeName"]
    history = _history_of(told)
    old_history = _history_of(old_view)
    # Several phases have the same state, so the phase is replaced only if the client has changed the state or the
    # result.
    if below is None or _state_and_result(told, history) != _state_and_result(old_view, old_history):
        _set_phase(new, _state_and_result(told, history))
    _copy_changed_fields(new, history, old_history)
    return new


def _history_of(entry: Json) -> Json:
    """Return an entry's history. KubeEdge's entries have none, and keep the reason and time at the top level."""
    history = entry.get("history")
    if isinstance(history, dict):
        return history
    return {"reason": entry.get("reason"), "upgradeTime": entry.get("time")}


def _state_and_result(entry: Json, history: Json) -> tuple[Any, Any]:
    return entry.get("state") or "", history.get("result") or ""


def _set_phase(new: Json, state_and_result: tuple[Any, Any]) -> None:
    """Set the phase and the reason code of the v1alpha2 entry `new` from a v1alpha1 state and result."""
    state, result = state_and_result
    if isinstance(result, str) and result in _OUTCOMES:
        phase, code = _OUTCOMES[result]
    else:
        phase = _PHASES.get(state, "InProgress") if isinstance(state, str) else "InProgress"
        code = ""
    if new.get("phase") == phase and not code:
        return  # The existing reason code still explains the phase.
    new.pop("reasonCode", None)
    new["phase"] = phase
    if code:
        new["reasonCode"] = code


_FIELDS = (("fromVersion", "historicVersion"), ("reason", "reason"), ("upgradeTime", "since"))
"""Each field of a v1alpha1 history that a client can change, with its name in a v1alpha2 entry."""


def _copy_changed_fields(new: Json, history: Json, before: Json) -> None:
    """Copy the history fields that the client changed. An omitted field keeps its value."""
    for old_name, new_name in _FIELDS:
        value = history.get(old_name)
        if value and value != before.get(old_name):
            new[new_name] = value
