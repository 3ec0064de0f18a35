"""Observe a stage after its jobs have ended: the health of its nodes, its checks, and then its approval.

Health and checks still count while the stage waits for its approval.
"""

import math
from collections.abc import Container, Mapping, Sequence

import msgspec

from beehive.api import noderollout as api
from beehive.api import nodeupgradejob as job_api
from beehive.api.inventory import history_key
from beehive.api.node import Node, is_ready, ready_changed_at
from beehive.api.noderollout import Failure, Stage, StageStatus
from beehive.api.version import same
from beehive.api.warnings import listed
from beehive.environment import rfc3339
from beehive.messages.health_requests import ANSWER_INTERVAL, RENEWAL_INTERVAL
from modules.rollout.plan import health, model
from modules.rollout.plan.classify import Snapshot
from modules.rollout.plan.jobs import list_entries, seconds
from modules.rollout.plan.model import Step

_MAX_NAMED = 200
_CLOCK_SKEW = 30.0
"""Seconds by which a node's clock may be ahead, without its return from the upgrade looking like a later one."""
_CHANGE_DELAY = 30.0
"""Seconds in which a Node and its inventory may not show the result of another job yet."""
_ANSWER_DELAY = 60.0
"""Seconds for which a stage waits for the answers of connected hosts, even if it could tolerate their failure."""
_replace = msgspec.structs.replace


def advance(snapshot: Snapshot, stage: Stage, row: StageStatus, watched: Sequence[str], tolerated: int) -> Step:
    """Return the next step of a stage whose soak has begun. `tolerated` of its nodes may fail or be unhealthy."""
    now, begun = snapshot.observed.now, seconds(row.soak_start_time)
    starts = {name: max(row.soak_start_time or "", _find_upgrade_time(snapshot, name)) for name in watched}
    periods = {start: (rfc3339(seconds(start) + _CLOCK_SKEW), rfc3339(now)) for start in set(starts.values())}
    known, nodes = set(row.unhealthy_nodes or ()), snapshot.observed.nodes
    troubled = snapshot.facts.troubled.intersection(watched)
    findings = health.find_broken(snapshot, troubled) | health.find_failures(snapshot, row, troubled)
    known.update(findings)
    unhealthy = [name for name, start in starts.items() if name in known or _has_lapsed(nodes[name], *periods[start])]
    row = _replace(
        row,
        phase=api.SOAKING,
        unhealthy=len(unhealthy),
        unhealthy_nodes=tuple(unhealthy[:_MAX_NAMED]) or None,
        not_observed=health.describe_gaps(snapshot, watched),
    )
    failure = check_health(snapshot, row, unhealthy, findings, len(watched), tolerated)
    if failure := failure or _check_queries(snapshot, stage, begun):
        return Step(reason=failure.reason, row=row, failure=failure)
    end = seconds(min(periods)) + stage.soak_seconds  # One node at least must have run the version for that long.
    step = _wait_or_pass(snapshot, stage, row, watched, end)
    if step.reason:
        requests = health.build_requests(snapshot, watched, end, needs_answers=False)
        wake_at = min(step.wake_at or math.inf, now + RENEWAL_INTERVAL) if requests else step.wake_at
        return _replace(step, health_requests=requests, wake_at=wake_at)
    if not stage.soak_seconds and stage.name == snapshot.rollout.spec.all_stages()[-1].name:
        return step  # Its jobs have verified its nodes, and no other stage depends on it.
    others = sorted(set(watched).difference(unhealthy))
    return _confirm(snapshot, step, row, others, tolerated - len(unhealthy) - row.failed - row.rolled_back)


def _confirm(snapshot: Snapshot, passing: Step, row: StageStatus, names: Sequence[str], tolerated: int) -> Step:
    """Let the stage pass only if it would even though each host that has not answered since the soak had failed."""
    assert passing.row
    now, end = snapshot.observed.now, passing.soak_end
    unknown = health.find_unknown(snapshot, names, end)
    doubts = {name: why for name, why in unknown.items() if why != health.UNANSWERED}
    row = _replace(row, asked_time=max(row.asked_time or rfc3339(now), rfc3339(end)))
    is_early = now < seconds(row.asked_time) + _ANSWER_DELAY
    if len(unknown) <= tolerated and len(unknown) < len(names) and not (is_early and len(doubts) < len(unknown)):
        gaps = health.describe_gaps(snapshot, names, unknown)
        return _replace(passing, row=_replace(passing.row, not_observed=gaps, asked_time=None))
    first = min(doubts or unknown)
    return _replace(
        passing,
        row=row,
        reason=model.CHECKING if is_early and not doubts else model.HEALTH_UNKNOWN,
        waiting=f"the target's health is unknown on {listed(list(unknown))} ({first}: {unknown[first]})",
        health_requests=health.build_requests(snapshot, names, end, needs_answers=True),
        wake_at=now + ANSWER_INTERVAL,
    )


def _wait_or_pass(snapshot: Snapshot, stage: Stage, row: StageStatus, watched: Sequence[str], end: float) -> Step:
    """Return what a healthy stage whose soak lasts until `end` still waits for, or else that it has passed."""
    now = snapshot.observed.now
    step = Step(reason="", row=row, queries=tuple(check.query for check in stage.checks or ()), soak_end=end)
    results = [(check.name, snapshot.observed.checks.get(check.query)) for check in stage.checks or ()]
    wake_at = end if now < end else None
    for name, result in results:
        if result is not None and result.error:
            waiting = f"check {name} has no result: {result.error}"
            return _replace(step, reason=model.CHECK_UNAVAILABLE, waiting=waiting, wake_at=wake_at)
    if now < end:
        return _replace(step, reason=model.SOAKING, waiting=f"soaking until {rfc3339(end)}", wake_at=end)
    if unanswered := [name for name, result in results if result is None or result.asked_at < end]:
        return _replace(step, reason=model.CHECKING, waiting=f"waiting for the checks {listed(unanswered)}")
    if stage.approval == api.MANUAL and not api.is_approved(snapshot.rollout, snapshot.status, stage.name):
        waiting = f"to continue, run: beehive rollout approve {snapshot.rollout.metadata.name} {stage.name}"
        return _replace(
            step, reason=model.AWAITING_APPROVAL, waiting=waiting, row=_replace(row, phase=api.AWAITING_APPROVAL)
        )
    if changing := _find_change(snapshot, set(watched)):
        return _replace(step, reason=model.SOAKING, waiting=changing, wake_at=now + _CHANGE_DELAY)
    return _replace(step, row=_replace(row, phase=api.PASSED, unhealthy_nodes=None, completion_time=rfc3339(now)))


def _find_upgrade_time(snapshot: Snapshot, name: str) -> str:
    """Return when the rollout upgraded the node. That is after the soak began if the node joined the stage late."""
    record = snapshot.nodes[name].record
    return min(record.ended, rfc3339(snapshot.observed.now)) if record else ""


def _find_change(snapshot: Snapshot, names: Container[str]) -> str:
    """Name a job that is taking the version off one of these nodes, which its Node may not show yet."""
    recent = rfc3339(snapshot.observed.now - _CHANGE_DELAY)
    for job in snapshot.other_jobs:
        is_open = job.status.phase not in (job_api.COMPLETED, job_api.FAILURE)
        if not is_open and (job.status.completion_time or "") < recent:
            continue
        is_imminent = is_open and job.spec.rollback is not None and not job.spec.suspend
        for entry in list_entries(job):
            name, phase = entry.node_name, entry.phase
            if name not in names or same(job.spec.version_for(name), snapshot.status.version):
                continue
            node = snapshot.observed.nodes[name]
            is_recent = phase == job_api.SUCCESSFUL and entry.since > max(recent, _find_upgrade_time(snapshot, name))
            is_active = is_recent or phase == job_api.IN_PROGRESS or (phase == job_api.PENDING and is_imminent)
            if is_active and history_key(node, job.spec.target) == history_key(node, snapshot.template.target):
                return f"job {job.metadata.name} is taking {snapshot.status.version} off {name}"
    return ""


def _has_lapsed(node: Node, start: str, now: str) -> bool:
    """Return whether the Node is not Ready, or became Ready again, which also reveals a lapse that no leader saw."""
    return not is_ready(node) or start < ready_changed_at(node) <= now


def check_health(
    snapshot: Snapshot,
    row: StageStatus,
    unhealthy: Sequence[str],
    findings: Mapping[str, str],
    observed: int,
    tolerated: int,
) -> Failure | None:
    """Fail the stage if its failed and unhealthy nodes together exceed the tolerance, or if none stayed healthy."""
    if len(unhealthy) + row.failed + row.rolled_back <= tolerated and len(unhealthy) < observed:
        return None
    state, why = ("healthy", f"; {health.explain(snapshot, findings)}") if findings else ("Ready", "")
    message = (
        f"{len(unhealthy):,} of {observed:,} nodes did not stay {state} after their upgrade: {listed(unhealthy)}{why}"
    )
    return Failure(stage=row.name, reason=model.NODES_UNHEALTHY, message=message)


def _check_queries(snapshot: Snapshot, stage: Stage, begun: float) -> Failure | None:
    for check in stage.checks or ():
        result = snapshot.observed.checks.get(check.query)
        if result is not None and result.found and result.asked_at >= begun - 1:  # the start was rounded up
            message = f"check {check.name} returned {result.found}"
            return Failure(stage=stage.name, reason=api.CHECK_FAILED, message=message, check=check.name)
    return None
