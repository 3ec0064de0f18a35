"""Decide when the Node condition is written, whether another controller owns it, and when it is stale.

The condition is written when the member's state changes, and periodically as a heartbeat. K3s writes the same
condition, and two writers would overwrite each other. Beehive therefore only observes if another controller wrote the
condition within the last `FOREIGN` seconds. A condition does not record its writer, so Beehive annotates each Node that
it writes to. The condition counts as Beehive's while the annotation is present and no other writer has changed it.
"""

from collections.abc import Iterable, Mapping

from msgspec import Struct

from beehive.api.nodes.node import Node, NodeCondition
from beehive.environment import from_rfc3339, rfc3339
from modules.etcdmanager.decide.members import MemberState

CONDITION = "EtcdIsVoter"
OBSERVER_ANNOTATION = "beehive/etcd-observer"
"""The annotation on Nodes whose condition Beehive writes."""
FOREIGN = 600.0
"""Seconds for which another controller's write keeps Beehive in observe-only mode."""
PERIODS_UNTIL_STALE = 3
SKEW = 5.0
"""The tolerance in seconds for another host's clock being ahead."""


class ObservedCondition(Struct, frozen=True):
    """A Node's current condition, and whether the Node has Beehive's annotation."""

    condition: NodeCondition | None
    marked: bool

    @property
    def heartbeat(self) -> float:
        """The time of the condition's last write, or 0.0 if it is missing or cannot be parsed."""
        try:
            return from_rfc3339(self.condition.last_heartbeat_time or "") if self.condition else 0.0
        except ValueError:
            return 0.0


def condition_of(node: Node) -> ObservedCondition:
    """Read the condition and Beehive's annotation from a Node."""
    conditions = node.status.conditions or ()
    etcd_condition = next((condition for condition in conditions if condition.type == CONDITION), None)
    return ObservedCondition(etcd_condition, bool((node.metadata.annotations or {}).get(OBSERVER_ANNOTATION)))


def due(state: MemberState, old: NodeCondition | None, now: float, heartbeat: float) -> NodeCondition | None:
    """Return the condition to write, or None if it is unchanged and less than `heartbeat` seconds old.

    As in K3s, the transition time changes with the status, the reason or the message, and not with a heartbeat.
    """
    moment = rfc3339(now)
    transition_time = moment
    if old is not None and _member_state(old) == state:
        age = now - ObservedCondition(old, marked=False).heartbeat
        # A heartbeat that lies further in the future than the clocks can differ is written again, like an old one.
        if -SKEW <= age < heartbeat:
            return None
        transition_time = old.last_transition_time or moment
    return NodeCondition(
        type=CONDITION,
        status=state.status,
        reason=state.reason,
        message=state.message,
        last_heartbeat_time=moment,
        last_transition_time=transition_time,
    )


def foreign_writer(
    nodes: Mapping[str, ObservedCondition], written: Mapping[str, NodeCondition], now: float, outage_at: float = 0.0
) -> str | None:
    """Return the name of a Node whose condition another controller wrote within `FOREIGN` seconds, if there is one.

    `written` has the conditions that this process wrote. `outage_at` is when etcd or the API server was last found
    unavailable. No controller can write during an outage, so the seconds count from then if that is later.
    """
    for name, observed in sorted(nodes.items()):
        # K3s never writes Unknown, so that status comes from another Beehive process.
        if observed.condition is None or observed.condition.status == "Unknown":
            continue
        is_recent = now - max(observed.heartbeat, outage_at) <= FOREIGN
        if is_recent and _is_from_another_writer(observed, written.get(name)):
            return name
    return None


def _is_from_another_writer(observed: ObservedCondition, last_written: NodeCondition | None) -> bool:
    """Return whether another controller wrote a Node's condition. `last_written` is this process's last write.

    If this process has not written to the Node, only Beehive's annotation shows whose condition it is. Otherwise the
    condition must differ from the last write and be newer, since an older one only means that the cache is behind.
    """
    if last_written is None:
        return not observed.marked
    is_newer = observed.heartbeat > ObservedCondition(last_written, marked=True).heartbeat
    return observed.condition != last_written and is_newer


def is_stale(conditions: Iterable[ObservedCondition], now: float, heartbeat: float, period: float) -> bool:
    """Return whether even the newest condition is more than three periods overdue for its heartbeat."""
    latest = max((observed.heartbeat for observed in conditions if observed.condition), default=0.0)
    if latest <= 0.0:  # No condition has a heartbeat.
        return False
    return latest < now - heartbeat - PERIODS_UNTIL_STALE * period


def states(nodes: Mapping[str, ObservedCondition]) -> dict[str, MemberState]:
    """Return the member state that each Node's condition currently shows."""
    return {name: _member_state(observed.condition) for name, observed in nodes.items() if observed.condition}


def _member_state(condition: NodeCondition) -> MemberState:
    return MemberState(condition.status, condition.reason, condition.message)
