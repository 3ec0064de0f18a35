"""The order of a node's actions, as pure state transitions.

Each transition returns the record to save and the commands to send once it is on disk. An action is therefore always
saved before it begins, and `recovery` can continue the attempt after a power cut at any point.
"""

from collections.abc import Mapping

import msgspec

from beehive.api.objects.kind_specs import PULL
from beehive.api.objects.kinds import kind_of_work
from beehive.api.objects.nodeupgradejob import BACK_UP, CHECK, ROLL_BACK, UPGRADE, WAITING_CONFIRMATION, ActionResult
from beehive.api.objects.reasons import ReasonCode
from beehive.api.objects.remarks.codes import RemarkCode, combined, is_still_failing
from beehive.api.values.version import same
from beehive.environment import rfc3339
from beehive.message import Command
from beehive.messages.host import StepDone
from beehive.messages.tasks import LEGACY_ATTEMPT, RollBackTask, StartTask
from beehive.messages.uplink import SendToCloud
from beehive.text import shortened
from modules.taskmanager import codes
from modules.taskmanager.edge.reports import (
    busy,
    final,
    find_kept,
    free,
    free_refused,
    lease_request,
    run,
    snapshot,
    with_report,
)
from modules.taskmanager.edge.state import Attempt, Deadline, Decision, Moment, Policy, Record

FLOW: Mapping[str, tuple[str | None, str | None]] = {
    CHECK: (WAITING_CONFIRMATION, None),
    WAITING_CONFIRMATION: (BACK_UP, None),
    BACK_UP: (UPGRADE, None),
    UPGRADE: (None, ROLL_BACK),
    ROLL_BACK: (None, None),
}
"""The action that follows each action after success and after failure. None ends the attempt."""
PULL_FLOW: Mapping[str, tuple[str | None, str | None]] = {CHECK: (PULL, None), PULL: (None, None)}
"""The same for a task that does not disrupt the node. Both of its actions can be cancelled and repeated."""

REPLACING_STEPS = (UPGRADE, ROLL_BACK)
"""The actions that replace the running binary. They cannot be cancelled."""

ROLLED_BACK = ReasonCode.ROLLED_BACK
ROLLBACK_FAILED = ReasonCode.ROLLBACK_FAILED
_NOT_FAILURES = (codes.ALREADY_AT_VERSION, codes.NEWER, codes.UNCHANGED, codes.REBOOT_NOT_REQUIRED)
_FAILED: Mapping[str, str] = {
    CHECK: ReasonCode.CHECK_FAILED,
    WAITING_CONFIRMATION: codes.REJECTED,
    BACK_UP: ReasonCode.BACK_UP_FAILED,
    PULL: ReasonCode.PULL_FAILED,
}
_MAX_LEASE = 366 * 86400.0
_MAX_FAULT_LENGTH = 120
"""Short enough that a long path does not push the cause out of the status, which cuts long messages."""
_REVISION_AFTER_FAULT = 1000
"""The revision from which an attempt counts after the journal was lost. It exceeds any that was sent before."""
_replace = msgspec.structs.replace


# ---- starting -------------------------------------------------------------------------------------------------------


def begin(record: Record, task: StartTask, revision: int, now: Moment, policy: Policy) -> Decision:
    """Start an attempt. `revision` is that of the last report sent for it, or 0 if there was none."""
    attempt = Attempt(
        job=task.job,
        uid=task.uid,
        attempt=task.attempt,
        spec=task.spec,
        revision=max(revision, _REVISION_AFTER_FAULT) if record.fault else revision,
        lease=lease_of(task.attempt, task.lease_seconds, now),
    )
    attempt = with_damage(attempt, record.fault) if record.fault else attempt
    refused = tuple(
        refusal for refusal in record.refused if not attempt.is_of(refusal.report.uid, refusal.report.attempt)
    )
    return enter(_replace(record, refused=refused, fault=""), attempt, CHECK, now, policy)


def with_damage(attempt: Attempt, fault: str) -> Attempt:
    """Return a new attempt with the remark that the journal was damaged."""
    remark = RemarkCode.JOURNAL_DAMAGED.of([shortened(fault, _MAX_FAULT_LENGTH)])
    return _replace(attempt, remarks=(remark,), note=str(remark))


def revert(record: Record, task: RollBackTask, now: Moment, policy: Policy) -> Decision:
    """Reopen an attempt that had succeeded, and roll it back. If another attempt is running, fail instead.

    The cloud asks for this when it finds the Node unhealthy after the upgrade. The attempt is rebuilt from its final
    report, or from the task alone if that report is no longer kept.
    """
    former = find_kept(record.finished, task.uid, task.attempt)
    report = former.report if former else None
    earlier_results = report.results if report else ()
    attempt = Attempt(
        job=task.job,
        uid=task.uid,
        attempt=task.attempt,
        spec=task.spec,
        # The success of `Upgrade` is withdrawn. A failure with the cloud's reason takes its place.
        results=tuple(result for result in earlier_results if result.action != UPGRADE),
        revision=max(task.revision, report.revision if report else 0),
        revert=task.reason or "the controller asked for the rollback",
        from_version=report.from_version if report else task.from_version,
        to_version=task.spec.version,
        changes=(report.changes or ()) if report else (),
    )
    if record.attempt is None:
        finished = tuple(entry for entry in record.finished if entry is not former)
        return roll_back(_replace(record, finished=finished), attempt, attempt.revert, now, policy)
    problem = f"the host is busy with job {record.attempt.job}"
    if report and report.remarks:  # The upgrade stays, and so does all that it has done.
        attempt = _replace(attempt, remarks=report.remarks)
    attempt = with_result(attempt, UPGRADE, False, attempt.revert, now)
    attempt = with_result(attempt, ROLL_BACK, False, problem, now)
    return end_other(record, attempt, ROLLBACK_FAILED, f"{attempt.revert}; not rolled back: {problem}")


def lease_of(attempt: int, seconds: float, now: Moment) -> Deadline | None:
    """Return the lease's deadline, measured from its receipt. A task from an upstream CloudCore has none."""
    if attempt == LEGACY_ATTEMPT:
        return None
    return Deadline(now.boot, now.uptime + min(max(0.0, seconds), _MAX_LEASE))


def has_lease(attempt: Attempt, now: Moment) -> bool:
    """Return whether `Upgrade` may begin without renewing the lease."""
    return attempt.lease is None or attempt.lease.left(now) > 0


def may_begin(attempt: Attempt, now: Moment) -> bool:
    """Return whether `Upgrade` may begin without a message from the cloud."""
    return has_lease(attempt, now) and not attempt.awaits_build


def enter(record: Record, attempt: Attempt, step: str, now: Moment, policy: Policy) -> Decision:
    """Advance the attempt to `step` and run it.

    Before `Upgrade`, ask the cloud instead if the lease has expired or the job's build is not known. If the job has
    turned out to be bound to another build, begin again with `Check`, which stages that one.
    """
    if attempt.has_other_build:
        step = CHECK
        attempt = _replace(attempt, build=None, results=())
    if step == WAITING_CONFIRMATION and not attempt.spec.require_confirmation:
        step = BACK_UP
    if step == BACK_UP and not kind_of_work(attempt.spec.work).reversible:
        step = UPGRADE
    attempt = _replace(
        attempt,
        step=step,
        progress="",
        begun=step != UPGRADE or may_begin(attempt, now),
        revision=attempt.revision + 1,
        owner=Deadline(now.boot, now.uptime + policy.confirmation_limit) if step == WAITING_CONFIRMATION else None,
    )
    act = run(attempt) if attempt.begun else lease_request(attempt)
    return Decision(_replace(record, attempt=attempt), (act, snapshot(attempt, policy)))


# ---- after an action ------------------------------------------------------------------------------------------------


def finished(record: Record, done: StepDone, now: Moment, policy: Policy) -> Decision:
    """Handle the end of an action. Ignore a result for another attempt or for an action that is not current."""
    attempt = record.attempt
    if attempt is None or not attempt.is_of(done.uid, done.attempt) or not attempt.begun:
        return Decision(record)
    if attempt.step in REPLACING_STEPS:
        if done.step not in REPLACING_STEPS:
            return Decision(record)
        attempt = _replace(attempt, remarks=combined((*attempt.remarks, *done.remarks)))
        return _after_replacing_step(record, _with_versions(attempt, done), done, now, policy)
    if done.step != attempt.step:
        return Decision(record)
    return _after_preparing_step(record, _with_versions(attempt, done), done, now, policy)


def _with_versions(attempt: Attempt, done: StepDone) -> Attempt:
    """Update the attempt's versions from a step's result. A rollback must not change the known `from_version`.

    The attempt's `to_version` is the version that runs now. Until the upgrade begins, that is `from_version`, so the
    `to_version` of an earlier step's result, which is only the requested version, is ignored.

    A task that is not an upgrade has no versions. Its images and its changes are updated instead.
    """
    if attempt.spec.work:
        return _replace(attempt, images=done.images or attempt.images, changes=done.changes or attempt.changes)
    if attempt.step in REPLACING_STEPS:
        return _replace(attempt, to_version=done.to_version or attempt.to_version)
    source = attempt.from_version or done.from_version
    return _replace(attempt, from_version=source, to_version=source)


def _after_preparing_step(record: Record, attempt: Attempt, done: StepDone, now: Moment, policy: Policy) -> Decision:
    """Handle the end of an action that replaces nothing, such as `Check`: go on to the next one, or end the attempt."""
    if attempt.cancelled:
        return abandon(record, attempt)
    if done.code == codes.BUSY:
        return _host_busy(record, attempt, done)
    is_unnecessary = done.code in _NOT_FAILURES  # The node needs no change, for example as it runs that version.
    has_failed = not done.ok and not is_unnecessary
    has_warning = done.ok and done.step == CHECK  # The reason of a check that has passed is a warning.
    reason = done.reason if has_failed or has_warning else ""
    attempt = with_result(attempt, done.step, not has_failed, reason, now)
    flow = FLOW if kind_of_work(attempt.spec.work).disrupts else PULL_FLOW
    following, _ = flow[done.step]
    if is_unnecessary or has_failed:
        return end(record, attempt, done.code or _FAILED[done.step], done.reason, log=done.log)
    if following is None:
        return end(record, attempt, "", done.reason)
    if attempt.spec.needs_build and done.build:
        attempt = _replace(attempt, build=done.build)
    if done.step == CHECK:
        attempt = _replace(attempt, silence=done.wait_seconds)
    return enter(record, attempt, following, now, policy)


def _host_busy(record: Record, attempt: Attempt, done: StepDone) -> Decision:
    """Give up the attempt as Busy, because another operation holds the host or a hook defers it. Nothing changed."""
    holder = done.reason or "this node is busy"
    outcome = busy(attempt.job, attempt.uid, attempt.attempt, attempt.revision + 1, holder, done.wait_seconds)
    return Decision(
        _replace(record, attempt=None, refused=with_report(record.refused, outcome)), (SendToCloud(body=outcome),)
    )


def _after_replacing_step(record: Record, attempt: Attempt, done: StepDone, now: Moment, policy: Policy) -> Decision:
    """Handle the end of `Upgrade` or `RollBack`.

    `attempt.step` is the action that the agent waits for, and `done.step` is the one that the result is about. They may
    differ. `Decision(record)` ignores the result, and keeps waiting.
    """
    if done.code == codes.BUSY:  # a rollback never reports Busy; it waits for the host
        return _host_busy(record, attempt, done) if attempt.step == UPGRADE else Decision(record)

    # These failures end the attempt without a rollback, such as a hook that has refused the change.
    if done.code in codes.NOT_UNDONE and not attempt.revert:
        return end(record, with_result(attempt, UPGRADE, False, done.reason, now), done.code, done.reason, log=done.log)

    # Beehive's cloud fails such a node by itself, but CloudCore reads no remarks.
    if done.ok and attempt.attempt == LEGACY_ATTEMPT and is_still_failing(done.remarks):
        return end(record, with_result(attempt, UPGRADE, False, done.reason, now), codes.NODE_UNHEALTHY, done.reason)

    # If the cloud has asked to undo a success, only the result of that rollback can end the attempt.
    if attempt.revert:
        return _reverted(record, attempt, done, now) if done.step == ROLL_BACK else Decision(record)
    return _judge_result(record, attempt, done, now, policy)


def _judge_result(record: Record, attempt: Attempt, done: StepDone, now: Moment, policy: Policy) -> Decision:
    """Decide from keadm's result whether the change has succeeded, was rolled back, or must be rolled back now."""
    target = attempt.spec.version
    is_upgrade = attempt.spec.work is None

    # A rollback has taken place: either keadm has made one by itself, or the step `RollBack` has run.
    if done.code in (ROLLED_BACK, ROLLBACK_FAILED):
        return _rolled_back(record, attempt, done, now)
    if done.step == ROLL_BACK and not _found_change_complete(attempt, done):
        return _rolled_back(record, attempt, done, now)

    # If the change is in place, that success replaces any failure of `Upgrade` that the agent has already recorded.
    running_version = done.to_version or target
    if done.ok and (not is_upgrade or same(running_version, target)):
        attempt = _replace(attempt, results=tuple(result for result in attempt.results if result.action != UPGRADE))
        attempt = with_result(attempt, UPGRADE, True, done.reason, now)
        return end(record, _replace(attempt, to_version=target), "", "")

    # The upgrade has failed, or has left another version running, and nothing has rolled it back yet.
    if attempt.step == ROLL_BACK:
        return Decision(record)  # a late result of the upgrade that is being rolled back
    reason = f"{done.to_version} runs instead of {target}" if done.ok else done.reason
    return roll_back(record, attempt, reason, now, policy)


def _found_change_complete(attempt: Attempt, done: StepDone) -> bool:
    """Return whether a `RollBack` has undone nothing, because it found that keadm had already succeeded."""
    if not done.ok or done.code:
        return False
    return attempt.spec.work is not None or same(done.to_version, attempt.spec.version)


def _reverted(record: Record, attempt: Attempt, done: StepDone, now: Moment) -> Decision:
    """End a rollback that the cloud requested. The reason always begins with the cloud's cause.

    A step that succeeds without having rolled back, and leaves the job's version installed, counts as failed.
    """
    is_plain_success = done.ok and done.code != ROLLED_BACK
    is_upgrade = not attempt.spec.work
    if is_plain_success and is_upgrade and same(done.to_version, attempt.spec.version):
        done = _replace(done, ok=False, reason=f"{done.to_version} is still installed")
    reason = attempt.revert
    if done.reason and attempt.revert not in done.reason:
        reason += f"; {done.reason}"
    return _rolled_back(record, attempt, _replace(done, reason=reason), now)


def roll_back(record: Record, attempt: Attempt, reason: str, now: Moment, policy: Policy) -> Decision:
    """Record that the upgrade failed, and start the rollback. A task that cannot be undone ends."""
    attempt = with_result(attempt, UPGRADE, False, reason, now)
    if not kind_of_work(attempt.spec.work).reversible:
        return end(record, attempt, codes.REBOOT_FAILED, reason)
    return enter(record, attempt, ROLL_BACK, now, policy)


def _rolled_back(record: Record, attempt: Attempt, done: StepDone, now: Moment) -> Decision:
    """End the attempt after a rollback, with the code RolledBack or RollbackFailed."""
    is_restored = done.code == ROLLED_BACK or (done.ok and done.code != ROLLBACK_FAILED)
    code = ROLLED_BACK if is_restored else ROLLBACK_FAILED

    # If keadm has rolled back within the step `Upgrade`, the failure of that step has not been recorded yet.
    if attempt.step == UPGRADE:
        attempt = with_result(attempt, UPGRADE, False, done.reason, now)
    why = done.reason or attempt.results[-1].reason
    if is_restored:
        attempt = with_result(attempt, ROLL_BACK, True, "", now)
        running_version = done.to_version or attempt.from_version
    else:
        attempt = with_result(attempt, ROLL_BACK, False, why, now)
        running_version = done.to_version
    if attempt.spec.work is None:
        attempt = _replace(attempt, from_version=attempt.from_version or running_version, to_version=running_version)
    return end(record, attempt, code, why, log=done.log)


def with_result(attempt: Attempt, action: str, good: bool, reason: str, now: Moment) -> Attempt:
    """Return the attempt with one more action result."""
    result = ActionResult(
        action=action, status="True" if good else "False", reason=codes.one_line(reason), time=rfc3339(now.wall)
    )
    return _replace(attempt, results=(*attempt.results, result))


# ---- ending ---------------------------------------------------------------------------------------------------------


def end(
    record: Record, attempt: Attempt, code: str, reason: str, *before: Command, log: tuple[str, ...] = ()
) -> Decision:
    """End the attempt with a final report. `code` is empty for success. The `before` commands are sent first."""
    outcome = final(attempt, code, reason, log)
    refused = tuple(
        refusal for refusal in record.refused if not attempt.is_of(refusal.report.uid, refusal.report.attempt)
    )
    record = _replace(record, attempt=None, finished=with_report(record.finished, outcome), refused=refused)
    record, notices = free_refused(record)
    return Decision(record, (*before, SendToCloud(body=outcome), *notices))


def end_other(record: Record, attempt: Attempt, code: str, reason: str) -> Decision:
    """End an attempt that this node is not running, and leave the running one alone."""
    report = final(attempt, code, reason)
    refused = tuple(
        refusal for refusal in record.refused if not attempt.is_of(refusal.report.uid, refusal.report.attempt)
    )
    record = _replace(record, finished=with_report(record.finished, report), refused=refused)
    return Decision(record, (SendToCloud(body=report),))


def abandon(record: Record, attempt: Attempt) -> Decision:
    """Give up an attempt that was cancelled before any change. The cloud may end its entry or start it again."""
    outcome = free(attempt.job, attempt.uid, attempt.attempt, attempt.revision + 1)
    record = _replace(record, attempt=None, refused=with_report(record.refused, outcome))
    record, notices = free_refused(record)
    return Decision(record, (SendToCloud(body=outcome), *notices))
