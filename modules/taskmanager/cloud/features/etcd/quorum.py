"""What the controller knows about etcd's quorum: the latest verdict, and when an etcd Node was last in progress."""

from collections.abc import Iterable

from beehive.api.kinds import kind_of
from beehive.messages.etcd import QuorumEvaluated
from modules.taskmanager.cloud.cache import ClusterCache
from modules.taskmanager.cloud.features.etcd.rules import endangers_quorum, is_member
from modules.taskmanager.cloud.rules.model import Start


def no_verdict(*, expected: bool) -> QuorumEvaluated:
    """Return the verdict to use before the first one arrives. `expected` says whether any module publishes one."""
    why = "there is no verdict yet" if expected else "this process runs without the module etcdmanager"
    return QuorumEvaluated(critical_nodes=(), known=False, nodes=None, reason=why)


class QuorumTracker:
    """The input of the etcd gates during one leader term."""

    def __init__(self, cache: ClusterCache) -> None:
        self._cache = cache
        self.verdict = no_verdict(expected=True)
        self._idle_since: float | None = None

    def adopt(self, verdict: QuorumEvaluated) -> bool:
        """Store the verdict, and return whether it can change the plan."""
        before, self.verdict = self.verdict, verdict
        return verdict != before and any(state.active for state in self._cache.states.values())

    def needed(self, assigned: Iterable[Start]) -> list[Start]:
        """Return the assignments that must be cancelled, because etcd has come to need their nodes."""
        states = self._cache.states
        critical = (one for one in assigned if one.node in self.verdict.critical_nodes and one.uid in states)
        return [one for one in critical if endangers_quorum(states[one.uid].job, one.node, self.verdict)]

    def idle_since(self, now: float) -> float:
        """Return since when no etcd Node has been InProgress, as far as this leader has seen. Call it for each plan."""
        names = (entry.node_name for state, entry in self._cache.in_flight() if kind_of(state.job).disrupts)
        if any(is_member(name, self._cache.nodes, self.verdict) for name in names):
            self._idle_since = None
            return now
        self._idle_since = now if self._idle_since is None else min(self._idle_since, now)
        return self._idle_since
