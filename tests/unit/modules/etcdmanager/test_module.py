"""The etcdmanager's I/O layer: when it probes, what it writes, and how it reports an etcd outage."""

import asyncio

import pytest
from msgspec.structs import replace

from beehive.api.nodes.node import NodeCondition
from beehive.api.objects.etcd import TURN_KEY, Turn, decode_turn, encode_turn
from beehive.config import Duration
from beehive.environment import Environment
from beehive.errors import ConfigError
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.kubernetes import (
    Conflict,
    LeadershipChanged,
    ListNodes,
    PatchNode,
    PatchNodeCondition,
    RecordEvent,
    SwapTurn,
    Unreachable,
)
from modules.etcdmanager.config import Config, checked
from modules.etcdmanager.distributions import OWN_NAME
from modules.etcdmanager.module import EtcdManager
from modules.etcdmanager.probe.snapshot import Probe
from modules.etcdmanager.publish.gate_input import verdict
from tests.support.etcd.nodes import NAME, FakeInformer, node
from tests.support.etcd.scripted_cluster import ScriptedCluster, cluster
from tests.support.fakes.peers import Peers, alone
from tests.support.fakes.virtual_time import START

__all__ = ["cluster"]

pytestmark = pytest.mark.virtual_time

CONFIG = Config(endpoints=("https://127.0.0.1:1",))
NODES = (node("server-1", "m-1"), node("server-2", "m-2"), node("server-3", "m-3"))


def lead(peers: Peers, until: float = 1e12) -> None:
    peers.publish(LeadershipChanged(until=until))


def written(peers: Peers) -> list[tuple[str, str, str]]:
    return [(one.name, one.condition.status, one.condition.reason) for one in peers.all_of(PatchNodeCondition)]


async def test_standby_probes_and_exports_but_writes_nothing(
    environment: Environment, cluster: ScriptedCluster
) -> None:
    cluster.add(4, learner=True)
    module = EtcdManager(CONFIG, environment)
    async with alone(module, environment=environment) as peers:
        FakeInformer(*NODES).behind(peers)
        await asyncio.sleep(20)
        assert (module.gauges["etcd_has_quorum"], peers.all_of(QuorumEvaluated)[-1].known) == (1, True)
        cluster.leader = 0
        await asyncio.sleep(15)
        assert module.gauges["etcd_has_quorum"] == 0
        assert ({type(one) for one in peers.sent}, cluster.actions) == ({ListNodes, QuorumEvaluated}, [])


@pytest.mark.parametrize("observe_only", [False, True])
async def test_mismatch_raises_one_event_each_time_and_a_gauge(
    environment: Environment, cluster: ScriptedCluster, observe_only: bool
) -> None:
    module = EtcdManager(replace(CONFIG, observe_only=observe_only), environment)
    async with alone(module, environment=environment) as peers:
        FakeInformer(*NODES).behind(peers)
        lead(peers)
        for times in (1, 2):
            cluster.probes[2] = Probe(member_id=2, leader=1, term=2, is_learner=True)
            await asyncio.sleep(60)
            events = [(one.name, one.reason, one.warning) for one in peers.all_of(RecordEvent)]
            assert events == [("server-2", "EtcdMembershipMismatch", True)] * times
            assert module.gauges["etcd_membership_mismatches"] == 1
            del cluster.probes[2]
            await asyncio.sleep(20)
            assert module.gauges["etcd_membership_mismatches"] == 0
        assert "the member reports that it is a learner" in peers.all_of(RecordEvent)[0].note


async def test_standby_that_reaches_no_member_stays_ready_and_exports_that(
    environment: Environment, cluster: ScriptedCluster
) -> None:
    module = EtcdManager(CONFIG, environment)
    async with alone(module, environment=environment) as peers:
        FakeInformer(*NODES).behind(peers)
        await asyncio.sleep(1)
        cluster.problem = "connection refused"
        await asyncio.sleep(200)
        assert (module.gauges["etcd_has_quorum"], module.gauges["etcd_voters_living"]) == (0, 0)
        assert module.gauges["etcd_last_success_timestamp_seconds"] == START + 0.1  # It first waits for the Lease.
        assert (peers.module.waits_for, module.warning) == ("", "cannot probe etcd: connection refused")


async def test_process_that_starts_without_an_api_server_exports_the_quorum(
    environment: Environment, cluster: ScriptedCluster
) -> None:
    cluster.leader = 0
    module = EtcdManager(CONFIG, environment)
    async with alone(module, environment=environment) as peers:
        peers.answer(ListNodes, lambda _: asyncio.sleep(5))
        lead(peers)
        await asyncio.sleep(20)
        assert (module.gauges["etcd_has_quorum"], "etcd_ghosts" in module.gauges) == (0, False)
        assert {(one.known, one.nodes) for one in peers.all_of(QuorumEvaluated)} == {(False, None)}


async def test_condition_is_removed_when_a_node_stops_being_an_etcd_node(
    environment: Environment, cluster: ScriptedCluster
) -> None:
    theirs = NodeCondition(type="EtcdIsVoter", status="True")
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        side = FakeInformer(*NODES, node("other", "", theirs, role="false"))
        side.behind(peers)
        lead(peers)
        await asyncio.sleep(1)
        assert side.condition("server-3").status == "True"
        former = side.nodes["server-3"]
        side.nodes["server-3"] = replace(former, metadata=replace(former.metadata, labels={}))
        await asyncio.sleep(15)
        assert (side.nodes["server-3"].status.conditions, list(side.annotations("server-3"))) == ((), [NAME])
        assert side.condition("other") == theirs


async def test_write_conflict_is_logged_in_one_line(
    environment: Environment, cluster: ScriptedCluster, caplog: pytest.LogCaptureFixture
) -> None:
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        FakeInformer(NODES[0]).behind(peers)
        peers.answer(PatchNode, lambda _: Conflict(NODES[0]))
        lead(peers)
        await asyncio.sleep(1)
        assert written(peers) == [], "a condition without the annotation would never be removed"
    assert [vars(one)["reason"] for one in caplog.records if one.message == "annotations not written"] == [
        "another writer changed it at the same time; the next cycle tries again"
    ]


async def test_unchanged_conditions_are_rewritten_only_as_heartbeat(
    environment: Environment, cluster: ScriptedCluster
) -> None:
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        side = FakeInformer(node("server-1", "m-1"), node("gone", "m-9"), node("worker", "m-1", role="false"))
        side.behind(peers)
        lead(peers)
        await asyncio.sleep(290)
        assert written(peers) == [("server-1", "True", "MemberNotLearner"), ("gone", "False", "NotAMember")]
        assert len(peers.all_of(PatchNode)) == 2
        await asyncio.sleep(30)
        assert len(written(peers)) == 4
        assert len(peers.all_of(PatchNode)) == 2
        first, _, again, _ = peers.all_of(PatchNodeCondition)
        assert first.condition.last_transition_time == again.condition.last_transition_time
        assert first.condition.last_heartbeat_time != again.condition.last_heartbeat_time


async def test_failed_write_is_retried_next_cycle(environment: Environment, cluster: ScriptedCluster) -> None:
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        side = FakeInformer(NODES[0])
        side.refuses = lambda _: Unreachable("503")
        side.behind(peers)
        lead(peers)
        await asyncio.sleep(40)
        assert len(written(peers)) == 3


async def test_etcd_outage_marks_conditions_stale_after_three_periods(
    environment: Environment, cluster: ScriptedCluster
) -> None:
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        side = FakeInformer(*NODES)
        side.behind(peers)
        lead(peers)
        await peers.receive(QuorumEvaluated)
        await asyncio.sleep(1)
        cluster.problem = "https://127.0.0.1:1: did not respond in 2 s"
        await asyncio.sleep(40)
        assert peers.module.waits_for == "etcd: https://127.0.0.1:1: did not respond in 2 s"
        assert set(side.reasons().values()) == {"MemberNotLearner"}
        await asyncio.sleep(16)
        assert set(side.reasons().values()) == {"ObserverStale"}
        assert {side.condition(name).status for name in side.nodes} == {"Unknown"}
        evaluation = peers.all_of(QuorumEvaluated)[-1]
        assert (evaluation.known, evaluation.nodes) == (False, ("server-1", "server-2", "server-3"))
        cluster.problem = ""
        await asyncio.sleep(15)
        assert set(side.reasons().values()) == {"MemberNotLearner"}
        assert peers.module.waits_for == ""


async def test_new_leader_evaluates_immediately(environment: Environment, cluster: ScriptedCluster) -> None:
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        FakeInformer(*NODES).behind(peers)
        for _ in range(3):
            await asyncio.sleep(16)
            lead(peers, asyncio.get_running_loop().time() + 10)
            await asyncio.sleep(0.5)
            assert peers.all_of(QuorumEvaluated)[-1].observed_at == environment.now() - 0.5
            await asyncio.sleep(0.5)


async def test_lost_etcd_leader_is_reported_in_first_cycle(environment: Environment, cluster: ScriptedCluster) -> None:
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        side = FakeInformer(*NODES)
        side.behind(peers)
        lead(peers)
        await asyncio.sleep(1)
        cluster.leader = 0
        await asyncio.sleep(15)
        assert set(side.reasons().values()) == {"LeaderMissing"}
        assert peers.all_of(QuorumEvaluated)[-1].critical_nodes == ("server-1", "server-2", "server-3")
        cluster.leader = 2
        await asyncio.sleep(15)
        assert set(side.reasons().values()) == {"MemberNotLearner"}
        assert len(written(peers)) == 9


@pytest.mark.parametrize("seconds", [1, 3600 * 24])
async def test_stable_cluster_causes_only_heartbeat_writes(
    environment: Environment, cluster: ScriptedCluster, seconds: int
) -> None:
    config = Config(endpoints=("https://x:1",), period=Duration(15), heartbeat=Duration(300))
    module = EtcdManager(config, environment)
    async with alone(module, environment=environment) as peers:
        side = FakeInformer(NODES[0])
        side.behind(peers)
        lead(peers)
        await asyncio.sleep(seconds)
        beats = 1 + (seconds - 1) // 300
        assert module.counters["passes"] == 1 + (seconds - 1) // 15
        assert (len(written(peers)), len(peers.all_of(PatchNode))) == (beats, 1)
        assert cluster.actions == []


async def test_expired_lease_stops_writes(environment: Environment, cluster: ScriptedCluster) -> None:
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        FakeInformer(*NODES).behind(peers)
        lead(peers, asyncio.get_running_loop().time() + 20)
        await asyncio.sleep(1000)
        assert len(written(peers)) == 3


@pytest.mark.parametrize(
    ("settings", "field"),
    [
        ({"cert_file": "a"}, "certFile"), ({"cert_file": "a", "key_file": "b"}, "caFile"),
        ({"local_endpoint": "https://x:1"}, "localEndpoint"), ({"probe_timeout": Duration(6)}, "probeTimeout"),
        ({"period": Duration(0)}, "period"), ({"heartbeat": Duration(1)}, "heartbeat"),
        ({"learner_stall_timeout": Duration(1)}, "learnerStallTimeout"),
        ({"node_selector": {"a=b": ""}}, "nodeSelector"), ({"take_over": True, "observe_only": True}, "takeOver"),
        ({"promotion_lag": 0}, "promotionLag"), ({"report": "x"}, "report"),
        ({"http_url": "https://{foo}:1"}, "httpUrl"), ({"http_url": "https://h:99999"}, "httpUrl"),
        ({"http_url": "127.0.0.1:2382"}, "httpUrl"),
    ],
)  # fmt: skip
def test_invalid_settings_are_named(environment: Environment, settings: dict[str, object], field: str) -> None:
    with pytest.raises(ConfigError) as wrong:
        EtcdManager(Config(**settings), environment)  # type: ignore[arg-type]
    assert f"etcdmanager.{field}" in [problem.path for problem in wrong.value.problems]


def test_defaults_are_valid() -> None:
    assert checked(Config()) == Config()


@pytest.mark.parametrize("url", ["https://127.0.0.1:2382", "https://{host}:2382", "http://[::1]:2382"])
def test_valid_http_url_is_accepted(url: str) -> None:
    assert checked(Config(http_url=url)).http_url == url


async def test_node_that_was_registered_again_gets_its_condition_in_the_next_cycle(environment, cluster):
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        (side := FakeInformer(*NODES)).behind(peers)
        lead(peers)
        await asyncio.sleep(20)
        side.nodes["server-2"] = replace(NODES[1], metadata=replace(NODES[1].metadata, resource_version="9"))
        await asyncio.sleep(15)
        assert side.condition("server-2").status == "True"


@pytest.mark.parametrize(("member", "annotation"), [("m-2", "m-2"), ("server-2-0a1b2c3d", ""), ("server-2", "")])
async def test_node_that_lost_its_label_stays_behind_the_gate(environment, cluster, member, annotation):
    cluster.add(2, name=member)
    cluster.probes[3] = Probe(problem="connection refused")
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        FakeInformer(NODES[0], node("server-2", annotation, role=""), NODES[2]).behind(peers)
        await asyncio.sleep(1)
        assert "server-2" in peers.all_of(QuorumEvaluated)[-1].critical_nodes
        cluster.problem = "connection refused"
        await asyncio.sleep(15)
        assert "server-2" in peers.all_of(QuorumEvaluated)[-1].nodes


@pytest.mark.parametrize("local", ["", "https://127.0.0.1:1"])
async def test_observer_that_no_longer_reaches_etcd_withdraws_its_yes(environment, cluster, local):
    async with alone(EtcdManager(replace(CONFIG, local_endpoint=local), environment), environment=environment) as peers:
        (side := FakeInformer(*NODES)).behind(peers)
        lead(peers)
        await asyncio.sleep(1)
        assert side.report.may_add == "yes"
        cluster.problem = "connection refused"
        await asyncio.sleep(15)
        assert side.report.may_go_down == "Unknown: no etcd endpoint responds: connection refused."
        assert side.report.may_add != "yes"
        assert side.report.critical_nodes == tuple(side.nodes), "a released controller reads only this"


async def test_cycles_that_take_longer_than_the_period_leave_time_for_the_inbox(environment, cluster, monkeypatch):
    async def slowly(*arguments, probe=cluster.probe_cluster):
        await asyncio.sleep(16)
        return await probe(*arguments)

    monkeypatch.setattr(cluster, "probe_cluster", slowly)
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        (side := FakeInformer(*NODES)).behind(peers)
        await asyncio.sleep(1)
        for _ in range(8):
            lead(peers, until=1.0)  # renewals that have run out by the time they are read
        lead(peers)
        await asyncio.sleep(60)
        assert side.reports


@pytest.mark.parametrize("is_lost", [False, True])
async def test_probe_that_outlasts_a_renewal_is_written_unless_the_lease_was_lost(
    environment, cluster, monkeypatch, is_lost
):
    async def slowly(*arguments, probe=cluster.probe_cluster):
        await asyncio.sleep(14)
        return await probe(*arguments)

    monkeypatch.setattr(cluster, "probe_cluster", slowly)
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        (side := FakeInformer(*NODES)).behind(peers)
        for number in range(60):
            lead(peers, until=0.0 if is_lost and number % 4 == 0 else asyncio.get_running_loop().time() + 10)
            await asyncio.sleep(2)
        assert bool(side.reports) != is_lost


@pytest.mark.parametrize("unassigned", ["", "2020-01-01T00:00:00Z"], ids=["running", "deleted or timed out"])
@pytest.mark.parametrize(
    ("voters", "in_job", "is_dead", "waits"),
    [
        (3, 2, False, True),
        (3, 3, False, True),
        (5, 2, False, True),
        (3, 2, True, True),
        (3, 3, True, False),
        (5, 2, True, False),
    ],
)
async def test_removal_waits_for_the_turn_of_a_job(environment, cluster, unassigned, voters, in_job, is_dead, waits):
    side = FakeInformer(*(node(f"server-{number}", f"m-{number}") for number in range(1, voters + 1)))
    for number in range(4, voters + 1):
        cluster.add(number)
    if is_dead:
        cluster.probes[3] = Probe(problem="connection refused")
    side.nodes["server-3"].metadata.annotations["etcd.k3s.cattle.io/remove"] = "true"
    side.data[TURN_KEY] = encode_turn(Turn(since="", node=f"server-{in_job}", uid="u", unassigned=unassigned))
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        side.behind(peers)
        lead(peers)
        await asyncio.sleep(120)
        assert (3 in cluster.members) == waits
        assert is_dead or side.report.critical_nodes == (), "the job must not wait for the removal too"

        del side.data[TURN_KEY]
        await asyncio.sleep(30)
        assert 3 not in cluster.members


async def test_removal_sees_a_job_that_started_on_the_report_from_before_the_request(environment, cluster):
    side = FakeInformer(node("server-1", "m-1"), node("server-2", "m-2"), node("server-3", "m-3", remove="true"))
    async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
        side.behind(peers)
        peers.answer(SwapTurn, lambda _: encode_turn(Turn(since="", node="server-2", uid="u")))
        lead(peers)
        await asyncio.sleep(60)
        assert 3 in cluster.members


async def test_turn_of_a_removal_ends_with_a_later_probe_even_by_another_observer(environment, cluster):
    side = FakeInformer(node("server-1", "m-1"), node("server-2", "m-2"), node("server-3", "m-3", remove="true"))
    for seconds, holder in ((5, "m-3"), (20, None)):
        async with alone(EtcdManager(CONFIG, environment), environment=environment) as peers:
            side.behind(peers)
            lead(peers)
            await asyncio.sleep(seconds)
        turn = decode_turn(side.data.get(TURN_KEY, ""))
        assert 3 not in cluster.members
        assert (turn and turn.member) == holder


async def test_member_that_was_removed_on_request_is_not_missed_until_it_has_rejoined(
    environment: Environment, cluster: ScriptedCluster
) -> None:
    side = FakeInformer(node("m-1", "m-1"), node("m-2", "m-2"), node("m-3", "m-3", remove="true"))
    manager = EtcdManager(replace(CONFIG, name_annotation=OWN_NAME), environment)
    async with alone(manager, environment=environment) as peers:
        side.behind(peers)
        lead(peers)
        await asyncio.sleep(50)
        assert 3 not in cluster.members
        assert verdict(side.report, {}).silent_nodes == ()
        cluster.add(3)
        await asyncio.sleep(30)
        del cluster.members[3]
        await asyncio.sleep(30)
        assert verdict(side.report, {}).silent_nodes == ("m-3",)
