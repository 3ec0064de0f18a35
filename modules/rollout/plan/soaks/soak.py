"""Observe a stage after its jobs have ended. It passes once no rule of `_WAITS` has anything left to wait for."""

import math
from bisect import bisect_left
from collections.abc import Callable, Container, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.nodes.inventory import DEGRADED, history_key
from beehive.api.objects import noderollout as api
from beehive.api.objects import nodeupgradejob as job_api
from beehive.api.objects import rollout_revisions
from beehive.api.objects.config_rollouts import is_config, share_a_field
from beehive.api.objects.noderollout import Failure, Stage, StageStatus
from beehive.api.objects.rollout_reasons import RolloutReason
from beehive.api.objects.waits import WaitCode, WaitStatus, wait_of
from beehive.api.values.version import same
from beehive.environment import parse_time, rfc3339
from beehive.text import listed
from modules.rollout.plan.jobs import list_entries
from modules.rollout.plan.model import Step, describe_series, waiting_step
from modules.rollout.plan.nodes.allocation import Share
from modules.rollout.plan.nodes.classify import Snapshot
from modules.rollout.plan.soaks import decisions, earlier_series
from modules.rollout.plan.soaks.evidence import Evidence, of_stage, wait_for_absent
from modules.rollout.plan.soaks.verdicts import SoakJudge
from modules.rules.attention import inconclusive, undo
from modules.rules.soak import running_time
from modules.rules.soak.judge import UNANSWERED, Finding, Verdict

_MAX_NAMED = 200
_CHANGE_DELAY = 30.0
"""Seconds in which a Node and its inventory may not show the result of another job yet."""
_ANSWER_DELAY = 60.0
"""Seconds for which a stage waits for the answers of connected hosts, even if it could tolerate their failure."""
_MAX_DELAY = 3650 * running_time.DAY
"""A host can report counts whose soak would end beyond any date."""
_DOUBTS = (Finding.ABSENT, Finding.DOWN, Finding.INCONCLUSIVE, Finding.REPEATING, Finding.UNKNOWN, Finding.INTERRUPTED)
_OPEN = (*_DOUBTS, Finding.AWAY, Finding.ASKED, Finding.RUNNING)


class _Soak(NamedTuple):
    """All that the rules decide from."""

    snapshot: Snapshot
    stage: Stage
    row: StageStatus
    evidence: Evidence
    earliest_end: float
    """When the soak ends if no host is interrupted."""
    end: float
    """When enough hosts will have their proof. It is infinite while that depends on hosts that do not run."""


def advance(snapshot: Snapshot, share: Share, row: StageStatus, watched: Sequence[str]) -> tuple[Step, Evidence]:
    """Return the next step of a stage whose soak has begun, and the evidence of its `watched` hosts."""
    stage = share.stage
    now = snapshot.observed.now
    row = _apply_promotion(snapshot, stage, row, watched)
    earliest_end = min(parse_time(row.soak_start_time) + stage.soak, parse_time(row.promoted_time) or math.inf)
    judge = SoakJudge(snapshot, row, watched, 0 if row.promoted_time else stage.soak, earliest_end)
    verdicts = {name: judge.judge(name) for name in watched}
    evidence = of_stage(snapshot, row, share, verdicts)
    end = max(earliest_end, _expect_proof(evidence))
    if now >= end and not _needs_approval(snapshot, stage):
        # The hosts that can answer must do so once more before the stage passes.
        asked_from = max(earliest_end, (parse_time(row.asked_time) or now) - _ANSWER_DELAY)
        evidence = of_stage(snapshot, row, share, verdicts | _find_stale(evidence, asked_from))
    row = replace(row, ready_marks=judge.marks.by_name)
    soak = _Soak(snapshot, stage, _record(evidence, row, end), evidence, earliest_end, end)
    if failure := evidence.find_failure(row.name) or _check_queries(snapshot, stage, parse_time(row.soak_start_time)):
        return Step(reason=failure.reason, row=soak.row, failure=failure), evidence
    step = next(filter(None, (rule(soak) for rule in _WAITS)), None)
    queries = tuple(check.query for check in stage.checks or ())
    if step is None:
        step = Step(
            reason=RolloutReason.STAGE_PASSED,
            row=replace(soak.row, not_observed=_describe_gaps(evidence, _find_unproved(soak))),
        )
    step = replace(
        step,
        row=step.row or soak.row,
        queries=queries,
        soak_end=earliest_end,
        doubted=step.doubted or _find_doubted(soak),
    )
    return evidence.with_requests(step, max(0.0, min(end - now, stage.soak + 1))), evidence


def _apply_promotion(snapshot: Snapshot, stage: Stage, row: StageStatus, watched: Sequence[str]) -> StageStatus:
    """End the soak of a promoted stage now. Its checks and its hosts must still answer after that."""
    if not rollout_revisions.is_promoted(snapshot.rollout, snapshot.status, stage.name):
        return replace(row, promoted_time=None, promoted_despite=None, promoted_by="")
    if not row.promoted_time and row.phase != api.UPGRADING:  # One from before the soak has seen nothing.
        healths = ((name, snapshot.nodes[name].health) for name in watched)
        shown = {name for name, health in healths if health and health.repeating}
        shown.update(memory.name for memory in row.soaks or () if memory.excess)
        shown.update(name for name, entry in snapshot.comparisons.items() if entry.other_cause and name in watched)
        row = replace(row, promoted_despite=tuple(sorted(shown)[:_MAX_NAMED]) or None)
    promoted = row.promoted_time or rfc3339(math.ceil(snapshot.observed.now))
    return replace(row, promoted_time=promoted, promoted_by=rollout_revisions.promoter(snapshot.rollout))


def _expect_proof(evidence: Evidence) -> float:
    """Return when one host will be proved and the open ones will be within the tolerance, if nothing happens."""
    verdicts = evidence.verdicts
    first = min(verdict.due for verdict in verdicts.values())
    latest_first = sorted(evidence.find(*_OPEN), key=lambda name: -verdicts[name].due)
    tolerated = bisect_left(
        range(len(latest_first)), True, key=lambda last: not evidence.weigh(latest_first[: last + 1]).is_within
    )
    return max(first, verdicts[latest_first[tolerated]].due) if tolerated < len(latest_first) else first


def _find_stale(evidence: Evidence, asked_from: float) -> dict[str, Verdict]:
    """Return new verdicts for the proved hosts that are connected, and have answered no request since this time."""
    stale = {}
    for name in evidence.find(Finding.PROVED):
        seen = evidence.snapshot.nodes[name]
        if seen.health and seen.can_answer and seen.health.asked_at < asked_from:
            stale[name] = evidence.verdicts[name]._replace(finding=Finding.ASKED, reason=UNANSWERED)
    return stale


def _record(evidence: Evidence, row: StageStatus, end: float) -> StageStatus:
    """Return the row with what the next pass and the operator need of the evidence."""
    bad = evidence.find(Finding.BAD)
    now = evidence.snapshot.observed.now
    is_asking = now >= end and bool(evidence.find(Finding.ASKED))
    return replace(
        row,
        phase=api.SOAKING,
        unhealthy=len(bad),
        unhealthy_nodes=tuple(bad[:_MAX_NAMED]) or None,
        not_observed=_describe_gaps(evidence, ()),
        soaks=tuple(verdict.memory for verdict in evidence.verdicts.values() if verdict.memory) or None,
        soak_end_time=rfc3339(math.ceil(min(end, now + _MAX_DELAY))) if end < math.inf else None,
        asked_time=(row.asked_time or rfc3339(now)) if is_asking else None,
    )


def _describe_gaps(evidence: Evidence, unproved: Sequence[str]) -> str:
    """Say what the soak has not observed."""
    healths = {name: evidence.snapshot.nodes[name].health for name in evidence.verdicts}
    gaps = (
        ("the target's health, which is not reported", [name for name, health in healths.items() if health is None]),
        ("the target's health, which is unknown", unproved),
        (
            "probes that already failed",
            [name for name, health in healths.items() if health and health.state == DEGRADED],
        ),
    )
    return "; ".join(f"{subject}, on {listed(nodes)}" for subject, nodes in gaps if nodes)


def _needs_proof(soak: _Soak) -> bool:
    """Return False for a last stage without a soak. Its jobs have verified its nodes, and no stage depends on it."""
    return bool(soak.stage.soak) or soak.stage.name != soak.snapshot.stages[-1].name


def _find_unproved(soak: _Soak) -> list[str]:
    evidence = soak.evidence
    return [name for name in evidence.find(*_OPEN) if evidence.verdicts[name].weight] if _needs_proof(soak) else []


def _find_doubted(soak: _Soak) -> list[str]:
    """Return the hosts that speak against the release, if they keep the stage from passing."""
    evidence = soak.evidence
    doubted = evidence.find(*_DOUBTS)
    has_others = evidence.find(Finding.PROVED, Finding.RUNNING, Finding.AWAY, Finding.ASKED)
    return doubted if _needs_proof(soak) and not (has_others and evidence.weigh(doubted).is_within) else []


# ---- what a stage waits for -----------------------------------------------------------------------------------------


def _checks_work(soak: _Soak) -> Step | None:
    for check in soak.stage.checks or ():
        result = soak.snapshot.observed.checks.get(check.query)
        if result is not None and result.error:
            return waiting_step(RolloutReason.CHECK_UNAVAILABLE, f"check {check.name} has no result: {result.error}")
    return None


def _earlier_series_have_ended(soak: _Soak) -> Step | None:
    """Wait for one soak without the series that a check returned before the release. A promotion accepts them."""
    snapshot = soak.snapshot
    for check in () if soak.row.promoted_time else soak.stage.checks or ():
        earlier = earlier_series.find(snapshot.status, check.query)
        end = parse_time(earlier.clear_time) + soak.stage.soak if earlier.clear_time else None
        if not earlier.count or (end and end <= snapshot.observed.now):
            continue
        result = snapshot.observed.checks.get(check.query)
        series = describe_series(result.series) if result and result.series else "a series"
        step = waiting_step(
            RolloutReason.CHECKING,
            f"check {check.name} returns {series}, as it did before the change, so the stage waits for that to end",
            remedy="if the release is not the cause, end the soak",
            command=f"beehive rollout promote {snapshot.rollout.metadata.name}",
        )
        if end:
            message = f"soaking until {rfc3339(end)}, to see that check {check.name} stays clear"
            step = waiting_step(RolloutReason.SOAKING, message)
        row = replace(soak.row, soak_end_time=rfc3339(end) if end else None)
        return replace(step, row=row, wake_at=end, doubted=list(soak.evidence.verdicts))
    return None


def _person_has_decided(soak: _Soak) -> Step | None:
    step = decisions.wait_for_person(soak.snapshot, _find_doubted(soak))
    return step and replace(step, row=replace(soak.row, soak_end_time=None))


def _failures_are_compared(soak: _Soak) -> Step | None:
    comparisons = soak.snapshot.comparisons
    names = [name for name in soak.evidence.find(Finding.INCONCLUSIVE) if comparisons[name].asked_at]
    message = "has had a failure, which is being compared with its history and with the hosts that lack the release"
    return waiting_step(RolloutReason.CHECKING, message, names) if names and _find_doubted(soak) else None


def _hosts_are_as_steady_as_before(soak: _Soak) -> Step | None:
    """Say what was seen on the hosts that must make up for interruptions, once that has taken too long."""
    snapshot = soak.snapshot
    doubted = _find_doubted(soak)
    interrupted = soak.evidence.find(Finding.INTERRUPTED, Finding.REPEATING, Finding.INCONCLUSIVE)
    is_late = snapshot.observed.now >= (parse_time(snapshot.status.doubt_end_time) or math.inf)
    if not (doubted and interrupted and is_late):
        return None
    healths = (snapshot.nodes[name].health for name in interrupted)
    cause = (
        "that is their habit"
        if any(health and running_time.is_new_host(health) for health in healths)
        else "the release is not the cause"
    )
    (excess,) = _explain_excess(soak)
    remedy, command = inconclusive.advise(snapshot.rollout)
    step = waiting_step(
        RolloutReason.HEALTH_UNKNOWN,
        f"the release is not proved, because {excess.subjects} {excess.message}",
        doubted,
        remedy=remedy if soak.evidence.find(Finding.INCONCLUSIVE) else f"if {cause}, end the soak",
        command=command,
    )
    return replace(step, row=replace(soak.row, soak_end_time=None))


def _explain_excess(soak: _Soak) -> list[WaitStatus]:
    verdicts = soak.evidence.verdicts
    if names := soak.evidence.find(Finding.INCONCLUSIVE):
        message = f"has had a failure: {soak.snapshot.template.target or 'the service'} {verdicts[names[0]].reason}"
        return [wait_of(WaitCode.OBSERVING, message, names[:1])]
    if repeating := soak.evidence.find(Finding.REPEATING):
        return [wait_of(WaitCode.OBSERVING, verdicts[repeating[0]].reason, repeating[:1])]
    interrupted = soak.evidence.find(Finding.INTERRUPTED)[:1]
    return [wait_of(WaitCode.OBSERVING, f"has had {verdicts[name].reason}", [name]) for name in interrupted]


def _hosts_are_there(soak: _Soak) -> Step | None:
    if not _needs_proof(soak):
        return soak.evidence.find_pause()
    if soak.end < math.inf:
        return None
    verdicts = soak.evidence.verdicts
    names = soak.evidence.find(*_OPEN) or [name for name in verdicts if verdicts[name].finding is not Finding.BAD]
    stuck = [name for name in names if verdicts[name].due == math.inf] or names
    if unknown := [name for name in stuck if verdicts[name].finding is Finding.UNKNOWN]:
        return _wait_for_unknown(soak, unknown, RolloutReason.HEALTH_UNKNOWN)
    step = soak.evidence.wait_for_later_change(stuck) or wait_for_absent(soak.snapshot, stuck)
    return replace(step, waits=[*step.waits, *_explain_excess(soak)])


def _time_is_up(soak: _Soak) -> Step | None:
    if soak.snapshot.observed.now >= soak.end or not _needs_proof(soak):
        return None
    wait = wait_of(RolloutReason.SOAKING, f"soaking until {soak.row.soak_end_time}, to see that its hosts stay healthy")
    return Step(reason=RolloutReason.SOAKING, waits=[wait, *_explain_excess(soak)], wake_at=soak.end)


def _checks_have_run(soak: _Soak) -> Step | None:
    results = ((check.name, soak.snapshot.observed.checks.get(check.query)) for check in soak.stage.checks or ())
    unanswered = [name for name, result in results if result is None or result.asked_at < soak.earliest_end]
    return waiting_step(RolloutReason.CHECKING, f"waiting for the checks {listed(unanswered)}") if unanswered else None


def _hosts_have_answered(soak: _Soak) -> Step | None:
    """Wait until a host is proved and the open ones are within the tolerance. Connected hosts get time to answer."""
    evidence = soak.evidence
    unproved = _find_unproved(soak)
    if not _needs_proof(soak):
        return None
    answers_due = parse_time(soak.row.asked_time) + _ANSWER_DELAY
    if soak.snapshot.observed.now < answers_due:
        step = waiting_step(
            RolloutReason.CHECKING, "waiting for a last report on its health", evidence.find(Finding.ASKED)
        )
        return replace(step, wake_at=answers_due)
    if evidence.find(Finding.PROVED) and evidence.weigh(unproved).is_within:
        return None
    if unanswered := evidence.find(Finding.ASKED):
        return replace(_wait_for_unknown(soak, unanswered, RolloutReason.HEALTH_UNKNOWN), doubted=unanswered)
    return _wait_for_unknown(soak, unproved or sorted(evidence.verdicts), RolloutReason.CHECKING)


def _wait_for_unknown(soak: _Soak, names: Sequence[str], reason: str) -> Step:
    verdict = soak.evidence.verdicts[names[0]]
    why = verdict.reason or UNANSWERED
    if verdict.is_of_pods:
        otherwise = "if the change is not the cause, repair or replace the Pod, or end the soak"
        remedy = "; ".join(filter(None, (undo.advise(soak.snapshot.rollout), otherwise)))
        command = f"beehive rollout promote {soak.snapshot.rollout.metadata.name}"
        return waiting_step(reason, why, names, remedy=remedy, command=command)
    return waiting_step(reason, f"{why}, so the target's health is unknown", names)


def _is_approved(soak: _Soak) -> Step | None:
    if not _needs_approval(soak.snapshot, soak.stage):
        return None
    step = waiting_step(
        RolloutReason.AWAITING_APPROVAL,
        f"stage {soak.stage.name} is done, and the rollout goes on only with an approval",
        remedy="if its hosts work as they should, approve it",
        command=f"beehive rollout approve {soak.snapshot.rollout.metadata.name} {soak.stage.name}",
    )
    return replace(step, row=replace(soak.row, phase=api.AWAITING_APPROVAL))


def _is_approved_if_requested(soak: _Soak) -> Step | None:
    """Keep asking for an approval while hosts come and go. They must still have their proof afterwards."""
    was_requested = (
        soak.snapshot.status.reason == RolloutReason.AWAITING_APPROVAL and soak.snapshot.status.stage == soak.stage.name
    )
    is_valid = soak.snapshot.observed.now >= soak.earliest_end and not (_explain_excess(soak) and _find_doubted(soak))
    return _is_approved(soak) if was_requested and is_valid else None


def _version_stays(soak: _Soak) -> Step | None:
    changing = _find_change(soak.snapshot, soak.evidence.verdicts)
    wake_at = soak.snapshot.observed.now + _CHANGE_DELAY
    return Step(reason=RolloutReason.SOAKING, waits=[changing], wake_at=wake_at) if changing else None


_WAITS: tuple[Callable[[_Soak], Step | None], ...] = (
    _checks_work,
    _earlier_series_have_ended,
    _person_has_decided,
    _is_approved_if_requested,
    _hosts_are_as_steady_as_before,
    _failures_are_compared,
    _hosts_are_there,
    _time_is_up,
    _checks_have_run,
    _hosts_have_answered,
    _is_approved,
    _version_stays,
)
"""Each rule returns the step that waits for it, or None if it is met. The first step is the stage's."""


def _needs_approval(snapshot: Snapshot, stage: Stage) -> bool:
    rollout = snapshot.rollout
    status = snapshot.status
    if stage.approval != api.MANUAL or rollout_revisions.is_promoted(rollout, status, api.ALL_STAGES):
        return False
    return not rollout_revisions.is_approved(rollout, status, stage.name)


def _find_upgrade_time(snapshot: Snapshot, name: str) -> str:
    """Return when the rollout upgraded the node. That is after the soak began if the node joined the stage late."""
    record = snapshot.nodes[name].record
    return min(record.ended, rfc3339(snapshot.observed.now)) if record else ""


def _find_change(snapshot: Snapshot, names: Container[str]) -> WaitStatus | None:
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
        if is_config(snapshot.rollout) and not share_a_field(job.spec, snapshot.template):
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
                message = f"job {job.metadata.name} is taking {snapshot.status.version} off it"
                return wait_of(WaitCode.OTHER_JOB, message, [name], job=job.metadata.name)
    return None


def _check_queries(snapshot: Snapshot, stage: Stage, begun: float) -> Failure | None:
    for check in stage.checks or ():
        result = snapshot.observed.checks.get(check.query)
        if result is None or result.asked_at < begun - 1:  # The start was rounded up.
            continue
        if series := earlier_series.list_new(snapshot.status, check.query, result):
            message = f"check {check.name} returned {describe_series(series)}"
            return Failure(stage=stage.name, reason=api.CHECK_FAILED, message=message, check=check.name)
    return None
