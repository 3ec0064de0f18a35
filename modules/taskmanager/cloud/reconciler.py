"""The reconcile logic of one leader term.

`reconcile` plans the jobs, starts their writes, and prepares and starts the nodes whose assignments are stored.
`handle_response` handles the response to a write, and then acknowledges the reports that it stored.
"""

import asyncio
from collections.abc import Callable, Iterable

from beehive.api.node import Node, version_of
from beehive.api.nodeupgradejob import IN_PROGRESS, PENDING, SUCCESSFUL, NodeEntry, NodeUpgradeJob
from beehive.environment import Environment
from beehive.messages.fleet import InventoryReported, NodeMessage
from beehive.messages.kubernetes import Patched
from beehive.messages.tasks import LeaseRequest, PrefetchReport, TaskReport
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.taskmanager import codes
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.dispatcher import Dispatcher
from modules.taskmanager.cloud.event_recorder import EventRecorder
from modules.taskmanager.cloud.features.cordon.patcher import CordonReconciler
from modules.taskmanager.cloud.features.drain.drainer import Drainer
from modules.taskmanager.cloud.features.etcd.quorum import QuorumTracker
from modules.taskmanager.cloud.features.images.digests import DigestResolver
from modules.taskmanager.cloud.features.images.logins import PullLogins
from modules.taskmanager.cloud.features.prefetch.prefetcher import Prefetcher
from modules.taskmanager.cloud.features.reboot.queries import RebootQueries
from modules.taskmanager.cloud.features.skew.server_version import ServerVersion
from modules.taskmanager.cloud.features.verification.pod_baseline import PodBaseline
from modules.taskmanager.cloud.features.verification.verifier import Verifier
from modules.taskmanager.cloud.finalizer import FinalizerWriter
from modules.taskmanager.cloud.job_state import JobErrorBoundary, JobState, PendingReport
from modules.taskmanager.cloud.metrics import PENDING_REPORTS
from modules.taskmanager.cloud.orphans import OrphanRecorder
from modules.taskmanager.cloud.plan.gates import eligibility_changed, only_version_changed
from modules.taskmanager.cloud.plan.planner import Planner
from modules.taskmanager.cloud.plan.reports import is_free
from modules.taskmanager.cloud.preparation import Preparations
from modules.taskmanager.cloud.reports import ReportHandler
from modules.taskmanager.cloud.requests import (
    AsyncRequests,
    DigestsFound,
    DrainAccessChecked,
    DrainPolled,
    JobsListed,
    JobWritten,
    LoginsRead,
    NodeInspected,
    NodeWritten,
    PodsListed,
    Response,
    ServerVersionRead,
    StatusWritten,
)
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.cloud.rules.auto_suspension import needs_auto_suspension
from modules.taskmanager.cloud.rules.commands import start_task
from modules.taskmanager.cloud.rules.model import PendingUpdates, Plan, Start
from modules.taskmanager.cloud.ttl import delete_expired
from modules.taskmanager.cloud.writes import JobWriter, Written
from modules.taskmanager.cloud.yielder import Yielder
from modules.taskmanager.config import CloudConfig

_BATCH_WINDOW = 0.05
"""Seconds for which reports are collected before a reconcile, so that those of one batch share a write."""


class Reconciler:
    """The controller's state for one leader term. It is discarded when the lease ends."""

    def __init__(
        self,
        number: int,
        endpoint: Endpoint,
        group: asyncio.TaskGroup,
        config: CloudConfig,
        environment: Environment,
        metrics: ModuleMetrics,
        leads: Callable[[], bool],
    ) -> None:
        self._environment, self._flush = environment, config.flush
        self.timer = RequeueTimer(environment.now)
        self._boundary = JobErrorBoundary(self.timer, environment, metrics)
        self.requests = AsyncRequests(number, endpoint, group, config.request_timeout)
        self.cache = ClusterCache(config)
        self.quorum = QuorumTracker(self.cache)
        self._yielder = Yielder(leads)
        self.dispatcher = Dispatcher(endpoint, self.cache, environment, metrics, self._yielder)
        self._pods = PodBaseline(self.cache, self.requests, self.timer, environment)
        self._cordons = CordonReconciler(self.cache, self.requests, self.timer, config, environment, self._pods)
        self._drainer = Drainer(self.cache, self.requests, self.timer, environment)
        self._reboot_queries = RebootQueries(self.cache, self.dispatcher, self.timer)
        steps = (self._reboot_queries, self._pods, self._cordons, self._drainer)
        self._preparations = Preparations(steps, self.cache, environment)
        self._prefetcher = Prefetcher(self.cache, self.dispatcher, self.timer, environment)
        self._server_version = ServerVersion(self.requests, self.timer)
        self.verifier = Verifier(self.cache, self.requests, self.timer, self._boundary, environment)
        self._orphans = OrphanRecorder(self.cache, self._cordons, self.dispatcher, self.requests)
        self.handler = ReportHandler(
            self.cache, self.dispatcher, self.requests, self.timer, self._boundary, self._orphans
        )
        self.node_errors = self._cordons.errors
        self._writer = JobWriter(self.cache, self.requests, metrics, self._boundary)
        metrics.derived(PENDING_REPORTS, self.cache.unwritten)
        self._startable: dict[str, tuple[str, int]] = {}
        """By node, the job UID and attempt of its stored assignment."""
        self._lookups = DigestResolver(self.cache, self.requests, self.timer, self._boundary, config)
        self._logins = PullLogins(self.cache, self.requests, self.timer)
        self._finalizers = FinalizerWriter(self.cache, self._writer, self.timer, environment)
        self._recorder = EventRecorder(self.cache, self.requests, environment)
        self.skips_init = False
        self._planned: set[str] = set()
        """The UIDs of the jobs that the last reconcile planned."""

    async def inherit(self) -> None:
        """Take over the previous leader's work, which is known only from the job statuses and the Nodes."""
        self.cache.find_unsettled()
        self.dispatcher.inherit()
        self._recorder.inherit(self._environment.now())
        newest: dict[str, tuple[JobState, NodeEntry]] = {}
        for state in self.cache.states.values():
            async for entry in self._yielder.between(state.job.status.node_status or ()):
                known = newest.get(entry.node_name)
                if entry.phase == SUCCESSFUL and (known is None or known[1].since < entry.since):
                    newest[entry.node_name] = state, entry
        for state, entry in newest.values():
            if not self._cordons.is_in_history(entry, state):
                self._cordons.succeeded_late(state, entry)

    # ---- messages from nodes ----------------------------------------------------------------------------------------

    async def handle_node_message(self, message: NodeMessage) -> None:
        """Handle a node's message, and schedule a reconcile for the earliest time at which it can have an effect."""
        if isinstance(message.body, PrefetchReport):
            if self._reboot_queries.handle(message.node, message.body):
                self.timer.soon()
            elif await self._prefetcher.handle(message.node, message.body):
                self.timer.soon(self.timer.now + _BATCH_WINDOW)
            return
        state = await self.handler.handle(message)
        if state is not None and isinstance(message.body, TaskReport):
            self.verifier.expect(state, message.node, message.body)
        if isinstance(message.body, LeaseRequest) or self._is_awaited(message.node):
            self.timer.soon(self.timer.now + _BATCH_WINDOW)
        else:
            self._reconcile_when_writable(state)

    def _reconcile_when_writable(self, state: JobState | None) -> None:
        """Schedule a reconcile for the job's next write. The response to a running write causes one anyway."""
        if state is not None and not state.writing:
            now = self.timer.now
            self.timer.soon(max(now + _BATCH_WINDOW, state.not_before, state.bucket.next_at(now)))

    def _is_awaited(self, node: str) -> bool:
        """Return whether the node has reported that it is free and a job is waiting for that."""
        if node not in self.handler.free:
            return False
        entries = (state.entry(node) for state in self.cache.states.values() if state.job.status.pending)
        return any(entry is not None and entry.reason_code == codes.BUSY for entry in entries)

    # ---- responses and watch events ---------------------------------------------------------------------------------

    async def handle_response(self, result: Response) -> None:
        """Handle the response to a background request of this term."""
        match result:
            case NodeWritten():
                self._cordons.handle_response(result.node, result.answer)
                await self._start(result.node)
                await self._orphans.acknowledge_recorded(result.node)
                if self._finalizers.waits or self._preparations.awaits_later_step(result.node, self._cordons):
                    self.timer.soon()
                return
            case NodeInspected():
                self.verifier.handle_response(result)
                self._reconcile_when_writable(self.cache.states.get(result.uid))
                return
            case LoginsRead():
                self._logins.handle_response(result)
            case JobsListed():
                await self.handler.handle_list(result)
            case StatusWritten() | JobWritten():
                if state := self.cache.states.get(result.uid):
                    await self._written(state, result)
            case _:
                self._record(result)
        self.timer.soon()

    def _record(self, result: DigestsFound | PodsListed | DrainAccessChecked | DrainPolled | ServerVersionRead) -> None:
        """Record a response on which only the next reconcile acts."""
        match result:
            case DigestsFound():
                self._lookups.handle_response(result)
            case PodsListed():
                self._pods.handle_response(result)
            case DrainAccessChecked():
                self._drainer.handle_access(result)
            case DrainPolled():
                self._drainer.handle_response(result)
            case ServerVersionRead():
                self._server_version.handle_response(result)

    def job_changed(self, job: NodeUpgradeJob) -> None:
        """Cache a changed job and schedule a reconcile, unless the change is probably the controller's own write."""
        state = self.cache.states.get(job.metadata.uid)
        known = state is not None and state.job.metadata.resource_version == job.metadata.resource_version
        state = self.cache.adopt_job(job, self.timer.now)
        if not known and (state.stopped or not state.writing):
            self.timer.soon()

    def node_changed(self, node: Node) -> None:
        """Cache a changed Node. Schedule a full reconcile if it can affect a job; otherwise check only its cordon."""
        name = node.metadata.name
        before = self.cache.nodes.get(name)
        self.cache.adopt_node(node)
        now, owner = self.cache.nodes[name], self._preparations.owners.get(name)
        if before and owner and version_of(before) != version_of(now):
            self.verifier.shows_versions.add(owner.uid)
        if before is None or self._finalizers.waits:
            self.timer.soon()
        elif not eligibility_changed(before, now):
            self._cordons.touch(name)
        elif owner and owner.uid in self.cache.states and only_version_changed(before, now):
            self._reconcile_when_writable(self.cache.states[owner.uid])  # Every upgrade causes this change.
            self._cordons.touch(name)
        elif self.cache.is_unfinished(name):
            self.timer.soon()
        else:  # It can only affect other nodes, such as through their budget. In a large fleet, this never stops.
            self.timer.soon(self.timer.now + self._flush)
            self._cordons.touch(name)

    def inventory_reported(self, event: InventoryReported) -> None:
        """Cache a session's inventory, and schedule a reconcile for its node's verification or its group's budget."""
        was_unhealthy = event.node in self.cache.index.unavailable
        self.cache.reported(event)
        owner = self._preparations.owners.get(event.node)
        if owner and owner.uid in self.cache.states:
            self._reconcile_when_writable(self.cache.states[owner.uid])
        elif was_unhealthy or self.cache.is_in_unsettled_job(event.node):
            self.timer.soon(self.timer.now + self._flush)

    def session_changed(self, node: str) -> None:
        """Schedule a reconcile if a job has the node. In a large fleet, some other node always comes or goes."""
        self.dispatcher.health_requests.forget(node)
        if self.cache.is_in_unsettled_job(node):
            self.timer.soon()

    async def _written(self, state: JobState, result: StatusWritten | JobWritten) -> None:
        lost: list[JobState] = []
        if isinstance(result, StatusWritten) and isinstance(result.answer, Patched):  # failures skew the latency
            state.bucket.wrote(result.answer.took or result.took)
        if isinstance(result, JobWritten) and isinstance(result.answer, Patched):
            state.released = not state.active
        written = self._writer.handle_response(state, result.answer, lost.append)
        if written is not None:
            self.timer.hurry()
        if written is not None and isinstance(result, StatusWritten):
            await self._after_write(written)
        elif written is not None:
            state.base = state.job.status  # do not keep a second copy of a large status
        for one in lost:
            await self.gone(one)

    async def gone(self, state: JobState) -> None:
        """Forget a deleted job, cancel its nodes and record their outcomes. The next reconcile uncordons them."""
        self.cache.states.pop(state.uid, None)
        self.dispatcher.forget_gone_jobs()
        for entry in state.job.status.node_status or ():
            if entry.phase == IN_PROGRESS:
                await self.dispatcher.cancel(state, entry, "the job was deleted")
        self._orphans.job_gone(state)
        for pending in state.drop_pending():
            await self._orphans.handle(pending, "unknown")

    async def _after_write(self, written: Written) -> None:
        """Follow up a status write: acknowledge its reports, cancel nodes that the controller ended, emit Events."""
        state = written.state
        state.base = state.job.status  # release the previous status, since ended jobs stay cached
        await self.dispatcher.observe_steps(written.stored)
        await self._acknowledge(state, written.stored)
        for old, new in written.moved():
            if old.phase == IN_PROGRESS and not _is_reported_by_node(old, new):
                await self.dispatcher.cancel(state, new, "the deadline has passed")
            if new.phase == SUCCESSFUL and old.phase != IN_PROGRESS:
                self._cordons.succeeded_late(state, new)
        self._recorder.record(written.before, state.job)
        await self._yielder.pause()

    # ---- reconciling ------------------------------------------------------------------------------------------------

    async def reconcile(self) -> None:
        """Run one reconcile: plan the writable jobs, start their writes, and act on the stored statuses."""
        began = self.timer.began()
        self.cache.find_unsettled()
        self.handler.list_jobs()
        for state in [state for state in self.cache.unsettled.values() if state.found()]:
            await self._after_write(Written(state, state.base, self.handler.take_stored(state)))
            self._preparations.assign()  # the planner must know that no overdue assignment was dispatched
        planned = await self._plan()
        self.timer.plan_at = planned.requeue_at
        if planned.needs_api_server_version:
            self._server_version.refresh()
        await self._yielder.pause()
        for uid, status in planned.statuses.items():
            self.dispatcher.assume_started(self.cache.states[uid])
            self._writer.status(self.cache.states[uid], status)
        for state in self.cache.unsettled.values():
            if state.is_quarantined and not state.deleting and self._may_write(state):
                self._writer.report_quarantine(state, self._environment.now())
        await self._acknowledge_repeated(planned)
        await self._act(planned)
        await self.dispatcher.watch_health(planned.health_requests)
        await self._prefetcher.reconcile()
        self._finalizers.release_finished()
        delete_expired(self.cache, self._writer, self.timer, self._environment)
        self.timer.ended(began)

    async def _plan(self) -> Plan:
        cache = self.cache
        self._auto_suspend_jobs()
        self._finalizers.reconcile()
        digests = self._lookups.reconcile()
        postponed = frozenset(uid for uid, state in cache.unsettled.items() if self._is_postponed(state))
        updates = PendingUpdates(
            reports=cache.reports(postponed),
            cordons=self._preparations.take_rejections(),
            delayed=self._preparations.delays(),
            cordoned_at=self._preparations.prepared_at,
            free=frozenset(self.handler.free),
            quorum=self.quorum.verdict,
            etcd_idle_since=self.quorum.idle_since(self._environment.now()),
            digests=digests,
            missing_logins=self._logins.reconcile(),
            unanswered={uid: tuple(state.unanswered) for uid, state in cache.unsettled.items() if state.unanswered},
            postponed=postponed,
            stuck=frozenset(uid for uid, state in cache.unsettled.items() if state.is_stuck),
            observations=self.verifier.reconcile(),
            outages=self.verifier.outages,
            pod_access=self._pods.check_access(),
            drain_access=self._drainer.check_access(),
            failed_drains=self._drainer.failures(),
            unneeded_reboots=self._reboot_queries.unneeded(),
            prefetches=self._prefetcher.results(),
            api_server_version=self._server_version.current(),
            index=cache.index,
            skips_init=self.skips_init,
        )
        one = Planner(cache.jobs(), cache.nodes, cache.fleet(), updates, self._environment.now())
        for step, job in one.steps():
            with self._boundary.job(cache.states[job.metadata.uid]):
                step(job)
            await self._yielder.after(len(updates.reports.get(job.metadata.uid, ())))
        self._planned = {uid for uid, state in cache.unsettled.items() if not state.is_quarantined} - updates.postponed
        if not updates.postponed:  # otherwise an unplanned job still needs to know which nodes are free
            self.handler.free.clear()
        return one.result()

    def _auto_suspend_jobs(self) -> None:
        """Suspend old and restored jobs. That is the first write to such a job, and precedes any planning."""
        now = self._environment.now()
        for state in self.cache.unsettled.values():
            if needs_auto_suspension(state.job, now) and self._may_write(state):
                self._writer.auto_suspend(state, now)

    async def _acknowledge(self, state: JobState, reports: Iterable[PendingReport]) -> None:
        async for pending in self._yielder.between(reports):
            if is_free(pending.report):  # the node refused its last start, so a new assignment must be sent again
                self.dispatcher.forget(pending.message.node)
            await self.dispatcher.acknowledge(pending.message, pending.report, state)
            await self.handler.cancel_if_unassigned(pending.message, pending.report, state)

    async def _acknowledge_repeated(self, planned: Plan) -> None:
        """Acknowledge the reports that were planned but changed nothing, since an earlier write has stored them."""
        for state in self.cache.unsettled.values():
            if state.pending and state.uid in self._planned and state.uid not in planned.statuses:
                await self._acknowledge(state, state.drop_pending())

    def _is_postponed(self, state: JobState) -> bool:
        """Return whether the job must be left out of this plan. A reconcile follows when that changes."""
        if state.deleting or state.is_quarantined or (state.active and not state.has_finalizer):
            return True
        return not self._may_write(state) or needs_auto_suspension(state.job, self._environment.now())

    def _may_write(self, state: JobState) -> bool:
        """Return whether the job may be written now. If it is merely too early, schedule a reconcile for later."""
        if state.writing:
            return False
        now = self.timer.now
        at = max(state.not_before, state.bucket.next_at(now))
        if at > now + 1e-6:
            self.timer.soon(at)
            return False
        return True

    # ---- acting ------------------------------------------------------------------------------------------------

    async def _act(self, planned: Plan) -> None:
        """Prepare the assigned nodes, release the others, and send the starts, rollbacks and cancels that are due."""
        self._preparations.assign()
        await self._yielder.pause()
        self._preparations.reconcile()
        await self._reboot_queries.send()
        needed = self.quorum.needed(planned.start)
        self._startable = {one.node: (one.uid, one.attempt) for one in planned.start if one not in needed}
        self.dispatcher.keep(self._startable)
        unstarted = [
            node for node, assignment in self._startable.items() if not self.dispatcher.has_started(node, *assignment)
        ]
        async for node in self._yielder.between(filter(self._preparations.is_ready, unstarted)):
            await self._start(node)
        if resend_at := await self.dispatcher.request_rollbacks(self.timer.now):
            self.timer.soon(resend_at)
        await self._orphans.acknowledge_recorded()
        await self._cancel(planned, needed)

    async def _cancel(self, planned: Plan, needed: Iterable[Start]) -> None:
        """Cancel the nodes whose window has closed or that etcd needs, and those of aborted and deleted jobs."""
        withdrawn = dict.fromkeys(planned.outside_window, "the maintenance window has closed")
        for one, reason in (withdrawn | dict.fromkeys(needed, "etcd needs this node for its quorum")).items():
            if (state := self.cache.states.get(one.uid)) and (entry := state.entry(one.node)):
                await self.dispatcher.cancel(state, entry, reason)
        for state in list(self.cache.unsettled.values()):
            if state.stopped:
                why = "the job is being deleted" if state.deleting else "the job was aborted"
                for entry in state.in_flight():
                    await self.dispatcher.cancel(state, entry, why)

    async def _start(self, node: str) -> None:
        """Send a start to the node if its assignment is stored and it is prepared."""
        key = self._startable.get(node)
        state = self.cache.states.get(key[0]) if key else None
        entry = state.entry(node) if state else None
        owner = self._preparations.owners.get(node)
        if state is None or state.stopped or entry is None or owner is None or not self._preparations.is_ready(node):
            return
        if entry.phase == IN_PROGRESS and key == (owner.uid, owner.attempt) == (state.uid, entry.attempt):
            command = None
            with self._boundary.job(state):
                command = start_task(state.job, entry, self._environment.now(), self.cache.nodes.get(node))
                command = self._logins.added_to(command, state.job)
            if command is not None:
                await self.dispatcher.start(state, entry, command)


def _is_reported_by_node(old: NodeEntry, new: NodeEntry) -> bool:
    """Return whether the node's own report caused the change, by ending the entry or by requeueing it as busy."""
    requeued = new.phase == PENDING and new.revision > old.revision
    return requeued or codes.is_reported_by_node(new.phase, new.reason_code)
