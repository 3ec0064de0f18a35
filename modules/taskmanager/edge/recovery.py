"""Decide how an attempt continues after a restart, from the observed state of the host. All functions are pure.

The first case that applies decides:

1. If the host has a recorded result for the action, use it.
2. If keadm's unit is still running, watch it.
3. If the action was Upgrade, keadm left nothing undecided, and the target version is installed and healthy, succeed.
4. If the action was Upgrade and neither version is complete on disk, roll back.
5. If the attempt was interrupted too often, roll back an Upgrade or fail an earlier action.
6. Otherwise run the action again. Every action is safe to repeat.
"""

import msgspec

from beehive.api.objects.nodeupgradejob import ROLL_BACK, UPGRADE, WAITING_CONFIRMATION
from beehive.api.objects.reasons import ReasonCode
from beehive.api.values.version import same
from beehive.message import Command
from beehive.messages.host import AttemptResult, LastResultFound, ObservedState, StepDone, StopStep, WatchStep
from modules.taskmanager.edge.reports import lease_request, run, snapshot, times, unacknowledged_reports
from modules.taskmanager.edge.state import Attempt, Deadline, Decision, Moment, Policy, Record
from modules.taskmanager.edge.state_machine import (
    REPLACING_STEPS,
    abandon,
    end,
    enter,
    finished,
    may_begin,
    roll_back,
    with_damage,
    with_result,
)

INTERRUPTED = ReasonCode.INTERRUPTED
_replace = msgspec.structs.replace


def resume(
    record: Record, observed: ObservedState | None, now: Moment, policy: Policy, restarted: bool = True
) -> Decision:
    """Resume the current attempt. `observed` is the host's state for `record.attempt`, or None without an attempt.

    `restarted` is False if events were only missed. In that case nothing was interrupted, and an action inside this
    process is still running.
    """
    if record.attempt is None or observed is None:
        return Decision(record, unacknowledged_reports(record))
    decision = _resumed(record, record.attempt, observed, now, policy, restarted)
    resent = tuple(outcome for outcome in unacknowledged_reports(decision.record) if outcome not in decision.effects)
    return Decision(decision.record, (*resent, *decision.effects))


def _resumed(
    record: Record, attempt: Attempt, observed: ObservedState, now: Moment, policy: Policy, restarted: bool
) -> Decision:
    """Choose how the attempt continues. Unless it is waiting or cancelled, the cases are those listed above."""
    if not attempt.begun:
        return request_lease(record, attempt, now, policy)
    if attempt.cancelled and attempt.step not in REPLACING_STEPS:
        # The cancelled action may still run, unless a restart has ended it.
        if not restarted:
            return Decision(record, stop_again(attempt))
        abandoned = abandon(record, attempt)
        return Decision(abandoned.record, (stop(attempt), *abandoned.effects))
    outcome = _recorded_result(attempt, observed)
    if outcome is not None:
        return finished(record, outcome, now, policy)
    if observed.unit_runs:
        return Decision(record, (_watch(attempt), snapshot(attempt, policy)))
    if attempt.step == UPGRADE and not observed.complete:
        return roll_back(record, attempt, "interrupted, and neither version is complete on disk", now, policy)
    return _again(record, attempt, now, policy, restarted)


def _recorded_result(attempt: Attempt, observed: ObservedState) -> StepDone | None:
    """Return the result of the current action if the host's state shows one."""
    verdict = observed.verdict
    if verdict is not None and attempt.revert and verdict.step == UPGRADE and verdict.ok:
        return None  # This is the success that is being reverted.
    if verdict is not None and _is_result_for(attempt.step, verdict.step):
        return _step_done(attempt, verdict)

    # Without a recorded result, a healthy service at the job's version shows that the upgrade has succeeded. Work other
    # than an upgrade has no version by which to tell.
    upgrading = attempt.step == UPGRADE and not attempt.spec.work
    runs_target = observed.healthy and observed.complete and same(observed.installed, attempt.spec.version)
    keadm_is_done = not observed.unit_runs and not observed.undecided
    if upgrading and runs_target and keadm_is_done:
        return StepDone(uid=attempt.uid, attempt=attempt.attempt, step=UPGRADE, ok=True, to_version=observed.installed)
    return None


def _step_done(attempt: Attempt, result: AttemptResult) -> StepDone:
    return StepDone(uid=attempt.uid, attempt=attempt.attempt, **msgspec.structs.asdict(result))


def report_forgotten(record: Record, last: LastResultFound, now: Moment, policy: Policy) -> Decision:
    """Report the result of an attempt that the damaged journal has lost, and name the damage.

    Usually the cloud sends the task again, and the new attempt does that. But if keadm's own report has arrived first,
    the cloud asks for nothing more. This report has revision 1, so that it replaces keadm's, but none that the agent
    had delivered before the damage. It starts nothing on the host.
    """
    if not record.fault or record.attempt:
        return Decision(record)
    attempt = Attempt(
        job=last.job,
        uid=last.uid,
        attempt=last.attempt,
        spec=last.spec,
        step=UPGRADE,
        from_version=last.result.from_version,
    )
    ended = finished(Record(attempt=with_damage(attempt, record.fault)), _step_done(attempt, last.result), now, policy)
    return Decision(record, unacknowledged_reports(ended.record))


def _is_result_for(current_step: str, result_step: str) -> bool:
    """Return whether a result ends the current action. keadm may end an upgrade with a rollback, and the reverse."""
    return result_step == current_step or (result_step in REPLACING_STEPS and current_step in REPLACING_STEPS)


def _again(record: Record, attempt: Attempt, now: Moment, policy: Policy, restarted: bool) -> Decision:
    """Run the current action again, unless the attempt has been interrupted too often.

    Only a restart counts as an interruption, and not during the wait for a confirmation. A rollback is never given up.
    """
    if attempt.step == WAITING_CONFIRMATION:
        if attempt.owner is None or attempt.owner.boot != now.boot:  # a reboot restarts the confirmation timeout
            attempt = _replace(attempt, owner=Deadline(now.boot, now.uptime + policy.confirmation_limit))
    elif restarted:
        attempt = _replace(attempt, interruptions=attempt.interruptions + 1, revision=attempt.revision + 1)
    if attempt.interruptions >= policy.max_interruptions and attempt.step != ROLL_BACK:
        return _too_often(record, attempt, now, policy)
    return Decision(_replace(record, attempt=attempt), (run(attempt), snapshot(attempt, policy)))


def _too_often(record: Record, attempt: Attempt, now: Moment, policy: Policy) -> Decision:
    """Give up an attempt after too many interruptions: roll back an upgrade, and fail any earlier action."""
    reason = f"interrupted {times(attempt.interruptions)} in {attempt.step}"
    if attempt.step == UPGRADE:
        return roll_back(record, attempt, reason, now, policy)
    attempt = with_result(attempt, attempt.step, False, reason, now)
    return end(record, attempt, INTERRUPTED, f"{reason}; nothing was changed")


def request_lease(record: Record, attempt: Attempt, now: Moment, policy: Policy) -> Decision:
    """Begin `Upgrade` if the lease is valid and the build is known, and ask the cloud otherwise."""
    if may_begin(attempt, now):
        return enter(record, attempt, UPGRADE, now, policy)
    return Decision(record, (lease_request(attempt), snapshot(attempt, policy)))


def stop(attempt: Attempt) -> Command:
    """Build the command that stops the current action."""
    return StopStep(uid=attempt.uid, attempt=attempt.attempt)


def stop_again(attempt: Attempt) -> tuple[Command, ...]:
    """Build the commands that stop an action whose completion event may have been lost.

    The action is started first, because only a running action can report its end. The upgrader ignores the start if the
    action is still running.
    """
    return (run(attempt), stop(attempt))


def _watch(attempt: Attempt) -> Command:
    return WatchStep(
        job=attempt.job,
        uid=attempt.uid,
        attempt=attempt.attempt,
        step=attempt.step,
        spec=attempt.spec,
        revert=bool(attempt.revert),
    )
