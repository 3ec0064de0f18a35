"""Plan one rollout: its revision and attempt, then its stages, its catch-up or its rollback, then its jobs."""

from collections.abc import Collection, Iterator, Sequence

import msgspec

from beehive.api import noderollout as api
from beehive.api.noderollout import Failure, NodeRollout, RolloutStatus, StageStatus
from beehive.api.noderollout_validate import rollout_problems
from beehive.api.nodeupgradejob import NodeUpgradeJob
from beehive.environment import rfc3339
from modules.rollout.plan import catch_up, model, rollback, stage, summary
from modules.rollout.plan.allocation import shares
from modules.rollout.plan.jobs import OwnedJob, change_of, owned_jobs, shared_failures
from modules.rollout.plan.ledger import FAILED, PENDING, UPGRADED, Ledger, states_of
from modules.rollout.plan.model import Claim, Decision, JobChange, Observed, Step
from modules.rollout.plan.prefetch import plan_prefetch
from modules.rollout.plan.pruning import prunable
from modules.rollout.plan.upgrading import described

_ROLLED_BACK_FOR = (model.TOO_MANY_FAILURES, model.NODES_UNHEALTHY, model.CHECK_FAILED)
"""The failures that say something about the version, unlike a job that was aborted or invalid."""
_replace = msgspec.structs.replace


def decide(rollout: NodeRollout, jobs: Collection[NodeUpgradeJob], claim: Claim, observed: Observed) -> Decision:
    """Return the rollout's next status and the changes to its jobs. `jobs` may include those of others."""
    owned = owned_jobs(rollout, jobs)
    if problems := rollout_problems(rollout.metadata.name, rollout.spec):
        changes = (change_of(one, close=False, suspend=True) for one in owned if one.is_open)
        status = summary.invalid(rollout, problems, claim, observed.now)
        return Decision(status=status, changes=tuple(filter(None, changes)))
    status = _requested(rollout, current_revision(rollout, owned), owned)
    ledger = Ledger(rollout, status, owned, claim, observed)
    step = Step(reason="")
    if status.failure is None:
        status, step = _forward(ledger, owned)
    if status.failure is not None:
        step = _stopped(ledger, status, owned)
        status = _recounted(ledger, status)
    status, prefetch_job, unneeded = plan_prefetch(ledger, status, jobs)
    status = summary.summarised(ledger, status, step, claim)
    return Decision(
        status=status,
        changes=tuple(_changes(ledger, status, owned)),
        create=step.create or prefetch_job,
        prune=(*unneeded, *(() if status.failure != ledger.status.failure else prunable(ledger, owned))),
        queries=step.queries,
        soak_end=step.soak_end,
        wake_at=step.wake_at,
    )


# ---- revisions and requests -----------------------------------------------------------------------------------------


def current_revision(rollout: NodeRollout, owned: Sequence[OwnedJob]) -> RolloutStatus:
    """Return the status for the current template, with a row for each stage of the spec.

    A revision's number is above that of every job, even if the status was lost.
    """
    status = rollout.status
    if api.is_revised(rollout):
        revision = max((status.revision, *(one.revision for one in owned))) + 1
        status = RolloutStatus(revision=revision, revision_hash=api.revision_hash(rollout, revision), attempt=1)
    rows = {row.name: row for row in status.stages or ()}
    stages = tuple(rows.get(one.name) or StageStatus(name=one.name) for one in rollout.spec.all_stages())
    return _replace(status, stages=stages)


def _requested(rollout: NodeRollout, status: RolloutStatus, owned: Sequence[OwnedJob]) -> RolloutStatus:
    """Apply a retry or an undo. A retry waits for a rollback, and then begins with the first stage."""
    failure = status.failure
    rolls_back = failure is not None and failure.roll_back
    if api.is_requested(rollout, status, api.RETRY) and not (rolls_back and _is_rolling_back(status, owned)):
        kept = {row.name: row for row in status.stages or () if row.phase != api.FAILED and not rolls_back}
        rows = tuple(kept.get(row.name) or StageStatus(name=row.name) for row in status.stages or ())
        return _replace(status, attempt=status.attempt + 1, failure=None, stages=rows)
    if api.is_requested(rollout, status, api.UNDO) and not rolls_back:
        undone = Failure(stage=status.stage or api.CATCH_UP_STAGE, reason=model.UNDONE, message="an undo was requested")
        return _replace(status, failure=_replace(failure or undone, roll_back=True))
    return status


def _is_rolling_back(status: RolloutStatus, owned: Sequence[OwnedJob]) -> bool:
    return status.phase != api.ROLLED_BACK or any(one.is_open for one in owned)


# ---- progress -------------------------------------------------------------------------------------------------------


def _forward(ledger: Ledger, owned: Sequence[OwnedJob]) -> tuple[RolloutStatus, Step]:
    """Advance through the stages until one has to wait, and catch up if none does."""
    status, rows = ledger.status, list(ledger.status.stages or ())
    for index, row in enumerate(rows):
        if row.phase == api.PASSED:
            continue
        share, *later = shares(ledger, index)
        step = _finishing(status, row.name, owned) or stage.advance(ledger, row, share)
        rows[index] = step.row or stage.counted(ledger, row, share)
        if rows[index].phase == api.PASSED:
            continue
        for position, one in enumerate(later, index + 1):
            if rows[position].phase != api.PASSED:
                rows[position] = stage.counted(ledger, StageStatus(name=one.stage.name), one)
        if step.failure:
            rows[index] = _replace(rows[index], phase=api.FAILED, completion_time=rfc3339(ledger.observed.now))
        break
    else:
        step = _finishing(status, api.CATCH_UP_STAGE, owned) or catch_up.advance(ledger)
    return _replace(status, stages=tuple(rows), failure=step.failure and _failure(ledger, step.failure)), step


def _failure(ledger: Ledger, failure: Failure) -> Failure:
    """Complete a new failure. A failed catch-up is not rolled back, because the version has passed every stage."""
    wanted = ledger.rollout.spec.on_failure == api.ROLL_BACK and failure.stage != api.CATCH_UP_STAGE
    return _replace(
        failure, message=summary.one_line(failure.message), roll_back=wanted and failure.reason in _ROLLED_BACK_FOR
    )


def _stopped(ledger: Ledger, status: RolloutStatus, owned: Sequence[OwnedJob]) -> Step:
    active = _active_stage(status)
    return _finishing(status, active, owned) or (rollback.advance(ledger) if active else Step(reason=""))


def _recounted(ledger: Ledger, status: RolloutStatus) -> RolloutStatus:
    """Update the stopped stage's row with the nodes that were in progress, until a rollback begins to undo them."""
    if any((one.stage, one.attempt) == (api.ROLLBACK_STAGE, status.attempt) for one in ledger.jobs):
        return status
    rows = (
        _replace(row, upgraded=len(ledger.in_state(row.name, UPGRADED)), failed=len(ledger.in_state(row.name, FAILED)))
        if row.phase not in (api.PENDING, api.PASSED)
        else row
        for row in status.stages or ()
    )
    return _replace(status, stages=tuple(rows))


def _finishing(status: RolloutStatus, active: str, owned: Sequence[OwnedJob]) -> Step | None:
    """Wait while a job of another revision, attempt or stage is open."""
    earlier = [one for one in owned if one.is_open and not _is_current(one, status, active)]
    return (
        Step(reason=model.FINISHING, waiting=f"nodes in progress finish first; {described(earlier)}")
        if earlier
        else None
    )


def _active_stage(status: RolloutStatus) -> str:
    """Return the stage label of the jobs that may run now, or an empty string if none may."""
    if status.failure is not None:
        return api.ROLLBACK_STAGE if status.failure.roll_back else ""
    return status.stage or api.CATCH_UP_STAGE


def _is_current(owned: OwnedJob, status: RolloutStatus, active: str) -> bool:
    return (owned.revision, owned.attempt, owned.stage) == (status.revision, status.attempt, active)


# ---- open jobs ------------------------------------------------------------------------------------------------------


def _changes(ledger: Ledger, status: RolloutStatus, owned: Sequence[OwnedJob]) -> Iterator[JobChange]:
    active = _active_stage(status)
    for one in owned:
        if one.is_open:
            close = not _is_current(one, status, active) or (active != api.ROLLBACK_STAGE and _is_outdated(ledger, one))
            if change := change_of(one, close=close, suspend=ledger.rollout.spec.suspend):
                yield change


def _is_outdated(ledger: Ledger, owned: OwnedJob) -> bool:
    """Return whether the job must be replaced, because a job's nodes and tolerance cannot change.

    That is so if a node that it has yet to start has left the rollout, or if the stage has grown and tolerates more.
    """
    if shared_failures(ledger.jobs, owned.stage, owned.attempt) > owned.max_failures:
        return True
    return any(state == PENDING and entry.node_name not in ledger.selected for state, entry in states_of(owned))
