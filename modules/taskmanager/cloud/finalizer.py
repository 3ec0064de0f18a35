"""Add the finalizer before a job can touch a node, remove it when nothing is left to undo, and apply the job's TTL.

A finished job carries no finalizer, so it can be deleted, and the CRD with it, after Beehive was uninstalled.
"""

from beehive.api.objects import rehearsal
from beehive.api.objects.kinds import kind_of
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.environment import from_rfc3339, parse_time
from beehive.messages.kubernetes import PatchOperation
from modules.taskmanager.cloud.job_state import FinalizerRemoval, JobState
from modules.taskmanager.cloud.rules.auto_suspension import uid_patch
from modules.taskmanager.cloud.term import Term
from modules.taskmanager.cloud.write_state import WritePhase
from modules.taskmanager.cloud.writes import JobWriter

_DELETION_TIMEOUT = 30.0
"""Seconds that a deletion waits for the job's nodes to be uncordoned. Remaining nodes are uncordoned afterwards."""
_MAX_RELEASES = 4
"""Concurrent writes to finished jobs. An earlier version may have left hundreds of them, each of up to 1 MiB."""


class FinalizerWriter:
    """The writer of job finalizers for one leader term."""

    def __init__(self, term: Term, writer: JobWriter) -> None:
        self._deletion_waits = False
        """Whether a deletion is waiting for nodes to be uncordoned."""
        self._awaited: dict[str, str] = {}
        """By UID of a finished job, the last of the nodes that are still cordoned for it."""
        self._term = term
        self._cache = term.cache
        self._timer = term.timer
        self._writer = writer

    @property
    def waits(self) -> bool:
        """Whether a change of a Node may allow a finalizer to be removed, and so needs a reconcile.

        Only one node of each finished job is checked, so that thousands of uncordons do not cause a reconcile each.
        """
        return self._deletion_waits or not all(self._cache.cordon_for(node, uid) for uid, node in self._awaited.items())

    def reconcile(self) -> None:
        """Add the finalizer to active jobs and remove it from deleted ones. Runs before the jobs are planned."""
        self._deletion_waits = False
        for state in self._cache.unsettled.values():
            if state.active:
                state.finalizer_removal = FinalizerRemoval.NOT_BEGUN
            if state.write.is_in_flight or self._timer.postpone_until(state.write.not_before):
                continue
            if not state.deleting and not state.has_finalizer and state.active:
                self._writer.patch(state, (_addition(state.job), *uid_patch(state.job)))
            elif state.deleting and state.has_finalizer and self._is_cleared(state):
                self._writer.patch(state, (_removal(state.job),))

    def release_finished(self) -> None:
        """Remove the finalizer from finished jobs whose cordons are undone.

        Runs after the status writes were started, so that a rejected removal never blocks a late report.
        """
        finished = [state for state in self._cache.unsettled.values() if not state.active and not state.deleting]
        free = _MAX_RELEASES - sum(state.write.is_in_flight for state in finished)
        self._awaited = {}
        for state in finished:
            is_busy = state.pending or state.write.phase in (WritePhase.IN_FLIGHT, WritePhase.UNCERTAIN)
            if is_busy or state.finalizer_removal is FinalizerRemoval.DONE:
                continue
            if not state.has_finalizer and state.finalizer_removal is FinalizerRemoval.REQUESTED:
                state.finalizer_removal = FinalizerRemoval.DONE  # The response was lost.
                state.write.stored(state.job)
            if not state.has_finalizer or self._timer.postpone_until(state.write.not_before):
                continue
            # The finalizer stays until the job's last node is uncordoned. `waits` watches that node.
            if node := self._last_cordoned(state):
                self._awaited[state.uid] = node
            elif free > 0:
                free -= 1
                state.finalizer_removal = FinalizerRemoval.REQUESTED
                self._writer.patch(state, (_removal(state.job),))

    def delete_expired(self) -> None:
        """Delete the jobs whose `ttlSecondsAfterFinished` has passed, and schedule a reconcile for the next one."""
        for state in self._cache.states.values():
            expires_at = _expires_at(state)
            if expires_at is None:
                continue
            on_loop_clock = self._timer.now + expires_at - self._term.environment.now()
            is_early = self._timer.postpone_until(max(on_loop_clock, state.write.not_before))
            if not is_early:
                self._writer.delete(state)

    def _last_cordoned(self, state: JobState) -> str | None:
        """Return the most recently cordoned of the nodes that are still cordoned for the job, or None."""
        return next((name for name in reversed(self._cache.cordoned) if self._cache.cordon_for(name, state.uid)), None)

    def _is_cleared(self, state: JobState) -> bool:
        """Return whether the job's nodes are all uncordoned or the wait has timed out, so that no deletion hangs."""
        if self._last_cordoned(state) is None:
            return True
        deleted_at = parse_time(state.job.metadata.deletion_timestamp or "")
        left = deleted_at + _DELETION_TIMEOUT - self._term.environment.now()
        waits = self._timer.postpone_until(self._timer.now + left)
        self._deletion_waits |= waits
        return not waits


def _addition(job: NodeUpgradeJob) -> PatchOperation:
    if job.metadata.finalizers:
        return PatchOperation(op="add", path="/metadata/finalizers/-", value=kind_of(job).finalizer)
    return PatchOperation(op="add", path="/metadata/finalizers", value=[kind_of(job).finalizer])


def _removal(job: NodeUpgradeJob) -> PatchOperation:
    index = (job.metadata.finalizers or ()).index(kind_of(job).finalizer)
    return PatchOperation(op="remove", path=f"/metadata/finalizers/{index}")


def _expires_at(state: JobState) -> float | None:
    """Return the wall-clock time at which the job expires, or None if it has no TTL or still has work to do."""
    ttl = state.job.spec.ttl_seconds_after_finished
    if ttl is None and state.job.spec.rehearse:
        ttl = rehearsal.DEFAULT_TTL
    if ttl is None or state.active or state.deleting or state.has_finalizer:
        return None
    if state.write.is_in_flight or state.pending or state.after_success():
        return None
    try:
        return from_rfc3339(state.job.status.completion_time or "") + ttl
    except ValueError:
        return None
