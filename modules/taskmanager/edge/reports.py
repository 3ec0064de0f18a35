"""Build a node's reports and keep track of the past ones. Every report is a full snapshot of its attempt."""

import msgspec

from beehive.api.objects.kinds import kind_of_work
from beehive.api.objects.nodeupgradejob import WAITING_CONFIRMATION
from beehive.api.objects.reasons import ReasonCode
from beehive.api.objects.remarks.text import write_temporary_fault
from beehive.messages.attempts import Attempts, CurrentAttempt
from beehive.messages.host import RunStep
from beehive.messages.tasks import LeaseRequest, TaskReport
from beehive.messages.uplink import SendToCloud
from modules.taskmanager import codes
from modules.taskmanager.edge.state import MAX_KEPT, Attempt, Kept, Moment, Policy, Record

_replace = msgspec.structs.replace


def run(attempt: Attempt) -> RunStep:
    """Build the command that runs the attempt's current action."""
    return RunStep(
        job=attempt.job,
        uid=attempt.uid,
        attempt=attempt.attempt,
        step=attempt.step,
        spec=attempt.spec,
        revert=bool(attempt.revert),
    )


def snapshot(attempt: Attempt, policy: Policy) -> SendToCloud:
    """Build the progress report of a running attempt."""
    waits = attempt.step == WAITING_CONFIRMATION
    return SendToCloud(
        body=TaskReport(
            job=attempt.job,
            uid=attempt.uid,
            attempt=attempt.attempt,
            revision=attempt.revision,
            action=attempt.step,
            results=attempt.results,
            code=codes.WAITING if waits else "",
            reason=_progress(attempt),
            from_version=attempt.from_version,
            to_version=attempt.to_version,
            wait_seconds=policy.confirmation_limit if waits else attempt.silence,
            build=attempt.build if attempt.build and attempt.awaits_build else msgspec.UNSET,
            images=attempt.images or msgspec.UNSET,
            changes=attempt.changes or msgspec.UNSET,
        )
    )


def _progress(attempt: Attempt) -> str:
    if attempt.cancelled:
        return "is being stopped"
    if not attempt.begun and attempt.awaits_build:
        return "asking the cloud to confirm the image that it has downloaded"
    if not attempt.begun:
        return "its lease expired before the upgrade began, and it has requested a new one"
    if attempt.progress:
        return codes.one_line(attempt.progress)
    if attempt.interruptions:
        return f"continuing after it was interrupted {times(attempt.interruptions)}"
    return codes.one_line(attempt.revert or attempt.note)


def times(count: int) -> str:
    """Format a count as `once`, `twice` or `3 times`."""
    return {1: "once", 2: "twice"}.get(count, f"{count} times")


def final(attempt: Attempt, code: str, reason: str, log: tuple[str, ...] = ()) -> TaskReport:
    """Build the final report of an attempt. Unless it is a success, it also says if the journal was damaged."""
    if code and attempt.note:
        reason = f"{reason}; {attempt.note}" if reason else attempt.note
    is_temporary = code == codes.TEMPORARY_FAILURE
    if is_temporary:  # Clouds do not accept that code from a host.
        code = ReasonCode.CHECK_FAILED
        reason = write_temporary_fault(reason)
    return TaskReport(
        job=attempt.job,
        uid=attempt.uid,
        attempt=attempt.attempt,
        revision=attempt.revision + 1,
        action=attempt.results[-1].action if attempt.results else attempt.step,
        results=attempt.results,
        final=True,
        code=code,
        reason=codes.one_line(reason),
        from_version=attempt.from_version,
        to_version=attempt.to_version,
        log=log or msgspec.UNSET,
        target=attempt.spec.target or msgspec.UNSET,
        images=attempt.images or msgspec.UNSET,
        changes=attempt.changes or msgspec.UNSET,
        remarks=attempt.remarks or msgspec.UNSET,
        temporary=is_temporary if code == ReasonCode.CHECK_FAILED else msgspec.UNSET,
    )


def busy(job: str, uid: str, attempt: int, revision: int, holder: str, deferral: float = 0.0) -> TaskReport:
    """Build the report that an attempt was not started because the node is busy, or a hook has deferred it."""
    return TaskReport(
        job=job,
        uid=uid,
        attempt=attempt,
        revision=revision,
        action="",
        code=codes.BUSY,
        reason=codes.one_line(holder),
        wait_seconds=deferral,
    )


def free(job: str, uid: str, attempt: int, revision: int) -> TaskReport:
    """Build the report that the node is not running this attempt, changed nothing for it and can be started."""
    return TaskReport(job=job, uid=uid, attempt=attempt, revision=revision, action="")


def lease_request(attempt: Attempt) -> SendToCloud:
    """Build the request for a lease to begin the upgrade."""
    return SendToCloud(
        body=LeaseRequest(job=attempt.job, uid=attempt.uid, attempt=attempt.attempt, action=attempt.step)
    )


def unacknowledged_reports(record: Record) -> tuple[SendToCloud, ...]:
    """Return the unacknowledged reports of finished and refused attempts, for resending."""
    return tuple(SendToCloud(body=entry.report) for entry in (*record.finished, *record.refused) if not entry.seen)


def with_report(history: tuple[Kept, ...], report: TaskReport) -> tuple[Kept, ...]:
    """Append the report, replacing any earlier one of the same attempt, and drop the oldest beyond `MAX_KEPT`."""
    others = (entry for entry in history if (entry.report.uid, entry.report.attempt) != (report.uid, report.attempt))
    return (*others, Kept(report))[-MAX_KEPT:]


def find_kept(history: tuple[Kept, ...], uid: str, attempt: int) -> Kept | None:
    """Return the kept report of this attempt, if any."""
    return next((entry for entry in history if (entry.report.uid, entry.report.attempt) == (uid, attempt)), None)


def free_refused(record: Record) -> tuple[Record, tuple[SendToCloud, ...]]:
    """Replace each Busy report with a `free` report once the node is idle. Return the record and the new reports."""
    reports = [
        free(refusal.report.job, refusal.report.uid, refusal.report.attempt, refusal.report.revision + 1)
        for refusal in record.refused
        if refusal.report.code == codes.BUSY
    ]
    refused = record.refused
    for report in reports:
        refused = with_report(refused, report)
    return _replace(record, refused=refused), tuple(SendToCloud(body=report) for report in reports)


def summarize(record: Record, now: Moment) -> Attempts:
    """Summarise the record for a local query on the host."""
    unacknowledged = sum(not entry.seen for entry in (*record.finished, *record.refused))
    attempt = record.attempt
    if attempt is None:
        return Attempts(None, unacknowledged, record.fault)
    work = attempt.spec.work
    current = CurrentAttempt(
        job=attempt.job,
        uid=attempt.uid,
        attempt=attempt.attempt,
        version=attempt.spec.version,
        step=attempt.step,
        begun=attempt.begun,
        from_version=attempt.from_version,
        reason=_progress(attempt),
        target=attempt.spec.target,
        owner_left=attempt.owner.left(now) if attempt.owner else 0.0,
        work=f"{kind_of_work(work).verb} {work.summary()}" if work else "",
    )
    return Attempts(current, unacknowledged, record.fault)
