"""Advance the first stage that has not passed: Upgrading, Soaking, AwaitingApproval, and then Passed or Failed."""

import math

import msgspec

from beehive.api import noderollout as api
from beehive.api.node import is_ready, ready_changed_at
from beehive.api.noderollout import Failure, Stage, StageStatus
from beehive.api.selection import matches
from beehive.api.tolerance import tolerance
from beehive.api.warnings import listed
from beehive.environment import rfc3339
from modules.rollout.plan import model, soak
from modules.rollout.plan.allocation import Share, chosen
from modules.rollout.plan.ledger import (
    DECLINED,
    FAILED,
    NEWER,
    NO_TARGET,
    OFFLINE,
    UNCHANGED,
    UNSTARTED,
    UPGRADED,
    Ledger,
)
from modules.rollout.plan.model import Step
from modules.rollout.plan.upgrading import continued, failed_nodes, job_failure, upgrade_spec

_replace = msgspec.structs.replace


def advance(ledger: Ledger, row: StageStatus, share: Share) -> Step:
    """Return the stage's next step, whose `row` is always set. Once it soaks, the stage takes no further node."""
    stage, now = share.stage, ledger.observed.now
    open_jobs = ledger.open_jobs(stage.name)
    is_closed = row.soak_start_time is not None and not open_jobs and bool(witnesses(ledger, stage, row))
    if is_closed:
        share = share._replace(candidates=[], wanted=0)
    else:
        row = StageStatus(name=row.name, phase=api.UPGRADING, start_time=row.start_time or rfc3339(now))
    row = counted(ledger, row, share)
    failed = ledger.in_state(stage.name, FAILED)
    tolerated = tolerance(ledger.template.failure_tolerate).max_failures(row.total)
    if failure := job_failure(ledger, stage.name, failed, tolerated, row.total):
        return Step(reason=failure.reason, row=row, failure=failure)
    if open_jobs or share.wanted:
        spec = (lambda: upgrade_spec(ledger, chosen(ledger, share))) if share.wanted else None
        return _replace(continued(ledger, stage.name, tolerated - len(failed), spec), row=row)
    return _after_jobs(ledger, stage, row, failed, tolerated)


def counted(ledger: Ledger, row: StageStatus, share: Share) -> StageStatus:
    """Return the row with the stage's current numbers."""
    name = row.name
    returning = sum(one in ledger.records and ledger.records[one].owned.stage == name for one in share.candidates)
    again = min(returning, share.wanted)
    return _replace(
        row,
        total=len(ledger.members[name]) + share.wanted - again,
        upgraded=len(ledger.in_state(name, UPGRADED)),
        failed=len(ledger.in_state(name, FAILED)),
        skipped=len(ledger.in_state(name, UNCHANGED, OFFLINE, UNSTARTED, DECLINED)) - again,
    )


def _after_jobs(ledger: Ledger, stage: Stage, row: StageStatus, failed: list[str], tolerated: int) -> Step:
    now = ledger.observed.now
    if _has_nothing_to_prove(ledger, stage, row):
        return Step(reason=model.UP_TO_DATE, row=_replace(row, phase=api.PASSED, completion_time=rfc3339(now)))
    if observed := witnesses(ledger, stage, row):
        begun = row.soak_start_time or rfc3339(math.ceil(now) if stage.soak_seconds else now)
        return soak.advance(ledger, stage, _replace(row, soak_start_time=begun), observed, tolerated)
    if failed:
        message = f"no node was upgraded, and these failed: {failed_nodes(ledger, failed)}"
        failure = Failure(stage=stage.name, reason=model.TOO_MANY_FAILURES, message=message)
        return Step(reason=failure.reason, row=row, failure=failure)
    return Step(reason=model.NO_NODE_UPGRADED, waiting=_why_none(ledger, stage), row=row)


def _has_nothing_to_prove(ledger: Ledger, stage: Stage, row: StageStatus) -> bool:
    """Return whether the version already runs and no node is left for this stage or a later one."""
    if row.soak_start_time or ledger.members[stage.name]:
        return False
    stages = [one.name for one in ledger.rollout.spec.all_stages()]
    earlier = {name for one in stages[: stages.index(stage.name)] for name in ledger.members[one]}
    return earlier.issuperset(ledger.due) and any(map(ledger.has_version, ledger.selected))


def witnesses(ledger: Ledger, stage: Stage, row: StageStatus) -> list[str]:
    """Return the nodes whose health shows whether the version works.

    They are the nodes that the stage upgraded. If it has none that needs the upgrade, they are the nodes in its scope
    that had the version before, so that a canary which was upgraded by hand or by an earlier revision counts.
    """
    names = ledger.in_state(stage.name, UPGRADED, UNCHANGED)
    if names and not ledger.template.starts_not_ready():
        return names
    if not names:
        waiting = ledger.in_state(stage.name, OFFLINE, UNSTARTED, FAILED)
        if all(name not in ledger.selected or ledger.has_version(name) for name in waiting):
            names = [name for name in _scope(ledger, stage) if ledger.has_version(name)]
    nodes, start = ledger.observed.nodes, row.start_time or ""
    return [name for name in names if is_ready(nodes[name]) or ready_changed_at(nodes[name]) > start] or (
        ledger.in_state(stage.name, UPGRADED)
    )


def _scope(ledger: Ledger, stage: Stage) -> list[str]:
    selector = stage.selector
    return [
        name for name, node in ledger.selected.items() if not selector or matches(selector, node.metadata.labels or {})
    ]


def _why_none(ledger: Ledger, stage: Stage) -> str:
    scope = _scope(ledger, stage)
    if offline := ledger.in_state(stage.name, OFFLINE):
        return f"no node was upgraded; waiting for an offline node to return: {listed(offline)}"
    if declined := ledger.in_state(stage.name, DECLINED):
        return f"no node was upgraded; skipped: {failed_nodes(ledger, declined)}"
    if newer := [name for name in scope if ledger.versions[name] == NEWER]:
        return f"no node was upgraded; allowDowngrade is false, and these run a newer version: {listed(newer)}"
    if lacking := [name for name in scope if ledger.versions[name] == NO_TARGET]:
        return f"no node was upgraded; these report no target {ledger.template.target}: {listed(lacking)}"
    if scope:
        return f"no node was upgraded; these are not Ready or belong to other stages: {listed(scope)}"
    return f"no node matches {'its selector' if ledger.selected else 'spec.selector'}; label one, or edit the rollout"
