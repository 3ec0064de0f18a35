"""List a node's Ready Pods before its upgrade, for jobs with `spec.verify.pods`.

The cordon patch stores the list on the Node, so that it survives a leader change and takes no room in the job.
"""

import math
from collections.abc import Container, Mapping

from beehive.environment import Environment
from beehive.messages.kubernetes import ListPods, Pods, Rejected, Unreachable
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.features.verification.verifier import MAX_CONCURRENT_LOOKUPS, POLL_SECONDS
from modules.taskmanager.cloud.plan.phases import needs_pod_access
from modules.taskmanager.cloud.requests import AsyncRequests, PodsListed
from modules.taskmanager.cloud.requeue import RequeueTimer
from modules.taskmanager.cloud.rules.entries import deadline
from modules.taskmanager.cloud.rules.ownership import Owner, is_applied

Key = tuple[str, str]
"""A job's UID and a node. The node is empty for the check of the permission, which precedes the job's start."""


class PodBaseline:
    """The `NodePreparation` that lists a node's Pods. It must run before the cordon."""

    def __init__(
        self, cache: ClusterCache, requests: AsyncRequests, timer: RequeueTimer, environment: Environment
    ) -> None:
        self._cache = cache
        self._requests = requests
        self._timer = timer
        self._environment = environment
        self._results: dict[Key, Pods | Rejected | Unreachable] = {}
        self._not_before: dict[Key, float] = {}
        """The earliest time of each list's next try, on the event loop's clock. It is infinity while one is running."""
        self._running = 0

    def check_access(self) -> dict[str, str]:
        """Check the permission for each new job that verifies Pods. Return the error or "" by UID, where known."""
        uids = [uid for uid, state in self._cache.unsettled.items() if needs_pod_access(state.job)]
        self._forget([key for key in self._not_before if not key[1] and key[0] not in uids])
        access = {}
        for uid in uids:
            result = self._results.get((uid, ""))
            if isinstance(result, Pods | Rejected):
                access[uid] = result.reason if isinstance(result, Rejected) else ""
            else:
                self._list((uid, ""))
        return access

    def ensure(self, owners: Mapping[str, Owner]) -> None:
        """List the Pods of each node whose job verifies them."""
        for node, owner in owners.items():
            if not self.is_ready(node, owner):
                self._list((owner.uid, node))

    def is_ready(self, node: str, owner: Owner) -> bool:
        """Return whether the job needs no list, or the list is known or already stored on the Node."""
        state = self._cache.states.get(owner.uid)
        if state is None or not state.job.spec.verification().pods:
            return True
        return isinstance(self._results.get((owner.uid, node)), Pods) or is_applied(self._cache.nodes.get(node), owner)

    def release(self, assigned: Container[str]) -> None:
        """Forget the lists of the nodes that are not assigned. The uncordon removes the stored list."""
        self._forget([key for key in self._not_before if key[1] and key[1] not in assigned])

    def delays(self) -> dict[str, str]:
        """Return, by node, why its Pods could not be listed."""
        failed = ((node, one) for (_, node), one in self._results.items() if node and not isinstance(one, Pods))
        return {node: f"not started, because its Pods could not be listed: {one.reason}" for node, one in failed}

    def take_rejections(self) -> dict[str, str]:
        """Return, by node, why the list of its Pods is still rejected after its deadline."""
        rejections = {}
        for (uid, node), result in self._results.items():
            state = self._cache.states.get(uid)
            entry = state.entry(node) if state else None
            overdue = state and entry and deadline(entry, state.job.spec) <= self._environment.now()
            if overdue and isinstance(result, Rejected):
                rejections[node] = f"its Pods must be listed first: {result.reason}"
        return rejections

    def ready_pods(self, node: str, owner: Owner | None) -> tuple[str, ...]:
        """Return the Pods to record with the node's cordon."""
        result = self._results.get((owner.uid, node)) if owner else None
        return result.ready if isinstance(result, Pods) else ()

    def handle_response(self, result: PodsListed) -> None:
        """Record the result of a list, unless it is no longer needed."""
        self._running -= 1
        key = result.uid, result.node
        if key in self._not_before:
            self._results[key], self._not_before[key] = result.answer, self._timer.now + POLL_SECONDS

    def _list(self, key: Key) -> None:
        """Start a list if it is due. Each response causes a reconcile, which starts those that found no room."""
        not_before, term, (uid, node) = self._not_before.get(key, 0.0), self._requests.term, key
        if self._timer.now < not_before < math.inf:
            self._timer.soon(not_before)
        if not_before > self._timer.now or self._running >= MAX_CONCURRENT_LOOKUPS:
            return
        self._not_before[key] = math.inf
        self._running += 1
        self._requests.ask(ListPods(node=node), lambda one, _: PodsListed(term=term, uid=uid, node=node, answer=one))

    def _forget(self, keys: list[Key]) -> None:
        for key in keys:
            del self._not_before[key]
            self._results.pop(key, None)
