"""One look at all jobs: the older first, each leaving to the others what it took."""

from collections.abc import Callable, Iterator, Mapping
from itertools import product

from beehive.api.node import Node
from beehive.api.nodeupgradejob import COMPLETED, FAILURE, FINALIZER, IN_PROGRESS, PENDING, JobStatus, NodeUpgradeJob
from beehive.api.selection import selected
from modules.taskmanager.job.entries import entries_of
from modules.taskmanager.job.heard import heard
from modules.taskmanager.job.phases import begins, next_status
from modules.taskmanager.job.view import Fleet, Holder, News, Plan, Scene, Start


def plan(jobs: Mapping[str, NodeUpgradeJob], nodes: Mapping[str, Node], online: Fleet, news: News, now: float) -> Plan:
    """What follows from all that is known; `jobs` are the objects as they stand, by uid.

    Raises whatever a job trips; who wants the others to go on takes the steps of a `Round` one by one.
    """
    one = Round(jobs, nodes, online, news, now)
    for step, job in one.steps():
        step(job)
    return one.result()


class Round:
    """A look in progress: each of `steps`, then `result`."""

    def __init__(
        self, jobs: Mapping[str, NodeUpgradeJob], nodes: Mapping[str, Node], online: Fleet, news: News, now: float
    ) -> None:
        self._order = sorted(jobs.values(), key=lambda job: (job.metadata.uid in news.stuck, *age(job)))
        self._news = news
        self._scene = Scene(nodes, online, news, now)
        self._statuses: dict[str, JobStatus] = {}
        self._start: list[Start] = []

    def steps(self) -> Iterator[tuple[Callable[[NodeUpgradeJob], None], NodeUpgradeJob]]:
        """What is to be done, and with which job. All have claimed their nodes before the first is planned."""
        return product((self._claim, self._hear, self._take, self._note_starts), self._order)

    def result(self) -> Plan:
        """What the steps came to."""
        return Plan(self._statuses, tuple(self._start), min(self._scene.alarms, default=None))

    def _hear(self, job: NodeUpgradeJob) -> None:
        """Fold in what its nodes said, unless it may not be written now or is being deleted."""
        uid = job.metadata.uid
        if uid not in self._news.held and not job.metadata.deletion_timestamp:
            self._scene.heard[uid] = heard(job, self._news.reports.get(uid, {}), self._scene.now)

    def _take(self, job: NodeUpgradeJob) -> None:
        """Plan this one, if it was heard: its write acknowledges every word."""
        uid = job.metadata.uid
        if uid not in self._scene.heard:
            return
        status = next_status(job, self._scene)
        if status != job.status:
            self._statuses[uid] = status

    def _claim(self, job: NodeUpgradeJob) -> None:
        """What this job has in flight, surely or perhaps, and what it would start.

        Nothing once our finalizer is off: then we are done with it, however long others keep it.
        """
        holder, deleted = Holder(job.metadata.uid, job.metadata.name), job.metadata.deletion_timestamp is not None
        if deleted and FINALIZER not in (job.metadata.finalizers or ()):
            return
        statuses = (job.status, *self._news.unanswered.get(holder.uid, ()))
        wants = not (job.spec.suspend or job.spec.abort or deleted)
        if wants and begins(job):
            for name in selected(job.spec, self._scene.nodes):
                self._scene.wanted.setdefault(name, holder)
        for status in statuses:
            if status.phase in (COMPLETED, FAILURE):
                continue
            for entry in entries_of(status):
                if entry.phase == IN_PROGRESS:
                    self._scene.taken.setdefault(entry.node_name, holder)
                elif entry.phase == PENDING and wants:
                    self._scene.wanted.setdefault(entry.node_name, holder)

    def _note_starts(self, job: NodeUpgradeJob) -> None:
        """Marks that stand, unless they are taken back now or may have been taken back already."""
        uid = job.metadata.uid
        if job.spec.abort or job.metadata.deletion_timestamp or job.status.phase != IN_PROGRESS:
            return
        later = [*self._news.unanswered.get(uid, ())]
        if uid in self._statuses:
            later.append(self._statuses[uid])
        closed = {
            (entry.node_name, entry.attempt)
            for status in later
            for entry in entries_of(status)
            if entry.phase != IN_PROGRESS
        }
        for entry in entries_of(job.status):
            ours = entry.attempt > 0  # else the mark is another controller's, and is taken over first
            if entry.phase == IN_PROGRESS and ours and (entry.node_name, entry.attempt) not in closed:
                self._start.append(Start(uid, entry.node_name, entry.attempt))


def age(job: NodeUpgradeJob) -> tuple[str, str]:
    """The older of two jobs sorts first: creationTimestamp, then uid (product.md 3.4.3)."""
    return job.metadata.creation_timestamp or "", job.metadata.uid
