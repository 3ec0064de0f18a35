"""Adds the finalizer before a job can touch a node, and removes it when nothing is left to undo.

A finished job carries no finalizer, so it can be deleted, and the CRD with it, after Beehive was uninstalled.
"""

from beehive.environment import Environment, from_rfc3339
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.cloud.job_writer import JobWriter
from modules.taskmanager.cloud.plan.cordon import cordon_of
from modules.taskmanager.cloud.requeue import RequeueTimer

_PATIENCE = 30.0
"""Seconds that a deletion waits for the job's nodes to be uncordoned. Remaining nodes are uncordoned afterwards."""
_MAX_RELEASES = 4
"""Concurrent writes to finished jobs. An earlier version may have left hundreds of them, each of up to 1 MiB."""


class FinalizerWriter:
    """The writer of job finalizers for one leader term."""

    def __init__(self, books: ClusterCache, writing: JobWriter, alarm: RequeueTimer, world: Environment) -> None:
        self._deletion_waits = False
        """Whether a deletion is waiting for nodes to be uncordoned."""
        self._awaited: dict[str, str] = {}
        """By UID of a finished job, the last of the nodes that are still cordoned for it."""
        self._books = books
        self._writing = writing
        self._alarm = alarm
        self._world = world

    @property
    def waits(self) -> bool:
        """Whether a change of a Node may allow a finalizer to be removed, and so needs a reconcile.

        Only one node of each finished job is checked, so that thousands of uncordons do not cause a reconcile each.
        """
        return self._deletion_waits or not all(self._is_cordoned(node, uid) for uid, node in self._awaited.items())

    def look(self) -> None:
        """Add the finalizer to active jobs and remove it from deleted ones. Runs before the jobs are planned."""
        self._deletion_waits = False
        for desk in self._books.desks.values():
            if not desk.writing:
                self._tend(desk)

    def release_finished(self) -> None:
        """Remove the finalizer from finished jobs whose cordons are undone.

        Runs after the status writes were started, so that a rejected removal never blocks a late report.
        """
        finished = [desk for desk in self._books.desks.values() if not desk.active and not desk.deleting]
        free = _MAX_RELEASES - sum(desk.writing for desk in finished)
        self._awaited = {}
        for desk in finished:
            if desk.released or desk.writing or desk.unanswered or desk.said:
                continue
            if not desk.is_ours:
                if desk.releasing:  # the removal was applied, but its response was lost
                    desk.released, desk.trouble = True, ""
            elif desk.not_before > self._alarm.now:
                self._alarm.soon(desk.not_before)
            elif node := self._last_cordoned(desk):
                self._awaited[desk.uid] = node
            elif free > 0:
                free -= 1
                desk.releasing = True
                self._writing.finalizer(desk, there=False)

    def _tend(self, desk: JobState) -> None:
        if desk.active:
            desk.releasing = desk.released = False
        if desk.not_before > self._alarm.now:
            self._alarm.soon(desk.not_before)
        elif not desk.deleting and not desk.is_ours and desk.active:
            self._writing.finalizer(desk, there=True)
        elif desk.deleting and desk.is_ours and self._is_cleared(desk):
            self._writing.finalizer(desk, there=False)

    def _last_cordoned(self, desk: JobState) -> str | None:
        return next((name for name in reversed(self._books.ours) if self._is_cordoned(name, desk.uid)), None)

    def _is_cordoned(self, name: str, uid: str) -> bool:
        cordon = cordon_of(self._books.nodes[name]) if name in self._books.ours else None
        return cordon is not None and cordon.uid == uid

    def _is_cleared(self, desk: JobState) -> bool:
        """Return whether the job's nodes are all uncordoned or the wait has timed out, so that no deletion hangs."""
        if self._last_cordoned(desk) is None:
            return True
        try:
            over = from_rfc3339(desk.job.metadata.deletion_timestamp or "") + _PATIENCE
        except ValueError:
            return True
        left = over - self._world.now()
        self._deletion_waits = self._deletion_waits or left > 0
        if left > 0:
            self._alarm.soon(self._alarm.now + left)
        return left <= 0
