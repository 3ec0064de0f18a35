"""Convert an ImagePrePullJob between v1alpha1 and v1alpha2.

Both versions have the same spec, and both schemas have the status fields of both. v1alpha1's are derived from those of
v1alpha2 for each read, and are not stored. A status that has only v1alpha1's fields is converted the other way.
"""

from typing import Any

from beehive.api.objects.nodeupgradejob import CHECK, COMPLETED, FAILURE, IN_PROGRESS, INIT, NEW, PENDING, SUCCESSFUL
from beehive.api.objects.reasons import ReasonCode

Json = dict[str, Any]
FIELDS = ("state", "event", "action", "time", "status")
"""The status fields that only v1alpha1 uses."""
_FAILED = "Failed"
_CHECKING = "Checking"
_PULLING = "Pulling"
_JOB_STATES = {INIT: INIT, IN_PROGRESS: _PULLING, COMPLETED: SUCCESSFUL, FAILURE: _FAILED}
_ACTIONS = {SUCCESSFUL: "Success", _FAILED: "Failure"}


def with_phase(status: Json) -> Json:
    """Return the status with v1alpha2's fields alone. An unfinished job without a phase begins again.

    A status that has a phase only loses v1alpha1's fields. One without a phase was written through v1alpha1. If its job
    has finished, its results are converted. Otherwise they are dropped, and the phase is that of a new job.
    """
    kept = {key: value for key, value in status.items() if key not in FIELDS}
    if status.get("phase"):
        return kept
    phase = {SUCCESSFUL: COMPLETED, _FAILED: FAILURE}.get(status.get("state", ""), NEW)
    entries = [_entry(item) for item in status.get("status") or ()] if phase else []
    return {**kept, "phase": phase, **({"nodeStatus": entries} if entries else {})}


def _entry(item: Json) -> Json:
    """Convert a node's v1alpha1 status item in a finished job to a v1alpha2 entry."""
    node = item.get("nodeStatus") or {}
    images = [
        {
            "image": image.get("image", ""),
            "status": str(image.get("state") == SUCCESSFUL),
            "reason": image.get("reason", ""),
        }
        for image in item.get("imageStatus") or ()
    ]
    phase = SUCCESSFUL if node.get("state") == SUCCESSFUL else FAILURE
    return {
        "nodeName": node.get("nodeName", ""),
        "phase": phase,
        "reason": node.get("reason", ""),
        "imageStatus": images,
    }


def with_state(status: Json) -> Json:
    """Return the status with v1alpha1's fields too."""
    if not status.get("phase"):
        return status
    state = _JOB_STATES.get(status["phase"], INIT)
    time = status.get("completionTime") or status.get("startTime") or ""
    items = [_item(entry) for entry in status.get("nodeStatus") or ()]
    return {**status, **_progress(state, time), "status": items}


def _item(entry: Json) -> Json:
    """Convert a node's v1alpha2 entry to a v1alpha1 status item."""
    phase = entry.get("phase")
    # `Check` is the first action, so a node with a finished action has passed it and is pulling.
    running = _PULLING if entry.get("actionFlow") else _CHECKING
    state = {PENDING: INIT, IN_PROGRESS: running, SUCCESSFUL: SUCCESSFUL}.get(phase or "", _FAILED)
    node = {"nodeName": entry.get("nodeName", ""), "reason": entry.get("reason", "")}
    progress = _progress(state, entry.get("since", ""))
    # `_progress` attributes every failure to the pull. These two failures have events of their own.
    if entry.get("reasonCode") in (ReasonCode.CHECK_FAILED, ReasonCode.TIMED_OUT):
        progress["event"] = CHECK if entry["reasonCode"] == ReasonCode.CHECK_FAILED else "TimeOut"
    images = [
        {
            "image": image.get("image", ""),
            "state": {"True": SUCCESSFUL, "False": _FAILED}.get(image.get("status"), _PULLING),
            "reason": image.get("reason", ""),
        }
        for image in entry.get("imageStatus") or ()
    ]
    return {"nodeStatus": {**node, **progress}, "imageStatus": images}


def _progress(state: str, time: str) -> Json:
    """Return v1alpha1's progress fields: the state, and the event and action that lead to it."""
    event = {INIT: INIT, _CHECKING: INIT, _PULLING: CHECK}.get(state, "Pull")
    return {"state": state, "event": event, "action": _ACTIONS.get(state, "Success"), "time": time}
