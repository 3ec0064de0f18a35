"""The rollout module's message loop, which tracks leadership and decides when the reconciler runs.

Each pass reads the rollouts and the jobs from the informer's caches, and `fleet.py` follows the Nodes and the sessions.
A soak and a rollback visit all of their nodes, so the pause before a pass that only updates counts grows with the
fleet.
"""

import asyncio
import functools
import math
from typing import NamedTuple

import anyio

from beehive.api.objects.noderollout import UID_LABEL
from beehive.api.objects.nodeupgradejob import COMPLETED, FAILURE, IN_PROGRESS, NodeUpgradeJob
from beehive.backoff import doubling
from beehive.bus.inbox import fail
from beehive.bus.router import Kinds
from beehive.environment import Environment
from beehive.errors import UnavailableError
from beehive.message import Envelope, Lagged, Message
from beehive.messages.fleet import InventoryReported, ListOnline, NodeOffline, NodeOnline, PresenceChanged, SendToNode
from beehive.messages.images import ListTags, LookUpDigests
from beehive.messages.kubernetes import (
    DeleteJob,
    JobChanged,
    JobGone,
    LeadershipChanged,
    ListJobs,
    ListNodes,
    NodeChanged,
    NodeGone,
    PatchJob,
    RecordEvent,
    StoreRestored,
    Unreachable,
)
from beehive.messages.leadership import Leadership, Transition
from beehive.messages.rollouts import AnnotateRollout, CreateJob, ListRollouts, PutRolloutStatus, RolloutsChanged
from beehive.messages.workloads import QueryResult, RunQuery
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.rollout import channels, prometheus
from modules.rollout import metrics as declared
from modules.rollout.checks import Checks, Query
from modules.rollout.config import Config, checked
from modules.rollout.lookups import Lookups, ReadChannel
from modules.rollout.plan.model import describe_series
from modules.rollout.reconciler import Reconciler

_URGENT_DELAY = 0.05
_ROUTINE_DELAY = 0.25
_ROUTINE_DELAY_PER_NODE = 0.0005
_MAX_SLEEP = 60.0
"""The longest wait for a time on the wall clock, which may be changed."""
_FIRST_BACKOFF = 0.5
_MAX_BACKOFF = 30.0


class _Milestones(NamedTuple):
    """The parts of a job's state that decisions depend on. The defaults are those of a job that was just created."""

    rollout: str
    has_ended: bool = False
    generation: int = 1
    failures: int = 0
    is_idle: bool = False
    """Whether the job is suspended and has no node in progress."""
    runs_out: bool = False
    """Whether the job has ended, or has too few Pending nodes left to fill its slots once more."""


class RolloutModule:
    """The NodeRollout controller. It acts only while this process leads."""

    accepts: Kinds = (
        RolloutsChanged,
        JobChanged,
        JobGone,
        NodeChanged,
        NodeGone,
        NodeOnline,
        NodeOffline,
        InventoryReported,
        PresenceChanged,
        LeadershipChanged,
        StoreRestored,
        Lagged,
        RunQuery,
    )
    sends: Kinds = (RecordEvent, SendToNode)
    asks: Kinds = (
        ListRollouts,
        ListJobs,
        ListNodes,
        ListOnline,
        PutRolloutStatus,
        AnnotateRollout,
        CreateJob,
        PatchJob,
        DeleteJob,
        ListTags,
        LookUpDigests,
    )

    def __init__(
        self,
        config: Config,
        environment: Environment,
        query: Query | None = None,
        read_channel: ReadChannel | None = None,
    ) -> None:
        self._config = checked(config)
        self._environment = environment
        self._query = query or functools.partial(prometheus.list_series, self._config.prometheus)
        self._read_channel = read_channel or functools.partial(channels.read, self._config)
        self._reconciler: Reconciler | None = None
        self._leadership = Leadership()
        self._due = math.inf
        """The time of the next pass, on the event loop's clock."""
        self._wakeup = asyncio.Event()
        self._rollouts_changed = asyncio.Event()
        self._milestones: dict[str, _Milestones] = {}
        """By UID of a rollout's job, its last state."""
        self.metrics = ModuleMetrics(*declared.ALL)
        self.metrics.begin(declared.ERRORS)
        for result in declared.CHECK_RESULTS:
            self.metrics.begin(declared.CHECKS, result)

    @property
    def warning(self) -> str:
        """Why rollouts are not watched or not reconciled, or an empty string."""
        if self._reconciler is None:
            return ""
        return self._reconciler.problem or self._reconciler.error

    async def run(self, endpoint: Endpoint) -> None:
        """Receive events until the inbox is closed. Passes run in another task, so that the inbox does not fill up."""
        self._loop = asyncio.get_running_loop()
        async with anyio.create_task_group() as group:
            interval = self._config.prometheus.interval
            on_result = functools.partial(self._schedule, _URGENT_DELAY)
            checks = Checks(self._query, interval, self._environment, self.metrics, group, on_result)
            lookups = Lookups(endpoint, self._read_channel, self._config.follow_interval, group, on_result)
            reconciler = self._reconciler = Reconciler(endpoint, self._environment, checks, lookups)
            self.metrics.derived(declared.ROLLOUTS, lambda: declared.by_phase(reconciler.rollouts))
            self.metrics.derived(declared.OBSTRUCTED, lambda: declared.obstructed(reconciler.rollouts))
            self.metrics.derived(declared.NODES, lambda: declared.nodes(reconciler.rollouts))
            self.metrics.derived(declared.NODES_BEHIND, lambda: declared.behind(reconciler.rollouts))
            endpoint.ready()
            group.create_task(self._work(reconciler))
            group.create_task(self._notice_edits(reconciler))
            async for envelope in endpoint.messages():  # It never waits, so no pass sees newer jobs than Nodes.
                if isinstance(envelope.body, RunQuery):
                    group.start_soon(self._answer_query, endpoint, envelope, envelope.body.query)
                    continue
                reconciler.fleet.handle(envelope.body)
                self._handle(envelope.body, reconciler)
            group.cancel_scope.cancel()
            reconciler.stand_by()

    async def _answer_query(self, endpoint: Endpoint, envelope: Envelope, query: str) -> None:
        """Run a query of a job's `waitFor` for the task manager."""
        try:
            endpoint.reply(envelope, QueryResult(describe_series(await self._query(query)) or None))
        except UnavailableError as error:
            endpoint.reply(envelope, Unreachable(error.reason))
        finally:
            fail(envelope, f"{endpoint.name} stopped before it completed the request")

    async def _notice_edits(self, reconciler: Reconciler) -> None:
        """Schedule a pass after each change of a rollout. It is urgent unless the change is this module's own."""
        while True:
            await self._rollouts_changed.wait()
            self._rollouts_changed.clear()
            is_own = self._leadership.is_held() and await reconciler.shows_only_own_progress()
            self._schedule(_routine_delay(reconciler) if is_own else _URGENT_DELAY)

    def _handle(self, body: Message, reconciler: Reconciler) -> None:
        match body:
            case NodeChanged() | NodeGone() | NodeOnline() | NodeOffline() | InventoryReported() | PresenceChanged():
                if reconciler.rollouts:
                    self._schedule(_routine_delay(reconciler))
            case JobChanged(job=job):
                if UID_LABEL in (job.metadata.labels or {}):
                    self._schedule(_URGENT_DELAY if self._reached_milestone(job) else _routine_delay(reconciler))
            case RolloutsChanged():
                self._rollouts_changed.set()
            case JobGone(uid=uid):
                self._milestones.pop(uid, None)
                self._schedule(_routine_delay(reconciler))
            case LeadershipChanged(until=until):
                if self._leadership.update(until) is not Transition.RENEWED:
                    reconciler.fresh = True
                    self._schedule(0.0)
            case _:
                reconciler.fresh = reconciler.fresh or isinstance(body, StoreRestored)
                self._schedule(_URGENT_DELAY)

    def _reached_milestone(self, job: NodeUpgradeJob) -> bool:
        """Record the job's state, and return whether its change needs an urgent pass.

        It does if one of the job's `_Milestones` has changed, and not for new counts alone. The exception is the
        completion of a job that had already run out of nodes. That is not urgent while another job of the rollout still
        has enough nodes to start, because a pass follows anyway when that job runs out.
        """
        status = job.status
        rollout = (job.metadata.labels or {})[UID_LABEL]
        is_idle = job.spec.suspend and not status.in_progress
        has_ended = status.phase in (COMPLETED, FAILURE)
        generation = max(1, status.observed_generation)
        runs_out = has_ended or (status.phase == IN_PROGRESS and status.pending < job.spec.concurrency)
        state = _Milestones(rollout, has_ended, generation, status.failed + status.unknown, is_idle, runs_out)
        before = self._milestones.get(job.metadata.uid, _Milestones(rollout))
        self._milestones[job.metadata.uid] = state
        has_only_completed = status.phase == COMPLETED and state == before._replace(has_ended=True)
        if has_only_completed and not job.spec.suspend:
            return not before.has_ended and self._runs_out_of_nodes(rollout)
        return state != before

    def _runs_out_of_nodes(self, rollout: str) -> bool:
        """Return whether no running job of the rollout with this UID has enough nodes left to fill its slots."""
        running = (job for job in self._milestones.values() if job.rollout == rollout and not job.is_idle)
        return all(job.runs_out for job in running)

    def _schedule(self, delay: float) -> None:
        due = self._loop.time() + delay
        if due < self._due:
            self._due = due
            self._wakeup.set()

    async def _work(self, reconciler: Reconciler) -> None:
        delays = doubling(_FIRST_BACKOFF, _MAX_BACKOFF)
        while True:
            await self._until_due()
            if not self._leadership.is_held():
                reconciler.stand_by()
                continue
            await reconciler.reconcile()
            if reconciler.error:
                self.metrics.add(declared.ERRORS)
                self._schedule(next(delays))
            else:
                delays = doubling(_FIRST_BACKOFF, _MAX_BACKOFF)
            if reconciler.wake_at is not None:
                delay = max(_URGENT_DELAY, reconciler.wake_at - self._environment.now())
                self._schedule(min(_MAX_SLEEP, delay))

    async def _until_due(self) -> None:
        """Sleep until the next pass is due. `_schedule` can bring that time forward meanwhile."""
        while self._due > self._loop.time():
            self._wakeup.clear()
            with anyio.move_on_at(self._due) as timeout:
                await self._wakeup.wait()
            if timeout.cancelled_caught:
                break
        self._due = math.inf


def _routine_delay(reconciler: Reconciler) -> float:
    return _ROUTINE_DELAY + _ROUTINE_DELAY_PER_NODE * reconciler.node_count
