"""The steps that prepare an assigned node before it is started, such as cordoning it, and that are undone afterwards.

To add a step, implement `NodePreparation` in a new file and add it to the list in `Reconciler.__init__`.
"""

import math
from collections.abc import Container, Mapping, Sequence
from typing import Protocol

from beehive.api.kinds import disrupts
from beehive.environment import Environment
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.rules.auto_suspension import is_auto_suspended, needs_auto_suspension
from modules.taskmanager.cloud.rules.entries import attempt_of
from modules.taskmanager.cloud.rules.ownership import Owner, cordon_of


class NodePreparation(Protocol):
    """One preparation step. Its methods never block: they start background requests and are called again later.

    A step must be able to find its state in the cluster, because a new leader calls it with the same assignments.
    """

    def ensure(self, owners: Mapping[str, Owner]) -> None:
        """Start or continue preparing these nodes, which are all that have passed the earlier steps."""

    def is_ready(self, node: str, owner: Owner) -> bool:
        """Return whether the step is complete for this assignment."""

    def release(self, assigned: Container[str]) -> None:
        """Undo the step on every node that is not assigned, including nodes that an earlier leader prepared."""

    def delays(self) -> Mapping[str, str]:
        """Return, by node, why the step keeps failing. The job's `status.waiting` shows these messages."""

    def take_rejections(self) -> Mapping[str, str]:
        """Return, by node, why the step was still rejected after the node's deadline. Those nodes fail."""


class Preparations:
    """The preparation steps of one leader term. A node passes them in order, and is started after the last one."""

    def __init__(self, steps: Sequence[NodePreparation], cache: ClusterCache, environment: Environment) -> None:
        self.owners: dict[str, Owner] = {}
        """The stored InProgress entry of each node that has one."""
        self.prepared_at: dict[str, float] = {}
        """The wall-clock time at which this leader finished preparing each node, or infinity while it has not."""
        self._steps = steps
        self._cache = cache
        self._environment = environment

    def assign(self) -> None:
        """Recompute from the stored statuses which job and attempt owns each node."""
        former, states, now = self.owners, self._cache.unsettled, self._environment.now()
        suspended = {
            uid
            for uid, state in states.items()
            if is_auto_suspended(state.job) or needs_auto_suspension(state.job, now)
        }
        self.owners = {
            entry.node_name: Owner(
                state.job.metadata.name,
                state.uid,
                attempt_of(entry, state.job.status),
                entry.historic_version,
                disrupts(state.job.spec, self._cache.nodes.get(entry.node_name)),
            )
            for state, entry in self._cache.in_flight()
            if not state.deleting
            if state.uid not in suspended or self._is_cordoned_for(entry.node_name, state.uid)
        }
        self.prepared_at = {name: at for name, at in self.prepared_at.items() if name in self.owners}
        for name, owner in self.owners.items():
            if former.get(name) != owner and not self.is_ready(name):
                self.prepared_at[name] = math.inf

    def _is_cordoned_for(self, name: str, uid: str) -> bool:
        """Return whether the node is cordoned for this job.

        While KubeEdge's CRD is installed, a running Beehive job looks as if it needed suspending, but must keep its
        cordons.
        """
        node = self._cache.nodes.get(name)
        cordon = cordon_of(node) if node else None
        return cordon is not None and cordon.uid == uid

    def reconcile(self) -> None:
        """Advance every assigned node through the steps, and undo the steps, last first, on all other nodes."""
        owners = self.owners
        for step in self._steps:
            step.ensure(owners)
            owners = {name: owner for name, owner in owners.items() if step.is_ready(name, owner)}
        for name in owners:
            self._record_prepared(name)
        for step in reversed(self._steps):
            step.release(self.owners)

    def is_ready(self, node: str) -> bool:
        """Return whether the node is assigned and has completed every step."""
        owner = self.owners.get(node)
        ready = owner is not None and all(step.is_ready(node, owner) for step in self._steps)
        if ready:
            self._record_prepared(node)
        return ready

    def awaits_later_step(self, node: str, step: NodePreparation) -> bool:
        """Return whether the node has completed this step but not all, so that a reconcile must start the next."""
        owner = self.owners.get(node)
        return owner is not None and step.is_ready(node, owner) and not self.is_ready(node)

    def _record_prepared(self, node: str) -> None:
        if self.prepared_at.get(node) == math.inf:
            self.prepared_at[node] = self._environment.now()

    def delays(self) -> dict[str, str]:
        """Return, by assigned node that is not prepared yet, why a step keeps failing."""
        found = {node: why for step in self._steps for node, why in step.delays().items()}
        return {node: why for node, why in found.items() if node in self.owners and not self.is_ready(node)}

    def take_rejections(self) -> dict[str, str]:
        """Return, by node, why a step was still rejected after the node's deadline."""
        return {node: why for step in self._steps for node, why in step.take_rejections().items()}
