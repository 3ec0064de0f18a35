"""The controller during one leader term. Start reading at `Reconciler.reconcile`."""

from beehive.message import Message
from beehive.messages.fleet import NodeMessage
from modules.taskmanager.cloud.assignments import Assignments
from modules.taskmanager.cloud.event_recorder import EventRecorder
from modules.taskmanager.cloud.features.base import find_feature
from modules.taskmanager.cloud.features.cordon.patcher import CordonPatcher
from modules.taskmanager.cloud.features.table import create_features
from modules.taskmanager.cloud.finalizer import FinalizerWriter
from modules.taskmanager.cloud.job_state import JobState
from modules.taskmanager.cloud.metrics import PENDING_REPORTS
from modules.taskmanager.cloud.orphans import OrphanRecorder
from modules.taskmanager.cloud.plan.planner import Planner
from modules.taskmanager.cloud.reports import ReportHandler
from modules.taskmanager.cloud.requests import JobWritten, LookedUp, NodeWritten, StatusWritten
from modules.taskmanager.cloud.rules.auto_suspension import needs_auto_suspension
from modules.taskmanager.cloud.rules.model import PendingUpdates, Plan
from modules.taskmanager.cloud.sync import CacheSync
from modules.taskmanager.cloud.term import Term
from modules.taskmanager.cloud.writes import JobWriter


class Reconciler:
    """Brings the cluster in line with its jobs. It is discarded when the leader lease ends."""

    def __init__(self, term: Term) -> None:
        self._term = term
        self._cache = term.cache
        self._features = create_features(term)
        self._cordons = find_feature(CordonPatcher, self._features)
        self._assignments = Assignments(term, self._features)
        self._events = EventRecorder(term)
        self._orphans = OrphanRecorder(term, self._cordons)
        self._reports = ReportHandler(term, self._features, self._orphans)
        self._writer = JobWriter(term, self._reports, self._cordons, self._orphans, self._events)
        self._finalizers = FinalizerWriter(term, self._writer)
        self._sync = CacheSync(term, self._features, self._finalizers, self._orphans, self._inherit)
        term.metrics.derived(PENDING_REPORTS, term.cache.unwritten)

    async def reconcile(self) -> None:
        """Run one pass. It starts writes and lookups without waiting for them; their responses cause further passes."""
        began = self._term.timer.began()
        await self._catch_up()
        self._admit()
        updates = self._observe()
        plan = await self._plan(updates)
        await self._write(plan, updates)
        await self._act(plan)
        self._clean_up()
        self._term.timer.ended(began)

    async def _catch_up(self) -> None:
        """Bring the controller's own state up to date before the plan.

        This finds the jobs that have work left, forgets the lookups that are no longer needed, and follows up each
        status whose write got no response although the watch shows it as stored.
        """
        self._cache.find_unsettled()
        for clean_up in self._term.cleanups:
            clean_up()
        self._reports.list_jobs()
        for state in self._cache.unsettled.values():
            if state.shows_unanswered_write:
                await self._writer.confirm_unanswered(state)
                # The nodes that this status assigns have not been started, and their deadlines may have passed by
                # now. Once they are known as unprepared, the planner does not time them out.
                self._assignments.find_owners()

    def _admit(self) -> None:
        """Start the writes that must be stored before a job is planned."""
        self._writer.auto_suspend()
        self._finalizers.reconcile()

    def _observe(self) -> PendingUpdates:
        """Collect what the planner needs beyond the cached objects."""
        states = self._cache.unsettled
        init_phase = self._term.config.init_phase
        prechecks = {}
        for uid, state in self._cache.beginning.items():
            with self._term.guarding(state):
                prechecks[uid] = [feature.precheck(state.job) for feature in self._features]
        facts = [feature.observe() for feature in self._features]
        postponed = frozenset(uid for uid, state in states.items() if self._is_postponed(state))
        return PendingUpdates(
            reports=self._cache.reports(postponed),
            free=frozenset(self._reports.free),
            unanswered={uid: tuple(state.write.unanswered) for uid, state in states.items() if state.write.unanswered},
            postponed=postponed,
            stuck=frozenset(uid for uid, state in states.items() if state.is_stuck),
            prechecks=prechecks,
            preparation=self._assignments.progress(),
            facts=tuple(filter(None, facts)),
            index=self._cache.index,
            left_broken={uid: state.left_broken() for uid, state in self._cache.states.items()},
            skips_init=self._term.lasting.has_cloudcore if init_phase == "auto" else init_phase == "never",
        )

    def _is_postponed(self, state: JobState) -> bool:
        """Return whether the job must be left out of this plan. A reconcile follows when that changes."""
        if state.deleting or state.is_quarantined or (state.active and not state.has_finalizer):
            return True
        is_writable = self._writer.may_write(state) or self._writer.may_write_end(state)
        return not is_writable or needs_auto_suspension(state.job, self._term.environment.now())

    async def _plan(self, updates: PendingUpdates) -> Plan:
        """Run the pure planner, with an error boundary around each job."""
        cache = self._cache
        planner = Planner(cache.jobs(), cache.nodes, cache.fleet(), updates, self._term.environment.now())
        for step, job in planner.steps():
            with self._term.guarding(cache.states[job.metadata.uid]):
                step(job)
            await self._term.yielder.after(job.status.total or len(job.spec.node_names or ()))
        if not updates.postponed:  # otherwise an unplanned job still needs to know which nodes are free
            self._reports.free.clear()
        plan = planner.result()
        self._term.timer.plan_at = plan.requeue_at
        return plan

    async def _write(self, plan: Plan, updates: PendingUpdates) -> None:
        """Start storing the new statuses, if this process still leads."""
        await self._term.yielder.pause()
        await self._writer.write_statuses(plan, updates.postponed)

    async def _act(self, plan: Plan) -> None:
        """Act on the statuses that are stored already: prepare, start, cancel and release their nodes."""
        self._assignments.find_owners()
        await self._term.yielder.pause()
        await self._assignments.prepare()
        await self._assignments.dispatch(plan)
        await self._orphans.acknowledge_recorded()
        for feature in self._features:
            await feature.act(plan)

    def _clean_up(self) -> None:
        """Let go of the jobs that have finished."""
        self._finalizers.release_finished()
        self._finalizers.delete_expired()

    # ---- between passes ---------------------------------------------------------------------------------------------

    async def sync(self) -> bool:
        """Make the lists that are due, and return whether the cache is complete enough for a pass."""
        return await self._sync.ensure_listed() and await self._sync.ensure_sessions()

    async def handle(self, message: Message) -> None:
        """Pass a message to the part that handles it, which requests a pass if one is needed."""
        match message:
            case NodeMessage():
                if await self._sync.ensure_listed():
                    await self._reports.handle(message)
                else:
                    await self._term.dispatcher.defer(message)
            case NodeWritten(node=node, answer=answer):
                self._cordons.handle_response(node, answer)
                await self._assignments.advance(node, self._cordons)
                await self._orphans.acknowledge_recorded(node)
                if self._finalizers.waits:
                    self._term.timer.soon()
            case StatusWritten() | JobWritten():
                await self._writer.handle_response(message)
            case LookedUp():
                await self._term.requests.finish(message)
            case _:
                await self._sync.handle(message)

    async def _inherit(self) -> None:
        """Take over the previous leader's work, which is known only from the job statuses and the Nodes."""
        self._cache.find_unsettled()
        self._term.dispatcher.inherit()
        self._events.inherit(self._term.environment.now())
        await self._cordons.inherit()

    def describe_errors(self) -> str:
        """Describe the job and Node writes that are failing. A health probe calls this from another thread."""
        states = tuple(self._cache.states.values())
        jobs = [(state.job.metadata.name, error) for state in states if (error := state.write.error)]
        kinds = {"job": jobs, "node": self._cordons.errors()}
        return "; ".join(_unwritten(kind, errors) for kind, errors in kinds.items() if errors)


def _unwritten(kind: str, errors: list[tuple[str, str]]) -> str:
    name, why = errors[0]
    more = f" (and {len(errors) - 1} more)" if len(errors) > 1 else ""
    return f"{kind} {name} cannot be written{more}: {why}"
