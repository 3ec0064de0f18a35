"""Lift the cordon of a node that has Beehive's last replicas, before the node is started.

A reboot or an upgrade may end those Pods. Their successors could not be scheduled, so nothing would ever lift the
cordon. A toleration would cure that too, but a drain would then put the replicas back on the drained node.
"""

import math
from collections.abc import Iterator, Mapping

from beehive.api.objects.waits import WaitCode
from beehive.messages.drain import ListReplicas, NodePods
from modules.taskmanager.cloud.features.base import Obstacle, PreparationStep, find_feature
from modules.taskmanager.cloud.features.cordon.patcher import CordonPatcher
from modules.taskmanager.cloud.features.replicas.rules import list_elsewhere
from modules.taskmanager.cloud.lookup import Lookup
from modules.taskmanager.cloud.rules.model import Wait
from modules.taskmanager.cloud.rules.ownership import Owner
from modules.taskmanager.cloud.rules.result import OK, Ok, Result

_POLL_SECONDS = 2.0
_MAX_AGE_SECONDS = 10.0


class LastNode(PreparationStep):
    """The last step before a node starts. One list of the replicas serves all nodes that wait for it."""

    asks = (ListReplicas,)

    def set_up(self) -> None:
        self._cordons = find_feature(CordonPatcher, self._earlier)
        self._is_pod = True
        self._waiting: dict[str, Owner] = {}
        self._passed: dict[str, Owner] = {}
        self._listed_at = -math.inf
        self._replicas = Lookup[None, NodePods | None](
            self._term,
            lambda _: True,
            _POLL_SECONDS,
            ok_for=_POLL_SECONDS,
            failed_for=_POLL_SECONDS,
            on_result=self._note_list,
        )

    def _note_list(self, _key: None, listed: Result[NodePods | None]) -> None:
        self._listed_at = self._timer.now
        self._is_pod = listed != OK
        if self._waiting:
            self._timer.soon()

    def prepare(self, owners: Mapping[str, Owner]) -> None:
        """List the replicas ahead of time, and pass other nodes during their cordon, so that those start no later."""
        if not self._is_pod:
            return
        assigned = self._cache.owners
        self._passed = {node: owner for node, owner in self._passed.items() if assigned.get(node) == owner}
        self._waiting = {node: owner for node, owner in assigned.items() if not self.is_ready(node, owner)}
        if not (assigned or self._cache.beginning):
            return
        listed = self._replicas.ask(None, ListReplicas(), wakes=bool(self._waiting))
        if not isinstance(listed, Ok) or self._timer.now - self._listed_at > _MAX_AGE_SECONDS:
            return
        replicas = listed.value.items if listed.value else ()
        with_replica = {pod.node for pod in replicas if not (pod.is_finished or pod.is_terminating)}
        runs_elsewhere = any(pod.is_ready for pod in list_elsewhere(replicas, self._cache.nodes, assigned))
        for node, owner in list(self._waiting.items()):
            if node not in with_replica or (node in owners and (runs_elsewhere or self._cordons.lift(node, owner))):
                self._passed[node] = self._waiting.pop(node)

    def is_ready(self, node: str, owner: Owner) -> bool:
        """Return whether the node has passed, is not cordoned for its job, or was started by an earlier leader."""
        if not (self._is_pod and owner.disruptive) or self._passed.get(node) == owner:
            return True
        found = self._cache.find_entry(owner.uid, node)
        return found is not None and bool(found[1].action_flow)

    def obstacles(self) -> Iterator[tuple[str, Obstacle]]:
        listed = self._replicas.peek(None)
        if not isinstance(listed, Ok) and listed.reason:
            for node in self._waiting:
                yield node, Wait(WaitCode.PREPARING, f"Beehive's own Pods cannot be listed: {listed.reason}")
