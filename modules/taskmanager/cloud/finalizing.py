"""Adds the finalizer before a job can touch a node, and removes it when nothing is left to undo.

A finished job carries no finalizer, so it can be deleted, and the CRD with it, after Beehive was uninstalled.
"""

from beehive.world import World, from_rfc3339
from modules.taskmanager.cloud.alarm import Alarm
from modules.taskmanager.cloud.books import Books
from modules.taskmanager.cloud.desk import JobDesk
from modules.taskmanager.cloud.writing import Writing
from modules.taskmanager.cordon import cordon_of

_PATIENCE = 30.0
"""A deletion waits this long for cordons to be undone, in seconds; the rule undoes them afterwards too."""
_MAX_RELEASES = 4
"""Concurrent writes to finished jobs. An earlier version may have left hundreds of them, each of up to 1 MiB."""


class Finalizing:
    """The finalizers of one term."""

    def __init__(self, books: Books, writing: Writing, alarm: Alarm, world: World) -> None:
        self.waits = False
        """A finalizer stays until cordons are undone, so a change of a Node needs a reconcile."""
        self._books = books
        self._writing = writing
        self._alarm = alarm
        self._world = world

    def look(self) -> None:
        """Add the finalizer to active jobs and remove it from deleted ones. Runs before the jobs are planned."""
        self.waits = False
        for desk in self._books.desks.values():
            if not desk.writing:
                self._tend(desk)

    def release_finished(self) -> None:
        """Remove the finalizer from finished jobs whose cordons are undone.

        Runs after the status writes were started, so that a rejected removal never blocks a late report.
        """
        finished = [desk for desk in self._books.desks.values() if not desk.active and not desk.deleting]
        free = _MAX_RELEASES - sum(desk.writing for desk in finished)
        for desk in finished:
            if not desk.is_ours or desk.released or desk.writing or desk.unanswered or desk.said:
                continue
            if desk.not_before > self._alarm.now:
                self._alarm.soon(desk.not_before)
            elif self._has_cordons(desk):
                self.waits = True
            elif free > 0:
                free -= 1
                self._writing.finalizer(desk, there=False)

    def _tend(self, desk: JobDesk) -> None:
        if desk.active:
            desk.released = False
        if desk.not_before > self._alarm.now:
            self._alarm.soon(desk.not_before)
        elif not desk.deleting and not desk.is_ours and desk.active:
            self._writing.finalizer(desk, there=True)
        elif desk.deleting and desk.is_ours and self._is_cleared(desk):
            self._writing.finalizer(desk, there=False)

    def _has_cordons(self, desk: JobDesk) -> bool:
        held = (cordon_of(self._books.nodes[name]) for name in self._books.ours)
        return any(one is not None and one.uid == desk.uid for one in held)

    def _is_cleared(self, desk: JobDesk) -> bool:
        """No node is cordoned for it any more, or it was waited for long enough: a deletion never hangs."""
        if not self._has_cordons(desk):
            return True
        try:
            over = from_rfc3339(desk.job.metadata.deletion_timestamp or "") + _PATIENCE
        except ValueError:
            return True
        left = over - self._world.now()
        self.waits = self.waits or left > 0
        if left > 0:
            self._alarm.soon(self._alarm.now + left)
        return left <= 0
