"""The pure handlers for the edge task manager's messages and timer. `step` is the entry point.

An attempt is one try of one job on this node. It may begin `Upgrade` only while it has a lease from the cloud, and
`attempt.begun` is False while it waits for that or for the job's build. The revision of its reports rises as it
progresses. `attempt.owner` is the deadline for the host administrator's confirmation.
"""

from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from beehive.api.objects.nodeupgradejob import CHECK, WAITING_CONFIRMATION
from beehive.api.objects.reasons import ReasonCode
from beehive.message import Message
from beehive.messages.host import ConfirmationGiven, LastResultFound, StepDone, StepProgress
from beehive.messages.tasks import CancelTask, RejectTask, ReportAck, RollBackTask, StartTask, TaskReport, TaskSpec
from beehive.messages.uplink import CloudReached, SendToCloud
from modules.taskmanager import codes
from modules.taskmanager.edge.recovery import report_forgotten, request_lease, stop, stop_again
from modules.taskmanager.edge.reports import (
    busy,
    find_kept,
    free,
    lease_request,
    snapshot,
    unacknowledged_reports,
    with_report,
)
from modules.taskmanager.edge.state import Attempt, Decision, Kept, Moment, Policy, Record
from modules.taskmanager.edge.state_machine import (
    REPLACING_STEPS,
    abandon,
    begin,
    end,
    end_other,
    finished,
    lease_of,
    revert,
    with_result,
)

CONFIRMATION_EXPIRED = ReasonCode.CONFIRMATION_EXPIRED
_replace = msgspec.structs.replace


def step(record: Record, message: Message | None, now: Moment, policy: Policy) -> Decision:
    """Decide what to save and do for a message. None means that the timer set from `pause` has fired."""
    if message is None:
        return _timer(record, now, policy)
    return _HANDLERS[type(message)](record, message, now, policy)


def pause(record: Record, now: Moment, policy: Policy) -> float | None:
    """Return the seconds until the timer should fire, or None if the node only waits for messages."""
    attempt = record.attempt
    if attempt is None:
        return None
    if attempt.cancelled:
        return policy.stop_retry_interval
    if not attempt.begun:
        return policy.lease_retry_interval
    return attempt.owner.left(now) if attempt.owner else None


def _timer(record: Record, now: Moment, policy: Policy) -> Decision:
    """Handle the timer: repeat a stop or a lease request, or end an attempt whose confirmation has expired."""
    attempt = record.attempt
    if attempt is None:
        return Decision(record)
    if attempt.cancelled:
        return Decision(record, stop_again(attempt))
    if not attempt.begun:
        return request_lease(record, attempt, now, policy)
    if attempt.owner is None or attempt.owner.left(now) > 0:
        return Decision(record)
    reason = f"the host administrator did not respond within {policy.confirmation_limit:g} s"
    attempt = with_result(attempt, WAITING_CONFIRMATION, False, reason, now)
    return end(record, attempt, CONFIRMATION_EXPIRED, reason, stop(attempt))


# ---- messages from the cloud ----------------------------------------------------------------------------------------


def _start(record: Record, task: StartTask, now: Moment, policy: Policy) -> Decision:
    """Handle a start command, which may be a repetition.

    For the running attempt it renews the lease, and for a finished one it repeats the final report. A new attempt
    begins if the node is idle, and is otherwise refused as Busy.
    """
    attempt = record.attempt
    if attempt is not None and attempt.is_of(task.uid, task.attempt):
        # A repeated command may bring the builds that the job has been bound to since, and says whether the host
        # must ask before it stops. The rest of the spec is kept.
        needs_build = attempt.spec.needs_build and task.spec.needs_build  # The job may have been pinned since.
        spec = _replace(
            attempt.spec, needs_build=needs_build, builds=task.spec.builds, stop_lease_wait=task.spec.stop_lease_wait
        )
        renewed = _replace(attempt, spec=spec, lease=lease_of(task.attempt, task.lease_seconds, now))
        return _renewed(record, renewed, now, policy)
    outcome = find_kept(record.finished, task.uid, task.attempt)
    if outcome is not None:
        return Decision(record, (SendToCloud(body=outcome.report),))
    if _is_superseded(record, task):
        return Decision(record)

    # If this attempt was refused before, its revisions continue from that report, so that they never decrease.
    before = find_kept(record.refused, task.uid, task.attempt)
    revision = before.report.revision if before else 0
    if attempt is None:
        return begin(record, task, revision, now, policy)
    rejection = busy(task.job, task.uid, task.attempt, revision + 1, _holder(attempt))
    return Decision(_replace(record, refused=with_report(record.refused, rejection)), (SendToCloud(body=rejection),))


def _renewed(record: Record, attempt: Attempt, now: Moment, policy: Policy) -> Decision:
    """Store the attempt with its renewed lease, and begin `Upgrade` if it was waiting only for that."""
    record = _replace(record, attempt=attempt)
    if not attempt.begun and attempt.awaits_build:
        return Decision(record)  # The acknowledgement of its report, or the timer, makes it ask again.

    # With a valid lease, `request_lease` asks for nothing, and begins `Upgrade`.
    if not attempt.begun and attempt.lease is not None and attempt.lease.left(now) > 0:
        return request_lease(record, attempt, now, policy)
    return Decision(record, (snapshot(attempt, policy),))


def _is_superseded(record: Record, task: StartTask) -> bool:
    """Return whether the command is so delayed that a later attempt of the same job has superseded it."""
    known = [entry.report for entry in (*record.finished, *record.refused)]
    later = any(report.uid == task.uid and report.attempt > task.attempt for report in known)
    attempt = record.attempt
    return later or (attempt is not None and attempt.uid == task.uid and attempt.attempt > task.attempt)


def _holder(attempt: Attempt) -> str:
    return f"busy with job {attempt.job}, attempt {attempt.attempt}, in {attempt.step}"


def _cancel(record: Record, task: CancelTask, now: Moment, policy: Policy) -> Decision:
    attempt = record.attempt
    if attempt is not None and attempt.is_of(task.uid, task.attempt):
        return _cancel_running(record, attempt, policy)
    return _repeat_report(record, task.job, task.uid, task.attempt)


def _cancel_running(record: Record, attempt: Attempt, policy: Policy) -> Decision:
    """Cancel the running attempt, as far as its progress allows.

    * If it waits before `Upgrade`, no action runs, and it is given up at once.
    * If an earlier action runs, that is told to stop, again if need be. The attempt is given up when it has ended.
    * If `Upgrade` or `RollBack` has begun, that continues, and only its progress is reported.
    """
    if not attempt.begun:
        return abandon(record, attempt)
    if attempt.cancelled:
        return Decision(record, (stop(attempt),))
    if attempt.step not in REPLACING_STEPS:
        attempt = _replace(attempt, cancelled=True, revision=attempt.revision + 1)
        return Decision(_replace(record, attempt=attempt), (stop(attempt), snapshot(attempt, policy)))
    # The cloud responds to the report with another cancel, so each revision is reported only once.
    if attempt.cancel_answered == attempt.revision:
        return Decision(record)
    attempt = _replace(attempt, cancel_answered=attempt.revision)
    return Decision(_replace(record, attempt=attempt), (snapshot(attempt, policy),))


def _roll_back(record: Record, task: RollBackTask, now: Moment, policy: Policy) -> Decision:
    """Roll back an attempt that has succeeded. For one that is running or has failed, only repeat its report."""
    attempt = record.attempt
    if attempt is not None and attempt.is_of(task.uid, task.attempt):
        return Decision(record, (snapshot(attempt, policy),))
    former = find_kept(record.finished, task.uid, task.attempt)
    if former is not None and former.report.code:  # It is not a success, or has been rolled back already.
        return Decision(record, (SendToCloud(body=former.report),))
    return revert(record, task, now, policy)


def _reject(record: Record, task: RejectTask, now: Moment, policy: Policy) -> Decision:
    """Fail the attempt of a task that cannot be understood, unless an earlier message has started it."""
    attempt = record.attempt
    if attempt is not None and attempt.is_of(task.uid, task.attempt):
        return Decision(record, (snapshot(attempt, policy),))
    if former := find_kept(record.finished, task.uid, task.attempt):
        return Decision(record, (SendToCloud(body=former.report),))
    before = find_kept(record.refused, task.uid, task.attempt)
    revision = before.report.revision if before else 0
    attempt = Attempt(
        job=task.job, uid=task.uid, attempt=task.attempt, spec=TaskSpec(version="", image=""), revision=revision
    )
    reason = f"the agent does not understand the task: {task.reason}; nothing was changed"
    return end_other(record, with_result(attempt, CHECK, False, reason, now), ReasonCode.CHECK_FAILED, reason)


def _repeat_report(record: Record, job: str, uid: str, attempt: int) -> Decision:
    """Repeat the last report for an attempt that is not running.

    Report that the node is free instead if the attempt is unknown, or was refused as Busy and the node is idle now.
    """
    outcome = find_kept(record.finished, uid, attempt) or find_kept(record.refused, uid, attempt)
    report = outcome.report if outcome else None
    if report is None or (report.code == codes.BUSY and record.attempt is None):
        report = free(job, uid, attempt, report.revision + 1 if report else 1)
        record = _replace(record, refused=with_report(record.refused, report))
    return Decision(record, (SendToCloud(body=report),))


def _ack(record: Record, seen: ReportAck, now: Moment, policy: Policy) -> Decision:
    """Handle an acknowledgement: renew the running attempt's lease, or stop repeating an earlier attempt's report."""
    attempt = record.attempt
    if attempt is not None and attempt.is_of(seen.uid, seen.attempt):
        return _ack_running(record, attempt, seen, now, policy)
    return Decision(
        _replace(record, finished=_acknowledged(record.finished, seen), refused=_acknowledged(record.refused, seen))
    )


def _ack_running(record: Record, attempt: Attempt, seen: ReportAck, now: Moment, policy: Policy) -> Decision:
    """Take the new lease that an acknowledgement may grant, and continue an attempt that waits before `Upgrade`."""
    # There is nothing to do if no lease is granted, or if the task comes from a CloudCore, which has no leases.
    if seen.lease_seconds <= 0 or attempt.lease is None:
        return Decision(record)
    attempt = _replace(attempt, lease=lease_of(attempt.attempt, seen.lease_seconds, now))
    record = _replace(record, attempt=attempt)
    if attempt.begun:
        return Decision(record)
    if attempt.awaits_build:  # The cloud has stored the report of the staged build, so it can name the job's build now.
        return Decision(record, (lease_request(attempt),))
    return request_lease(record, attempt, now, policy)


def _acknowledged(history: tuple[Kept, ...], seen: ReportAck) -> tuple[Kept, ...]:
    return tuple(_replace(entry, seen=True) if _is_seen(entry.report, seen) else entry for entry in history)


def _is_seen(report: TaskReport, seen: ReportAck) -> bool:
    return (report.uid, report.attempt) == (seen.uid, seen.attempt) and report.revision <= seen.revision


def _reconnected(record: Record, _: CloudReached, now: Moment, policy: Policy) -> Decision:
    attempt = record.attempt
    if attempt is None:
        return Decision(record, unacknowledged_reports(record))
    lease_requests = () if attempt.begun else (lease_request(attempt),)
    return Decision(record, (*unacknowledged_reports(record), snapshot(attempt, policy), *lease_requests))


# ---- messages from the host -----------------------------------------------------------------------------------------


def _progressed(record: Record, progress: StepProgress, now: Moment, policy: Policy) -> Decision:
    attempt = record.attempt
    if attempt is None or not attempt.is_of(progress.uid, progress.attempt) or attempt.step != progress.step:
        return Decision(record)
    attempt = _replace(
        attempt, progress=progress.text, images=progress.images or attempt.images, revision=attempt.revision + 1
    )
    return Decision(_replace(record, attempt=attempt), (snapshot(attempt, policy),))


def _confirmation(record: Record, decision: ConfirmationGiven, now: Moment, policy: Policy) -> Decision:
    """End the wait with the administrator's decision. Ignore a second decision, or one for another attempt."""
    reason = decision.reason
    if not decision.confirmed and not reason:
        reason = "the host administrator rejected the job"
    done = StepDone(
        uid=decision.uid,
        attempt=decision.attempt,
        step=WAITING_CONFIRMATION,
        ok=decision.confirmed,
        code="" if decision.confirmed else codes.REJECTED,
        reason=reason,
    )
    return finished(record, done, now, policy)


_HANDLERS: Mapping[type[Message], Callable[[Record, Any, Moment, Policy], Decision]] = {
    StartTask: _start,
    CancelTask: _cancel,
    RollBackTask: _roll_back,
    RejectTask: _reject,
    ReportAck: _ack,
    CloudReached: _reconnected,
    StepDone: finished,
    LastResultFound: report_forgotten,
    StepProgress: _progressed,
    ConfirmationGiven: _confirmation,
}
