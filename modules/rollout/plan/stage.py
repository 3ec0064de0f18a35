"""Advance the first stage that has not passed: Upgrading, Soaking, AwaitingApproval, and then Passed or Failed."""

import hashlib
import math

import msgspec
from msgspec.structs import replace

from beehive.api import noderollout as api
from beehive.api.node import is_ready, ready_changed_at
from beehive.api.noderollout import Failure, Stage, StageStatus
from beehive.api.tolerance import tolerance
from beehive.api.warnings import listed
from beehive.environment import rfc3339
from modules.rollout.plan import health, model, soak
from modules.rollout.plan.allocation import Share, choose, count_vacated
from modules.rollout.plan.claims import explain_conflict
from modules.rollout.plan.classify import (
    AFTER_SERVERS,
    CHANGED,
    DECLINED,
    DUE,
    FAILED,
    HELD,
    NEWER,
    NO_TARGET,
    OFFLINE,
    OUT_OF_REACH,
    QUEUED,
    RETRYING,
    RETURNED,
    SILENT,
    SUPERSEDED,
    UPDATED,
    Snapshot,
    is_in_scope,
)
from modules.rollout.plan.jobs import JOB_SIZE, OwnedJob
from modules.rollout.plan.model import Step, earliest
from modules.rollout.plan.next_job import (
    build_upgrade_spec,
    continue_jobs,
    describe_nodes,
    find_failure,
    wait_for_jobs,
)

_UNPROVEN = (OFFLINE, FAILED, CHANGED, SILENT, RETRYING)
"""The states of a stage's nodes for which no other node that runs the version can stand in."""


def count_nodes(snapshot: Snapshot, row: StageStatus, share: Share) -> StageStatus:
    """Return the row with the present state of the stage's nodes."""
    counts = share.counts
    return replace(
        row,
        total=counts.total() + len(share.queued) + share.wanted,
        upgraded=counts[UPDATED],
        failed=counts[FAILED],
        skipped=counts[OFFLINE] + counts[DECLINED] + counts[SUPERSEDED],
        rolled_back=counts[CHANGED] + counts[RETURNED],
        reached=share.reached,
        approved_by=api.approver(snapshot.rollout, snapshot.status, row.name),
    )


def advance(snapshot: Snapshot, row: StageStatus, share: Share) -> Step:
    """Return the stage's next step, whose `row` is always set.

    A stage that soaks still takes the nodes that join it, but they neither restart its soak nor hold it up.
    """
    open_jobs = snapshot.find_open_jobs(share.stage.name)

    # A stage is upgrading until its soak begins: while it has open jobs, wants more nodes, or has a `delay`, which is a
    # wait for nodes that cannot be started yet.
    delay = None if row.soak_start_time else _wait_for_members(snapshot, share)
    is_upgrading = not row.soak_start_time and bool(open_jobs or share.wanted or delay)
    watched = [] if is_upgrading else _find_watched(snapshot, row, share)
    row = count_nodes(snapshot, _begin_unless_soaking(snapshot, row, share, watched), share)

    # Fail if too many nodes have failed. Nodes that were changed by hand use the same tolerance.
    failure, tolerated = check_failures(snapshot, row, share)
    if failure is None and row.failed + row.rolled_back > tolerated:
        failure = fail_by_hand(snapshot, share)
    if failure:
        return Step(reason=failure.reason, row=row, failure=failure)

    # A `pause` keeps further nodes from starting, because too many upgraded ones are down or silent.
    silent = health.find_silent(snapshot, row.name)
    pause = wait_for_targets(snapshot, row) or _wait_for_silent(snapshot, row, silent, tolerated)
    jobs = None if pause else _continue_jobs(snapshot, share, open_jobs, tolerated - row.failed - len(silent))
    if is_upgrading:
        step = _check_crashes(snapshot, row, tolerated) or pause or jobs or delay
        assert step
        return replace(step, row=step.row or row)
    return _observe(snapshot, row, share, watched, tolerated, jobs=jobs, pause=pause)


def _observe(
    snapshot: Snapshot,
    row: StageStatus,
    share: Share,
    watched: list[str],
    tolerated: int,
    *,
    jobs: Step | None,
    pause: Step | None,
) -> Step:
    """Begin or continue the soak of the `watched` nodes, and return the stage's step.

    `jobs` is the step of the jobs for nodes that join the stage late, or None if there are none. `pause` says why no
    further node may start. It also keeps the stage from passing.
    """
    stage = share.stage
    if not row.soak_start_time:
        if step := jobs or _end_without_soak(snapshot, row, share, watched):
            return replace(step, row=step.row or row)
        now = snapshot.observed.now
        row = replace(row, soak_start_time=rfc3339(math.ceil(now) if stage.soak_seconds else now))
    step = soak.advance(snapshot, stage, replace(row, scope=_hash_scope(stage)), watched, tolerated)
    if pause and step.row and step.row.phase == api.PASSED:
        return replace(pause, row=replace(row, phase=api.SOAKING))
    if jobs is None or step.failure:
        return step
    return _merge_steps(step, jobs, snapshot.find_open_jobs(stage.name), row)


def _continue_jobs(snapshot: Snapshot, share: Share, open_jobs: list[OwnedJob], spare: int) -> Step | None:
    """Return the step of the stage's jobs, or None if it has none and needs none. `spare` more nodes may fail."""
    if not open_jobs and not share.wanted:
        return None
    spec = (lambda: build_upgrade_spec(snapshot, choose(snapshot, share, JOB_SIZE))) if share.wanted else None
    return continue_jobs(snapshot, share.stage.name, share.queued, max(0, spare), spec, share.reached)


def _wait_for_members(snapshot: Snapshot, share: Share) -> Step | None:
    """Return why the soak cannot begin although no node can be started now."""
    if retrying := share.find(RETRYING):
        return Step(reason=model.RETRYING, waiting=f"these are tried again soon: {describe_nodes(snapshot, retrying)}")
    return wait_for_servers(snapshot)


def wait_for_servers(snapshot: Snapshot) -> Step | None:
    """Return the step of a rollout whose nodes may not get the version before the servers, if it has any."""
    names = snapshot.find(AFTER_SERVERS)
    if not names:
        return None
    if awaited := snapshot.control_plane.awaited:
        waiting = f"these wait until rollout {awaited} has completed {snapshot.status.version} on the servers"
        return Step(reason=model.WAITING_FOR_SERVERS, waiting=f"{waiting}: {listed(names)}")
    return Step(reason=model.VERSION_SKEW, waiting=f"these wait for the servers: {describe_nodes(snapshot, names)}")


def _begin_unless_soaking(snapshot: Snapshot, row: StageStatus, share: Share, watched: list[str]) -> StageStatus:
    """Return the row unchanged if its soak goes on, and otherwise a new row in the phase Upgrading.

    A soak that has begun is given up if no node is left to watch, or if an edit of the stage's size or selector has
    added nodes. It begins again after the further upgrades.
    """
    was_extended = share.wanted > 0 and row.scope not in ("", _hash_scope(share.stage))
    if row.soak_start_time and watched and not was_extended:
        return row
    return StageStatus(name=row.name, phase=api.UPGRADING, start_time=row.start_time or rfc3339(snapshot.observed.now))


def _merge_steps(step: Step, jobs: Step, open_jobs: list[OwnedJob], row: StageStatus) -> Step:
    """Combine the soak's step with that of the jobs for late nodes. The stage does not pass while a job is open."""
    if step.row and step.row.phase == api.PASSED:
        waiting = wait_for_jobs(open_jobs)
        return replace(step, reason=waiting.reason, waiting=waiting.waiting, row=row) if open_jobs else step
    wake_at = earliest(step.wake_at, jobs.wake_at)
    return replace(
        step, stage=jobs.stage, queued=jobs.queued, tolerated=jobs.tolerated, create=jobs.create, wake_at=wake_at
    )


def check_failures(snapshot: Snapshot, row: StageStatus, share: Share) -> tuple[Failure | None, int]:
    """Return the failure that the stage's nodes or jobs amount to, if any, and how many nodes may fail.

    No failure of a control-plane node is tolerated.
    """
    failed = share.find(FAILED) if row.failed else []
    tolerated = tolerance(snapshot.template.failure_tolerate).max_failures(row.total)
    if any(snapshot.nodes[name].is_control_plane for name in failed):
        tolerated = 0
    return find_failure(snapshot, row.name, failed, tolerated, row.total), tolerated


def _check_crashes(snapshot: Snapshot, row: StageStatus, tolerated: int) -> Step | None:
    """Fail a stage that is still upgrading if too many of its nodes have crashed."""
    crashes = health.find_failures(snapshot, row, health.find_troubled(snapshot, row.name))
    if crashes and (failure := soak.check_health(snapshot, row, list(crashes), crashes, row.total, tolerated)):
        return Step(reason=failure.reason, row=replace(row, unhealthy=len(crashes)), failure=failure)
    return None


def wait_for_targets(snapshot: Snapshot, row: StageStatus) -> Step | None:
    """Start no further node while the service is down on too many of the stage's hosts. That may be maintenance.

    The limit is the one that would fail a soak. Return None while the stage is within it.
    """
    troubled = health.without_held(snapshot, health.find_troubled(snapshot, row.name))
    broken = health.find_broken(snapshot, troubled)
    if not broken:
        return None
    tolerated = tolerance(snapshot.template.failure_tolerate).max_failures(row.total)
    findings = health.find_failures(snapshot, row, troubled) | broken
    observed = row.upgraded if row.phase == api.PASSED else row.total
    if soak.check_health(snapshot, row, list(findings), findings, observed, tolerated) is None:
        return None
    waiting = f"waiting for nodes of stage {row.name} to recover: {listed(list(broken))}"
    return Step(reason=model.TARGETS_DOWN, waiting=f"{waiting}; {health.explain(snapshot, broken)}")


def _wait_for_silent(snapshot: Snapshot, row: StageStatus, silent: list[str], tolerated: int) -> Step | None:
    """Return a step that starts no further node, if the stage would fail once its silent hosts count as failed.

    The release may have cut off their network.
    """
    if not silent:
        return None
    crashes = health.find_failures(snapshot, row, health.find_troubled(snapshot, row.name))
    if any(snapshot.nodes[name].is_control_plane for name in silent):
        tolerated = 0
    in_doubt = len(crashes.keys() | silent) + row.failed + row.rolled_back
    return health.wait_for_silent(silent) if in_doubt > tolerated else None


def fail_by_hand(snapshot: Snapshot, share: Share) -> Failure | None:
    """Return the failure of a stage from whose nodes somebody has taken the version, if there are any."""
    changed = share.find(CHANGED)
    message = f"these no longer run {snapshot.status.version}, because they were changed by hand: {listed(changed)}"
    return Failure(stage=share.stage.name, reason=model.NODES_CHANGED, message=message) if changed else None


def _hash_scope(stage: Stage) -> str:
    """Return a hash of the stage's size and selector, which shows whether they were edited during its soak."""
    return hashlib.sha256(msgspec.json.encode((stage.size, stage.selector), order="sorted")).hexdigest()[:10]


def _find_watched(snapshot: Snapshot, row: StageStatus, share: Share) -> list[str]:
    """Return the nodes whose health shows whether the version works.

    These are the nodes that the stage has upgraded. If none of its nodes needed the upgrade, they are the nodes in
    its scope that already had the version, such as a canary that was upgraded by hand or by an earlier revision.
    """
    upgraded = share.find(UPDATED)
    if upgraded and not snapshot.template.starts_not_ready():
        return upgraded

    # Nodes that already had the version stand in only if the stage has no unproven node of its own.
    names = upgraded
    if not upgraded and not any(name in snapshot.selected for name in share.find(*_UNPROVEN)):
        names = _find_in_scope(snapshot, share.stage, UPDATED)
    nodes = snapshot.observed.nodes
    # A Node that has not been Ready since before the stage says nothing about the version.
    start = row.start_time or rfc3339(snapshot.observed.now)
    return [name for name in names if is_ready(nodes[name]) or ready_changed_at(nodes[name]) > start] or upgraded


def _find_in_scope(snapshot: Snapshot, stage: Stage, state: str) -> list[str]:
    return [name for name in snapshot.find(state) if is_in_scope(snapshot.selected[name], stage)]


def _end_without_soak(snapshot: Snapshot, row: StageStatus, share: Share, watched: list[str]) -> Step | None:
    """Return the step of a stage whose jobs have ended without a node to observe, or None if a soak follows."""
    has_members = share.counts.total() > share.counts[SUPERSEDED]
    if not has_members and (step := _end_empty_stage(snapshot, row)):
        return step
    if watched:
        return None
    if absence := health.wait_for_absent(snapshot, share.find(SILENT)):
        return absence
    failure = fail_by_hand(snapshot, share)
    if failed := share.find(FAILED):
        message = f"no node was upgraded, and these failed: {describe_nodes(snapshot, failed)}"
        failure = Failure(stage=row.name, reason=model.TOO_MANY_FAILURES, message=message)
    if failure:
        return Step(reason=failure.reason, failure=failure)
    return Step(reason=model.NO_NODE_UPGRADED, waiting=_explain_no_upgrade(snapshot, share))


def _end_empty_stage(snapshot: Snapshot, row: StageStatus) -> Step | None:
    """Return the step of a stage without nodes, if no node is left for a later stage either.

    The stage passes if some node runs the version. It waits instead if nodes run a newer version, and either this
    rollout has given them that version, or no stage has had any node.
    """
    # Nodes that are returning from an abandoned release belong to no stage, so they do not count as left.
    waiting = snapshot.find(DUE, QUEUED, RETRYING)
    if not all(map(snapshot.is_reverting, waiting)):
        return None
    has_begun = any(any(by_state.values()) for by_state in snapshot.index.by_stage.values())
    newer = find_unreturned(snapshot)
    if not newer and not has_begun:
        newer = snapshot.find(NEWER)
    if newer:
        return Step(reason=model.NO_NODE_UPGRADED, waiting=explain_newer(snapshot, newer))
    if not snapshot.find(UPDATED):
        return None
    passed = replace(row, phase=api.PASSED, completion_time=rfc3339(snapshot.observed.now))
    return Step(reason=model.UP_TO_DATE, row=passed)


def find_unreturned(snapshot: Snapshot) -> list[str]:
    """Return the nodes that run a newer version from this rollout, and may not return to the template's."""
    if snapshot.only_moves_forward:
        return []
    return [name for name in snapshot.find(NEWER) if snapshot.runs_own_release(name)]


def explain_newer(snapshot: Snapshot, names: list[str]) -> str:
    """Say why these nodes are not downgraded, and what to set."""
    if snapshot.only_moves_forward:
        return f"these run a version after {snapshot.status.version}, and are left alone: {listed(names)}"
    return (
        f"allowDowngrade is false, and these run a newer version: {listed(names)}; "
        f"to downgrade them to {snapshot.status.version}, set spec.template.allowDowngrade: true"
    )


def _explain_lost_nodes(snapshot: Snapshot, share: Share) -> str | None:
    """Say what has become of the nodes that the stage had upgraded, if they still use up its size."""
    erased = ((name, snapshot.nodes[name].erased) for name in snapshot.find(DUE))
    if reinstalled := [name for name, record in erased if record and record.stage == share.stage.name]:
        return f"these were reinstalled, and are upgraded again once they are Ready: {listed(reinstalled)}"
    if share.reached > count_vacated(snapshot, share) and share.stage.size is not None:
        retry = f"beehive rollout retry {snapshot.rollout.metadata.name}"
        return f"the Nodes that it upgraded are gone; to upgrade others in their place, run: {retry}"
    return None


def _explain_no_upgrade(snapshot: Snapshot, share: Share) -> str:
    """Say why the stage has upgraded no node. The first cause that applies is named."""
    stage = share.stage
    start = "no node was upgraded"
    if offline := share.find(OFFLINE):
        return f"{start}; waiting for an offline node to return: {listed(offline)}"
    if declined := share.find(DECLINED):
        return f"{start}; skipped: {describe_nodes(snapshot, declined)}"
    for state, why in ((RETRYING, "are tried again later"), (OUT_OF_REACH, "are out of reach")):
        if names := _find_in_scope(snapshot, stage, state):
            return f"{start}; these {why}: {describe_nodes(snapshot, names)}"
    if lost := _explain_lost_nodes(snapshot, share):
        return lost
    if newer := _find_in_scope(snapshot, stage, NEWER):
        return f"{start}; {explain_newer(snapshot, newer)}"
    for state, why in (
        (NO_TARGET, f"report no target {snapshot.template.target}"),
        (HELD, "are held"),
        (SUPERSEDED, "were taken to a newer version"),
        (CHANGED, "were changed by hand, and are left alone until a retry"),
    ):
        if names := _find_in_scope(snapshot, stage, state):
            return f"{start}; these {why}: {listed(names)}"
    if scope := [name for name, node in snapshot.selected.items() if is_in_scope(node, stage)]:
        return f"{start}; these are not Ready or belong to other stages: {listed(sorted(scope))}"
    if not snapshot.selected and snapshot.claim.lost:
        return explain_conflict(snapshot.claim)
    return f"no node matches {'its selector' if snapshot.selected else 'spec.selector'}; label one, or edit the rollout"
