"""The bridge's metrics."""

from collections import Counter

from beehive.module_metrics import COUNTER, GAUGE, Metric, ModuleMetrics

CONNECTED = Metric("beehive_bridge_connected", GAUGE, "1 while this process is connected to NATS, and otherwise 0")
LINKED = Metric("beehive_bridge_linked", GAUGE, "In a hub, 1 while the leader responds, and otherwise 0")
HUBS = Metric(
    "beehive_hubs",
    GAUGE,
    "In the leader, the hubs by state: `linked`, or `unreachable` while the presence of their nodes is unknown",
    ("state",),
)
MESSAGES = Metric(
    "beehive_bridge_messages",
    COUNTER,
    "Messages between a hub and the leader, by result: `sent`, `received`, `dropped` (no link, or too many are "
    "waiting), `invalid` or `denied`",
    ("result",),
)
RETRANSMISSIONS = Metric(
    "beehive_bridge_retransmissions", COUNTER, "Batches of messages that were sent again for lack of an acknowledgement"
)
ALL = (CONNECTED, LINKED, HUBS, MESSAGES, RETRANSMISSIONS)
_RESULTS = ("sent", "received", "dropped", "invalid", "denied")


def export(registry: ModuleMetrics, counters: Counter[str]) -> None:
    """Export the counters that both sides keep."""
    registry.derived(MESSAGES, lambda: {(result,): counters[result] for result in _RESULTS})
    registry.derived(RETRANSMISSIONS, lambda: counters["retransmissions"])
