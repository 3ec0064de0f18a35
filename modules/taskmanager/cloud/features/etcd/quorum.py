"""What the controller knows about etcd's quorum: the latest verdict, and when an etcd Node was last in progress."""

from collections.abc import Sequence

from beehive.api.kinds import kind_of
from beehive.messages.etcd import QuorumEvaluated
from modules.taskmanager.cloud.features.base import Feature
from modules.taskmanager.cloud.features.etcd.rules import EtcdFacts, endangers_quorum, is_member
from modules.taskmanager.cloud.rules.model import Start


class QuorumTracker(Feature):
    """The input of the etcd gates."""

    def set_up(self) -> None:
        is_expected = self._term.endpoint.has_publisher(QuorumEvaluated)
        why = "there is no verdict yet" if is_expected else "this process runs without the module etcdmanager"
        self._verdict = QuorumEvaluated(critical_nodes=(), known=False, nodes=None, reason=why)
        self._idle_since: float | None = None
        """Since when no etcd Node has been InProgress, as far as this leader has seen."""

    def observe(self) -> EtcdFacts:
        """Return the latest verdict, and since when no etcd Node has been in progress. That is now while one is."""
        self._verdict = self._term.lasting.quorum or self._verdict
        now = self._term.environment.now()
        states = (state for state in self._cache.unsettled.values() if kind_of(state.job).disrupts)
        names = (entry.node_name for state in states for entry in state.in_flight())
        if any(is_member(name, self._cache.nodes, self._verdict) for name in names):
            self._idle_since = None
            return EtcdFacts(self._verdict, now)
        self._idle_since = now if self._idle_since is None else min(self._idle_since, now)
        return EtcdFacts(self._verdict, self._idle_since)

    def withdraw(self, assignments: Sequence[Start]) -> dict[Start, str]:
        """Withdraw the nodes that etcd has come to need."""
        return {
            start: "etcd needs this node for its quorum"
            for start in assignments
            if endangers_quorum(self._cache.states[start.uid].job, start.node, self._verdict)
        }
