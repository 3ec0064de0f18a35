"""Derive a status's summary fields from its entries: the counters, the waiting message and the conditions."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence

import msgspec
from msgspec import Struct

from beehive.api.objects.kinds import UPGRADES, JobKind, kind_of
from beehive.api.objects.meta import Condition, condition, set_condition
from beehive.api.objects.nodeupgradejob import (
    BACK_UP,
    CHECK,
    COMPLETED,
    FAILURE,
    IN_PROGRESS,
    INIT,
    PENDING,
    ROLL_BACK,
    SKIPPED,
    SUCCESSFUL,
    UNKNOWN,
    WAITING_CONFIRMATION,
    JobStatus,
    NodeEntry,
    NodeUpgradeJob,
)
from beehive.api.objects.remarks.status import count_warnings
from beehive.api.objects.waits import WaitCode, WaitStatus, line_of, wait_of
from beehive.api.validation.size import json_size
from beehive.api.values.tolerance import tolerance
from beehive.environment import rfc3339
from beehive.text import shortened
from modules.rules.unhealthy_hosts import awaits_recovery
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.auto_suspension import HELD, is_auto_suspended, suspension_message, suspension_wait
from modules.taskmanager.cloud.rules.entries import OPEN
from modules.taskmanager.cloud.rules.model import Wait

_MAX_NAMED = 3
"""The number of reasons that the waiting message names."""
_MAX_WAITING_LENGTH = 512
_MAX_WAITS_SIZE = 6144
"""The bytes of `RESERVE` that the waits may use."""
VERIFY = "Verify"
"""The step that is shown while the cloud verifies a Node. Unlike the others, it is not an action of the host."""
ACCEPTED = "Accepted"
PROGRESSING = "Progressing"
COMPLETE = "Complete"
FAILED = "Failed"
SUSPENDED = "Suspended"
_ACTIVITIES = {
    WAITING_CONFIRMATION: "waiting for confirmation",
    BACK_UP: "backing up",
    VERIFY: "verifying",
    ROLL_BACK: "rolling back",
}


class Note(Struct, frozen=True):
    """The reason why a node is waiting although a slot is available for it."""

    node: str
    wait: Wait


def counted(status: JobStatus, entries: Sequence[NodeEntry]) -> JobStatus:
    """Return the status with these entries and their counters."""
    count = Counter(entry.phase for entry in entries)
    open_ = sum(count[phase] for phase in OPEN)
    return msgspec.structs.replace(
        status,
        node_status=tuple(entries),
        total=len(entries),
        pending=count[PENDING],
        in_progress=count[IN_PROGRESS],
        successful=count[SUCCESSFUL],
        failed=count[FAILURE],
        skipped=count[SKIPPED],
        unknown=count[UNKNOWN],
        warnings=count_warnings(entries),
        done=f"{len(entries) - open_}/{len(entries)}",
    )


def with_waits(status: JobStatus, waits: Sequence[WaitStatus]) -> JobStatus:
    """Return the status with these waits, both as a list and as a line."""
    if json_size(waits) > _MAX_WAITS_SIZE:
        waits = [_fitted(wait, _MAX_WAITS_SIZE // len(waits) - len("[]")) for wait in waits]
    return msgspec.structs.replace(status, waits=tuple(waits) or None, waiting=line_of(waits, _MAX_WAITING_LENGTH))


def _fitted(wait: WaitStatus, share: int) -> WaitStatus:
    """Return the wait with one node's name, and as much of its message as fits into `share` bytes."""
    more_nodes = wait.more_nodes + len(wait.nodes[1:])
    bare = msgspec.structs.replace(wait, message="", nodes=wait.nodes[:1], more_nodes=more_nodes)
    return msgspec.structs.replace(bare, message=shortened(wait.message, share - json_size(bare), json_size))


def list_waits(
    job: NodeUpgradeJob, entries: Sequence[NodeEntry], notes: Sequence[Note], halt: Sequence[WaitStatus] = ()
) -> list[WaitStatus]:
    """Return what an open job is waiting for. Ignore notes about nodes that have since finished.

    A halt comes first, then the running nodes, grouped by step, then a suspension, and then the noted nodes by reason.
    """
    if is_auto_suspended(job):
        return [suspension_wait(job)]
    noted = {note.node for note in notes}
    running = defaultdict(list)
    for entry in entries:
        if entry.phase == IN_PROGRESS and entry.node_name not in noted:
            running[activity_of(entry, job)].append(entry.node_name)
    waits = [*halt, *(wait_of(WaitCode.IN_PROGRESS, activity, names) for activity, names in running.items())]
    pending = sum(entry.phase == PENDING for entry in entries)
    if job.spec.suspend and pending:
        waits.append(wait_of(WaitCode.SUSPENDED, "suspended: no further node is started"))
    still_open = {entry.node_name for entry in entries if entry.node_name in noted and entry.phase in OPEN}
    waits += _group_notes(note for note in notes if note.node in still_open)
    return waits or [wait_of(WaitCode.STARTING, f"{codes.nodes(pending)} to start")]


def _group_notes(notes: Iterable[Note]) -> list[WaitStatus]:
    by_reason = defaultdict(list)
    for note in notes:
        by_reason[note.wait.reason].append(note)
    waits = []
    for alike in list(by_reason.values())[:_MAX_NAMED]:
        wait = alike[0].wait
        waits.append(wait_of(wait.code, wait.reason, [note.node for note in alike], job=wait.job, remedy=wait.remedy))
    return waits


def activity_of(entry: NodeEntry, job: NodeUpgradeJob | None) -> str:
    """Say what an InProgress node is doing, as in `backing up`."""
    kind = kind_of(job) if job else UPGRADES
    step = step_of(entry, kind)
    if step != kind.change:
        return _ACTIVITIES.get(step, "running pre-checks")
    return _ACTIVITIES[ROLL_BACK] if job and job.spec.is_rollback else f"{kind.verb.removesuffix('e')}ing"


def step_of(entry: NodeEntry, kind: JobKind = UPGRADES) -> str:
    """Infer an InProgress node's current action from its results."""
    if entry.reason_code == codes.WAITING:
        return WAITING_CONFIRMATION
    if entry.reason_code in codes.AFTER_SUCCESS:
        return VERIFY if entry.reason_code == codes.VERIFYING else ROLL_BACK
    if not entry.action_flow:
        return "reported" if entry.revision else "started"
    last = entry.action_flow[-1]
    if last.status != "True":
        return ROLL_BACK
    return BACK_UP if kind.reversible and last.action in (CHECK, WAITING_CONFIRMATION) else kind.change


# ---- conditions --------------------------------------------------------------------------------------------------


def conditions(job: NodeUpgradeJob, status: JobStatus, now: float) -> tuple[Condition, ...]:
    """Return the conditions for a status whose counters, phase and reason are set, all at the current generation.

    `Accepted` keeps its value from Init, because the fields that it validated are immutable.
    """
    result = tuple(
        msgspec.structs.replace(stored, observed_generation=job.metadata.generation)
        if stored.type == ACCEPTED
        else stored
        for stored in status.conditions or ()
    )
    for type_, value, reason, message in _condition_values(job, status):
        if type_ == SUSPENDED and not job.spec.suspend and condition(result, SUSPENDED) is None:
            continue
        result = set_condition(result, _condition(job, type_, value, reason, message, now))
    return result


def accepted(job: NodeUpgradeJob, status: JobStatus, problems: Sequence[str], now: float) -> tuple[Condition, ...]:
    """Return the conditions with `Accepted` set, which says whether the job is valid."""
    reason = codes.INVALID if problems else "Valid"
    closed = status.total - status.pending
    message = (
        "; ".join(problems)
        or f"{codes.nodes(status.total)} selected, {closed} of them failed or skipped without being started"
    )
    result = status.conditions or ()
    return set_condition(result, _condition(job, ACCEPTED, not problems, reason, message, now))


def _condition(job: NodeUpgradeJob, type_: str, value: bool, reason: str, message: str, now: float) -> Condition:
    return Condition(
        type=type_,
        status=str(value),
        reason=reason,
        message=codes.one_line(message, 1024),
        last_transition_time=rfc3339(now),
        observed_generation=job.metadata.generation,
    )


def _condition_values(job: NodeUpgradeJob, status: JobStatus) -> Iterable[tuple[str, bool, str, str]]:
    """Yield the type, value, reason and message of each condition except `Accepted`."""
    ended = status.phase in (COMPLETED, FAILURE)
    done = f"{status.done} done"
    yield PROGRESSING, not ended and not _is_paused(job, status), *_progress(job, status)
    yield COMPLETE, status.phase == COMPLETED, status.reason or status.phase or INIT, done
    failed = status.failed + status.unknown
    yield FAILED, status.phase == FAILURE, *_failure(job, status, failed)
    yield SUSPENDED, job.spec.suspend, *_suspension(job, has_ended=ended)


def _suspension(job: NodeUpgradeJob, *, has_ended: bool) -> tuple[str, str]:
    """Return the reason and the message of the condition `Suspended`."""
    if is_auto_suspended(job):
        return HELD, "the job ended while it was held" if has_ended else suspension_message(job)
    if job.spec.suspend:
        return "Suspended", "no further node is started"
    return "Running", "not suspended"


def _is_paused(job: NodeUpgradeJob, status: JobStatus) -> bool:
    return is_auto_suspended(job) or ((job.spec.suspend or awaits_recovery(status)) and not status.in_progress)


def _progress(job: NodeUpgradeJob, status: JobStatus) -> tuple[str, str]:
    if status.phase in (COMPLETED, FAILURE):
        return status.reason or status.phase, f"{status.done} done"
    if is_auto_suspended(job):
        return HELD, suspension_message(job)
    if status.in_progress:
        text = f"{status.in_progress} of {job.spec.concurrency} slots busy: {status.waiting}"
        return "NodesInFlight", text
    if awaits_recovery(status):
        return "NodesUnhealthy", status.waiting
    return ("Suspended" if job.spec.suspend else "Waiting"), status.waiting or f"{codes.nodes(status.pending)} to start"


def _failure(job: NodeUpgradeJob, status: JobStatus, failed: int) -> tuple[str, str]:
    if status.reason == codes.INVALID:
        return codes.INVALID, "the job is invalid; see the Accepted condition"
    if status.reason == codes.NOTHING_SELECTED and status.phase == FAILURE:
        return status.reason, "it has selected no node that has its target"
    tolerated = tolerance(job.spec.failure_tolerate).max_failures(status.total)
    text = f"{failed} failed, {tolerated} tolerated ({job.spec.failure_tolerate or '0.1'} of {status.total})"
    if status.phase == FAILURE:
        return status.reason, text
    has_skipped_nodes = any(entry.reason_code == codes.BUDGET_EXCEEDED for entry in status.node_status or ())
    return (codes.BUDGET_EXCEEDED if has_skipped_nodes or failed > tolerated else "WithinTolerance"), text
