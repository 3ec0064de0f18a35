"""The controller's message loop, which tracks leadership, fills the cache and triggers reconciles.

Slow calls run in the background, and their responses return as messages to this module (`requests.py`). The controller
acts only within the leader lease from the last `LeadershipChanged`. Each new leader term starts by listing all jobs,
nodes and sessions again.
"""

import asyncio
import contextlib
from typing import get_args

from beehive.backoff import doubling
from beehive.environment import Environment
from beehive.errors import PeerFailedError, RequestTimeoutError, UndeliverableError
from beehive.message import Lagged, Message
from beehive.messages.apiserver import CloudCoreDetected, GetServerVersion
from beehive.messages.drain import CheckDrainAccess, EvictPod, ListNodePods
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.fleet import (
    InventoryReported,
    ListOnline,
    NodeMessage,
    NodeOffline,
    NodeOnline,
    NodesRefused,
    PostResult,
    PresenceChanged,
    SendToNode,
)
from beehive.messages.images import LookUpDigests
from beehive.messages.kubernetes import (
    ApiReachabilityChanged,
    DeleteJob,
    GetLeaseRenewal,
    GetNodeLease,
    JobChanged,
    JobGone,
    LeadershipChanged,
    ListJobs,
    ListNodes,
    ListPods,
    NodeChanged,
    NodeGone,
    OtherJobChanged,
    PatchJob,
    PatchJobStatus,
    PatchNode,
    RecordEvent,
    StoreRestored,
)
from beehive.messages.logins import ReadLogins
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from beehive.router import Kinds
from modules.taskmanager.cloud.features.etcd.quorum import no_verdict
from modules.taskmanager.cloud.metrics import ALL, ERRORS, INITIAL_SERIES
from modules.taskmanager.cloud.reconciler import Reconciler
from modules.taskmanager.cloud.requests import Response
from modules.taskmanager.cloud.yielder import LeadershipLostError
from modules.taskmanager.config import CloudConfig

_RESULTS = get_args(Response)


class CloudTaskManager:
    """The controller of all kinds of job. It assigns nodes in a job's status, then cordons them, then starts them."""

    accepts: Kinds = (
        JobChanged,
        OtherJobChanged,
        JobGone,
        NodeChanged,
        NodeGone,
        LeadershipChanged,
        NodeOnline,
        NodeOffline,
        NodesRefused,
        InventoryReported,
        PresenceChanged,
        NodeMessage,
        QuorumEvaluated,
        StoreRestored,
        ApiReachabilityChanged,
        CloudCoreDetected,
        Lagged,
        *_RESULTS,
    )
    sends: Kinds = (SendToNode, PostResult, RecordEvent, *_RESULTS)
    asks: Kinds = (
        ListJobs,
        ListNodes,
        ListOnline,
        PatchJobStatus,
        PatchJob,
        PatchNode,
        LookUpDigests,
        GetNodeLease,
        ListPods,
        DeleteJob,
        GetServerVersion,
        CheckDrainAccess,
        ListNodePods,
        EvictPod,
        GetLeaseRenewal,
        ReadLogins,
    )

    def __init__(self, config: CloudConfig, environment: Environment) -> None:
        self._config = config
        self._environment = environment
        self._term = 0
        self._reconciler: Reconciler
        self._until = 0.0
        """The end of the leader lease, on the event loop's clock."""
        self._list_at: float | None = None
        """When to list all jobs, nodes and sessions, on the event loop's clock. It is None while the cache is in
        sync.
        """
        self._fresh = True
        self._sessions_are_stale = False
        self._reachable = True
        """Whether the informer can reach the API server. Unlike the cache, this is tracked between terms too."""
        self._has_cloudcore = False
        self.metrics = ModuleMetrics(*ALL)
        for metric, labels in INITIAL_SERIES:
            self.metrics.begin(metric, *labels)

    @property
    def warning(self) -> str:
        """A description of the job and Node writes that are failing, or an empty string."""
        if not self._term:
            return ""
        states = tuple(self._reconciler.cache.states.values())
        jobs = [(state.job.metadata.name, state.error) for state in states if state.error]
        kinds = {"job": jobs, "node": self._reconciler.node_errors()}
        return "; ".join(_unwritten(kind, errors) for kind, errors in kinds.items() if errors)

    async def run(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self._loop = asyncio.get_running_loop()
        async with asyncio.TaskGroup() as self._group:
            self._begin()
            endpoint.ready()
            async for envelope in endpoint.messages(until=self._next_reconcile):
                with contextlib.suppress(LeadershipLostError):
                    if envelope is not None:
                        await self._handle(envelope.body)
                    if self._leads() and self._reconciler.timer.is_due():
                        await self._reconcile()
            self._reconciler.requests.end()

    # ---- leadership --------------------------------------------------------------------------------------------

    def _leads(self) -> bool:
        return self._until > self._loop.time()

    def _next_reconcile(self) -> float | None:
        return self._reconciler.timer.next() if self._leads() else None

    def _update_lease(self, until: float) -> None:
        """Extend the current term if the lease was renewed without a gap. Otherwise start a new term."""
        led, self._until = self._leads(), until
        if not (led and self._leads()):
            self._reconciler.requests.end()
            self._begin()
        self._reconciler.timer.soon()

    def _begin(self) -> None:
        """Start a new term with an empty cache, and schedule a full list."""
        legacy_started = self._reconciler.dispatcher.legacy_started if self._term else set()
        expected = self._endpoint.has_publisher(QuorumEvaluated)
        verdict = self._reconciler.quorum.verdict if self._term else no_verdict(expected=expected)
        self._term += 1
        self._reconciler = Reconciler(
            self._term, self._endpoint, self._group, self._config, self._environment, self.metrics, self._leads
        )
        self._reconciler.dispatcher.legacy_started = legacy_started  # a restored etcd may have lost these assignments
        self._reconciler.quorum.adopt(verdict)
        self._delays = doubling(self._config.initial_backoff, self._config.max_backoff)
        self._list_at, self._fresh = self._loop.time(), True

    def _begin_again(self) -> None:
        """Start a new term after an etcd restore."""
        self._reconciler.requests.end()
        self._begin()

    # ---- messages ----------------------------------------------------------------------------------------------

    async def _handle(self, body: Message) -> None:
        if isinstance(body, ApiReachabilityChanged | Lagged):  # a lost recovery would leave the deadlines paused
            self._reachable = isinstance(body, Lagged) or body.reachable
        if isinstance(body, LeadershipChanged):
            self._update_lease(body.until)
        elif isinstance(body, CloudCoreDetected):
            self._has_cloudcore = body.present
        elif isinstance(body, QuorumEvaluated):  # kept between terms too, since it says which Nodes run etcd
            if self._reconciler.quorum.adopt(body):
                self._reconciler.timer.soon()
        elif self._leads():
            await self._handle_as_leader(body)
        elif isinstance(body, NodeMessage):
            await self._reconciler.dispatcher.defer(body)

    async def _handle_as_leader(self, body: Message) -> None:
        match body:
            case _ if isinstance(body, Response):
                if body.term == self._term:
                    await self._reconciler.handle_response(body)
            case NodeMessage():
                await self._handle_node_message(body)
            case NodeChanged(node=node):
                self._reconciler.node_changed(node)
            case JobChanged(job=job) | OtherJobChanged(job=job):
                self._reconciler.job_changed(job)
            case NodeOnline():
                self._reconciler.cache.went_online(body, self._environment.now())
                self._reconciler.session_changed(body.node)
            case NodeOffline():
                self._reconciler.cache.went_offline(body, self._environment.now())
                self._reconciler.session_changed(body.node)
            case InventoryReported():
                self._reconciler.inventory_reported(body)
            case Lagged():
                self._list_at = self._loop.time()
                self._reconciler.timer.soon()
            case _:
                await self._handle_event(body)
                self._reconciler.timer.soon()

    async def _handle_node_message(self, message: NodeMessage) -> None:
        if self._list_at is not None:
            self._reconciler.timer.soon()
            if not await self._list_all():
                await self._reconciler.dispatcher.defer(message)
                return
        await self._reconciler.handle_node_message(message)

    async def _handle_event(self, body: Message) -> None:
        cache, wall = self._reconciler.cache, self._environment.now()
        match body:
            case JobGone(uid=uid):
                if uid in cache.states:
                    await self._reconciler.gone(cache.states[uid])
            case NodeGone(name=name, uid=uid):
                cache.drop_node(name, uid)
            case NodesRefused(nodes=nodes):
                cache.were_refused(nodes, wall)
            case PresenceChanged(open_since=open_since, relist=relist):
                cache.set_open_since(open_since, wall)
                self._sessions_are_stale |= relist
            case StoreRestored():
                self._begin_again()

    # ---- listing and reconciling ------------------------------------------------------------------------------------

    async def _reconcile(self) -> None:
        if self._list_at is not None and not await self._list_all():
            return
        if self._sessions_are_stale and not await self._list_sessions():
            return
        if self._leads():
            self._reconciler.verifier.set_reachable(self._reachable)
            choice = self._config.init_phase
            self._reconciler.skips_init = self._has_cloudcore if choice == "auto" else choice == "never"
            await self._reconciler.reconcile()

    async def _list_all(self) -> bool:
        """List all jobs, nodes and sessions, at the start of a term or after missed events.

        Return False if the list failed or is backing off. A retry is scheduled in both cases.
        """
        if self._list_at is not None and self._list_at > self._loop.time():
            self._reconciler.timer.began()
            self._reconciler.timer.soon(self._list_at)
            return False
        try:
            jobs = await self._endpoint.ask(ListJobs(fresh=self._fresh, all_kinds=True), self._config.request_timeout)
            nodes = await self._endpoint.ask(ListNodes(), self._config.request_timeout)
            online = await self._endpoint.ask(ListOnline(), self._config.request_timeout)
        except (RequestTimeoutError, PeerFailedError, UndeliverableError) as error:
            self.metrics.add(ERRORS, "unread")
            self._list_at = self._loop.time() + next(self._delays)
            self._reconciler.timer.began()
            self._reconciler.timer.soon(self._list_at)
            self._endpoint.waiting_for(f"the list of jobs, nodes and sessions: {error}")
            return False
        cache = self._reconciler.cache
        listed = {job.metadata.uid for job in jobs.items}
        for uid in [uid for uid in cache.states if uid not in listed]:
            await self._reconciler.gone(cache.states[uid])
        for job in jobs.items:
            cache.adopt_job(job, self._loop.time())
        cache.replace_nodes(nodes.items)
        cache.replace_sessions(online, self._environment.now())
        if self._fresh:
            await self._reconciler.inherit()
        self._list_at, self._fresh, self._sessions_are_stale = None, False, False
        self._endpoint.ready()
        return True

    async def _list_sessions(self) -> bool:
        """List the sessions after a whole hub has come or gone. If that fails, schedule a list of everything."""
        try:
            online = await self._endpoint.ask(ListOnline(), self._config.request_timeout)
        except (RequestTimeoutError, PeerFailedError, UndeliverableError):
            self._list_at = self._loop.time()
            return False
        self._reconciler.cache.replace_sessions(online, self._environment.now())
        self._sessions_are_stale = False
        return True


def _unwritten(kind: str, errors: list[tuple[str, str]]) -> str:
    name, why = errors[0]
    more = f" (and {len(errors) - 1} more)" if len(errors) > 1 else ""
    return f"{kind} {name} cannot be written{more}: {why}"
