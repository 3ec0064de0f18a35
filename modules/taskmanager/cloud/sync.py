"""Keep the cache up to date from lists and events, and request a reconcile when a change can affect a job."""

from collections.abc import Awaitable, Callable, Sequence

from beehive.api.nodes.node import Node, version_of
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.backoff import doubling
from beehive.errors import PeerFailedError, RequestTimeoutError, UndeliverableError
from beehive.message import Lagged, Message
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.fleet import InventoryReported, ListOnline, NodeOffline, NodeOnline, NodesRefused, PresenceChanged
from beehive.messages.kubernetes import (
    JobChanged,
    JobGone,
    LeadershipChanged,
    ListJobs,
    ListNodes,
    NodeChanged,
    NodeGone,
    OtherJobChanged,
    Unreachable,
)
from modules.taskmanager.cloud.features.base import Feature, find_feature
from modules.taskmanager.cloud.features.cordon.patcher import CordonPatcher
from modules.taskmanager.cloud.finalizer import FinalizerWriter
from modules.taskmanager.cloud.metrics import ERRORS
from modules.taskmanager.cloud.orphans import OrphanRecorder
from modules.taskmanager.cloud.plan.gates import eligibility_changed, only_version_changed
from modules.taskmanager.cloud.term import Term

_RESYNC_DELAY = 3.0
"""Seconds within which a reconcile follows each renewal of the lease. While a job is busy, one does so anyway."""


class CacheSync:
    """The source of one term's cache. It lists all jobs, nodes and sessions at first, and again after missed events."""

    def __init__(
        self,
        term: Term,
        features: Sequence[Feature],
        finalizers: FinalizerWriter,
        orphans: OrphanRecorder,
        after_first_list: Callable[[], Awaitable[None]],
    ) -> None:
        self._term = term
        self._cache = term.cache
        self._timer = term.timer
        self._features = features
        self._cordons = find_feature(CordonPatcher, features)
        self._finalizers = finalizers
        self._orphans = orphans
        self._after_first_list = after_first_list
        self._list_at: float | None = term.timer.now
        """When to list everything, on the event loop's clock. It is None while the cache is in sync."""
        self._is_first_list = True
        self._sessions_are_stale = False
        self._delays = doubling(term.config.initial_backoff, term.config.max_backoff)

    # ---- lists ------------------------------------------------------------------------------------------------------

    async def ensure_listed(self) -> bool:
        """List everything if that is needed and due. Return whether the cache is in sync, or else schedule a retry."""
        if self._list_at is not None and self._list_at <= self._timer.now:
            self._timer.soon()
            await self._list_all()
        if self._list_at is not None:
            # Drop the requested reconciles, which cannot run before the next list and would keep waking the loop.
            self._timer.began()
            self._timer.soon(self._list_at)
        return self._list_at is None

    async def ensure_sessions(self) -> bool:
        """Reload the list of connected nodes after a hub has joined or left.

        Return whether the list is current. A failure schedules a full resync.
        """
        if self._sessions_are_stale:
            online = await self._term.requests.response(ListOnline())
            if isinstance(online, Unreachable):
                self._list_at = self._timer.now
                return False
            self._cache.replace_sessions(online, self._term.environment.now())
            self._sessions_are_stale = False
        return True

    async def _list_all(self) -> None:
        endpoint = self._term.endpoint
        timeout = self._term.config.request_timeout
        try:
            jobs = await endpoint.ask(ListJobs(fresh=self._is_first_list, all_kinds=True), timeout)
            nodes = await endpoint.ask(ListNodes(), timeout)
            online = await endpoint.ask(ListOnline(), timeout)
        except (RequestTimeoutError, PeerFailedError, UndeliverableError) as error:
            self._term.metrics.add(ERRORS, "unread")
            self._list_at = self._timer.now + next(self._delays)
            endpoint.waiting_for(f"the list of jobs, nodes and sessions: {error}")
            return
        listed = {job.metadata.uid for job in jobs.items}
        for state in [state for uid, state in self._cache.states.items() if uid not in listed]:
            await self._orphans.job_gone(state)
        for job in jobs.items:
            self._cache.adopt_job(job, self._timer.now)
        self._cache.replace_nodes(nodes.items)
        self._cache.replace_sessions(online, self._term.environment.now())
        if self._is_first_list:
            await self._after_first_list()
        self._list_at = None
        self._is_first_list = False
        self._sessions_are_stale = False
        endpoint.ready()

    # ---- events -----------------------------------------------------------------------------------------------------

    async def handle(self, event: Message) -> None:
        """Apply an event to the cache. The frequent ones cause a reconcile only if a job needs it."""
        match event:
            case NodeChanged(node=node):
                self._node_changed(node)
            case JobChanged(job=job) | OtherJobChanged(job=job):
                self._job_changed(job)
            case NodeOnline():
                self._cache.went_online(event, self._term.environment.now())
                self._session_changed(event.node)
            case NodeOffline():
                self._cache.went_offline(event, self._term.environment.now())
                self._session_changed(event.node)
            case InventoryReported():
                self._inventory_reported(event)
            case LeadershipChanged() if self._list_at is None:
                self._timer.soon(self._timer.now + _RESYNC_DELAY)
            case QuorumEvaluated() if not any(state.active for state in self._cache.states.values()):
                pass
            case _:
                await self._handle_rare(event)
                self._timer.soon()

    async def _handle_rare(self, event: Message) -> None:
        cache = self._cache
        wall = self._term.environment.now()
        match event:
            case JobGone(uid=uid) if uid in cache.states:
                await self._orphans.job_gone(cache.states[uid])
            case NodeGone(name=name, uid=uid):
                cache.drop_node(name, uid)
            case NodesRefused(nodes=nodes):
                cache.were_refused(nodes, wall)
            case PresenceChanged(open_since=open_since, relist=relist):
                cache.set_open_since(open_since, wall)
                self._sessions_are_stale |= relist
            case Lagged():
                self._list_at = self._timer.now

    def _job_changed(self, job: NodeUpgradeJob) -> None:
        """Cache a changed job and schedule a reconcile, unless the change is probably the controller's own write."""
        state = self._cache.states.get(job.metadata.uid)
        known = state is not None and state.job.metadata.resource_version == job.metadata.resource_version
        state = self._cache.adopt_job(job, self._timer.now)
        if not known and (state.stopped or not state.write.is_in_flight):
            self._timer.soon()

    def _node_changed(self, node: Node) -> None:
        """Cache a changed Node. Schedule a full reconcile if it can affect a job; otherwise check only its cordon."""
        name = node.metadata.name
        before = self._cache.nodes.get(name)
        self._cache.adopt_node(node)
        after = self._cache.nodes[name]
        state = self._cache.job_of(name)
        if before and state and version_of(before) != version_of(after):
            for feature in self._features:
                feature.on_version_changed(state)
        if before is None or self._finalizers.waits:
            self._timer.soon()
        elif not eligibility_changed(before, after):
            self._cordons.touch(name)
        elif state and only_version_changed(before, after):  # Every upgrade causes this change.
            self._term.reconcile_when_writable(state)
            self._cordons.touch(name)
        elif self._cache.is_unfinished(name):
            self._timer.soon()
        else:  # It can only affect other nodes, such as through their budget. In a large fleet, this never stops.
            self._timer.soon(self._timer.now + self._term.config.flush)
            self._cordons.touch(name)

    def _inventory_reported(self, event: InventoryReported) -> None:
        """Cache a session's inventory, and schedule a reconcile for its node's verification or its group's budget."""
        was_unhealthy = event.node in self._cache.index.unavailable
        self._cache.reported(event)
        if state := self._cache.job_of(event.node):
            self._term.reconcile_when_writable(state)
        elif was_unhealthy or self._cache.is_in_unsettled_job(event.node):
            self._timer.soon(self._timer.now + self._term.config.flush)

    def _session_changed(self, node: str) -> None:
        """Schedule a reconcile if a job has the node. In a large fleet, some other node always comes or goes."""
        for feature in self._features:
            feature.on_session_changed(node)
        if self._cache.is_in_unsettled_job(node):
            self._timer.soon()
