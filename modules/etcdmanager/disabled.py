"""The etcdmanager for a configuration without endpoints. It declares the same messages but never imports gRPC."""

from beehive.message import Lagged
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.kubernetes import (
    LeadershipChanged,
    ListNodes,
    PatchNode,
    PatchNodeCondition,
    PatchObject,
    RecordEvent,
)
from beehive.module import Endpoint

ACCEPTS = (LeadershipChanged, Lagged)
SENDS = (QuorumEvaluated, RecordEvent)
ASKS = (ListNodes, PatchNodeCondition, PatchNode, PatchObject)


class DisabledEtcdManager:
    """An idle module. It publishes that no node is critical, because a new leader waits for that evaluation."""

    accepts = ACCEPTS
    sends = SENDS
    asks = ASKS

    async def run(self, endpoint: Endpoint) -> None:
        """Publish an empty evaluation whenever leadership is acquired or renewed, until the inbox closes."""
        endpoint.ready()
        async for envelope in endpoint.messages():
            if isinstance(envelope.body, LeadershipChanged) and envelope.body.until:
                endpoint.publish(QuorumEvaluated(critical_nodes=(), reason="no etcd endpoint is configured"))
