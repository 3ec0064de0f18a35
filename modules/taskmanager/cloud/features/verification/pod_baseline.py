"""List a node's Ready Pods before its upgrade, for jobs with `spec.verify.pods`.

The cordon patch stores the list on the Node, so that it survives a leader change and takes no room in the job.
"""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.api.objects.waits import WaitCode
from beehive.messages.kubernetes import ListPods, Pods, Rejected
from modules.taskmanager.cloud.features.base import Obstacle, PreparationStep
from modules.taskmanager.cloud.features.verification.verifier import MAX_CONCURRENT_LOOKUPS, POLL_SECONDS
from modules.taskmanager.cloud.lookup import Lookup
from modules.taskmanager.cloud.rules.model import Wait
from modules.taskmanager.cloud.rules.ownership import Owner, is_applied
from modules.taskmanager.cloud.rules.result import OK, Failed, Ok, Result


class _Key(NamedTuple):
    uid: str
    node: str


class PodBaseline(PreparationStep):
    """The step that lists a node's Pods. The uncordon removes the stored list."""

    asks = (ListPods,)

    def set_up(self) -> None:
        self._access = Lookup[str, Pods](self._term, lambda uid: uid in self._cache.beginning, POLL_SECONDS)
        self._lists = Lookup[_Key, Pods](
            self._term,
            lambda key: key.node in self._cache.owners,
            POLL_SECONDS,
            failed_for=POLL_SECONDS,
            max_concurrent=MAX_CONCURRENT_LOOKUPS,
        )

    def applies_to(self, job: NodeUpgradeJob) -> bool:
        return job.spec.verification().pods

    def precheck(self, job: NodeUpgradeJob) -> Result[object]:
        """Check the permission to list Pods, if the job verifies them."""
        access = self._access.ask(job.metadata.uid, ListPods(node="")) if self.applies_to(job) else OK
        return Failed(f"spec.verify.pods: {access.reason}") if isinstance(access, Failed) else access

    def prepare(self, owners: Mapping[str, Owner]) -> None:
        for node, owner in owners.items():
            if not self.is_ready(node, owner):
                self._lists.ask(_Key(owner.uid, node), ListPods(node=node))

    def is_ready(self, node: str, owner: Owner) -> bool:
        """Return whether the job needs no list, or the list is known or already stored on the Node."""
        state = self._cache.states.get(owner.uid)
        if state is None or not self.applies_to(state.job):
            return True
        return isinstance(self._lists.peek(_Key(owner.uid, node)), Ok) or is_applied(self._cache.nodes.get(node), owner)

    def obstacles(self) -> Iterator[tuple[str, Obstacle]]:
        for (uid, node), result in self._lists.results():
            if not isinstance(result, Ok) and result.reason:
                yield (
                    node,
                    Wait(WaitCode.PREPARING, f"not started, because its Pods could not be listed: {result.reason}"),
                )
            if isinstance(result, Failed) and self._cache.is_overdue(uid, node, self._term.environment.now()):
                yield node, Rejected(f"its Pods must be listed first: {result.reason}")

    def ready_pods(self, node: str, owner: Owner | None) -> tuple[str, ...]:
        """Return the Pods to record with the node's cordon."""
        result = self._lists.peek(_Key(owner.uid, node)) if owner else None
        return result.value.ready if isinstance(result, Ok) else ()
