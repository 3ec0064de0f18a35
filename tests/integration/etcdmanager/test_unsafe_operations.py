"""etcdmanager avoids the operations that can crash a real etcd member or break a cluster."""

import shutil
from collections.abc import Iterator

import pytest
from aetcd import rpc

from modules.etcdmanager.change import etcd_writes as changes_under_test
from modules.etcdmanager.change.etcd_writes import Changes, Outcome
from modules.etcdmanager.change.one_change import Result
from modules.etcdmanager.decide.learners import MAX_SNAPSHOT_SECONDS
from modules.etcdmanager.decide.members import NOT_A_MEMBER
from modules.etcdmanager.decide.next_change import Action, Evict, MoveLeader, Promote, Remove
from modules.etcdmanager.probe.channels import Channels
from modules.etcdmanager.probe.snapshot import Member
from tests.support.etcd.cycles import Watch, config, follower, id_of, reasons, state_of_node, watching
from tests.support.hub.throttle import Throttle
from tests.support.servers.build import ETCD, PACKAGED_ETCD, build
from tests.support.servers.etcd import EtcdCluster
from tests.support.tools.waiting import wait_until

SNAPSHOTS = ("--snapshot-count=20", "--snapshot-catchup-entries=5")
"""These flags make a new learner receive a snapshot instead of the log."""
VOTES = "MemberNotLearner"


@pytest.fixture
def one_voter(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdCluster]:
    """A single-member cluster that sends snapshots early."""
    cluster = EtcdCluster.started(tmp_path_factory.mktemp("etcd") / "one", 1, flags=SNAPSHOTS)
    yield cluster
    cluster.remove()


async def put(cluster: EtcdCluster, times: int, size: int) -> None:
    """Write `times` entries of `size` bytes each."""
    channels = Channels(config(cluster))
    for number in range(times):
        request = rpc.PutRequest(key=b"filler-%d" % number, value=b"x" * size)
        await channels.call(cluster.members[0].client_url, rpc.KVStub, "Put", request, 5)
    await channels.close()


def removed(result: Result) -> bool:
    """Return whether a removal succeeded. etcd says `unhealthy cluster` until its peers have been connected for 5 s."""
    return isinstance(result.action, Remove) and result.outcome == Outcome("done")


@pytest.mark.exhaustive
async def test_removed_follower_or_leader_is_not_probed(etcd_cluster: EtcdCluster) -> None:
    leader = etcd_cluster.leader()
    assert leader is not None
    async with watching(etcd_cluster) as watch:
        await watch.one_pass()
        watch.removals = frozenset({f"node-of-{leader.name}"})
        first = await watch.one_pass()
        assert isinstance(first.action, MoveLeader)
        done = await watch.until(removed)
        assert reasons(done, leader.name) == ["NotAMember"]
        for _ in range(3):
            await watch.one_pass()
        later = await watch.one_pass()
        assert later.evaluation.removals.fulfilled == {f"node-of-{leader.name}": leader.name}
        done_orders = [(type(action), kind) for action, kind in watch.actions if kind != "refused"]
        assert done_orders == [(MoveLeader, "done"), (Remove, "done")]
        wait_until(lambda: not leader.process.running, "the removed member ended", 10)
        assert "panic" not in leader.process.tail(50_000)
        assert "failed to find local ID" not in leader.process.tail(50_000)


async def test_healthy_voter_is_not_removed_while_another_hangs(etcd_cluster: EtcdCluster) -> None:
    """etcd 3.6 would allow the removal, because it counts a hung peer as active."""
    hung = follower(etcd_cluster)
    healthy = next(one for one in etcd_cluster.members if one not in (hung, etcd_cluster.leader()))
    hung.process.pause()
    async with watching(etcd_cluster) as watch:
        watch.removals = frozenset({f"node-of-{healthy.name}"})
        await watch.one_pass()
        result = await watch.one_pass()
        why = "1 of the 2 remaining voters would be healthy, and 2 are needed"
        assert result.evaluation.removals.refused == {f"node-of-{healthy.name}": why}
        assert watch.actions == []
        assert result.evaluation.facts.has_quorum


async def test_no_removal_with_one_of_two_voters_dead(tmp_path_factory: pytest.TempPathFactory) -> None:
    """The request would hang, and would remove the dead member as soon as it came back."""
    cluster = EtcdCluster.started(tmp_path_factory.mktemp("etcd") / "two", 2)
    try:
        dead = follower(cluster)
        async with watching(cluster) as watch:
            await watch.one_pass()
            dead.process.kill()
            watch.removals = frozenset({"node-of-server-1", "node-of-server-2"})
            result = await watch.until(lambda result: not result.evaluation.facts.leader)
            assert set(result.evaluation.removals.refused) == watch.removals
            cluster.start(dead)
            watch.removals = frozenset()
            back = await watch.until(lambda result: len(result.evaluation.facts.alive) == 2)
            assert reasons(back, "server-1", "server-2") == [VOTES] * 2
            assert watch.actions == []
    finally:
        cluster.remove()


@pytest.mark.exhaustive
async def test_unanswered_change_is_checked_instead_of_resent(
    etcd_cluster: EtcdCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(changes_under_test, "DEADLINE", 1.5)
    victim = follower(etcd_cluster)
    leader = etcd_cluster.leader()
    assert leader is not None
    send = Changes.apply_change

    async def hangs(self: Changes, action: Action, to: Member) -> Outcome:
        leader.process.pause()
        return await send(self, action, to)

    async with watching(etcd_cluster) as watch:
        await watch.one_pass()
        watch.removals = frozenset({f"node-of-{victim.name}"})
        monkeypatch.setattr(Changes, "apply_change", hangs)
        result = await watch.one_pass()
        monkeypatch.setattr(Changes, "apply_change", send)
        assert isinstance(result.action, Remove)
        assert result.outcome is not None
        assert result.outcome.kind == "unknown"
        # While the leader hangs, both responding voters are needed, so no member may be removed.
        later = await watch.until(lambda result: result.observed.fenced and result.evaluation.facts.has_quorum)
        assert later.evaluation.memory.leaving == frozenset()
        assert list(later.evaluation.removals.refused) == [f"node-of-{victim.name}"]
        assert [kind for _, kind in watch.actions] == ["unknown"]
        leader.process.resume()
        watch.removals = frozenset()
        back = await watch.until(lambda result: len(result.evaluation.facts.alive) == len(result.observed.members))
        assert reasons(back, leader.name) == [VOTES]
        assert "panic" not in victim.process.tail(50_000)


@pytest.mark.exhaustive
async def test_learner_removed_during_promotion_is_treated_as_gone(
    one_voter: EtcdCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    send = Changes.apply_change
    learner = one_voter.add_learner("server-2")
    one_voter.wait_healthy(learner)

    async def too_late(self: Changes, action: Action, to: Member) -> Outcome:
        one_voter.ctl("member", "remove", f"{action.id:x}")
        return await send(self, action, to)

    monkeypatch.setattr(Changes, "apply_change", too_late)
    async with watching(one_voter) as watch:
        result = await watch.until(lambda result: result.action)
        assert result.outcome == Outcome("refused", "not_found: etcdserver: member not found")
        assert reasons(result, "server-1", "server-2") == [VOTES, "NotAMember"]
        later = await watch.one_pass()
        assert later.action is None
        assert len(watch.actions) == 1


@pytest.mark.exhaustive
async def test_learner_joining_idle_cluster_by_snapshot_is_unblocked(one_voter: EtcdCluster) -> None:
    """The learner hangs until something is committed. Writing the progress record provides that commit."""
    await put(one_voter, 100, 10)
    learner = one_voter.add_learner("server-2")
    async with watching(one_voter) as watch:
        done = await watch.until(lambda result: result.action)
        assert isinstance(done.action, Promote)
        assert reasons(done, "server-1", "server-2") == [VOTES] * 2
        one_voter.wait_healthy(learner)


@pytest.mark.exhaustive
async def test_learner_receiving_long_snapshot_is_not_evicted(one_voter: EtcdCluster) -> None:
    await put(one_voter, 60, 200_000)
    throttle = Throttle(rate=3_000_000)
    try:
        one_voter.add_learner("server-2", throttle.through)
        async with watching(one_voter) as watch:
            in_flight = await watch.until(lambda result: reasons(result, "server-2") == ["MemberIsLearner"])
            assert in_flight.observed.progress is not None
            assert in_flight.observed.progress.snapshot
            assert "it is being sent a snapshot" in state_of_node(in_flight, "server-2").message
            for _ in range(3):
                again = await watch.one_pass(400)
                if again.observed.progress and again.observed.progress.snapshot:
                    assert again.action is None
            assert watch.now - 1_800_000_000 < MAX_SNAPSHOT_SECONDS
            throttle.rate = 1e9
            await watch.until(lambda _: watch.actions)  # On a busy machine, the snapshot may have ended above.
            assert [type(action) for action, _ in watch.actions] == [Promote]
            assert throttle.passed > 10_000_000
    finally:
        throttle.close()


@pytest.mark.exhaustive
async def test_concurrent_observers_promote_once(one_voter: EtcdCluster) -> None:
    learner = one_voter.add_learner("server-2")
    one_voter.wait_healthy(learner)
    async with watching(one_voter) as first, watching(one_voter) as second:
        for watch in (first, second, first, second):
            await watch.one_pass()
        assert len(first.actions) + len(second.actions) == 1


async def _evicted(watch: Watch) -> Evict:
    await watch.one_pass()
    await watch.one_pass(300)
    result = await watch.one_pass(1)
    assert isinstance(result.action, Evict)
    return result.action


@pytest.mark.exhaustive
async def test_etcd_3_4_is_supported(tmp_path_factory: pytest.TempPathFactory) -> None:
    """etcd 3.4.23 serves a linearizable member list locally, and does not say which member a CORRUPT alarm is for."""
    program = shutil.which("etcd")
    assert program is not None, "apt-get install etcd-server"
    cluster = EtcdCluster.started(tmp_path_factory.mktemp("etcd") / "old", 1, program)
    try:
        learner = cluster.add_learner("server-2")
        async with watching(cluster) as watch:
            done = await watch.until(lambda result: result.action)
            assert isinstance(done.action, Promote)
            assert reasons(done, "server-1", "server-2") == [VOTES] * 2
            assert done.observed.probes[id_of(cluster, "server-2")].version == "3.4.23"
            learner.process.pause()
            await watch.one_pass()
            hung = await watch.one_pass()
            assert state_of_node(hung, "server-2").reason in ("Unhealthy", "LeaderMissing")
            assert hung.evaluation.quorum.critical != ()
            learner.process.resume()
            await watch.until(lambda result: len(result.evaluation.facts.alive) == 2 and result.observed.fenced)
            watch.removals = frozenset({"node-of-server-2"})
            done = await watch.until(removed)
            assert reasons(done, "server-1", "server-2") == [VOTES, "NotAMember"]
            wait_until(lambda: not learner.process.running, "the removed member ended", 10)
            assert "panic" not in learner.process.tail(50_000)
    finally:
        cluster.remove()


@pytest.mark.exhaustive
async def test_dead_learner_of_single_voter_is_evicted_and_never_promoted(one_voter: EtcdCluster) -> None:
    """etcd would promote the learner because it had caught up, and would immediately lose its leader."""
    learner = one_voter.add_learner("server-2")
    one_voter.wait_healthy(learner)
    learner.process.kill()
    async with watching(one_voter) as watch:
        action = await _evicted(watch)
        assert action.name == "server-2"
        assert [type(one) for one, _ in watch.actions] == [Evict]
        assert (await watch.one_pass()).evaluation.quorum.why_not_add == ""


@pytest.mark.exhaustive
async def test_unstarted_learner_has_no_name_and_is_evicted(one_voter: EtcdCluster) -> None:
    learner = one_voter.add_learner("server-2")
    learner.process.kill()
    async with watching(one_voter) as watch:
        first = await watch.one_pass()
        unstarted = [one for one in first.observed.members if one.is_learner]
        if unstarted[0].name == "":
            assert state_of_node(first, "server-2") == NOT_A_MEMBER
        assert first.evaluation.quorum.why_not_add.endswith("members join one at a time")
        assert (await watch.one_pass(300)).action is None
        evicted = await watch.one_pass(1)
        assert evicted.action == Evict(unstarted[0].id, unstarted[0].name or f"{unstarted[0].id:x} (never started)")
        assert evicted.evaluation.quorum.why_not_add == ""


@pytest.mark.exhaustive
@pytest.mark.timeout(600)
@pytest.mark.parametrize(("program", "is_updated"), [(PACKAGED_ETCD, True), (PACKAGED_ETCD, False), (ETCD, False)])
async def test_former_learner_counts_only_if_it_really_votes(tmp_path, program, is_updated: bool) -> None:
    """In older releases of etcd, `member update` lists a learner as a voter without giving it a vote."""
    if is_updated and program is ETCD:
        pytest.skip("no release of etcd with that defect is packaged for this architecture")
    cluster = EtcdCluster.started(tmp_path / "etcd", 2, build(program))

    def is_inspected(result: Result) -> bool:
        return sum(one.connected is not None for one in result.observed.inspections.values()) == 3

    try:
        async with watching(cluster, promote_learners=not is_updated) as watch:
            third = cluster.add_learner("server-3")
            await watch.until(lambda result: reasons(result, third.name)[0] in (VOTES, "MemberIsLearner"), 120)
            member_id = id_of(cluster, third.name)
            if is_updated:
                update = ("member", "update", f"{member_id:x}", f"--peer-urls={third.peer_url}")
                cluster.ctl(*update, through=cluster.members[0])
                result = await watch.until(is_inspected, 120)
                assert "its metrics show a learner" in result.evaluation.findings[member_id].text
                assert "node-of-server-1" in result.evaluation.quorum.critical
            else:
                await watch.until(lambda result: result.evaluation.quorum.spare, 120)
                third.process.kill()
                cluster.start(third)
                await watch.until(lambda result: is_inspected(result) and result.evaluation.quorum.spare, 120)
    finally:
        cluster.remove()
