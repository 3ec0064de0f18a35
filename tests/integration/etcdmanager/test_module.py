"""What etcdmanager writes, and how often, when it runs on the bus against a real cluster with mutual TLS."""

import pytest

from beehive.config import Duration
from beehive.environment import Environment
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.kubernetes import LeadershipChanged, PatchNodeCondition
from modules.etcdmanager.module import EtcdManager
from tests.support.etcd.cycles import config
from tests.support.etcd.nodes import FakeInformer, node
from tests.support.fakes.peers import Peers, alone
from tests.support.servers.etcd import EtcdCluster

pytestmark = pytest.mark.exhaustive


ALL = tuple(node(f"node-of-server-{number}", f"server-{number}") for number in range(1, 5))


async def begin(peers: Peers) -> FakeInformer:
    side = FakeInformer(*ALL, node("node-of-nobody", "nobody"))
    side.behind(peers)
    peers.publish(LeadershipChanged(until=1e12))
    return side


async def judged(peers: Peers, node: str, reason: str) -> str:
    """Wait until the Node's condition is written with this reason, and return its message."""
    while True:
        request = await peers.receive(PatchNodeCondition)
        if (request.name, request.condition.reason) == (f"node-of-{node}", reason):
            return request.condition.message


async def stale(peers: Peers) -> str:
    """Wait for the next evaluation which says that the cluster is unreachable."""
    while "no etcd endpoint responds" not in (reason := (await peers.receive(QuorumEvaluated)).reason):
        pass
    return reason


async def test_each_state_is_distinguished_and_written_once(etcd_cluster: EtcdCluster) -> None:
    learner = etcd_cluster.add_learner("server-4")
    etcd_cluster.wait_healthy(learner)
    learner.process.pause()
    module = EtcdManager(config(etcd_cluster, period=Duration(0.5)), Environment())
    async with alone(module) as peers:
        side = await begin(peers)
        await judged(peers, "nobody", "NotAMember")
        while module.counters["conditions_written"] < 5:
            await peers.receive(QuorumEvaluated)
        assert side.reasons() == {
            "node-of-server-1": "MemberNotLearner", "node-of-server-2": "MemberNotLearner",
            "node-of-server-3": "MemberNotLearner", "node-of-server-4": "MemberIsLearner",
            "node-of-nobody": "NotAMember",
        }  # fmt: skip
        await peers.receive(QuorumEvaluated)
        evaluation = await peers.receive(QuorumEvaluated)
        assert evaluation.critical_nodes == ()
        assert module.counters["conditions_written"] == 5
        learner.process.resume()
        await judged(peers, "server-4", "MemberNotLearner")
        while module.gauges["etcd_voters"] != 4:
            await peers.receive(QuorumEvaluated)
        assert module.counters["promote_done"] == 1


async def test_hung_member_affects_only_its_own_condition_and_recovers(
    etcd_cluster: EtcdCluster,
) -> None:
    async with alone(EtcdManager(config(etcd_cluster), Environment())) as peers:
        side = await begin(peers)
        await judged(peers, "server-3", "MemberNotLearner")
        hung = etcd_cluster.members[2]
        hung.process.pause()
        message = await judged(peers, "server-3", "Unhealthy")
        assert message.startswith(f"failed to check etcd member status: {hung.client_url} did not respond in 1 s")
        await peers.receive(QuorumEvaluated)
        assert side.reasons()["node-of-server-1"] == side.reasons()["node-of-server-2"] == "MemberNotLearner"
        while (await peers.receive(QuorumEvaluated)).critical_nodes != ("node-of-server-1", "node-of-server-2"):
            pass
        hung.process.resume()
        await judged(peers, "server-3", "MemberNotLearner")


async def test_conditions_become_unknown_without_quorum_or_reachable_member(
    etcd_cluster: EtcdCluster,
) -> None:
    async with alone(EtcdManager(config(etcd_cluster, period=Duration(0.5)), Environment())) as peers:
        side = await begin(peers)
        await judged(peers, "server-1", "MemberNotLearner")
        for member in etcd_cluster.members[1:]:
            member.process.kill()
        assert await judged(peers, "server-1", "LeaderMissing") == "no majority of the etcd voters agrees on a leader"
        etcd_cluster.members[0].process.kill()
        while set(side.reasons().values()) != {"ObserverStale"}:
            await stale(peers)
        assert "connection refused" in peers.module.waits_for
