"""A node that etcd needs for its quorum is not upgraded, even before a new leader knows which nodes those are."""

import msgspec
import pytest

from beehive.api.node import EDGE_LABEL, ETCD_LABEL
from beehive.environment import Environment
from beehive.messages.etcd import QuorumEvaluated
from tests.support.fakes.jobs import phases
from tests.support.taskmanager.controller import Cluster

pytestmark = pytest.mark.virtual_time


def judge(cluster: Cluster, *critical: str) -> None:
    cluster.peers.publish(QuorumEvaluated(critical_nodes=critical))


def with_member(environment: Environment) -> Cluster:
    """Build a cluster in which node `a` is an etcd member and `b` is not."""
    cluster = Cluster(environment, "a", "b")
    cluster.connect("a", "b")
    node = cluster.store.nodes["a"]
    metadata = msgspec.structs.replace(node.metadata, labels={EDGE_LABEL: "", ETCD_LABEL: "true"})
    cluster.store.nodes["a"] = msgspec.structs.replace(node, metadata=metadata)
    return cluster


async def held_back(cluster: Cluster) -> None:
    judge(cluster, "a")
    cluster.apply("a")
    await cluster.until(lambda: phases(cluster.status()) == {"a": "Pending/QuorumAtRisk"}, "it is held back")


async def still_held_back_until_judged(cluster: Cluster) -> None:
    await cluster.rest(60)
    assert phases(cluster.status()) == {"a": "Pending/QuorumAtRisk"}
    assert cluster.started() == []
    judge(cluster)
    await cluster.until(cluster.started, "it may go")


async def test_etcd_node_stays_blocked_under_a_new_leader(environment: Environment) -> None:
    cluster = with_member(environment)
    async with cluster.planner():
        await held_back(cluster)
    async with cluster.planner():
        await still_held_back_until_judged(cluster)


async def test_etcd_node_stays_blocked_after_brief_lease_loss(environment: Environment) -> None:
    cluster = with_member(environment)
    async with cluster.planner():
        await held_back(cluster)
        cluster.lead(0)
        await cluster.rest(2)
        cluster.lead()
        await still_held_back_until_judged(cluster)


async def test_only_etcd_nodes_wait_for_the_first_quorum_result(
    environment: Environment,
) -> None:
    cluster = with_member(environment)
    async with cluster.planner():
        cluster.apply("a", "b", concurrency=2)
        await cluster.rest(60)
        assert phases(cluster.status()) == {"a": "Pending", "b": "InProgress"}
        assert cluster.started() == ["b#1"]
        assert "a: it is not known yet whether etcd needs it for its quorum" in cluster.status().waiting
        judge(cluster, "b")
        await cluster.until(lambda: len(cluster.started()) == 2, "it may go")


async def test_etcd_node_does_not_wait_without_etcdmanager(environment: Environment) -> None:
    cluster = with_member(environment)
    async with cluster.planner(left_out=(QuorumEvaluated,)):
        cluster.apply("a")
        await cluster.until(cluster.started, "it goes at once", limit=5)
