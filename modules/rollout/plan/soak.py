"""Observe a stage after its jobs have ended: the health of its nodes, its checks, and then its approval.

Health and checks still count while the stage waits for its approval.
"""

import math
from collections.abc import Container, Mapping, Sequence

from msgspec.structs import replace

from beehive.api import noderollout as api
from beehive.api import nodeupgradejob as job_api
from beehive.api.inventory import history_key
from beehive.api.noderollout import Failure, Stage, StageStatus
from beehive.api.version import same
from beehive.api.warnings import listed
from beehive.environment import rfc3339
from modules.rollout.plan import health, model, readiness, soak_clock
from modules.rollout.plan.classify import SILENT, Snapshot
from modules.rollout.plan.jobs import list_entries, seconds
from modules.rollout.plan.model import Step, earliest
from modules.rollout.plan.soak_clock import SoakProgress

_MAX_NAMED = 200
_CHANGE_DELAY = 30.0
"""Seconds in which a Node and its inventory may not show the result of another job yet."""
_ANSWER_DELAY = 60.0
"""Seconds for which a stage waits for the answers of connected hosts, even if it could tolerate their failure."""


def advance(snapshot: Snapshot, stage: Stage, row: StageStatus, watched: Sequence[str], tolerated: int) -> Step:
    """Return the next step of a stage whose soak has begun.

    `watched` are the nodes whose health counts. At most `tolerated` of the stage's nodes may fail or have an
    unknown health.
    """
    # Find the unhealthy nodes, and fail the stage if there are too many or if a check fails. A node that was unhealthy
    # once stays so for this soak, because the row keeps up to `_MAX_NAMED` of their names.
    starts = {name: max(row.soak_start_time or "", _find_upgrade_time(snapshot, name)) for name in watched}
    findings = health.find_evidence(snapshot, row, snapshot.facts.troubled.intersection(watched))
    lapses = readiness.find_lapses(snapshot, starts)
    known_unhealthy = lapses.certain.union(row.unhealthy_nodes or ())
    known_unhealthy.update(findings)
    unhealthy = [name for name in watched if name in known_unhealthy]
    row = replace(
        row,
        phase=api.SOAKING,
        unhealthy=len(unhealthy),
        unhealthy_nodes=tuple(unhealthy[:_MAX_NAMED]) or None,
        not_observed=health.describe_gaps(snapshot, watched),
    )
    failure = check_health(snapshot, row, unhealthy, findings, len(watched), tolerated)
    failure = failure or _check_queries(snapshot, stage, seconds(row.soak_start_time))
    if failure:
        return Step(reason=failure.reason, row=row, failure=failure)

    # Time the soak of the other nodes. `spare` of them need not complete it: that is the tolerance which is left after
    # the unhealthy, failed and rolled back nodes, and those that have not reported how their upgrade ended.
    judged = _find_judged(snapshot, [name for name in watched if name not in known_unhealthy])
    unreported = health.without_held(snapshot, sorted(snapshot.index.by_stage[stage.name][SILENT]))
    spare = tolerated - len(unhealthy) - row.failed - row.rolled_back - len(unreported)
    progress = soak_clock.measure(snapshot, row, {name: starts[name] for name in judged}, stage.soak_seconds, spare)
    row, progress = _apply_promotion(snapshot, stage, row, progress)
    row = replace(row, soaks=progress.clocks, soak_end_time=rfc3339(progress.end) if progress.end < math.inf else None)
    # A step without a reason means that the stage passes.
    step = _wait_or_pass(snapshot, stage, row, watched, progress.end)

    # Before the stage passes, its hosts must confirm their health. `questions` maps each host that must answer to the
    # earliest time of a request whose answer counts.
    now = snapshot.observed.now
    questions = dict.fromkeys(lapses.suspected, now)
    # The jobs of a last stage have verified its nodes, and no other stage depends on it.
    is_verified = not stage.soak_seconds and stage.name == snapshot.rollout.spec.all_stages()[-1].name
    if not step.reason and not is_verified:
        step = _confirm(snapshot, step, row, _find_doubts(snapshot, judged, progress, lapses.suspected), judged, spare)
        questions = dict.fromkeys(judged, progress.end) | questions
    if not step.reason:
        return step

    # The stage goes on waiting, so its hosts must go on watching the target.
    step = _name_absent(snapshot, step, [*judged, *unreported], progress)
    watched_until = min(progress.end, now + stage.soak_seconds + 1)
    return health.with_requests(step, health.build_requests(snapshot, watched, watched_until, questions), now)


def _find_judged(snapshot: Snapshot, names: Sequence[str]) -> Sequence[str]:
    """Return the nodes whose soak the stage waits for.

    Held nodes that are away or stopped are left out, so that an operator can let the stage go on without them. If that
    would leave no node, all are returned, because a stage cannot pass without evidence.
    """
    absent = {name for name in names if not soak_clock.is_soaking(snapshot.nodes[name])}
    excused = absent.difference(health.without_held(snapshot, absent))
    return [name for name in names if name not in excused] or names


def _apply_promotion(
    snapshot: Snapshot, stage: Stage, row: StageStatus, progress: SoakProgress
) -> tuple[StageStatus, SoakProgress]:
    """End the soak of a promoted stage now. Its checks and its hosts must still answer after that."""
    if not api.is_promoted(snapshot.rollout, snapshot.status, stage.name):
        return replace(row, promoted_time=None, promoted_by=""), progress
    promoted = row.promoted_time or rfc3339(math.ceil(snapshot.observed.now))
    row = replace(row, promoted_time=promoted, promoted_by=api.promoter(snapshot.rollout))
    return row, progress._replace(end=min(progress.end, seconds(promoted)), delayed={})


def _find_doubts(
    snapshot: Snapshot, names: Sequence[str], progress: SoakProgress, suspected: Container[str]
) -> dict[str, str]:
    """Return the hosts that have not shown after their whole soak that the release works, each with the reason."""
    doubts = health.find_unknown(snapshot, names, progress.end)
    for name in names:
        has_specific_reason = name in doubts and doubts[name] != health.UNANSWERED
        if has_specific_reason:
            continue
        if name in progress.delayed:
            doubts[name] = "it has yet to make up for the time that it was away"
        elif name in suspected:
            doubts[name] = health.UNANSWERED if snapshot.nodes[name].is_ready else "its Node is not Ready"
    return doubts


def _confirm(
    snapshot: Snapshot, passing: Step, row: StageStatus, unknown: Mapping[str, str], names: Sequence[str], spare: int
) -> Step:
    """Return the `passing` step if few enough hosts have an unknown health, or else a step that waits.

    `unknown` maps each such host to the reason. They count as if they had failed, and `spare` of them are
    tolerated. Hosts that have merely not answered yet first get `_ANSWER_DELAY` seconds to do so.
    """
    assert passing.row
    now = snapshot.observed.now
    end = passing.soak_end

    # `doubts` are the unknown hosts with a specific reason. The others have merely not answered yet.
    doubts = {name: why for name, why in unknown.items() if why != health.UNANSWERED}
    row = replace(row, asked_time=max(row.asked_time or rfc3339(now), rfc3339(end)))
    answers_due = seconds(row.asked_time) + _ANSWER_DELAY
    is_early = now < answers_due

    # Whatever the tolerance is, at least one host must have confirmed its health.
    is_tolerated = len(unknown) <= spare and len(unknown) < len(names)
    awaits_answers = is_early and len(doubts) < len(unknown)
    if is_tolerated and not awaits_answers:
        gaps = health.describe_gaps(snapshot, names, unknown)
        return replace(passing, row=replace(passing.row, not_observed=gaps, asked_time=None))
    waiting = "some hosts have not reported how their upgrade has ended"
    if unknown:
        first = min(doubts or unknown)
        waiting = f"the target's health is unknown on {listed(sorted(unknown))} ({first}: {unknown[first]})"
    reason = model.CHECKING if is_early and unknown and not doubts else model.HEALTH_UNKNOWN
    return replace(passing, row=row, reason=reason, waiting=waiting, wake_at=answers_due if is_early else None)


def _name_absent(snapshot: Snapshot, step: Step, names: Sequence[str], progress: SoakProgress) -> Step:
    """Return the step with the absent hosts as its reason to wait, if they are what holds up the soak.

    The step also wakes the rollout when the next delayed host has completed its soak.
    """
    returns = [at for at in progress.delayed.values() if at < math.inf]
    step = replace(step, wake_at=earliest(step.wake_at, *returns))
    is_paused = step.reason == model.SOAKING and progress.end == math.inf
    is_unconfirmed = step.reason == model.HEALTH_UNKNOWN
    absence = health.wait_for_absent(snapshot, names) if is_paused or is_unconfirmed else None
    return replace(step, reason=absence.reason, waiting=absence.waiting) if absence else step


def _wait_or_pass(snapshot: Snapshot, stage: Stage, row: StageStatus, watched: Sequence[str], end: float) -> Step:
    """Return what a healthy stage whose soak lasts until `end` still waits for, or else that it has passed.

    A step without a reason means that it has passed. `end` is infinite while too many hosts are away. The stage waits,
    in this order, for checks that have no result, the end of the soak, a run of each check after that end, its
    approval, and any other job that is taking the version off its nodes.
    """
    now = snapshot.observed.now
    is_paused = end == math.inf
    queries = tuple(check.query for check in stage.checks or ())
    wake_at = end if now < end and not is_paused else None
    step = Step(reason="", row=row, queries=queries, soak_end=0.0 if is_paused else end, wake_at=wake_at)
    results = [(check.name, snapshot.observed.checks.get(check.query)) for check in stage.checks or ()]
    for name, result in results:
        if result is not None and result.error:
            return replace(step, reason=model.CHECK_UNAVAILABLE, waiting=f"check {name} has no result: {result.error}")
    if now < end:
        return replace(step, reason=model.SOAKING, waiting="" if is_paused else f"soaking until {rfc3339(end)}")
    if unanswered := [name for name, result in results if result is None or result.asked_at < end]:
        return replace(step, reason=model.CHECKING, waiting=f"waiting for the checks {listed(unanswered)}")
    if _needs_approval(snapshot, stage):
        waiting = f"to continue, run: beehive rollout approve {snapshot.rollout.metadata.name} {stage.name}"
        return replace(
            step, reason=model.AWAITING_APPROVAL, waiting=waiting, row=replace(row, phase=api.AWAITING_APPROVAL)
        )
    if changing := _find_change(snapshot, set(watched)):
        return replace(step, reason=model.SOAKING, waiting=changing, wake_at=now + _CHANGE_DELAY)
    passed = replace(row, phase=api.PASSED, soaks=None, soak_end_time=None, completion_time=rfc3339(now))
    return replace(step, row=passed)


def _needs_approval(snapshot: Snapshot, stage: Stage) -> bool:
    rollout = snapshot.rollout
    status = snapshot.status
    if stage.approval != api.MANUAL or api.is_promoted(rollout, status, api.ALL_STAGES):
        return False
    return not api.is_approved(rollout, status, stage.name)


def _find_upgrade_time(snapshot: Snapshot, name: str) -> str:
    """Return when the rollout upgraded the node. That is after the soak began if the node joined the stage late."""
    record = snapshot.nodes[name].record
    return min(record.ended, rfc3339(snapshot.observed.now)) if record else ""


def _find_change(snapshot: Snapshot, names: Container[str]) -> str | None:
    """Name a job that is taking the version off one of these nodes, which its Node may not show yet.

    That is a job outside this rollout which gives the same target another version. It counts if it has the node in
    progress, if it has succeeded on the node within `_CHANGE_DELAY` and after the rollout's own upgrade, or if it is a
    running rollback that has yet to start the node.
    """
    recent = rfc3339(snapshot.observed.now - _CHANGE_DELAY)
    for job in snapshot.other_jobs:
        is_open = job.status.phase not in (job_api.COMPLETED, job_api.FAILURE)
        if not is_open and (job.status.completion_time or "") < recent:
            continue
        is_imminent = is_open and job.spec.is_rollback and not job.spec.suspend
        for entry in list_entries(job):
            name = entry.node_name
            phase = entry.phase
            if name not in names or same(job.spec.version_for(name), snapshot.status.version):
                continue
            node = snapshot.observed.nodes[name]
            is_recent = phase == job_api.SUCCESSFUL and entry.since > max(recent, _find_upgrade_time(snapshot, name))
            is_active = is_recent or phase == job_api.IN_PROGRESS or (phase == job_api.PENDING and is_imminent)
            if is_active and history_key(node, job.spec.target) == history_key(node, snapshot.template.target):
                return f"job {job.metadata.name} is taking {snapshot.status.version} off {name}"
    return None


def check_health(
    snapshot: Snapshot,
    row: StageStatus,
    unhealthy: Sequence[str],
    findings: Mapping[str, str],
    observed: int,
    tolerated: int,
) -> Failure | None:
    """Fail the stage if its failed and unhealthy nodes together exceed the tolerance, or if none stayed healthy.

    `observed` is the number of nodes that were judged. `findings` has the reason for each of the `unhealthy` nodes on
    which the target, and not the Node, is at fault.
    """
    if len(unhealthy) + row.failed + row.rolled_back <= tolerated and len(unhealthy) < observed:
        return None
    return health.fail_stage(snapshot, row.name, unhealthy, findings, observed)


def _check_queries(snapshot: Snapshot, stage: Stage, begun: float) -> Failure | None:
    for check in stage.checks or ():
        result = snapshot.observed.checks.get(check.query)
        if result is not None and result.found and result.asked_at >= begun - 1:  # the start was rounded up
            message = f"check {check.name} returned {result.found}"
            return Failure(stage=stage.name, reason=api.CHECK_FAILED, message=message, check=check.name)
    return None
