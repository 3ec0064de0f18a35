"""Compute a job's next status according to its phase.

* A new job is validated, and fails if it is invalid. It waits for its features' lookups, and then enters Init with all
  its nodes checked at once. Beside CloudCore, that same status is stored as InProgress.
* In Init and InProgress, the steps are: merge reports, apply a retry, verify Nodes, expire deadlines, record
  prefetches, judge the changed hosts, skip Pending nodes after an abort or an exceeded failure budget, assign nodes,
  check for skipping again, and end the job if no entry is open and the changed hosts are within the tolerance.
* In Completed and Failure, late reports still update the entries and counters. Raising `spec.retry` reopens the job,
  as a new one if it has no nodes. Any other edit only updates the observed generation.
"""

from collections.abc import Generator, Sequence

import msgspec

from beehive.api.nodes.inventory import connection_of, is_connected, target_of
from beehive.api.nodes.last_change import may_have_harmed
from beehive.api.nodes.node import hold_of
from beehive.api.objects.kinds import kind_of
from beehive.api.objects.nodeupgradejob import (
    COMPLETED,
    FAILURE,
    IN_PROGRESS,
    INIT,
    PENDING,
    SKIPPED,
    UNKNOWN,
    JobStatus,
    NodeEntry,
    NodeUpgradeJob,
)
from beehive.api.objects.waits import WaitCode, WaitStatus
from beehive.api.validation.job_rules import problems
from beehive.api.validation.size import base_size, fits
from beehive.api.values.limits import MAX_NODES
from beehive.environment import rfc3339
from beehive.text import some
from modules.rules.kubeadm import drains_kubelets
from modules.rules.selection import selected
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.etcd.rules import clear_quorum_risk
from modules.taskmanager.cloud.features.images.rules import digests_for
from modules.taskmanager.cloud.features.prefetch.rules import count_prefetched, failed_prefetches, record_prefetches
from modules.taskmanager.cloud.features.verification.rules import has_verifications, verify
from modules.taskmanager.cloud.plan import changed_hosts, rehearsal
from modules.taskmanager.cloud.plan.deadline import expire
from modules.taskmanager.cloud.plan.gates import first_entries, reachable
from modules.taskmanager.cloud.plan.logs import with_logs
from modules.taskmanager.cloud.plan.scheduler import assign
from modules.taskmanager.cloud.plan.size import all_fitted
from modules.taskmanager.cloud.rules.auto_suspension import is_auto_suspended
from modules.taskmanager.cloud.rules.builds import bind_builds, has_users
from modules.taskmanager.cloud.rules.entries import OPEN, Budget, attempt_of, entries_of, moved
from modules.taskmanager.cloud.rules.jobs import begins, has_owner, is_retried
from modules.taskmanager.cloud.rules.model import End, PlanContext, Wait
from modules.taskmanager.cloud.rules.result import Failed, Ok, Pending
from modules.taskmanager.cloud.rules.summary import (
    Note,
    accepted,
    activity_of,
    conditions,
    counted,
    list_waits,
    with_waits,
)

_replace = msgspec.structs.replace
_NOT_RETRIED = "not retried while it was offline; repair or hold it first. "
_WITHOUT_TARGET = (codes.NO_SUCH_TARGET, codes.NOT_AN_EDGE_NODE)


def next_status(job: NodeUpgradeJob, context: PlanContext) -> Generator[None, None, JobStatus]:
    """Return the job's next status, which equals the stored one if there is nothing to do. Yield during long work."""
    if begins(job):
        status = _new(job, context)
    elif job.status.phase in (COMPLETED, FAILURE):
        status = _ended(job, context)
    elif job.status.phase in (INIT, IN_PROGRESS):
        status = yield from _open(job, context)
    else:
        raise ValueError(f"the job has the unknown phase {job.status.phase!r}")
    return with_logs(job, status, context.updates.reports.get(job.metadata.uid, {}))


# ---- new ---------------------------------------------------------------------------------------------------------


def _new(job: NodeUpgradeJob, context: PlanContext) -> JobStatus:
    """Return the first status of a new job. Keep the stored one while a lookup that the job needs is pending."""
    digests = digests_for(job, context)
    checks = (digests, *context.updates.prechecks.get(job.metadata.uid, ()))
    if any(isinstance(check, Pending) for check in checks):
        return job.status
    errors = [*problems(job.spec), *(check.reason for check in checks if isinstance(check, Failed))]
    names = () if errors else selected(job.spec, context.nodes)
    if len(names) > MAX_NODES:
        errors = [f"spec.labelSelector: {len(names)} nodes; a job has at most {MAX_NODES}; split it into several jobs"]
    elif not fits(base_size(job.spec, job.metadata), names, job.spec.require_confirmation):
        errors = [f"the status of {len(names)} nodes would not fit into one object; split it into several jobs"]
    begun = JobStatus(
        phase=IN_PROGRESS if context.updates.skips_init else INIT,
        observed_generation=job.metadata.generation,
        observed_retry=job.spec.retry,
        conditions=job.status.conditions,
        start_time=rfc3339(context.now),
        digests=dict(digests.value) if isinstance(digests, Ok) and digests.value else None,
    )
    if errors:
        return _invalid(job, begun, errors, context.now)
    begun = _replace(begun, drains_kubelets=drains_kubelets(job.spec.rehearsed(), context.nodes) or None)
    entries = first_entries(names, job, context)
    status = counted(begun, all_fitted(entries, (), job))
    status = _replace(status, conditions=accepted(job, status, (), context.now))
    return _replace(status, conditions=conditions(job, status, context.now))


def _invalid(job: NodeUpgradeJob, status: JobStatus, errors: Sequence[str], now: float) -> JobStatus:
    status = _replace(status, phase=FAILURE, reason=codes.INVALID, completion_time=rfc3339(now), done="0/0")
    status = _replace(status, conditions=accepted(job, status, errors, now))
    return _replace(status, conditions=conditions(job, status, now))


# ---- open --------------------------------------------------------------------------------------------------------


def _open(job: NodeUpgradeJob, context: PlanContext) -> Generator[None, None, JobStatus]:
    """Return the next status of a job in Init or InProgress. The steps update `entries` in place."""
    if is_auto_suspended(job):
        return _plan_auto_suspended(job, context)
    if job.spec.rehearse:
        return rehearsal.next_status(job, context)
    old = entries_of(job.status)
    entries = list(context.merged[job.metadata.uid])
    _adopt(job, entries, context.now)
    if is_retried(job):
        _retry(job, entries, context)
    verifying = verify(job, entries, context)
    expire(job, entries, context)
    clear_quorum_risk(job, entries, context)
    record_prefetches(job, entries, context)
    halt = changed_hosts.judge(job, entries, context)
    _skip_pending(job, entries, context.now)

    # Gates may fail nodes during the assignment and so exceed the budget, which is why the skip is repeated.
    notes = [] if job.spec.suspend or job.spec.abort else (yield from assign(job, entries, context))
    _skip_pending(job, entries, context.now)
    # Show failed prefetches in `status.waiting` too.
    notes += [
        Note(entry.node_name, Wait(WaitCode.PREFETCHING, entry.reason)) for entry in failed_prefetches(job, entries)
    ]
    # A job without digests is bound to the first build that its nodes report, so that all install the same program
    # (see `rules/builds.py`). A retry drops that binding if no node has the build or is getting it, so that a
    # corrected image under the same tag is accepted.
    drops_builds = is_retried(job) and not has_users(old)
    builds = None if drops_builds else bind_builds(job, context)
    status = counted(_replace(job.status, builds=builds), all_fitted(entries, old, job))
    noted = [*verifying, *_delayed(entries, context)]
    return _with_summary(job, status, [*noted, *_cut_off(job, entries, noted, context), *notes], context, halt)


def _plan_auto_suspended(job: NodeUpgradeJob, context: PlanContext) -> JobStatus:
    """Return the next status of a job that Beehive has suspended automatically.

    Its entries are not adopted and do not time out. An abort skips all open ones at once, since Beehive started none of
    them.
    """
    entries = list(context.merged[job.metadata.uid])
    verify(job, entries, context)
    if job.spec.abort:
        why = codes.explain(SKIPPED, codes.ABORTED, job.spec.version)
        entries = [
            moved(entry, context.now, SKIPPED, codes.ABORTED, why) if entry.phase in OPEN else entry
            for entry in entries
        ]
    status = counted(job.status, all_fitted(entries, entries_of(job.status), job))
    return _with_summary(job, status, (), context)


def _delayed(entries: Sequence[NodeEntry], context: PlanContext) -> list[Note]:
    """Return a note for each assigned node that is waiting for a preparation step."""
    why = context.updates.preparation.delays
    if not why:
        return []
    unstarted = (entry.node_name for entry in entries if entry.phase == IN_PROGRESS and not entry.action_flow)
    return [Note(node, why[node]) for node in unstarted if node in why]


def _cut_off(job: NodeUpgradeJob, entries: Sequence[NodeEntry], notes: list[Note], context: PlanContext) -> list[Note]:
    """Return a note for each further node in progress whose Node shows that its agent has lost the connection."""
    noted = {note.node for note in notes}
    cut_off = []
    for entry in entries:
        if entry.phase != IN_PROGRESS or entry.node_name in context.fleet.online or entry.node_name in noted:
            continue
        node = context.nodes.get(entry.node_name)
        if node and connection_of(node) and not is_connected(node):
            reason = f"not connected; last seen {activity_of(entry, job)}"
            cut_off.append(Note(entry.node_name, Wait(WaitCode.IN_PROGRESS, reason)))
    return cut_off


def _adopt(job: NodeUpgradeJob, entries: list[NodeEntry], now: float) -> None:
    """Adopt the open entries left by KubeEdge's controller, which writes no attempt and no timestamp.

    Each node gets its full timeout from now, and is dispatched under the new attempt once that is stored.
    """
    for index, entry in enumerate(entries):
        if entry.phase in OPEN and not entry.attempt:
            entries[index] = _replace(entry, attempt=attempt_of(entry, job.status), since=entry.since or rfc3339(now))


def _retry(job: NodeUpgradeJob, entries: list[NodeEntry], context: PlanContext) -> None:
    """Apply a retry to the entries: failed and retriable nodes become Pending, and Pending ones get the new attempt.

    Entries that are stored as InProgress are left alone, whatever their nodes have reported since.
    """
    for index, (entry, stored) in enumerate(zip(entries, entries_of(job.status), strict=True)):
        if stored.phase == IN_PROGRESS:
            continue
        restarts = entry.phase in (FAILURE, UNKNOWN) or (entry.phase == SKIPPED and entry.reason_code in codes.RETRIED)
        if _is_still_lost(job, entry, context):
            reason = _NOT_RETRIED + entry.reason.removeprefix(_NOT_RETRIED)
            # The end of the message may be the command that repairs the host, so it must not be cut.
            entries[index] = _replace(entry, reason=reason) if codes.one_line(reason) == reason else entry
        elif restarts:
            entries[index] = NodeEntry(
                node_name=entry.node_name, phase=PENDING, attempt=job.spec.retry + 1, since=rfc3339(context.now)
            )
        elif _awaits_start(entry):
            entries[index] = _replace(entry, attempt=job.spec.retry + 1, revision=0, reason_code="", reason="")


def _is_still_lost(job: NodeUpgradeJob, entry: NodeEntry, context: PlanContext) -> bool:
    """Return whether a retry would only erase the record of a failure that may be why the node is offline."""
    node = context.nodes.get(entry.node_name)
    if node is None or not may_have_harmed(entry) or not kind_of(job).disrupts or hold_of(node) is not None:
        return False
    return isinstance(reachable(job, entry, context), End)


def _awaits_start(entry: NodeEntry) -> bool:
    """Return whether the entry is Pending, and its host has not reported a late success."""
    return entry.phase == PENDING and entry.reason_code != codes.VERIFYING


def _skip_pending(job: NodeUpgradeJob, entries: list[NodeEntry], now: float) -> None:
    """Skip all Pending entries if the job is aborted or its failure budget is exceeded."""
    if job.spec.abort:
        code = codes.ABORTED
    elif Budget(job.spec.failure_tolerate, entries).exceeded:
        code = codes.BUDGET_EXCEEDED
    else:
        return
    message = codes.explain(SKIPPED, code, job.spec.version)
    missing = [entry.node_name for entry in entries if entry.reason_code == codes.NOT_FOUND]
    if missing and code == codes.BUDGET_EXCEEDED:
        # A mistyped name uses up the budget before any node has started, so nothing else points to the cause.
        message = codes.one_line(f"{message}: there is no Node named {some(missing)}")
    for index, entry in enumerate(entries):
        if _awaits_start(entry):
            entries[index] = moved(entry, now, SKIPPED, code, message)


def _with_summary(
    job: NodeUpgradeJob, status: JobStatus, notes: Sequence[Note], context: PlanContext, halt: Sequence[WaitStatus] = ()
) -> JobStatus:
    """Derive the job's phase, reason, waiting message and conditions from its entries."""
    now = context.now
    phase, reason = _end(job, entries_of(status), context)
    ended = phase != IN_PROGRESS
    status = _replace(
        status,
        phase=phase,
        reason=reason,
        observed_generation=job.metadata.generation,
        observed_retry=max(job.spec.retry, status.observed_retry),
        completion_time=rfc3339(now) if ended else None,
        prefetched=count_prefetched(job, entries_of(status)),
    )
    status = with_waits(status, () if ended else list_waits(job, entries_of(status), notes, halt))
    return _replace(status, conditions=conditions(job, status, now))


def _end(job: NodeUpgradeJob, entries: Sequence[NodeEntry], context: PlanContext) -> tuple[str, str]:
    """Return the job's phase and reason. The phase is InProgress as long as any entry is open."""
    if any(entry.phase in OPEN for entry in entries):
        return IN_PROGRESS, ""
    if job.spec.abort:
        return FAILURE, codes.ABORTED
    budget = Budget(job.spec.failure_tolerate, entries)
    if budget.exceeded:
        return FAILURE, codes.BUDGET_EXCEEDED
    if budget.is_overdrawn:
        return IN_PROGRESS, ""
    return (FAILURE, codes.NOTHING_SELECTED) if _finds_no_target(job, entries, context) else (COMPLETED, "")


def _finds_no_target(job: NodeUpgradeJob, entries: Sequence[NodeEntry], context: PlanContext) -> bool:
    """Return whether no selected node is known to have the job's target. An owner judges such nodes itself."""
    if has_owner(job) or any(entry.phase != SKIPPED for entry in entries):
        return False
    others = [entry.node_name for entry in entries if entry.reason_code not in _WITHOUT_TARGET]
    if not job.spec.target or len(others) == len(entries):
        return not others
    return not any(name in context.nodes and target_of(context.nodes[name], job.spec.target) for name in others)


# ---- ended -------------------------------------------------------------------------------------------------------


def is_settled(job: NodeUpgradeJob, context: PlanContext) -> bool:
    """Return whether the job has ended and nothing can change it now. A large rollout leaves hundreds of such jobs."""
    status = job.status
    uid = job.metadata.uid
    has_updates = uid in context.updates.reports or uid in context.updates.unanswered or has_verifications(job, context)
    is_edited = status.observed_generation != job.metadata.generation or is_retried(job)
    return status.phase in (COMPLETED, FAILURE) and not has_updates and not is_edited


def _ended(job: NodeUpgradeJob, context: PlanContext) -> JobStatus:
    """Return the next status of a finished job, which a retry, a late report or a verification can still change."""
    if is_retried(job):
        return _reopened(job, context)
    status = _with_observed_generation(job, job.status, context.now)
    if job.metadata.uid not in context.updates.reports and not has_verifications(job, context):
        return status
    old = entries_of(status)
    entries = list(context.merged[job.metadata.uid])
    verify(job, entries, context)
    if all(new is entry for new, entry in zip(entries, old, strict=True)):
        return status
    return counted(status, all_fitted(entries, old, job))


def _with_observed_generation(job: NodeUpgradeJob, status: JobStatus, now: float) -> JobStatus:
    """Update an ended job's observed generation, because `kubectl wait` ignores conditions of older generations.

    The result of the job does not change. A status without a generation is left alone: either another controller ended
    the job, or the installed CRD would drop the field.
    """
    if not 0 < status.observed_generation < job.metadata.generation:
        return status
    status = _replace(status, observed_generation=job.metadata.generation, observed_retry=job.spec.retry)
    return _replace(status, conditions=conditions(job, status, now))


def _reopened(job: NodeUpgradeJob, context: PlanContext) -> JobStatus:
    """Return the status of a finished job after `spec.retry` was raised. It stays finished if no node is retried."""
    old = entries_of(job.status)
    entries = list(context.merged[job.metadata.uid])
    _adopt(job, entries, context.now)
    _retry(job, entries, context)
    status = counted(job.status, all_fitted(entries, old, job))
    # If no node has the job's build, forget it, so that the retry accepts a corrected image.
    status = status if has_users(entries) else _replace(status, builds=None)
    if not status.pending:
        return _with_observed_generation(job, _replace(status, observed_retry=job.spec.retry), context.now)
    return _with_summary(job, status, (), context)
