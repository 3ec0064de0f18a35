"""Evict a cordoned node's Pods before its upgrade, for jobs with `spec.drain`.

Nothing is stored. The timeout counts from the entry's `since`, and a new leader lists the Pods that are left.

A drain counts as complete once the node has finished an action. Pods are polled rather than watched, so that jobs
without a drain need no access to them.
"""

import math
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass

from beehive.api.kubeadm import drain_of
from beehive.api.nodeupgradejob import Drain, NodeEntry
from beehive.environment import Environment
from beehive.messages.drain import CheckDrainAccess, Evicted, EvictPod, ListNodePods, NodePod, NodePods
from beehive.messages.kubernetes import Rejected
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.features.drain.rules import objection, to_evict
from modules.taskmanager.cloud.plan.phases import needs_drain_access
from modules.taskmanager.cloud.requests import AsyncRequests, DrainAccessChecked, DrainPolled
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.cloud.rules.entries import since
from modules.taskmanager.cloud.rules.ownership import Owner
from modules.taskmanager.cloud.rules.windows import window_of

POLL_SECONDS = 2.0
_MAX_CONCURRENT_POLLS = 16
_GRACE_SECONDS = 60
"""The time that a drain still gets after a leader change or an outage of the API server."""


@dataclass
class _Progress:
    """The drain of one assignment."""

    owner: Owner
    began_at: float
    """When this leader began it, in seconds since the epoch."""
    unreachable_at: float = 0.0
    """When the API server last failed to respond to a poll, in seconds since the epoch."""
    poll_at: float = 0.0
    """When to list the Pods again, on the event loop's clock. It is infinity during a poll and after the last."""
    pods: set[str] | None = None
    """The UIDs of the Pods that were there at the first eviction. Like kubectl, a drain waits only for those."""
    obstacle: str = ""
    is_done: bool = False
    has_failed: bool = False


class Drainer:
    """The `NodePreparation` that drains a node. It must run after the cordon."""

    def __init__(
        self, cache: ClusterCache, requests: AsyncRequests, timer: RequeueTimer, environment: Environment
    ) -> None:
        self._cache = cache
        self._requests = requests
        self._timer = timer
        self._environment = environment
        self._drains: dict[str, _Progress] = {}
        self._polling = 0
        self._access: dict[str, str] = {}
        self._check_at: dict[str, float] = {}
        """By UID of a new job, when to check its permission, on the event loop's clock; infinity during a check."""

    # ---- the permission ---------------------------------------------------------------------------------------------

    def check_access(self) -> Mapping[str, str]:
        """Check the permission for each new job that drains. Return the error or "" by UID, where known."""
        uids = [uid for uid, state in self._cache.unsettled.items() if needs_drain_access(state.job, self._cache.nodes)]
        self._check_at = {uid: self._check_at.get(uid, 0.0) for uid in uids}
        self._access = {uid: self._access[uid] for uid in uids if uid in self._access}
        for uid in uids:
            if self._is_due(self._check_at[uid]):
                self._check(uid)
        return self._access

    def _check(self, uid: str) -> None:
        self._check_at[uid], term = math.inf, self._requests.term
        self._requests.ask(CheckDrainAccess(), lambda one, _: DrainAccessChecked(term=term, uid=uid, answer=one))

    def handle_access(self, result: DrainAccessChecked) -> None:
        """Record the result of a check, or schedule another if the API server did not respond."""
        if result.answer is None or isinstance(result.answer, Rejected):
            self._access[result.uid] = result.answer.reason if result.answer else ""
        else:
            self._check_at[result.uid] = self._timer.now + POLL_SECONDS

    # ---- the preparation step ---------------------------------------------------------------------------------------

    def ensure(self, owners: Mapping[str, Owner]) -> None:
        """Poll each drain that is due. A response causes a reconcile, which starts the polls that found no room."""
        due = []
        for node, owner in owners.items():
            if self.is_ready(node, owner) or not self._may_evict(node, owner):
                continue
            progress = self._drains.get(node)
            if progress is None or progress.owner != owner:
                progress = self._drains[node] = _Progress(owner, self._environment.now())
            if self._is_due(progress.poll_at):
                due.append((progress.poll_at, node))
        for _, node in sorted(due)[: _MAX_CONCURRENT_POLLS - self._polling]:
            self._polling += 1
            self._drains[node].poll_at = math.inf
            self._requests.start(self._poll(node, self._drains[node]))

    def is_ready(self, node: str, owner: Owner) -> bool:
        """Return whether the job does not drain, the Pods are gone, or an earlier leader has started the node."""
        assignment = self._assignment(node, owner)
        if assignment is None or assignment[1].action_flow:
            return True
        progress = self._drains.get(node)
        return progress is not None and progress.owner == owner and progress.is_done

    def release(self, assigned: Container[str]) -> None:
        """Forget the drains of the nodes that are not assigned. An eviction cannot be undone."""
        self._drains = {node: progress for node, progress in self._drains.items() if node in assigned}

    def delays(self) -> dict[str, str]:
        """Return, by node, what its drain is waiting for."""
        return {node: f"draining: {one.obstacle}" for node, one in self._drains.items() if one.obstacle}

    def take_rejections(self) -> dict[str, str]:
        """Return nothing, because a drain has a timeout of its own; see `failures`."""
        return {}

    def failures(self) -> dict[tuple[str, str, int], str]:
        """Return, by job UID, node and attempt, what was in the way when the drain timed out."""
        failed = ((node, one) for node, one in self._drains.items() if one.has_failed)
        return {(one.owner.uid, node, one.owner.attempt): one.obstacle for node, one in failed}

    def handle_response(self, result: DrainPolled) -> None:
        """Record the result of a poll, unless the node has been released since."""
        self._polling -= 1
        progress = self._drains.get(result.node)
        if progress is None or progress.began_at != result.began_at:
            return
        progress.obstacle, progress.is_done = result.obstacle, not result.obstacle
        assignment = self._assignment(result.node, progress.owner)
        if assignment is None or progress.is_done:
            return
        now, timeout = self._environment.now(), assignment[0].timeout_seconds
        if not result.is_certain:
            progress.unreachable_at = now
        resumed_at = max(progress.began_at, progress.unreachable_at)
        progress.has_failed = now >= max(since(assignment[1]) + timeout, resumed_at + min(timeout, _GRACE_SECONDS))
        progress.poll_at = math.inf if progress.has_failed else self._timer.now + POLL_SECONDS

    # ---- polling ----------------------------------------------------------------------------------------------------

    async def _poll(self, node: str, progress: _Progress) -> None:
        listed = await self._requests.response(ListNodePods(node=node))
        if isinstance(listed, NodePods):
            obstacle = await self._evict(node, progress, listed.items)
        else:
            obstacle = f"its Pods cannot be listed: {listed.reason}"
        is_certain = isinstance(listed, NodePods | Rejected)
        await self._requests.deliver(
            DrainPolled(
                term=self._requests.term,
                node=node,
                began_at=progress.began_at,
                obstacle=obstacle,
                is_certain=is_certain,
            )
        )

    async def _evict(self, node: str, progress: _Progress, found: Sequence[NodePod]) -> str:
        """Evict what is left. Return what the drain now waits for, or an empty string if the Pods are gone.

        Like kubectl, it evicts nothing while the job's settings forbid evicting any of the Pods.
        """
        assignment = self._assignment(node, progress.owner)
        if assignment is None:
            return ""
        drain, entry = assignment
        pods = [pod for pod in to_evict(found, entry.since) if progress.pods is None or pod.uid in progress.pods]
        if forbidden := [(pod, why) for pod in pods if (why := objection(pod, drain))]:
            return _described(forbidden)
        progress.pods = {pod.uid for pod in pods}
        refused = []
        for pod in pods:
            if not pod.is_terminating and self._drains.get(node) is progress and self._may_evict(node, progress.owner):
                result = await self._requests.response(EvictPod(namespace=pod.namespace, name=pod.name, uid=pod.uid))
                if not isinstance(result, Evicted):
                    refused.append((pod, f"cannot be evicted: {result.reason}"))
        return _described(refused or [(pod, _terminating(pod)) for pod in pods])

    def _assignment(self, node: str, owner: Owner) -> tuple[Drain, NodeEntry] | None:
        """Return the job's drain settings and the node's entry, or None if this node is not drained."""
        state = self._cache.states.get(owner.uid)
        drain = drain_of(state.job.spec, self._cache.nodes.get(node)) if state and owner.disruptive else None
        entry = state.entry(node) if state and drain else None
        return (drain, entry) if drain and entry else None

    def _may_evict(self, node: str, owner: Owner) -> bool:
        """Return whether the job is neither aborted nor deleted, and the node's window is open."""
        state = self._cache.states.get(owner.uid)
        if state is None or state.stopped:
            return False
        return window_of(state.job, self._cache.nodes.get(node), self._environment.now()).is_open

    def _is_due(self, at: float) -> bool:
        """Return whether the time has come, and schedule a reconcile for it if it has not."""
        if self._timer.now < at < math.inf:
            self._timer.soon(at)
        return at <= self._timer.now


def _terminating(pod: NodePod) -> str:
    return f"is terminating (finalizers: {', '.join(pod.finalizers)})" if pod.finalizers else "is terminating"


def _described(obstacles: Sequence[tuple[NodePod, str]]) -> str:
    if not obstacles:
        return ""
    pod, why = obstacles[0]
    more = f" (and {len(obstacles) - 1} more)" if len(obstacles) > 1 else ""
    return f"Pod {pod.namespace}/{pod.name}{more} {why}"
