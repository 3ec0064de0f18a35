"""A node that etcd needs for its quorum is not upgraded, even before a new leader knows which nodes those are."""

import msgspec
import pytest

from beehive.api.nodes.inventory import AGENT_CONNECTED, INVENTORY, Inventory, TargetInfo, encoded
from beehive.api.nodes.node import CONTROL_PLANE_LABEL, EDGE_LABEL, ETCD_LABEL, NodeCondition
from beehive.api.objects.etcd import Turn, decode_turn, encode_turn
from beehive.api.objects.nodeupgradejob import Verification
from beehive.environment import Environment, rfc3339
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.kubernetes import SwapTurn
from beehive.messages.tasks import (
    LeaseRequest,
    RollBackTask,
    StartTask,
    StopLease,
    TaskReport,
)
from tests.support.fakes.jobs import NEW, OLD, OLD_AGENT, phases, success
from tests.support.taskmanager.controller import ControllerHarness, unreachable

pytestmark = pytest.mark.virtual_time


def judge(cluster: ControllerHarness, *critical: str) -> None:
    cluster.peers.publish(QuorumEvaluated(critical_nodes=critical))


def with_member(environment: Environment) -> ControllerHarness:
    """Build a cluster in which node `a` is an etcd member and `b` is not."""
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    node = cluster.store.nodes["a"]
    metadata = msgspec.structs.replace(node.metadata, labels={EDGE_LABEL: "", ETCD_LABEL: "true"})
    cluster.store.nodes["a"] = msgspec.structs.replace(node, metadata=metadata)
    return cluster


async def held_back(cluster: ControllerHarness) -> None:
    judge(cluster, "a")
    cluster.apply("a")
    await cluster.until(lambda: phases(cluster.status()) == {"a": "Pending/QuorumAtRisk"}, "it is held back")


async def still_held_back_until_judged(cluster: ControllerHarness) -> None:
    await cluster.advance(60)
    assert phases(cluster.status()) == {"a": "Pending/QuorumAtRisk"}
    assert cluster.started() == []
    judge(cluster)
    await cluster.until(cluster.started, "it may go")


async def test_etcd_node_stays_blocked_under_a_new_leader(environment: Environment) -> None:
    cluster = with_member(environment)
    async with cluster.run_controller():
        await held_back(cluster)
    async with cluster.run_controller():
        await still_held_back_until_judged(cluster)


async def test_etcd_node_stays_blocked_after_brief_lease_loss(environment: Environment) -> None:
    cluster = with_member(environment)
    async with cluster.run_controller():
        await held_back(cluster)
        cluster.lead(0)
        await cluster.advance(2)
        cluster.lead()
        await still_held_back_until_judged(cluster)


async def test_only_etcd_nodes_wait_for_the_first_quorum_result(
    environment: Environment,
) -> None:
    cluster = with_member(environment)
    async with cluster.run_controller():
        cluster.apply("a", "b", concurrency=2)
        await cluster.advance(60)
        assert phases(cluster.status()) == {"a": "Pending", "b": "InProgress"}
        assert cluster.started() == ["b#1"]
        assert "a: it is not known whether etcd needs it for its quorum" in cluster.status().waiting
        judge(cluster)
        await cluster.until(lambda: len(cluster.started()) == 2, "it may go")


async def test_etcd_node_waits_without_etcdmanager(environment: Environment) -> None:
    cluster = with_member(environment)
    async with cluster.run_controller(left_out=(QuorumEvaluated,)):
        cluster.apply("a")
        await cluster.advance(60)
        assert cluster.started() == []
        assert "this process runs without the module etcdmanager" in cluster.status().waiting


async def test_next_etcd_node_needs_a_probe_after_the_previous_one_has_ended(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")

    def probed(ago: float = 0) -> None:
        now = environment.now() - ago
        verdict = QuorumEvaluated(critical_nodes=(), nodes=("a", "b"), voters=3, observed_at=now, valid_until=now + 900)
        cluster.peers.publish(verdict)

    async with cluster.run_controller():
        probed()
        cluster.apply("a", "b", concurrency=2)
        await cluster.advance(5)
        assert cluster.started() == []
        probed()
        await cluster.until(cluster.started, "the first one starts")
        await cluster.advance(5)
        probed()
        await cluster.advance(5)
        await cluster.deliver("a", success(uid=cluster.store.jobs["north"].metadata.uid))
        await cluster.advance(5)
        probed(ago=1)  # It verifies the first node, and so began before that had ended.
        await cluster.advance(60)
        assert phases(cluster.status()) == {"a": "Successful", "b": "Pending"}
        assert cluster.status().waiting == "b: waiting for the next probe of the etcd members"
        probed()
        await cluster.until(lambda: cluster.started() == ["a#1", "b#1"], "the second one starts")


@pytest.mark.parametrize("allowed", [False, True])
async def test_started_node_is_cancelled_when_etcd_comes_to_need_it(environment: Environment, allowed: bool) -> None:
    cluster = with_member(environment)
    async with cluster.run_controller():
        judge(cluster)
        job = cluster.apply("a", allow_quorum_loss=allowed)
        await cluster.until(cluster.started, "it starts")
        judge(cluster, "a")
        await cluster.advance(5)
        assert cluster.cancelled() == ([] if allowed else ["a#1"])
        assert phases(cluster.status()) == {"a": "InProgress"}, "it keeps its slot, in case the cancel came too late"
        if not allowed:
            await cluster.deliver("a", TaskReport(job="north", uid=job.metadata.uid, attempt=1, revision=2, action=""))
            await cluster.until(lambda: phases(cluster.status()) == {"a": "Pending/QuorumAtRisk"}, "it is requeued")
            judge(cluster)
            await cluster.until(lambda: cluster.started() == ["a#1", "a#1"], "it starts again")


@pytest.mark.parametrize(
    ("silent_probes", "result"), [(0, "Successful"), (10, "Successful"), (30, "Failure/NodeUnhealthy")]
)
async def test_node_is_verified_only_once_its_member_responds_again(
    environment: Environment, silent_probes: int, result: str
) -> None:
    cluster = with_member(environment)

    async def probe(*silent: str) -> None:
        await cluster.advance(14)
        times = {"observed_at": environment.now(), "valid_until": environment.now() + 55}
        cluster.peers.publish(QuorumEvaluated(critical_nodes=(), nodes=("a",), voters=3, silent_nodes=silent, **times))
        await cluster.advance(2)

    async with cluster.run_controller():
        cluster.apply("a")
        await probe()
        await cluster.until(cluster.started, "it may go")
        await cluster.deliver("a", success(uid=cluster.store.jobs["north"].metadata.uid))
        await cluster.advance(10)
        assert phases(cluster.status()) == {"a": "InProgress/Verifying"}
        for _ in range(silent_probes):
            await probe("a")
        await probe()
        assert phases(cluster.status()) == {"a": result}


@pytest.mark.parametrize("trouble", ["stale", "blind", "doubtful"])
@pytest.mark.parametrize(
    ("allowed", "probes", "result"),
    [(False, 10, "Successful"), (False, 30, "Failure/NodeUnhealthy"), (True, 30, "Successful")],
)
async def test_node_that_the_gate_checked_needs_proof_that_its_member_is_healthy(
    environment: Environment, trouble: str, allowed: bool, probes: int, result: str
) -> None:
    cluster = with_member(environment)

    async def probe(state: str = "healthy") -> None:
        await cluster.advance(14)
        fields = {"voters": 3, "observed_at": environment.now(), "valid_until": environment.now() + 55}
        changes = {"healthy": fields, "blind": {"known": False}, "doubtful": {**fields, "doubtful_nodes": ("a",)}}
        if state != "stale":
            cluster.peers.publish(QuorumEvaluated(critical_nodes=(), nodes=("a",), **changes[state]))
        await cluster.advance(2)

    async with cluster.run_controller():
        cluster.apply("a", "b", concurrency=2, allow_quorum_loss=allowed)
        await probe()
        await cluster.until(lambda: len(cluster.started()) == 2, "both may go")
        await probe(trouble)
        for name in "ab":
            await cluster.deliver(name, success(uid=cluster.store.jobs["north"].metadata.uid))
        for _ in range(probes):
            await probe(trouble)
        assert (phases(cluster.status())["a"] == "Successful") == allowed
        await probe()
        assert phases(cluster.status()) == {"a": result, "b": "Successful"}


async def probe_two(cluster, times, silent=(), critical=()):
    for _ in range(times):
        await cluster.advance(13)
        now = cluster.environment.now()
        fields = {"nodes": ("a", "b"), "silent_nodes": silent, "observed_at": now, "valid_until": now + 55}
        cluster.peers.publish(QuorumEvaluated(critical_nodes=critical, voters=5, **fields))
        await cluster.advance(2)


@pytest.mark.parametrize(("has_begun", "allowed"), [(True, False), (False, False), (True, True)])
async def test_etcd_node_waits_for_the_host_of_a_deleted_job(
    environment: Environment, has_begun: bool, allowed: bool
) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")

    async with cluster.run_controller():
        uid = cluster.apply("a", timeout_seconds=300).metadata.uid
        await probe_two(cluster, 1)
        if has_begun:
            await cluster.deliver("a", TaskReport(job="north", uid=uid, attempt=1, revision=2, action="Upgrade"))
        cluster.apply("b", name="south", allow_quorum_loss=allowed)
        await probe_two(cluster, 1)
        cluster.delete()
        if not has_begun:
            await answer(cluster, "a", uid, 1)
        await probe_two(cluster, 30)
        assert ("b#1" in cluster.started()) == (allowed or not has_begun)
        await cluster.deliver("a", success(uid=uid))
        await probe_two(cluster, 2)
        assert "b#1" in cluster.started()


@pytest.mark.parametrize("then", ["reports", "reconnects", "member stops", "job deleted", "later job"])
async def test_etcd_node_waits_for_a_host_that_timed_out_while_its_member_runs(environment, then):
    """A host that has lost the hub goes on with its task, and cannot be cancelled."""
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")

    async with cluster.run_controller():
        job = cluster.apply("a", timeout_seconds=60)
        await probe_two(cluster, 1)
        await cluster.deliver("a", TaskReport(job="north", uid=job.metadata.uid, attempt=1, revision=1, action="Check"))
        cluster.disconnect("a")
        await probe_two(cluster, 20)
        assert cluster.entry("a").reason_code == "TimedOut"
        if then == "later job":
            cluster.connect("a")
            await answer(cluster, "a", job.metadata.uid, 2)
            later = cluster.apply("a", name="again")
            await probe_two(cluster, 1)
            cluster.report_node("a", later.spec.version)
            await cluster.deliver("a", success(job="again", uid=later.metadata.uid))
            await probe_two(cluster, 2)
            cluster.disconnect("a")
        cluster.apply("b", name="south")
        await probe_two(cluster, 2)
        if then != "later job":
            assert "b#1" not in cluster.started()
            assert "a has the turn to go down, for the job north" in cluster.status("south").waiting
        if then == "reports":
            cluster.connect("a")
            cluster.report_node("a", job.spec.version)
            await cluster.deliver("a", success(uid=job.metadata.uid))
        elif then == "reconnects":
            cluster.connect("a")
        elif then == "job deleted":
            cluster.delete()
        await probe_two(cluster, 3, silent=("a",) if then == "member stops" else ())
        if then == "job deleted":
            assert "beehive etcd end-turn" in cluster.status("south").waiting
            cluster.connect("a")
            await answer(cluster, "a", job.metadata.uid, 2)
            await probe_two(cluster, 3)
        assert ("b#1" in cluster.started()) == (then != "reconnects")


def set_connection(cluster, name, is_connected):
    """Change the session, and the Node's condition as the inventory does."""
    (cluster.connect if is_connected else cluster.disconnect)(name)
    moved = rfc3339(cluster.environment.now())
    status = cluster.store.nodes[name].status
    others = tuple(one for one in status.conditions if one.type != AGENT_CONNECTED)
    condition = NodeCondition(type=AGENT_CONNECTED, status=str(is_connected), last_transition_time=moved)
    cluster.store.nodes[name] = msgspec.structs.replace(
        cluster.store.nodes[name], status=msgspec.structs.replace(status, conditions=(*others, condition))
    )
    cluster.change_node(name)


@pytest.mark.parametrize("then", ["member stops", "returns", "turn ended"])
@pytest.mark.parametrize("erased_by", ["retry", "deletion"])
async def test_etcd_node_waits_for_a_host_that_is_still_cut_off_when_its_entry_is_gone(environment, erased_by, then):
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        job = cluster.apply("a", timeout_seconds=60, on_offline="Wait")
        await probe_two(cluster, 1)
        await cluster.deliver("a", TaskReport(job="north", uid=job.metadata.uid, attempt=1, revision=1, action="Check"))
        set_connection(cluster, "a", False)
        await probe_two(cluster, 20)
        assert cluster.entry("a").reason_code == "TimedOut"
        if erased_by == "retry":
            cluster.edit("north", retry=1)
            await cluster.until(lambda: cluster.entry("a").phase == "Pending", "the retry")
            cluster.edit("north", suspend=True)
        else:
            cluster.delete()
        cluster.apply("b", name="south")
        await probe_two(cluster, 3)
        assert "b#1" not in cluster.started()
        assert "beehive etcd end-turn" in cluster.status("south").waiting
        if then == "returns":
            cancels = len(cluster.cancelled())
            set_connection(cluster, "a", True)
            await cluster.until(lambda: len(cluster.cancelled()) > cancels, "the host is asked")
            await answer(cluster, "a", job.metadata.uid, 2)
        elif then == "turn ended":
            cluster.store.turn = ""
        await probe_two(cluster, 3, silent=("a",) if then == "member stops" else ())
        assert "b#1" in cluster.started()


async def answer(cluster, name, uid, revision, code=""):
    """Deliver the report that the host is busy, or without a code that it is free."""
    await cluster.deliver(name, TaskReport(job="north", uid=uid, attempt=1, revision=revision, action="", code=code))


async def test_etcd_node_waits_for_a_host_that_says_it_is_busy(environment):
    """After a retry, such a host may still be running the attempt that has timed out."""
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        await probe_two(cluster, 1)
        uid = cluster.apply("a", "b", concurrency=2).metadata.uid
        await probe_two(cluster, 1)
        assert cluster.started() == ["a#1"]
        await answer(cluster, "a", uid, 1, "Busy")
        await probe_two(cluster, 1)
        assert cluster.entry("a").phase == cluster.entry("b").phase == "Pending"
        await probe_two(cluster, 4)
        assert (cluster.entry("a").phase, cluster.entry("b").phase) == ("InProgress", "Pending")


@pytest.mark.parametrize("then", ["both are free", "their reports are lost"])
async def test_two_busy_etcd_hosts_do_not_wait_for_each_other(environment, then):
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        await probe_two(cluster, 1)
        uid = cluster.apply("a", "b", concurrency=2, allow_quorum_loss=True, timeout_seconds=300).metadata.uid
        await probe_two(cluster, 1)
        for name in "ab":
            await answer(cluster, name, uid, 1, "Busy")
        cluster.edit("north", allow_quorum_loss=False)
        await probe_two(cluster, 10)
        assert "b#1" not in cluster.started()
        if then == "both are free":
            await answer(cluster, "a", uid, 2)
            await answer(cluster, "b", uid, 2)
        await probe_two(cluster, 2)
        assert sorted(cluster.entry(name).phase for name in "ab") == ["InProgress", "Pending"]


# ---- the turn -------------------------------------------------------------------------------------------------------


def two_servers(environment):
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    return cluster


def sent(cluster, kind):
    cluster.collect_sent()
    return [body for _, body in cluster.sent_to_nodes if isinstance(body, kind)]


async def ask_to_stop(cluster, uid):
    await cluster.deliver("a", LeaseRequest(job="north", uid=uid, attempt=1, action="Upgrade", stop_id="s", uptime=100))
    await cluster.advance(1)


async def test_unobserved_control_planes_go_one_at_a_time_until_each_is_ready_and_need_no_permission(environment):
    cluster = two_servers(environment)
    async with cluster.run_controller():
        for name in "ab":
            cluster.change_node(name, labels={EDGE_LABEL: "", CONTROL_PLANE_LABEL: ""})
        cluster.peers.publish(QuorumEvaluated(critical_nodes=(), known=False))
        uid = cluster.apply("a", "b", concurrency=3, verify=Verification(node="None")).metadata.uid
        await cluster.advance(60)
        assert [start.spec.stop_lease_wait for start in sent(cluster, StartTask)] == [0]

        cluster.report_node("a", NEW, ready=False)
        await cluster.deliver("a", success(uid=uid))
        await cluster.advance(60)
        assert phases(cluster.status()) == {"a": "Successful", "b": "Pending"}

        cluster.report_node("a", NEW)
        await cluster.until(lambda: cluster.started() == ["a#1", "b#1"], "the second one starts")


async def test_turn_outlives_its_job_and_its_leader(environment):
    cluster = two_servers(environment)
    async with cluster.run_controller():
        await probe_two(cluster, 1)
        uid = cluster.apply("a").metadata.uid
        await probe_two(cluster, 1)
        cluster.delete()
        await cluster.until(lambda: not cluster.store.jobs, "the job is gone")

    async with cluster.run_controller():
        await probe_two(cluster, 1)
        cluster.apply("b", name="south")
        await probe_two(cluster, 50)
        assert cluster.started() == ["a#1"]

        await cluster.deliver("a", success(uid=uid))
        await cluster.advance(20)
        assert decode_turn(cluster.store.turn).node == "a", "no probe has seen the cluster yet"
        await probe_two(cluster, 2)
        assert cluster.started() == ["a#1", "b#1"]


@pytest.mark.parametrize("stored", [encode_turn(Turn(since="", member="c")), "damaged", None])
@pytest.mark.parametrize("is_repair", [False, True])
async def test_only_a_repair_starts_without_the_turn(environment, stored, is_repair):
    cluster = two_servers(environment)
    async with cluster.run_controller():
        await probe_two(cluster, 1)
        cluster.store.turn = stored
        if stored is None:
            cluster.peers.answer(SwapTurn, unreachable)

        cluster.apply("a")
        await probe_two(cluster, 30, silent=("a",) if is_repair else ())

        assert [start.spec.stop_lease_wait for start in sent(cluster, StartTask)] == ([0] if is_repair else [])
        assert is_repair or cluster.entry("a").phase == "Pending"


@pytest.mark.parametrize("has_permission", [False, True])
async def test_host_that_is_cut_off_keeps_the_turn_only_if_it_has_had_a_permission(environment, has_permission):
    cluster = two_servers(environment)
    async with cluster.run_controller():
        await probe_two(cluster, 1)
        uid = cluster.apply("a").metadata.uid
        await probe_two(cluster, 1)
        if has_permission:
            await ask_to_stop(cluster, uid)
            await probe_two(cluster, 1)

        cluster.disconnect("a")
        cluster.delete()
        await probe_two(cluster, 3)

        assert bool(cluster.store.turn) == has_permission


@pytest.mark.parametrize("meanwhile", ["nothing", "a member dies", "the job is deleted"])
async def test_permission_needs_a_probe_that_began_after_the_request(environment, meanwhile):
    cluster = two_servers(environment)
    async with cluster.run_controller():
        await probe_two(cluster, 1)
        uid = cluster.apply("a").metadata.uid
        await probe_two(cluster, 1)
        await ask_to_stop(cluster, uid)
        assert sent(cluster, StopLease) == []

        if meanwhile == "the job is deleted":
            cluster.delete()
        await probe_two(cluster, 1, critical=("a",) if meanwhile == "a member dies" else ())

        (lease,) = sent(cluster, StopLease)
        assert bool(lease.refusal) == (meanwhile != "nothing")
        assert round(lease.until) == (0 if lease.refusal else 100 + 14 + 10)


async def test_rollback_after_a_failed_verification_waits_until_etcd_can_spare_the_node(environment):
    cluster = two_servers(environment)
    async with cluster.run_controller():
        await probe_two(cluster, 1)
        uid = cluster.apply("a", timeout_seconds=60, verify=Verification(timeout_seconds=30)).metadata.uid
        await probe_two(cluster, 1)
        cluster.report_node("a", NEW, ready=False)
        await cluster.deliver("a", success(uid=uid))

        await probe_two(cluster, 12, critical=("a",))
        assert sent(cluster, RollBackTask) == []
        assert "its rollback waits until etcd can spare it" in cluster.status().waiting

        await probe_two(cluster, 1)
        assert sent(cluster, RollBackTask)[0].spec.stop_lease_wait


async def test_response_to_a_cancel_that_crosses_a_new_start_does_not_end_the_turn(environment):
    """The host does not ask for a permission, because its agent is old. The agent's own upgrade reboots it."""
    cluster = two_servers(environment)
    inventory = Inventory(targets=(TargetInfo(name="beehive", version=OLD, agent=True, reboots=True),))
    async with cluster.run_controller():
        cluster.change_node("a", annotations={INVENTORY: encoded(inventory)})
        cluster.connect("a", agent=OLD_AGENT)
        await probe_two(cluster, 1)
        uid = cluster.apply("a", target="beehive").metadata.uid
        await probe_two(cluster, 1)
        await probe_two(cluster, 1, critical=("a",))
        await probe_two(cluster, 1)
        assert cluster.started() == ["a#1", "a#1"]

        cluster.edit("north", suspend=True)
        await answer(cluster, "a", uid, 1)
        await probe_two(cluster, 3)
        assert decode_turn(cluster.store.turn).node == "a"

        await answer(cluster, "a", uid, 3)
        await probe_two(cluster, 2)
        assert cluster.store.turn == ""
