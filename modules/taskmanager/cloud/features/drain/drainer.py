"""Evict a cordoned node's Pods before its upgrade, for jobs with `spec.drain`.

Nothing is stored. The timeout counts from the entry's `since`, and a new leader lists the Pods that are left.

A drain counts as complete once the node has finished an action. Pods are polled rather than watched, so that jobs
without a drain need no access to them.
"""

from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from beehive.api.objects.nodeupgradejob import FAILURE, Drain, NodeEntry, NodeUpgradeJob
from beehive.api.objects.waits import WaitCode
from beehive.messages.drain import CheckDrainAccess, Evicted, EvictPod, ListNodePods, ListReplicas, NodePod, NodePods
from beehive.messages.kubernetes import Unreachable
from modules.rules.kubeadm import drain_of
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.base import Obstacle, PreparationStep, find_feature
from modules.taskmanager.cloud.features.drain.rules import (
    check_access,
    describe,
    is_given_up,
    objection,
    times_out_at,
    to_evict,
)
from modules.taskmanager.cloud.features.rehearsal.queries import HostQueries
from modules.taskmanager.cloud.features.replicas.rules import list_elsewhere
from modules.taskmanager.cloud.lookup import Lookup
from modules.taskmanager.cloud.rules.model import End, Wait
from modules.taskmanager.cloud.rules.ownership import Owner, is_applied
from modules.taskmanager.cloud.rules.result import OK, Failed, Ok, Pending, Result
from modules.taskmanager.cloud.rules.windows import window_of

_POLL_SECONDS = 2.0
_MAX_CONCURRENT_POLLS = 16


@dataclass(eq=False)
class _NodeDrain:
    """The drain of one assignment."""

    node: str
    owner: Owner
    resumed_at: float
    """When this leader began it, or the API server last failed to respond to it, in seconds since the epoch."""
    pods: set[str] | None = None
    """The UIDs of the Pods that were there at the first eviction. Like kubectl, a drain waits only for those."""

    def includes(self, pod: NodePod, assigned_at: str) -> bool:
        """Return whether the Pod is one of those, or one of Beehive's own that had to stay until now."""
        return self.pods is None or pod.uid in self.pods or (pod.is_beehive and pod.created_at < assigned_at)


class _Assignment(NamedTuple):
    settings: Drain
    entry: NodeEntry


class Drainer(PreparationStep):
    """The step that drains a node. A poll is `Ok` once the Pods are gone, and `Failed` after the timeout."""

    asks = (CheckDrainAccess, ListNodePods, ListReplicas, EvictPod)

    def set_up(self) -> None:
        self._drains: dict[str, _NodeDrain] = {}
        self._access = Lookup[str, None](self._term, lambda uid: uid in self._cache.beginning, _POLL_SECONDS)
        self._polls = Lookup[_NodeDrain, None](
            self._term, self._is_current, _POLL_SECONDS, max_concurrent=_MAX_CONCURRENT_POLLS
        )

    def precheck(self, job: NodeUpgradeJob) -> Result[object]:
        return check_access(job, self._cache.nodes, lambda: self._access.ask(job.metadata.uid, CheckDrainAccess()))

    def prepare(self, owners: Mapping[str, Owner]) -> None:
        for node, owner in owners.items():
            if not self.is_ready(node, owner) and self._may_evict(node, owner):
                if node not in self._drains or self._drains[node].owner != owner:
                    self._drains[node] = _NodeDrain(node, owner, self._term.environment.now())
                self._polls.get(self._drains[node], partial(self._poll, self._drains[node]))

    def is_ready(self, node: str, owner: Owner) -> bool:
        """Return whether the job does not drain, the Pods are gone, or an earlier leader has started the node."""
        assignment = self._find_assignment(node, owner)
        drain = self._drains.get(node)
        if assignment is None or assignment.entry.action_flow:
            return True
        return drain is not None and drain.owner == owner and self._polls.peek(drain) == OK

    def obstacles(self) -> Iterator[tuple[str, Obstacle]]:
        """Yield what each drain waits for. One that has timed out also fails its node, unless the job is stopped."""
        for drain, result in self._polls.results():
            if not isinstance(result, Ok) and result.reason:
                yield drain.node, Wait(WaitCode.DRAINING, f"draining: {result.reason}")
            if isinstance(result, Failed) and drain.owner == self._cache.owners.get(drain.node):
                assignment = self._find_assignment(drain.node, drain.owner)
                if assignment and not self._cache.states[drain.owner.uid].stopped:
                    reason = f"not drained within {assignment.settings.timeout_seconds} s: {result.reason}"
                    yield drain.node, End(FAILURE, codes.DRAIN_FAILED, codes.one_line(reason))

    def release(self, assigned: Container[str]) -> None:
        """Forget the drains of the nodes that are not assigned. An eviction cannot be undone."""
        self._drains = {node: drain for node, drain in self._drains.items() if node in assigned}

    async def _poll(self, drain: _NodeDrain) -> Result[None]:
        """List the node's Pods and evict those that remain. Return `Ok` once none is left, and `Failed` on timeout."""
        listed = await self._term.requests.response(ListNodePods(node=drain.node))
        assignment = self._find_assignment(drain.node, drain.owner)
        if assignment is None:
            return OK
        if isinstance(listed, NodePods):
            staying, awaited = await self._find_staying(listed.items)
            leaving = [pod for pod in listed.items if pod not in staying]
            remaining = await self._evict(drain, leaving, *assignment) or awaited
            if not remaining:
                return OK
            obstacle = describe(remaining)
        else:
            obstacle = f"its Pods cannot be listed: {listed.reason}"
        now = self._term.environment.now()
        if isinstance(listed, Unreachable):
            drain.resumed_at = now
        checked_at = find_feature(HostQueries, self._earlier).checked_at(drain.node)
        return Failed(obstacle) if now >= times_out_at(*assignment, drain.resumed_at, checked_at) else Pending(obstacle)

    async def _find_staying(self, pods: Sequence[NodePod]) -> tuple[list[NodePod], list[tuple[NodePod, str]]]:
        """Return those of Beehive's Pods that must stay for now, and the Pods to wait for before that is decided.

        The leader, and any hub or NATS beside it, leave only once a replica is ready elsewhere. A standby leaves at
        once, which makes the scheduler say whether there is another node.
        """
        own = [pod for pod in pods if pod.is_beehive]
        replicas = await self._term.requests.response(ListReplicas()) if own else None
        if replicas is None:
            return [], []
        if not isinstance(replicas, NodePods):
            return own, [(own[0], f"stays, because Beehive's own Pods cannot be listed: {replicas.reason}")]
        elsewhere = list_elsewhere(replicas.items, self._cache.nodes, self._cache.owners)
        has_leader = any(pod.is_this_process and pod.node == own[0].node for pod in replicas.items)
        if not has_leader or any(pod.is_ready for pod in elsewhere):
            return [], []
        standbys = {pod.uid for pod in replicas.items if not pod.is_this_process}
        return [pod for pod in own if pod.uid not in standbys], [
            (pod, "is not ready to take over") for pod in elsewhere
        ]

    async def _evict(
        self, drain: _NodeDrain, listed: Sequence[NodePod], settings: Drain, entry: NodeEntry
    ) -> list[tuple[NodePod, str]]:
        """Evict what is left. Return the Pods that the drain now waits for, each with the reason.

        Like kubectl, it evicts nothing while the job's settings forbid evicting any of the Pods. On a node that
        somebody has uncordoned, new Pods count too, and none is evicted, because it could come back.
        """
        is_uncordoned = self._is_uncordoned(drain)
        if is_uncordoned:
            drain.pods = None
        pods = [pod for pod in to_evict(listed, entry.since) if drain.includes(pod, entry.since)]
        pods = [pod for pod in pods if not is_given_up(pod, settings, self._term.environment.now())]
        if is_uncordoned:
            return [(pod, "stays, because the node was uncordoned; cordon it to go on") for pod in pods]
        if forbidden := [(pod, why) for pod in pods if (why := objection(pod, settings))]:
            return forbidden
        drain.pods = {pod.uid for pod in pods}
        return await self._request_evictions(drain, pods) or [(pod, _terminating(pod)) for pod in pods]

    async def _request_evictions(self, drain: _NodeDrain, pods: Sequence[NodePod]) -> list[tuple[NodePod, str]]:
        """Evict the Pods, and return those that are refused, each with the reason.

        Those with a strict budget go first, and the others stay until none of those is refused. They are tried all the
        same, because some operators move a Pod in response to its eviction.
        """
        refused: list[tuple[NodePod, str]] = []
        for pod in sorted(pods, key=lambda pod: not pod.has_strict_budget):
            if not pod.has_strict_budget and any(other.has_strict_budget for other, _ in refused):
                break
            if not pod.is_terminating and self._is_current(drain) and self._may_evict(drain.node, drain.owner):
                result = await self._term.requests.response(
                    EvictPod(namespace=pod.namespace, name=pod.name, uid=pod.uid)
                )
                if not isinstance(result, Evicted):
                    refused.append((pod, f"cannot be evicted: {result.reason}"))
        return refused

    def _is_uncordoned(self, drain: _NodeDrain) -> bool:
        node = self._cache.nodes.get(drain.node)
        return node is not None and is_applied(node, drain.owner) and not node.spec.unschedulable

    def _is_current(self, drain: _NodeDrain) -> bool:
        return self._drains.get(drain.node) is drain

    def _find_assignment(self, node: str, owner: Owner) -> _Assignment | None:
        """Return the job's drain settings and the node's entry, or None if this node is not drained."""
        state = self._cache.states.get(owner.uid)
        if state is None or not owner.disruptive:
            return None
        settings = drain_of(state.job.spec, self._cache.nodes.get(node), with_kubelets=state.job.status.drains_kubelets)
        if settings is None:
            return None
        entry = state.entry(node)
        return _Assignment(settings, entry) if entry else None

    def _may_evict(self, node: str, owner: Owner) -> bool:
        """Return whether the job is neither aborted nor deleted, and the node's window is open."""
        state = self._cache.states.get(owner.uid)
        if state is None or state.stopped:
            return False
        return window_of(state.job, self._cache.nodes.get(node), self._term.environment.now()).is_open


def _terminating(pod: NodePod) -> str:
    return f"is terminating (finalizers: {', '.join(pod.finalizers)})" if pod.finalizers else "is terminating"
