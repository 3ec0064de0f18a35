"""etcdmanager where no endpoint is configured: the same conversation, nothing looked at, and gRPC never imported."""

from beehive.message import Lagged
from beehive.messages.etcd import MembershipJudged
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
SENDS = (MembershipJudged, RecordEvent)
ASKS = (ListNodes, PatchNodeCondition, PatchNode, PatchObject)


class Resting:
    """Ready, and ignorant: it holds nobody back, and says so, for a new leader waits for the verdict."""

    accepts = ACCEPTS
    sends = SENDS
    asks = ASKS

    async def run(self, endpoint: Endpoint) -> None:
        """Until the messages end."""
        endpoint.ready()
        async for envelope in endpoint.messages():
            if isinstance(envelope.body, LeadershipChanged) and envelope.body.until:
                endpoint.publish(MembershipJudged(critical_nodes=(), reason="no etcd endpoint is configured"))
