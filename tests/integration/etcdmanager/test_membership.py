"""The evaluation and membership changes of each cycle, when real members with mutual TLS join, hang or fail."""

import pytest
from aetcd import rpc

from modules.etcdmanager.decide.members import NOT_A_MEMBER
from modules.etcdmanager.decide.next_change import Evict, Promote
from modules.etcdmanager.decide.quorum import orphans
from modules.etcdmanager.probe.channels import Channels
from tests.support.etcd.cycles import config, follower, id_of, reasons, state_of_node, watching
from tests.support.servers.etcd import EtcdCluster
from tests.support.servers.processes import free_ports

VOTES, LEARNS = "MemberNotLearner", "MemberIsLearner"
THREE = ("server-1", "server-2", "server-3")


async def alarm(cluster: EtcdCluster, kind: int, member_id: int) -> None:
    """Raise an alarm, as a member with a full disk would."""
    channels = Channels(config(cluster))
    request = rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=member_id, alarm=kind)
    leader = cluster.leader()
    assert leader is not None
    await channels.call(leader.client_url, rpc.MaintenanceStub, "Alarm", request, 5)
    await channels.close()


async def test_caught_up_learner_becomes_voter_in_same_cycle(etcd_cluster: EtcdCluster) -> None:
    async with watching(etcd_cluster) as watch:
        first = await watch.one_pass()
        assert reasons(first, *THREE) == [VOTES] * 3
        assert state_of_node(first, "server-4") == NOT_A_MEMBER
        learner = etcd_cluster.add_learner("server-4")
        done = await watch.until(lambda result: result.action)
        assert isinstance(done.action, Promote)
        assert reasons(done, "server-4") == [VOTES]
        etcd_cluster.wait_healthy(learner)
        later = await watch.one_pass()
        assert reasons(later, *THREE, "server-4") == [VOTES] * 4
        assert [kind for _, kind in watch.actions] == ["done"]
        assert etcd_cluster.ctl("get", "--prefix", "beehive/") == ""
        assert '"name":"server-4"' in etcd_cluster.ctl("get", "k3s/etcd/learnerProgress")


@pytest.mark.exhaustive
async def test_hung_learner_is_evicted_after_five_minutes_only_with_quorum(
    etcd_cluster: EtcdCluster,
) -> None:
    learner = etcd_cluster.add_learner("server-4")
    etcd_cluster.wait_healthy(learner)
    learner.process.pause()
    async with watching(etcd_cluster) as watch:
        first = await watch.one_pass()
        assert first.action is None
        assert reasons(first, "server-4") == [LEARNS]
        assert "accepts connections but does not respond" in state_of_node(first, "server-4").message
        voters = etcd_cluster.members[:3]
        for one in voters[1:]:
            one.process.pause()
        without = await watch.one_pass(400)
        assert without.action is None
        for one in voters[1:]:
            one.process.resume()
        evicted = await watch.until(lambda result: result.action, 30)
        assert isinstance(evicted.action, Evict)
        assert evicted.outcome is not None
        assert evicted.outcome.kind == "done"
        assert state_of_node(evicted, "server-4") == NOT_A_MEMBER
        learner.process.resume()
        after = await watch.one_pass()
        assert reasons(after, *THREE) == [VOTES] * 3
        assert len(watch.actions) == 1
        assert "panic" not in learner.process.tail(20_000)


@pytest.mark.exhaustive
async def test_new_leader_is_found_after_leader_dies(etcd_cluster: EtcdCluster) -> None:
    async with watching(etcd_cluster) as watch:
        first = await watch.one_pass()
        leader = etcd_cluster.leader()
        assert leader is not None
        leader.process.kill()
        now = await watch.one_pass()
        # Until the election, the others still name the dead leader. That does not count as a quorum.
        assert not now.evaluation.facts.has_quorum or now.evaluation.facts.leader != first.evaluation.facts.leader
        later = await watch.until(lambda result: result.evaluation.facts.has_quorum)
        assert later.evaluation.facts.term > first.evaluation.facts.term
        dead = await watch.one_pass()
        assert state_of_node(dead, leader.name).reason == "Unhealthy"
        assert state_of_node(dead, leader.name).message.endswith(f"{leader.client_url} connection refused")
        assert len(dead.evaluation.quorum.critical) == 2
        etcd_cluster.start(leader)
        assert reasons(await watch.until(lambda result: not result.evaluation.memory.silent), *THREE) == [VOTES] * 3


@pytest.mark.exhaustive
async def test_hung_member_affects_only_itself(etcd_cluster: EtcdCluster) -> None:
    hung = follower(etcd_cluster)
    async with watching(etcd_cluster) as watch:
        await watch.one_pass()
        hung.process.pause()
        await watch.one_pass()
        second = await watch.one_pass()
        assert state_of_node(second, hung.name).reason == "Unhealthy"
        others = [name for name in THREE if name != hung.name]
        assert reasons(second, *others) == [VOTES] * 2
        assert second.observed.endpoint_problems == {hung.client_url: "did not respond in 1 s"}
        hung.process.resume()
        assert reasons(await watch.until(lambda result: not result.evaluation.memory.silent), *THREE) == [VOTES] * 3


async def test_the_quorum_is_lost_and_regained(etcd_cluster: EtcdCluster) -> None:
    async with watching(etcd_cluster) as watch:
        await watch.one_pass()
        for member in etcd_cluster.members[1:]:
            member.process.kill()
        lost = await watch.until(lambda result: not result.evaluation.facts.leader)
        assert reasons(lost, *THREE) == ["LeaderMissing"] * 3
        assert not lost.observed.fenced
        assert set(lost.observed.endpoint_problems) == {one.client_url for one in etcd_cluster.members[1:]}
        assert lost.evaluation.quorum.critical == tuple(sorted(lost.observed.nodes)), "even Nodes without a member"
        assert {f"node-of-{name}" for name in THREE} < set(lost.evaluation.quorum.critical)
        for member in etcd_cluster.members[1:]:
            member.process.start()
        found = await watch.until(lambda result: len(result.evaluation.facts.alive) == 3 and result.observed.fenced)
        assert reasons(found, *THREE) == [VOTES] * 3
        assert watch.actions == []


@pytest.mark.exhaustive
async def test_alarm_is_attributed_to_the_member_it_names(etcd_cluster: EtcdCluster) -> None:
    await alarm(etcd_cluster, rpc.NOSPACE, id_of(etcd_cluster, "server-2"))
    await alarm(etcd_cluster, rpc.CORRUPT, id_of(etcd_cluster, "server-3"))
    await alarm(etcd_cluster, rpc.NOSPACE, 77)
    async with watching(etcd_cluster) as watch:
        result = await watch.one_pass()
        assert state_of_node(result, "server-1").reason == VOTES
        assert state_of_node(result, "server-2").message == "etcd member has status errors: alarm NOSPACE"
        assert state_of_node(result, "server-3").message == "etcd member has status errors: alarm CORRUPT"
        assert result.evaluation.quorum.why_not_add.startswith("alarm ")
        index = result.evaluation.facts.index
        assert (await watch.one_pass()).evaluation.facts.index == index  # an Alarm GET would be a Raft write


@pytest.mark.exhaustive
async def test_wrong_http_url_is_reported_only_when_needed(etcd_cluster: EtcdCluster) -> None:
    hung = follower(etcd_cluster)
    closed = f"https://127.0.0.1:{free_ports(1)[0]}"
    async with watching(etcd_cluster, http_url=closed) as watch:
        assert (await watch.one_pass()).observed.endpoint_problems == {}
        hung.process.pause()
        problem = (await watch.one_pass()).observed.endpoint_problems["etcdmanager.httpUrl"]
        assert closed in problem or "127.0.0.1" in problem
        assert "onnect" in problem
        hung.process.resume()


@pytest.mark.exhaustive
async def test_orphans_non_members_and_duplicate_names(etcd_cluster: EtcdCluster) -> None:
    async with watching(etcd_cluster) as watch:
        watch.named = ["server-1", "nobody"]
        result = await watch.one_pass()
        assert reasons(result, "server-1", "nobody") == [VOTES, "NotAMember"]
        assert sorted(one.name for one in orphans(result.observed)) == ["server-2", "server-3"]
        renamed = etcd_cluster.rename(etcd_cluster.members[2], "server-1")
        etcd_cluster.wait_healthy(renamed)
        twice = await watch.until(lambda result: len(result.evaluation.facts.alive) == 3)
        assert state_of_node(twice, "server-1").reason == "MembershipMismatch"
        assert state_of_node(twice, "server-1").message == "2 members are named server-1"
        watch.named = ["server-3"]
        assert reasons(await watch.one_pass(), "server-3") == ["NotAMember"]
