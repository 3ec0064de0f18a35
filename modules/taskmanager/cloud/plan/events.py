"""Derive Events and log lines from a status change.

The job gets about a dozen Events regardless of its size. Each attempt of a node gets two Events and two log lines, and
a third of each if the cloud requests a rollback.
"""

import hashlib
from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.nodes.node import Node
from beehive.api.objects.kind_specs import summary_of
from beehive.api.objects.kinds import CONFIG_UPDATES, UPGRADES, JobKind, kind_of, outcome_of, public_reason
from beehive.api.objects.nodeupgradejob import (
    COMPLETED,
    FAILURE,
    IN_PROGRESS,
    NEW,
    SKIPPED,
    SUCCESSFUL,
    UNKNOWN,
    JobStatus,
    NodeEntry,
    NodeUpgradeJob,
)
from beehive.messages.kubernetes import RecordEvent
from beehive.text import shortened, some
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.auto_suspension import HELD, shows_auto_suspension, suspension_message

_MAX_SINGLE_FAILURE_EVENTS = 3
"""The number of failures that get an Event each. After that, there is one Event for each tenth of the job's nodes."""
_CLOSED = (SUCCESSFUL, FAILURE, UNKNOWN, SKIPPED)
_ENDED = (COMPLETED, FAILURE)


def events(before: JobStatus, job: NodeUpgradeJob, nodes: Mapping[str, Node]) -> tuple[RecordEvent, ...]:
    """Return the Events for the write that changed `before` to `job.status`. The job's end follows its progress."""
    if job.spec.rehearse:
        return ()
    changed = tuple(_changed(before, job.status))
    summary = tuple(_summary(before, job))
    progress = tuple(_progress(before, job, changed))
    ordered = (*progress, *summary) if job.status.phase in _ENDED else (*summary, *progress)
    return (*ordered, *_of_nodes(job, changed, nodes))


def warnings_since(time: str, job: NodeUpgradeJob, nodes: Mapping[str, Node]) -> list[RecordEvent]:
    """Return the warnings for the failures and the end that the job's status shows from this time on."""
    status = job.status
    entries = (
        entry
        for entry in status.node_status or ()
        if entry.phase in (FAILURE, UNKNOWN) or entry.reason_code == codes.ROLLBACK_REQUESTED
    )
    recent_events = list(_of_nodes(job, [(entry, entry) for entry in entries if entry.since >= time], nodes))
    has_end_event = status.phase in _ENDED and status.reason != codes.INVALID and not job.spec.rehearse
    if has_end_event and (status.completion_time or "") >= time:
        recent_events.append(_end_event(job))
    return [event for event in recent_events if event.warning]


def _with_stable_id(event: RecordEvent, job: NodeUpgradeJob, *occurrence: object) -> RecordEvent:
    """Give a warning an ID that follows from the stored status, so that another leader can safely record it again."""
    if not event.warning:
        return event
    parts = "/".join(map(str, (job.metadata.uid, event.uid, event.reason, *occurrence)))
    return replace(event, id=hashlib.sha256(parts.encode()).hexdigest()[:20])


def _changed(before: JobStatus, after: JobStatus) -> Iterator[tuple[NodeEntry | None, NodeEntry]]:
    """Yield the old and the new entry of each node with a new phase or result. The old one is None in a new job.

    Entries that are being verified are left out until they have their result.
    """
    old = before.node_status or ()
    for index, entry in enumerate(after.node_status or ()):
        former = old[index] if index < len(old) else None
        if former is entry or entry.reason_code == codes.VERIFYING:
            continue
        if former is None or former.phase != entry.phase or _has_new_result(former, entry):
            yield former, entry


def _has_new_result(former: NodeEntry, entry: NodeEntry) -> bool:
    """Return whether an entry that kept its phase got a new result: a rollback, a late report or another attempt."""
    if entry.reason_code == codes.ROLLBACK_REQUESTED:
        return former.reason_code != entry.reason_code
    if entry.phase == SUCCESSFUL and former.reason_code != codes.VERIFYING:  # Its code follows the host's health.
        return former.attempt != entry.attempt
    return entry.phase in _CLOSED and (former.reason_code, former.attempt) != (entry.reason_code, entry.attempt)


def _was_validated(before: JobStatus, after: JobStatus) -> bool:
    """Return whether this write initialised or rejected the job, either a new job or an Invalid one that is retried."""
    retried = before.phase in _ENDED and not before.node_status and after.observed_retry > before.observed_retry
    has_begun = before.phase == NEW and after.phase != NEW
    return retried or has_begun


def _was_auto_suspended(before: JobStatus, after: JobStatus) -> bool:
    """Return whether this write is the first to report the hold of an open job."""
    return shows_auto_suspension(after) and not shows_auto_suspension(before) and after.phase not in _ENDED


def _summary(before: JobStatus, job: NodeUpgradeJob) -> Iterator[RecordEvent]:
    """Yield the Events about the job as a whole, such as its start, its retry and its end."""
    status = job.status
    spec = job.spec
    if shows_auto_suspension(before) and not shows_auto_suspension(status):
        yield job_event(job, "Released", "the hold was released")
    if _was_validated(before, status) and status.reason == codes.INVALID:
        message = next((condition.message for condition in status.conditions or () if condition.type == "Accepted"), "")
        yield job_event(job, codes.INVALID, message, warning=True)
    elif _was_auto_suspended(before, status):
        yield job_event(job, HELD, suspension_message(job), warning=True)
    elif _was_validated(before, status):
        text = f"{codes.nodes(status.total)}, {spec.concurrency} at a time, tolerance {spec.failure_tolerate or '0.1'}"
        yield job_event(job, "Started", text)
    elif status.phase != before.phase and status.phase in _ENDED:
        yield _end_event(job)
    elif before.phase in _ENDED and status.phase == IN_PROGRESS:
        yield job_event(job, "Retried", f"{codes.nodes(status.pending + status.in_progress)} to retry")


def _end_event(job: NodeUpgradeJob) -> RecordEvent:
    status = job.status
    warning = status.phase == FAILURE or not status.successful
    text = f"{status.successful} {outcome_of(job)}, {status.failed + status.unknown} failed, {status.skipped} skipped"
    event = job_event(job, status.reason or status.phase, text, warning=warning)
    return _with_stable_id(event, job, status.observed_retry)


def _progress(
    before: JobStatus, job: NodeUpgradeJob, changed: Sequence[tuple[NodeEntry | None, NodeEntry]]
) -> Iterator[RecordEvent]:
    """Yield the job's Events about nodes that have succeeded or failed. Their number does not grow with the job."""
    status = job.status
    upgraded = [entry.node_name for _, entry in changed if entry.phase == SUCCESSFUL]
    if upgraded and _passed_tenth(before.successful, status.successful, status.total):
        outcome = _success(job, job.spec.version) if not job.spec.is_rollback else "restored from backup"
        yield job_event(job, f"Nodes{kind_of(job).done.title()}", f"{some(upgraded)} {outcome}; {status.done} done")
    failures = [entry for former, entry in changed if former and entry.phase in (FAILURE, UNKNOWN)]
    failed = status.failed + status.unknown
    failed_before = before.failed + before.unknown
    if not failures:
        return

    # The first few failures get an Event each. Later ones share an Event: one when that limit is passed, and one for
    # each further tenth of the job's nodes.
    if failed <= _MAX_SINGLE_FAILURE_EVENTS:
        for entry in failures:
            yield job_event(job, "NodeFailed", f"{entry.node_name}: {_message(entry, job)}", warning=True)
    elif failed_before < _MAX_SINGLE_FAILURE_EVENTS or _passed_tenth(failed_before, failed, status.total):
        text = f"{some([entry.node_name for entry in failures])}; {failed} failed so far"
        yield job_event(job, "NodesFailed", text, warning=True)


class Line(Struct, frozen=True):
    """A log message with its structured fields."""

    text: str
    fields: dict[str, object]
    warning: bool = False


def log_lines(before: JobStatus, job: NodeUpgradeJob) -> Iterator[Line]:
    """Yield the log lines for the write that changed `before` to `job.status`."""
    status = job.status
    name = job.metadata.name
    if _was_auto_suspended(before, status):
        yield Line("job held", {"job": name, "reason": suspension_message(job)}, warning=True)
    elif _was_validated(before, status):
        yield Line(
            "job began", {"job": name, "version": job.spec.version, "nodes": status.total, "phase": status.phase}
        )
    for former, entry in _changed(before, status):
        if former is not None and (entry.phase == IN_PROGRESS or entry.phase in _CLOSED):
            yield _of_entry(job, entry)
    if status.phase in _ENDED and (status.phase != before.phase or _was_validated(before, status)):
        counts = {"upgraded": status.successful, "failed": status.failed + status.unknown, "skipped": status.skipped}
        fields = {"job": name, "phase": status.phase, "reason": status.reason, **counts}
        yield Line("job ended", {key: value for key, value in fields.items() if value != ""}, status.phase == FAILURE)


def _of_entry(job: NodeUpgradeJob, entry: NodeEntry) -> Line:
    fields: dict[str, object] = {"job": job.metadata.name, "node": entry.node_name, "attempt": entry.attempt}
    version = job.spec.version_for(entry.node_name)
    if entry.reason_code == codes.ROLLBACK_REQUESTED:
        return Line("node rollback requested", {**fields, "reason": entry.reason}, warning=True)
    if entry.phase == IN_PROGRESS:
        return Line("node dispatched", {**fields, "version": version})
    if entry.phase == SUCCESSFUL:
        return Line(f"node {outcome_of(job)}", {**fields, "version": version})
    text = "node skipped" if entry.phase == SKIPPED else "node failed"
    fields = {**fields, "code": entry.reason_code, "reason": _message(entry, job)}
    return Line(text, fields, entry.phase != SKIPPED)


def _passed_tenth(was: int, now: int, total: int) -> bool:
    """Return whether a count that rose from `was` to `now` has reached another tenth of `total`."""
    if now <= was:
        return False
    tenths_before = 10 * was // max(1, total)
    tenths_now = 10 * now // max(1, total)
    return now == total or tenths_now > tenths_before


def _of_nodes(
    job: NodeUpgradeJob, changed: Sequence[tuple[NodeEntry | None, NodeEntry]], nodes: Mapping[str, Node]
) -> Iterator[RecordEvent]:
    """Yield an Event on the Node of each changed entry."""
    kind = kind_of(job)
    for former, entry in changed:
        node = nodes.get(entry.node_name)
        if node is None or former is None:
            continue
        prefix = f"job {job.metadata.name}: "
        if entry.reason_code == codes.ROLLBACK_REQUESTED:
            event = _on_node(node, codes.ROLLBACK_REQUESTED, f"{prefix}{entry.reason}", warning=True)
            yield _with_stable_id(event, job, entry.attempt)
        elif entry.phase == IN_PROGRESS:
            yield _on_node(node, f"{kind.change}Started", f"{prefix}{_task(job, entry)}")
        elif entry.phase in _CLOSED:
            if job.spec.is_rollback and (entry.reason or entry.phase != SUCCESSFUL):
                prefix += f"{_task(job, entry)}: "
            event = result_event(node, entry.phase, f"{prefix}{_message(entry, job)}", kind)
            yield _with_stable_id(event, job, entry.attempt, entry.reason_code)


def _task(job: NodeUpgradeJob, entry: NodeEntry) -> str:
    """Say what the job does on a node. A rollback has the Event reasons of its kind, so only this text names it."""
    if kind_of(job).work:
        return f"{'rollback of' if job.spec.is_rollback else kind_of(job).verb} {summary_of(job.spec)}"
    version = job.spec.version_for(entry.node_name)
    return f"to {version}" if not job.spec.is_rollback else f"rollback to {version}"


def result_event(node: Node, phase: str, note: str, kind: JobKind = UPGRADES) -> RecordEvent:
    """Return the Node's Event for an attempt that ended in this phase."""
    reason = {SUCCESSFUL: kind.done.title(), SKIPPED: f"{kind.change}Skipped"}.get(phase, f"{kind.change}Failed")
    return _on_node(node, reason, note, warning=phase in (FAILURE, UNKNOWN))


def _message(entry: NodeEntry, job: NodeUpgradeJob) -> str:
    version = job.spec.version_for(entry.node_name)
    if entry.phase == SUCCESSFUL:
        return entry.reason or _success(job, version)
    if kind_of(job) is CONFIG_UPDATES:
        return public_reason(job, entry)
    return entry.reason or codes.explain(entry.phase, entry.reason_code, version)


def _success(job: NodeUpgradeJob, version: str) -> str:
    return f"{outcome_of(job)} {summary_of(job.spec)}" if kind_of(job).work else f"{outcome_of(job)} to {version}"


def job_event(job: NodeUpgradeJob, reason: str, note: str, warning: bool = False) -> RecordEvent:
    """Return an Event about the job."""
    meta = job.metadata
    return RecordEvent(
        kind=job.kind, name=meta.name, uid=meta.uid, warning=warning, reason=reason, note=shortened(note, 1000)
    )


def _on_node(node: Node, reason: str, note: str, warning: bool = False) -> RecordEvent:
    meta = node.metadata
    return RecordEvent(
        kind="Node", name=meta.name, uid=meta.uid, warning=warning, reason=reason, note=shortened(note, 1000)
    )
