"""Running next to K3s or with one Beehive process per server, and the content of the report."""

import asyncio
import logging

import pytest
from msgspec.structs import replace

from beehive.api.nodes.node import NodeCondition, NodeInfo
from beehive.environment import Environment, rfc3339
from beehive.messages.kubernetes import LeadershipChanged, PatchNodeCondition
from modules.etcdmanager.config import OWN_NAME, Config
from modules.etcdmanager.decide.next_change import Promote
from modules.etcdmanager.module import EtcdManager
from modules.etcdmanager.probe.snapshot import SILENT, Probe
from modules.etcdmanager.publish.conditions import OBSERVER_ANNOTATION
from tests.support.console.etcd import report_of
from tests.support.etcd.nodes import FakeInformer, node
from tests.support.etcd.scripted_cluster import ScriptedCluster, cluster
from tests.support.fakes.peers import Peers, alone
from tests.support.fakes.virtual_time import START

__all__ = ["cluster"]

pytestmark = pytest.mark.virtual_time

CONFIG = Config(endpoints=("https://127.0.0.1:1",))
LOCAL = Config(endpoints=("https://127.0.0.1:1",), local_endpoint="https://127.0.0.1:1")
DEAD = Probe(problem="it is dead", state=SILENT)
THREE = tuple(node(f"server-{number}", f"m-{number}") for number in range(1, 4))


def lead(peers: Peers) -> None:
    peers.publish(LeadershipChanged(until=1e12))


def theirs(now: float, reason: str = "MemberNotLearner") -> NodeCondition:
    return NodeCondition(
        type="EtcdIsVoter", status="True" if reason == "MemberNotLearner" else "False", reason=reason,
        message="as K3s says", last_heartbeat_time=rfc3339(now), last_transition_time=rfc3339(now),
    )  # fmt: skip


class TestBesideK3s:
    async def test_observes_only_until_an_unknown_manager_is_silent_for_ten_minutes(
        self, environment: Environment, cluster: ScriptedCluster, caplog: pytest.LogCaptureFixture
    ) -> None:
        caplog.set_level(logging.INFO, logger="beehive.etcdmanager")
        cluster.add(4, learner=True)
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = FakeInformer(*(node(f"server-{n}", f"m-{n}", theirs(START)) for n in range(1, 5)))
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(590)
            assert peers.all_of(PatchNodeCondition) == []
            assert cluster.actions == []
            messages = [one.message for one in caplog.records if "only observing" in one.message]
            assert messages == ["only observing: another manager writes the condition of server-1"]
            assert side.report is not None
            assert side.report.problems == ()
            await asyncio.sleep(30)
            assert len(peers.all_of(PatchNodeCondition)) == 4
            assert cluster.actions == [Promote(4, "m-4")]

    async def test_an_outage_does_not_count_as_the_other_managers_silence(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            FakeInformer(*(node(f"server-{n}", f"m-{n}", theirs(START)) for n in range(1, 4))).behind(peers)
            lead(peers)
            await asyncio.sleep(290)
            cluster.leader = 0
            await asyncio.sleep(360)
            cluster.leader = 1
            await asyncio.sleep(60)
            assert peers.all_of(PatchNodeCondition) == []

    @pytest.mark.parametrize(
        ("settings", "version", "annotations", "observing"),
        [
            ({}, "v1.34.1+k3s1", {}, "K3s manages the members"),
            ({}, "v1.34.1+rke2r1", {}, "RKE2 manages the members"),
            ({}, "", {"k3s.io/node-args": "[]"}, "K3s manages the members"),
            ({"distribution": "k3s"}, "", {}, "K3s manages the members"),
            ({"take_over": True}, "v1.34.1+k3s1", {}, ""),
            ({}, "v1.34.1", {}, ""),
        ],
    )
    async def test_never_acts_against_k3s_or_rke2_unless_configured(
        self, environment, cluster, settings, version, annotations, observing
    ):
        cluster.add(4, learner=True)
        first = node("server-1", "m-1", theirs(START))
        first.metadata.annotations.update(annotations)
        first = replace(first, status=replace(first.status, node_info=NodeInfo(kubelet_version=version)))
        async with alone(EtcdManager(replace(CONFIG, **settings), environment), environment=environment) as peers:
            side = FakeInformer(first, *THREE[1:])
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(700)
            assert (side.report.observing, side.report.problems) == (observing, ())
            assert bool(cluster.actions) == bool(peers.all_of(PatchNodeCondition)) == (not observing)

    @pytest.mark.parametrize("promote", [None, True])
    async def test_learners_are_left_to_kubeadm_unless_configured(self, environment, cluster, promote):
        cluster.add(4, learner=True)
        config = replace(CONFIG, distribution="kubeadm", promote_learners=promote)
        made = node("m-4", "")
        made = replace(made, metadata=replace(made.metadata, labels={"node-role.kubernetes.io/control-plane": ""}))
        async with alone(EtcdManager(config, environment), environment=environment) as peers:
            side = FakeInformer(made)
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(400)
            assert cluster.actions == ([Promote(4, "m-4")] if promote else [])
            assert side.reasons() == {"m-4": "MemberNotLearner" if promote else "MemberIsLearner"}

    async def test_stops_writing_when_k3s_starts(self, environment: Environment, cluster: ScriptedCluster) -> None:
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = FakeInformer(*THREE)
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(20)
            assert len(peers.all_of(PatchNodeCondition)) == 3
            side.write("server-2", theirs(environment.now(), "MemberIsLearner"))
            await asyncio.sleep(15)
            assert side.condition("server-2").reason == "MemberIsLearner"
            assert all(OBSERVER_ANNOTATION not in side.annotations(name) for name in side.nodes)
            await asyncio.sleep(500)
            assert len(peers.all_of(PatchNodeCondition)) == 3

    async def test_new_beehive_process_takes_over_immediately(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        side, last = FakeInformer(*THREE), [theirs(START)]
        for _ in range(2):
            async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
                side.behind(peers)
                lead(peers)
                await asyncio.sleep(1)
                last = [one.condition for one in peers.all_of(PatchNodeCondition)]
        assert last == []
        cluster.leader = 0
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(1)
        assert set(side.reasons().values()) == {"LeaderMissing"}

    async def test_other_replica_is_not_mistaken_for_k3s(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = FakeInformer(*THREE)
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(16)
            peers.publish(LeadershipChanged(until=0.0))
            await asyncio.sleep(1)
            side.write("server-2", theirs(environment.now(), "MemberIsLearner"))
            lead(peers)
            await asyncio.sleep(15)
            assert side.condition("server-2").reason == "MemberNotLearner"
            assert OBSERVER_ANNOTATION in side.annotations("server-2")

    async def test_observe_only_setting(self, environment: Environment, cluster: ScriptedCluster) -> None:
        cluster.add(4, learner=True)
        config = Config(endpoints=CONFIG.endpoints, observe_only=True)
        async with alone(EtcdManager(config, environment), environment=environment) as peers:
            side = FakeInformer(*THREE)
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(100)
            cluster.problem = "gone"
            await asyncio.sleep(100)
            assert (peers.all_of(PatchNodeCondition), cluster.actions) == ([], [])
            assert side.report is not None


class TestOnePerServer:
    async def test_acts_when_local_member_leads(self, environment: Environment, cluster: ScriptedCluster) -> None:
        cluster.add(4, learner=True)
        async with alone(EtcdManager(LOCAL, environment), environment=environment) as peers:
            side = FakeInformer(*THREE)
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(1)
            assert cluster.actions == [Promote(4, "m-4")]
            assert set(side.reasons().values()) == {"MemberNotLearner"}
            assert side.report is not None
            assert side.report.observer == "https://127.0.0.1:1"

    @pytest.mark.parametrize("local", [2, 0])
    async def test_follower_writes_the_report_only_while_nobody_else_does(
        self, environment: Environment, cluster: ScriptedCluster, local: int
    ) -> None:
        cluster.local = local
        cluster.add(4, learner=True)
        async with alone(EtcdManager(LOCAL, environment), environment=environment) as peers:
            side = FakeInformer(*THREE)
            side.behind(peers)
            lead(peers)
            for _ in range(10):
                side.report = report_of(now=environment.now())
                await asyncio.sleep(15)
            assert side.reports == 0
            await asyncio.sleep(100)
            assert side.reports == 5
            assert (cluster.actions, peers.all_of(PatchNodeCondition)) == ([], [])

    async def test_follower_reports_missing_leader_after_three_cycles(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        cluster.local = 2
        async with alone(EtcdManager(LOCAL, environment), environment=environment) as peers:
            side = FakeInformer(*THREE)
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(1)
            cluster.leader = 0
            await asyncio.sleep(30)
            assert peers.all_of(PatchNodeCondition) == []
            await asyncio.sleep(15)
            assert set(side.reasons().values()) == {"LeaderMissing"}

    async def test_follower_marks_old_conditions_stale(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        cluster.local = 2
        async with alone(EtcdManager(LOCAL, environment), environment=environment) as peers:
            side = FakeInformer(*(node(f"server-{n}", f"m-{n}", theirs(START)) for n in range(1, 4)))
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(900)
            assert set(side.reasons().values()) == {"ObserverStale"}

    async def test_acts_once_local_member_becomes_leader(
        self, environment: Environment, cluster: ScriptedCluster
    ) -> None:
        cluster.local = 2
        cluster.add(4, learner=True)
        async with alone(EtcdManager(LOCAL, environment), environment=environment) as peers:
            side = FakeInformer(*THREE)
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(10)
            cluster.leader, cluster.term = 2, 3
            await asyncio.sleep(10)
            assert cluster.actions == [Promote(4, "m-4")]
            assert set(side.reasons().values()) == {"MemberNotLearner"}


class TestNames:
    @pytest.mark.parametrize(
        ("config", "annotation"),
        [
            (Config(endpoints=("https://x:1",), annotations="etcd.rke2.cattle.io"), "etcd.rke2.cattle.io/node-name"),
            (Config(endpoints=("https://x:1",), name_annotation="example.org/member"), "example.org/member"),
            (Config(endpoints=("https://x:1",), name_annotation=OWN_NAME), ""),
        ],
    )
    async def test_member_name_settings_for_rke2_and_kubeadm(
        self, environment: Environment, cluster: ScriptedCluster, config: Config, annotation: str
    ) -> None:
        made = node("m-1", "")
        if annotation:
            assert made.metadata.annotations is not None
            made.metadata.annotations[annotation] = "m-1"
        async with alone(EtcdManager(config, environment), environment=environment) as peers:
            side = FakeInformer(made)
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(1)
            assert side.reasons() == {"m-1": "MemberNotLearner"}


class TestReport:
    async def test_report_is_written_in_every_cycle(self, environment: Environment, cluster: ScriptedCluster) -> None:
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = FakeInformer(*THREE)
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(100)
            assert side.reports == 7
            assert side.report is not None
            first = side.report
            assert first.healthy
            cluster.probes[3] = DEAD
            await asyncio.sleep(15)
            assert side.reports == 8
            assert side.report.healthy != first.healthy
            assert side.report.may_go_down.startswith("No: 2 of 3 voters respond")
            assert [one.why for one in side.report.members] == ["", "", "it is dead"]

    async def test_missing_config_map_is_logged_and_tolerated(
        self, environment: Environment, cluster: ScriptedCluster, caplog: pytest.LogCaptureFixture
    ) -> None:
        caplog.set_level(logging.WARNING, logger="beehive.etcdmanager")
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = FakeInformer(*THREE)
            side.no_config_map = True
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(100)
            text = "there is no ConfigMap kubeedge/beehive-etcd; kubectl apply -f configs/rbac.yaml creates it"
            assert [one.message for one in caplog.records] == [text]
            assert set(side.reasons().values()) == {"MemberNotLearner"}
            side.no_config_map = False
            await asyncio.sleep(15)
            assert side.report is not None

    async def test_gauge_values(self, environment: Environment, cluster: ScriptedCluster) -> None:
        cluster.add(4, learner=True)
        cluster.probes[4] = cluster.probes[3] = DEAD
        module = EtcdManager(CONFIG, environment)
        async with alone(module, environment=environment) as peers:
            FakeInformer(*THREE).behind(peers)
            lead(peers)
            await asyncio.sleep(16)
            assert module.gauges == {
                "etcd_membership_mismatches": 0, "etcd_voters_doubtful": 0, "etcd_healthy": 0,
                "etcd_voters": 3, "etcd_voters_living": 2, "etcd_voters_needed": 2, "etcd_learners": 1,
                "etcd_members_unhealthy": 2,
                "etcd_learner_lag_entries": 0, "etcd_learner_idle_seconds": 15.0, "etcd_ghosts": 1, "etcd_alarms": 0,
                "etcd_has_quorum": 1.0, "etcd_may_add_member": 0.0, "etcd_critical_nodes": 2, "etcd_term": 2,
                "etcd_last_success_timestamp_seconds": START + 15,
            }  # fmt: skip
            peers.publish(LeadershipChanged(until=0.0))
            await asyncio.sleep(15)
            assert module.gauges["etcd_last_success_timestamp_seconds"] == START + 30

    async def test_bad_endpoint_is_logged_once_and_reported(
        self, environment: Environment, cluster: ScriptedCluster, caplog: pytest.LogCaptureFixture
    ) -> None:
        caplog.set_level(logging.WARNING, logger="beehive.etcdmanager")
        cluster.endpoint_problems = {"nonsense": "nonsense is not a client URL of etcd"}
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side = FakeInformer(*THREE)
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(100)
            text = "nonsense: nonsense is not a client URL of etcd"
            assert [one.message for one in caplog.records] == [text]
            assert side.report is not None
            assert side.report.problems == (text,)


@pytest.mark.parametrize(("leader", "term", "is_foreign"), [(2, 3, False), (1, 4, False), (0, 2, False), (1, 2, True)])
async def test_a_write_is_another_managers_only_if_no_other_observer_can_have_acted(
    environment: Environment, cluster: ScriptedCluster, leader: int, term: int, is_foreign: bool
) -> None:
    async with alone(EtcdManager(LOCAL, environment), environment=environment) as peers:
        side = FakeInformer(*THREE)
        side.behind(peers)
        lead(peers)
        await asyncio.sleep(20)
        cluster.leader, cluster.term = leader, term
        side.write("server-1", theirs(environment.now(), "NotAMember"))
        await asyncio.sleep(15)
        assert bool(side.report.observing) == is_foreign
        assert (OBSERVER_ANNOTATION not in side.annotations("server-2")) == is_foreign


async def test_health_gauge_shows_servers_that_a_reset_has_left_out(
    environment: Environment, cluster: ScriptedCluster
) -> None:
    module = EtcdManager(CONFIG, environment)
    async with alone(module, environment=environment) as peers:
        FakeInformer(*THREE).behind(peers)
        await asyncio.sleep(20)
        assert module.gauges["etcd_healthy"] == 1
        del cluster.members[2], cluster.members[3]
        await asyncio.sleep(15)
        assert module.gauges["etcd_healthy"] == 0
