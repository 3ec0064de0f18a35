"""Adds the finalizer before a job can touch a node, and removes it when nothing is left to undo.

A finished job carries no finalizer, so it can be deleted, and the CRD with it, after Beehive was uninstalled.
"""

from beehive.environment import Environment, from_rfc3339
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.cloud.rules.ownership import cordon_of
from modules.taskmanager.cloud.writes import JobWriter

_DELETION_TIMEOUT = 30.0
"""Seconds that a deletion waits for the job's nodes to be uncordoned. Remaining nodes are uncordoned afterwards."""
_MAX_RELEASES = 4
"""Concurrent writes to finished jobs. An earlier version may have left hundreds of them, each of up to 1 MiB."""


class FinalizerWriter:
    """The writer of job finalizers for one leader term."""

    def __init__(self, cache: ClusterCache, writer: JobWriter, timer: RequeueTimer, environment: Environment) -> None:
        self._deletion_waits = False
        """Whether a deletion is waiting for nodes to be uncordoned."""
        self._awaited: dict[str, str] = {}
        """By UID of a finished job, the last of the nodes that are still cordoned for it."""
        self._cache = cache
        self._writer = writer
        self._timer = timer
        self._environment = environment

    @property
    def waits(self) -> bool:
        """Whether a change of a Node may allow a finalizer to be removed, and so needs a reconcile.

        Only one node of each finished job is checked, so that thousands of uncordons do not cause a reconcile each.
        """
        return self._deletion_waits or not all(self._is_cordoned(node, uid) for uid, node in self._awaited.items())

    def reconcile(self) -> None:
        """Add the finalizer to active jobs and remove it from deleted ones. Runs before the jobs are planned."""
        self._deletion_waits = False
        for state in self._cache.unsettled.values():
            if not state.writing:
                self._reconcile_job(state)

    def release_finished(self) -> None:
        """Remove the finalizer from finished jobs whose cordons are undone.

        Runs after the status writes were started, so that a rejected removal never blocks a late report.
        """
        finished = [state for state in self._cache.unsettled.values() if not state.active and not state.deleting]
        free = _MAX_RELEASES - sum(state.writing for state in finished)
        self._awaited = {}
        for state in finished:
            if state.released or state.writing or state.unanswered or state.pending:
                continue
            if not state.has_finalizer:
                if state.releasing:  # the removal was applied, but its response was lost
                    state.released, state.error = True, ""
            elif state.not_before > self._timer.now:
                self._timer.soon(state.not_before)
            elif node := self._last_cordoned(state):
                self._awaited[state.uid] = node
            elif free > 0:
                free -= 1
                state.releasing = True
                self._writer.finalizer(state, present=False)

    def _reconcile_job(self, state: JobState) -> None:
        if state.active:
            state.releasing = state.released = False
        if state.not_before > self._timer.now:
            self._timer.soon(state.not_before)
        elif not state.deleting and not state.has_finalizer and state.active:
            self._writer.finalizer(state, present=True)
        elif state.deleting and state.has_finalizer and self._is_cleared(state):
            self._writer.finalizer(state, present=False)

    def _last_cordoned(self, state: JobState) -> str | None:
        return next((name for name in reversed(self._cache.cordoned) if self._is_cordoned(name, state.uid)), None)

    def _is_cordoned(self, name: str, uid: str) -> bool:
        cordon = cordon_of(self._cache.nodes[name]) if name in self._cache.cordoned else None
        return cordon is not None and cordon.uid == uid

    def _is_cleared(self, state: JobState) -> bool:
        """Return whether the job's nodes are all uncordoned or the wait has timed out, so that no deletion hangs."""
        if self._last_cordoned(state) is None:
            return True
        try:
            over = from_rfc3339(state.job.metadata.deletion_timestamp or "") + _DELETION_TIMEOUT
        except ValueError:
            return True
        left = over - self._environment.now()
        self._deletion_waits = self._deletion_waits or left > 0
        if left > 0:
            self._timer.soon(self._timer.now + left)
        return left <= 0
