"""Merge a node's report into its entry. The merge is pure, and commutative and idempotent by (attempt, revision).

A report is a full snapshot, so the newest one determines the entry, and a final report overrides any that is not final.
Only a final report of the same attempt changes a finished entry. It always does if the controller ended the entry, and
needs a higher revision if the node did.

A final report is validated first, so that a node cannot make another version count as a success. Its reason code must
be one that nodes may use, and a claim to run the job's version must name that version.

The merge leaves `since` unchanged. The planner sets it to the time of the write.
"""

from functools import lru_cache

import msgspec

from beehive.api.nodeupgradejob import (
    BACK_UP,
    CHECK,
    DEFAULT_TIMEOUT,
    IN_PROGRESS,
    PENDING,
    ROLL_BACK,
    UNKNOWN,
    UPGRADE,
    WAITING_CONFIRMATION,
    ActionResult,
    NodeEntry,
    NodeUpgradeJob,
)
from beehive.api.version import agent_version, image_tag
from beehive.environment import from_rfc3339, rfc3339
from beehive.messages.tasks import TaskReport
from modules.taskmanager import codes

LEGACY_ATTEMPT = -1
"""The attempt in reports from an upstream EdgeCore, which has no attempts. They apply to the InProgress entry."""
_ACTIONS = (CHECK, WAITING_CONFIRMATION, BACK_UP, UPGRADE, ROLL_BACK)
_MOST_RESULTS = 16
_LONGEST_TIME = 40
_LONGEST_WAIT = 7 * 86400
_MOST_REVISION = 2**62
_replace = msgspec.structs.replace


def fold(entry: NodeEntry, report: TaskReport, job: NodeUpgradeJob) -> NodeEntry:
    """Return the entry with the report merged in, or the same object if the report is ignored."""
    wanted = job.spec.version
    if report.attempt == LEGACY_ATTEMPT:
        return _fold_legacy(entry, report, wanted) if _later_than_dispatch(entry, report, job) else entry
    if report.attempt != entry.attempt or not 0 <= report.revision <= _MOST_REVISION:
        return entry
    if report.final:
        news = report.revision > entry.revision or not _closed_by_node(entry)
        return _closed(entry, report, flow_of(report.results), wanted) if news else entry
    if entry.phase not in (PENDING, IN_PROGRESS) or report.revision <= entry.revision:
        return entry
    return _in_flight(entry, report)


def is_free(report: TaskReport) -> bool:
    """Return whether the report says that a previously busy node can now be started."""
    return not (report.final or report.code or report.action or report.results)


def flow_of(results: tuple[ActionResult, ...]) -> tuple[ActionResult, ...]:
    """Sanitise results for storage: known actions only, a True or False status, a one-line reason and a valid time."""
    return tuple(_clean(one) for one in results[:_MOST_RESULTS] if one.action in _ACTIONS)


def _clean(one: ActionResult) -> ActionResult:
    status = "True" if one.status == "True" else "False"
    time = _time(one.time) if len(one.time) <= _LONGEST_TIME else ""  # limits the size of the cache keys
    return ActionResult(action=one.action, status=status, reason=codes.sentence(one.reason), time=time)


@lru_cache(maxsize=4096)
def _time(text: str) -> str:
    """Normalise a timestamp to whole seconds, or to "" if invalid. Nodes of one batch report the same timestamps."""
    try:
        return rfc3339(from_rfc3339(text))
    except (ValueError, OverflowError, OSError):
        return ""


def _closed_by_node(entry: NodeEntry) -> bool:
    return codes.is_own_word(entry.phase, entry.reason_code)


def _closed(entry: NodeEntry, report: TaskReport, flow: tuple[ActionResult, ...], wanted: str) -> NodeEntry:
    code, reason = _judged(report, wanted)
    return _replace(
        entry,
        phase=codes.phase_of(code),
        reason_code=code,
        reason=codes.sentence(reason),
        action_flow=flow or None,
        historic_version=codes.version_word(report.from_version) or entry.historic_version,
        current_version=codes.version_word(report.to_version),
        revision=report.revision,
        wait_seconds=0,
    )


def _judged(report: TaskReport, wanted: str) -> tuple[str, str]:
    """Validate a final report, and return the reason code and message to store."""
    code, own = report.code, f"; it says: {report.reason}" if report.reason else ""
    if not codes.is_final(code):
        return codes.UNEXPLAINED, f"ended with {codes.quoted(code)}, which is no code that a node may give{own}"
    if code in ("", codes.ALREADY_AT_VERSION) and not _is_there(report, wanted):
        runs = f"names {codes.quoted(report.to_version)}" if report.to_version else "names no version"
        what = "a successful upgrade" if not code else codes.ALREADY_AT_VERSION
        return codes.UNEXPLAINED, f"reports {what} but {runs}; the job wants {wanted}{own}"
    return code, report.reason


def _is_there(report: TaskReport, wanted: str) -> bool:
    """Return whether the report is consistent with the job's version.

    Two kinds of report may name no version: that of an upstream EdgeCore that was not restarted, and AlreadyAtVersion
    from a node that stopped before reading its version.
    """
    if not report.to_version:
        return report.attempt == LEGACY_ATTEMPT or report.code == codes.ALREADY_AT_VERSION
    return image_tag(agent_version(report.to_version)) == image_tag(wanted)


def _in_flight(entry: NodeEntry, report: TaskReport) -> NodeEntry:
    busy, waiting = report.code == codes.BUSY, report.code == codes.WAITING
    return _replace(
        entry,
        phase=PENDING if busy or is_free(report) else IN_PROGRESS,
        reason_code=report.code if busy or waiting else "",
        reason=codes.sentence(report.reason),
        action_flow=flow_of(report.results) or None,
        historic_version=codes.version_word(report.from_version) or entry.historic_version,
        current_version=codes.version_word(report.to_version),
        revision=report.revision,
        wait_seconds=_wait(report.wait_seconds) if waiting else 0,
    )


def _wait(seconds: float) -> int:
    return int(min(seconds, _LONGEST_WAIT)) if seconds > 0 else 0


# ---- upstream EdgeCore ----------------------------------------------------------------------------------------------


def _fold_legacy(entry: NodeEntry, report: TaskReport, wanted: str) -> NodeEntry:
    """Merge a report from an upstream EdgeCore. Each covers one action, so the results are collected in flow order."""
    if entry.phase not in (IN_PROGRESS, UNKNOWN):
        return entry
    known = {one.action: one for one in entry.action_flow or ()}
    told = {one.action: one for one in flow_of(report.results) if one.action not in known}
    merged = {**known, **told}
    flow = tuple(merged[action] for action in _ACTIONS if action in merged)
    if report.final:
        return _closed(entry, _renumbered(report, entry.revision + 1), flow, wanted)
    if not told or entry.phase == UNKNOWN:
        return entry
    return _replace(entry, action_flow=flow, reason_code="", reason="", revision=entry.revision + len(told))


def _later_than_dispatch(entry: NodeEntry, report: TaskReport, job: NodeUpgradeJob) -> bool:
    try:
        return not report.results or from_rfc3339(report.results[-1].time) >= _dispatched(entry, job)
    except (ValueError, OverflowError, OSError):
        return True


def _dispatched(entry: NodeEntry, job: NodeUpgradeJob) -> float:
    """Estimate when the node was dispatched. `since` is not enough, as each report and the timeout advance it."""
    if entry.revision:
        checked = next((one.time for one in entry.action_flow or () if one.action == CHECK), "")
        return min(from_rfc3339(checked or job.status.start_time or ""), from_rfc3339(entry.since))
    silent_for = (job.spec.timeout_seconds or DEFAULT_TIMEOUT) if entry.phase == UNKNOWN else 0
    return from_rfc3339(entry.since) - silent_for


def _renumbered(report: TaskReport, revision: int) -> TaskReport:
    return _replace(report, revision=revision)
