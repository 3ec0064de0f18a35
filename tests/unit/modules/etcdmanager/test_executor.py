"""Membership changes are applied one at a time and once, with a probe before and after each."""

import asyncio

import pytest

from beehive.environment import Environment
from beehive.messages.kubernetes import LeadershipChanged, PatchNodeCondition, RecordEvent
from modules.etcdmanager.change.etcd_writes import Outcome
from modules.etcdmanager.change.learner_records import key, read_k3s, write_own
from modules.etcdmanager.config import Config
from modules.etcdmanager.decide.learners import LearnerClock
from modules.etcdmanager.decide.next_change import Evict, MoveLeader, Promote, Remove
from modules.etcdmanager.module import EtcdManager
from modules.etcdmanager.probe.snapshot import SILENT, Member, Probe, Progress
from modules.etcdmanager.publish.node_writer import REFUSED
from tests.support.etcd.nodes import FakeInformer, node
from tests.support.etcd.scripted_cluster import ScriptedCluster, cluster
from tests.support.fakes.peers import Peers, alone
from tests.support.fakes.virtual_time import START

__all__ = ["cluster"]

pytestmark = pytest.mark.virtual_time

CONFIG = Config(endpoints=("https://127.0.0.1:1",))
DEAD = Probe(problem="it is dead", state=SILENT)
FOUR = tuple(node(f"server-{number}", f"m-{number}") for number in range(1, 5))


async def begin(peers: Peers, *nodes: object) -> FakeInformer:
    side = FakeInformer(*(nodes or FOUR))  # type: ignore[arg-type]
    side.behind(peers)
    peers.publish(LeadershipChanged(until=1e12))
    await asyncio.sleep(1)
    return side


class TestLearners:
    async def test_promotion_is_visible_in_same_cycle(self, environment: Environment, cluster: ScriptedCluster) -> None:
        cluster.add(4, learner=True)
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = await begin(peers)
            assert cluster.actions == [Promote(4, "m-4")]
            assert side.reasons()["server-4"] == "MemberNotLearner"
            assert len(peers.all_of(PatchNodeCondition)) == 4
            assert cluster.looks == 3

    async def test_change_is_dropped_if_second_probe_differs(
        self, environment: Environment, cluster: ScriptedCluster, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        cluster.add(4, learner=True)
        once = cluster.probe_cluster

        async def dies(*arguments: object) -> object:
            look = await once(*arguments)  # type: ignore[arg-type]
            cluster.probes[4] = DEAD
            return look

        monkeypatch.setattr(cluster, "probe_cluster", dies)
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            await begin(peers)
            assert cluster.actions == []

    async def test_no_change_without_confirmed_member_list(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        cluster.add(4, learner=True)
        cluster.fenced = False
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            await begin(peers)
            await asyncio.sleep(100)
            assert cluster.actions == []

    async def test_lagging_learner_is_retried_next_cycle(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        cluster.add(4, learner=True)
        cluster.outcomes = [Outcome("wait", "in sync")]
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = await begin(peers)
            assert side.reasons()["server-4"] == "MemberIsLearner"
            assert side.report is not None
            assert side.report.problems == ()
            await asyncio.sleep(15)
            assert cluster.actions == [Promote(4, "m-4")] * 2
            assert side.reasons()["server-4"] == "MemberNotLearner"

    async def test_each_cycle_commits_entry_while_learner_exists(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        """A learner that joined from a snapshot would hang on an idle cluster."""
        cluster.add(4, learner=True)
        cluster.probes[4] = DEAD
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            await begin(peers)
            await asyncio.sleep(60)
            assert cluster.kept == 5

    async def test_stalled_learner_is_evicted_after_five_minutes(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        cluster.add(4, learner=True)
        cluster.probes[4] = DEAD
        cluster.progress = Progress({1: 100, 4: 7})
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = await begin(peers)
            await asyncio.sleep(300)
            assert cluster.actions == []
            await asyncio.sleep(15)
            assert cluster.actions == [Evict(4, "m-4")]
            assert side.reasons()["server-4"] == "NotAMember"
            assert cluster.own == {key(4): write_own(LearnerClock("m-4", 7, 0, START))}
            await asyncio.sleep(15)
            assert cluster.own == {}

    @pytest.mark.parametrize("where", ["k3s", "own"])
    async def test_stall_time_is_restored_from_progress_record(
        self, environment: Environment, cluster: ScriptedCluster, where: str
    ) -> None:
        cluster.add(4, learner=True)
        cluster.probes[4] = DEAD
        text = b'{"id":4,"name":"m-4","raftAppliedIndex":7,"lastProgress":"2025-12-31T23:56:00Z"}\n'
        if where == "k3s":
            cluster.k3s = text
        else:
            cluster.own = {key(4): write_own(read_k3s(text, START)[0][4])}
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            await begin(peers)
            await asyncio.sleep(75)
            assert cluster.actions == [Evict(4, "m-4")]

    async def test_corrupt_progress_record_is_reported_and_ignored(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        cluster.k3s = b"garbage"
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = await begin(peers)
            assert set(side.reasons().values()) == {"MemberNotLearner", "NotAMember"}
            assert side.report is not None
            assert side.report.problems[0].startswith("the progress record of K3s cannot be read")


class TestOpenOutcome:
    async def test_unanswered_removal_is_not_resent_or_probed(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        """A `Status` call makes a member panic if its removal was just applied."""
        cluster.outcomes = [Outcome("unknown", "did not respond in 5 s")] * 9
        apply_change = cluster.apply_change

        async def without_an_answer(action: Evict, leader: object) -> Outcome:
            cluster.fenced = False
            return await apply_change(action, leader)  # type: ignore[arg-type]

        cluster.apply_change = without_an_answer  # type: ignore[assignment,method-assign]
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = await begin(peers, *FOUR[:2], node("server-3", "m-3", remove="true"))
            await asyncio.sleep(15)
            assert cluster.actions == [Remove(3, "m-3", "server-3")]
            await asyncio.sleep(100)
            assert cluster.actions == [Remove(3, "m-3", "server-3")]
            assert set(cluster.probed[3:]) == {frozenset({1, 2})}
            assert side.annotations("server-3")["etcd.k3s.cattle.io/remove"] == "true"
            cluster.apply(Remove(3, "m-3", "server-3"))
            cluster.fenced = True
            await asyncio.sleep(15)
            assert len(cluster.actions) == 1
            assert side.annotations("server-3")["etcd.k3s.cattle.io/removed-node-name"] == "m-3"

    async def test_lost_removal_is_resent_after_confirmed_list(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        cluster.outcomes = [Outcome("unknown", "did not respond in 5 s")]
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = await begin(peers, *FOUR[:2], node("server-3", "m-3", remove="true"))
            assert side.report is not None
            assert side.report.problems == ("remove member m-3, as requested: unknown: did not respond in 5 s",)
            await asyncio.sleep(15)
            assert cluster.actions == [Remove(3, "m-3", "server-3")] * 2

    async def test_no_change_if_lease_expires_during_probe(
        self, environment: Environment, cluster: ScriptedCluster, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        cluster.add(4, learner=True)
        once = cluster.probe_cluster

        async def slow(*arguments: object) -> object:
            await asyncio.sleep(3)
            return await once(*arguments)  # type: ignore[arg-type]

        monkeypatch.setattr(cluster, "probe_cluster", slow)
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            FakeInformer(*FOUR).behind(peers)
            peers.publish(LeadershipChanged(until=asyncio.get_running_loop().time() + 5))
            await asyncio.sleep(30)
            assert cluster.actions == []


class TestRemoval:
    async def test_removal_is_recorded_on_node(self, environment: Environment, cluster: ScriptedCluster) -> None:
        asked = node("server-3", "m-3", remove="True", node_address="10.0.0.3")
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = await begin(peers, *FOUR[:2], asked)
            await asyncio.sleep(15)
            assert cluster.actions == [Remove(3, "m-3", "server-3")]
            annotations = {name.rpartition("/")[2]: value for name, value in side.annotations("server-3").items()}
            assert annotations == {"removed-node-name": "m-3", "etcd-observer": "true"}
            assert side.reasons()["server-3"] == "NotAMember"
            assert (await peers.receive(RecordEvent)).note == "etcd member m-3 was removed"
            await asyncio.sleep(1_000)
            assert len(cluster.actions) == 1
            assert len(peers.all_of(RecordEvent)) == 1

    async def test_leader_is_moved_before_its_removal(self, environment: Environment, cluster: ScriptedCluster) -> None:
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            await begin(peers, node("server-1", "m-1", remove="true"), *FOUR[1:3])
            assert cluster.actions == [MoveLeader(3, "m-3")]
            await asyncio.sleep(15)
            assert cluster.actions == [MoveLeader(3, "m-3"), Remove(1, "m-1", "server-1")]

    async def test_refused_removal_is_annotated_until_possible(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        cluster.probes[2] = DEAD
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = await begin(peers, *FOUR[:2], node("server-3", "m-3", remove="true"))
            why = "1 of the 2 remaining voters would be healthy, and 2 are needed"
            assert side.annotations("server-3")[REFUSED] == why
            assert (await peers.receive(RecordEvent)).note == f"etcd member not removed: {why}"
            await asyncio.sleep(60)
            assert len(peers.all_of(RecordEvent)) == 1
            del cluster.probes[2]
            await asyncio.sleep(30)
            assert cluster.actions == [Remove(3, "m-3", "server-3")]
            assert REFUSED not in side.annotations("server-3")

    @pytest.mark.parametrize("value", ["false", "", "yes", "1"])
    async def test_other_annotation_values_do_not_remove(
        self, environment: Environment, cluster: ScriptedCluster, value: str
    ) -> None:
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            await begin(peers, *FOUR[:2], node("server-3", "m-3", remove=value))
            assert cluster.actions == []

    async def test_rejoined_node_can_be_removed_again(self, environment: Environment, cluster: ScriptedCluster) -> None:
        """K3s treats a second removal request as the Node rejoining."""
        again = node("server-3", "m-3", remove="true", removed_node_name="m-3-old")
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            await begin(peers, *FOUR[:2], again)
            await asyncio.sleep(15)
            assert cluster.actions == [Remove(3, "m-3", "server-3")]

    async def test_request_for_a_member_that_rejoined_under_its_name_is_refused_with_the_remedy(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        again = node("server-3", "m-3", remove="true", removed_node_name="m-3")
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = await begin(peers, *FOUR[:2], again)
            await asyncio.sleep(60)
            (event,) = peers.all_of(RecordEvent)
            assert "delete the annotation etcd.k3s.cattle.io/removed-node-name" in event.note
            assert cluster.actions == []
            del side.nodes["server-3"].metadata.annotations["etcd.k3s.cattle.io/removed-node-name"]
            await asyncio.sleep(30)
            assert cluster.actions == [Remove(3, "m-3", "server-3")]

    @pytest.mark.parametrize("name", ["", "other"])
    @pytest.mark.parametrize(("claimed", "reason"), [("m-4", "EtcdMemberRemoved"), ("m-5", "EtcdRemovalRefused")])
    async def test_beside_a_member_without_a_node_only_a_real_removal_is_reported(
        self, environment: Environment, cluster: ScriptedCluster, name: str, claimed: str, reason: str
    ) -> None:
        cluster.add(4)
        cluster.members[5] = Member(5, name)
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            await begin(peers, *FOUR[:3], node("server-4", claimed, remove="true"))
            await asyncio.sleep(60)
            assert [event.reason for event in peers.all_of(RecordEvent)] == [reason]
