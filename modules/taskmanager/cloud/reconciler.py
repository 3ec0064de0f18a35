"""The reconcile logic of one leader term.

`look` is one reconcile: it plans the jobs, starts their writes, and cordons and starts the nodes whose assignments are
stored. `take` handles the response to a write, and then acknowledges the reports that it stored.
"""

import asyncio
from collections.abc import Callable, Iterable

from beehive.api.node import Node
from beehive.api.nodeupgradejob import IN_PROGRESS, PENDING, SUCCESSFUL, NodeEntry, NodeUpgradeJob
from beehive.environment import Environment
from beehive.messages.fleet import NodeMessage
from beehive.messages.kubernetes import Patched
from beehive.messages.tasks import LeaseRequest
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.taskmanager import codes
from modules.taskmanager.cloud import metrics as shown
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.cordons import CordonReconciler
from modules.taskmanager.cloud.digest_resolver import DigestResolver
from modules.taskmanager.cloud.dispatcher import Dispatcher
from modules.taskmanager.cloud.event_recorder import EventRecorder
from modules.taskmanager.cloud.finalizer import FinalizerWriter
from modules.taskmanager.cloud.job_state import JobState, PendingReport
from modules.taskmanager.cloud.job_writer import JobWriter, Written
from modules.taskmanager.cloud.plan import PendingUpdates, Plan, Planner
from modules.taskmanager.cloud.plan.commands import start_task
from modules.taskmanager.cloud.plan.eligibility import stands_otherwise
from modules.taskmanager.cloud.plan.hold import needs_hold
from modules.taskmanager.cloud.plan.reports import is_free
from modules.taskmanager.cloud.quarantine import JobErrorBoundary
from modules.taskmanager.cloud.report_handler import ReportHandler
from modules.taskmanager.cloud.requests import AsyncRequests
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.cloud.results import DigestsFound, JobWritten, LookedUp, NodeWritten, StatusWritten
from modules.taskmanager.cloud.yielder import Yielder
from modules.taskmanager.config import CloudConfig

_GATHER = 0.05
"""Seconds for which reports are collected before a reconcile, so that those of one batch share a write."""


class Reconciler:
    """The controller's state for one leader term. It is discarded when the lease ends."""

    def __init__(
        self, number: int, endpoint: Endpoint, group: asyncio.TaskGroup, config: CloudConfig, world: Environment,
        figures: ModuleMetrics, leads: Callable[[], bool],
    ) -> None:  # fmt: skip
        self._world = world
        self.alarm = RequeueTimer(world.now)
        self._aside = JobErrorBoundary(self.alarm, world, figures)
        self.background = AsyncRequests(number, endpoint, group, config.request_timeout)
        self.books = ClusterCache(config)
        self._breath = Yielder(leads)
        self.telling = Dispatcher(endpoint, self.books, world, figures, self._breath)
        self.listening = ReportHandler(self.books, self.telling, self.background, self.alarm, self._aside)
        self._cordons = CordonReconciler(self.books, self.background, self.alarm, config, world)
        self.node_troubles = self._cordons.troubles
        self._writing = JobWriter(self.books, self.background, figures, self._aside)
        figures.derived(shown.PENDING_REPORTS, self.books.unwritten)
        self._startable: dict[str, tuple[str, int]] = {}
        """By node, the job UID and attempt of its stored assignment."""
        self._lookups = DigestResolver(self.books, self.background, self.alarm, self._aside, config)
        self._finalizing = FinalizerWriter(self.books, self._writing, self.alarm, world)
        self._narrator = EventRecorder(self.books, self.background, world)
        self._planned: set[str] = set()
        """The UIDs of the jobs that the last reconcile planned."""

    async def inherit(self) -> None:
        """Take over the previous leader's work, which is known only from the job statuses and the Nodes."""
        self.telling.inherit()
        newest: dict[str, tuple[JobState, NodeEntry]] = {}
        for desk in self.books.desks.values():
            async for entry in self._breath.between(desk.job.status.node_status or ()):
                known = newest.get(entry.node_name)
                if entry.phase == SUCCESSFUL and (known is None or known[1].since < entry.since):
                    newest[entry.node_name] = desk, entry
        for desk, entry in newest.values():
            if not self._cordons.is_told(entry, desk):
                self._cordons.succeeded_late(desk, entry)

    # ---- messages from nodes ----------------------------------------------------------------------------------------

    async def hear(self, heard: NodeMessage) -> None:
        """Handle a node's message, and schedule a reconcile for the earliest time at which it can have an effect."""
        desk = await self.listening.hear(heard)
        soon = self.alarm.now + _GATHER
        if isinstance(heard.body, LeaseRequest) or self._is_awaited(heard.node):
            self.alarm.soon(soon)
        elif desk is not None and not desk.writing:
            self.alarm.soon(max(soon, desk.not_before, desk.bucket.next_at(self.alarm.now)))

    def _is_awaited(self, node: str) -> bool:
        """Return whether the node has reported that it is free and a job is waiting for that."""
        if node not in self.listening.free:
            return False
        entries = (desk.entry(node) for desk in self.books.desks.values())
        return any(entry is not None and entry.reason_code == codes.BUSY for entry in entries)

    # ---- responses and watch events ---------------------------------------------------------------------------------

    async def take(self, note: StatusWritten | JobWritten | NodeWritten | LookedUp | DigestsFound) -> None:
        """Handle the response to a background request of this term."""
        match note:
            case NodeWritten():
                self._cordons.answered(note.node, note.answer)
                await self._tell(note.node)
                if self._finalizing.waits:
                    self.alarm.soon()
                return
            case DigestsFound():
                self._lookups.answered(note)
            case LookedUp():
                await self.listening.looked_up(note)
            case _:
                if desk := self.books.desks.get(note.uid):
                    await self._written(desk, note)
        self.alarm.soon()

    def job_changed(self, job: NodeUpgradeJob) -> None:
        """Cache a changed job and schedule a reconcile, unless the change is probably the controller's own write."""
        desk = self.books.desks.get(job.metadata.uid)
        known = desk is not None and desk.job.metadata.resource_version == job.metadata.resource_version
        desk = self.books.adopt_job(job, self.alarm.now)
        if not known and (desk.stopped or not desk.writing):
            self.alarm.soon()

    def node_changed(self, node: Node) -> None:
        """Cache a changed Node. Schedule a full reconcile if it can affect a job; otherwise check only its cordon."""
        name = node.metadata.name
        before = self.books.nodes.get(name)
        self.books.adopt_node(node)
        if before is None or stands_otherwise(before, self.books.nodes[name]) or self._finalizing.waits:
            self.alarm.soon()
        else:
            self._cordons.touch(name)

    async def _written(self, desk: JobState, note: StatusWritten | JobWritten) -> None:
        lost: list[JobState] = []
        if isinstance(note, StatusWritten) and isinstance(note.answer, Patched):  # failures skew the latency
            desk.bucket.wrote(note.answer.took or note.took)
        if isinstance(note, JobWritten) and isinstance(note.answer, Patched):
            desk.released = not desk.active
        written = self._writing.answered(desk, note.answer, lost.append)
        if written is not None:
            self.alarm.hurry()
        if written is not None and isinstance(note, StatusWritten):
            await self._follow(written)
        elif written is not None:
            desk.base = desk.job.status  # do not keep a second copy of a large status
        for one in lost:
            await self.gone(one)

    async def gone(self, desk: JobState) -> None:
        """Forget a deleted job, cancel its nodes and acknowledge its reports. The next reconcile uncordons the
        nodes.
        """
        self.books.desks.pop(desk.uid, None)
        self.telling.forget_gone_jobs()
        for entry in desk.job.status.node_status or ():
            if entry.phase == IN_PROGRESS:
                await self.telling.cancel(desk, entry, "the job is gone")
        for said in desk.drop_said():
            await self.telling.seen(said.heard, said.report, None, "unknown")

    async def _follow(self, written: Written) -> None:
        """Follow up a status write: acknowledge its reports, cancel the nodes that the controller ended, emit
        Events.
        """
        desk = written.desk
        desk.base = desk.job.status  # release the previous status, since ended jobs stay cached
        await self.telling.count(written.seen)
        await self._acknowledge(desk, written.seen)
        for old, new in written.moved():
            if old.phase == IN_PROGRESS and not _is_own_word(old, new):
                await self.telling.cancel(desk, new, "its time is over")
            if new.phase == SUCCESSFUL and old.phase != IN_PROGRESS:
                self._cordons.succeeded_late(desk, new)
        self._narrator.tell(written.before, desk.job)
        await self._breath.take()

    # ---- reconciling ------------------------------------------------------------------------------------------------

    async def look(self) -> None:
        """Run one reconcile: plan the writable jobs, start their writes, and act on the stored statuses."""
        began = self.alarm.began()
        self.listening.look_up()
        for desk in [desk for desk in self.books.desks.values() if desk.found()]:
            await self._follow(Written(desk, desk.base, self.listening.standing(desk)))
            self._cordons.assign()  # the assignments may be overdue, so the planner must know that none was dispatched
        planned = await self._plan()
        self.alarm.plan_at = planned.look_again
        await self._breath.take()
        for uid, status in planned.statuses.items():
            self.telling.told_elsewhere(self.books.desks[uid])
            self._writing.status(self.books.desks[uid], status)
        for desk in self.books.desks.values():
            if desk.is_aside and not desk.deleting and self._may_write(desk):
                self._writing.set_aside(desk, self._world.now())
        await self._acknowledge_repeated(planned)
        await self._act(planned)
        self._finalizing.release_finished()
        self.alarm.ended(began)

    async def _plan(self) -> Plan:
        books = self.books
        self._hold_old_jobs()
        self._finalizing.look()
        digests = self._lookups.look()
        held = frozenset(uid for uid, desk in books.desks.items() if self._is_held(desk))
        news = PendingUpdates(
            reports=books.reports(held),
            cordons=self._cordons.take_refusals(),
            held_up=self._cordons.held_up(),
            cordoned_at=self._cordons.stood_at,
            free=frozenset(self.listening.free),
            critical=books.critical,
            digests=digests,
            unanswered={uid: tuple(desk.unanswered) for uid, desk in books.desks.items() if desk.unanswered},
            held=held,
            stuck=frozenset(uid for uid, desk in books.desks.items() if desk.is_stuck),
        )
        one = Planner(books.jobs(), books.nodes, books.fleet(), news, self._world.now())
        for step, job in one.steps():
            with self._aside.job(books.desks[job.metadata.uid]):
                step(job)
            await self._breath.after(len(news.reports.get(job.metadata.uid, ())))
        self._planned = {uid for uid, desk in books.desks.items() if not desk.is_aside} - news.held
        if not news.held:  # otherwise an unplanned job still needs to know which nodes are free
            self.listening.free.clear()
        return one.result()

    def _hold_old_jobs(self) -> None:
        """Hold the jobs that are too old. The hold is the first write to such a job, and precedes any planning."""
        now = self._world.now()
        for desk in self.books.desks.values():
            if needs_hold(desk.job, now) and self._may_write(desk):
                self._writing.hold(desk, now)

    async def _acknowledge(self, desk: JobState, words: Iterable[PendingReport]) -> None:
        async for said in self._breath.between(words):
            if is_free(said.report):  # the node refused its last start, so a new assignment must be sent again
                self.telling.forget(said.heard.node)
            await self.telling.seen(said.heard, said.report, desk)
            await self.listening.check_pace(said.heard, said.report, desk)

    async def _acknowledge_repeated(self, planned: Plan) -> None:
        """Acknowledge the reports that were planned but changed nothing, since an earlier write has stored them."""
        for desk in self.books.desks.values():
            if desk.said and desk.uid in self._planned and desk.uid not in planned.statuses:
                await self._acknowledge(desk, desk.drop_said())

    def _is_held(self, desk: JobState) -> bool:
        """Return whether the job must be left out of this plan. A reconcile follows when that changes."""
        if desk.deleting or desk.is_aside or (desk.active and not desk.is_ours):
            return True
        return not self._may_write(desk) or needs_hold(desk.job, self._world.now())

    def _may_write(self, desk: JobState) -> bool:
        """Return whether the job may be written now. If it is merely too early, schedule a reconcile for later."""
        if desk.writing:
            return False
        now = self.alarm.now
        at = max(desk.not_before, desk.bucket.next_at(now))
        if at > now + 1e-6:
            self.alarm.soon(at)
            return False
        return True

    # ---- acting ------------------------------------------------------------------------------------------------

    async def _act(self, planned: Plan) -> None:
        """Cordon the assigned nodes, uncordon the others, send the starts that are due, and cancel stopped jobs."""
        self._cordons.assign()
        await self._breath.take()
        self._cordons.mend()
        self._startable = {one.node: (one.uid, one.attempt) for one in planned.start}
        self.telling.keep(self._startable)
        untold = [node for node, mark in self._startable.items() if not self.telling.has_started(node, *mark)]
        async for node in self._breath.between(filter(self._cordons.stands, untold)):
            await self._tell(node)
        for desk in list(self.books.desks.values()):
            if desk.stopped:
                why = "the job is being deleted" if desk.deleting else "the job was aborted"
                for entry in desk.in_flight():
                    await self.telling.cancel(desk, entry, why)

    async def _tell(self, node: str) -> None:
        """Send a start to the node if its assignment is stored and its cordon is applied."""
        key = self._startable.get(node)
        desk = self.books.desks.get(key[0]) if key else None
        entry = desk.entry(node) if desk else None
        owner = self._cordons.owners.get(node)
        if desk is None or desk.stopped or entry is None or owner is None or not self._cordons.stands(node):
            return
        if entry.phase == IN_PROGRESS and key == (owner.uid, owner.attempt) == (desk.uid, entry.attempt):
            order = None
            with self._aside.job(desk):
                order = start_task(desk.job, entry, self._world.now())
            if order is not None:
                await self.telling.start(desk, entry, order)


def _is_own_word(old: NodeEntry, new: NodeEntry) -> bool:
    """Return whether the node's own report caused the change, by ending the entry or by requeueing it as busy."""
    set_back = new.phase == PENDING and new.revision > old.revision
    return set_back or codes.is_own_word(new.phase, new.reason_code)
