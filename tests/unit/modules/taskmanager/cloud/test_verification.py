"""After a host reports success, the controller verifies its Node, and has the host roll back if it is unhealthy."""

from contextlib import asynccontextmanager

import pytest

from beehive.api.nodes.node import READY_PODS
from beehive.api.objects.nodeupgradejob import Rollback, Verification
from beehive.messages.kubernetes import (
    ApiReachabilityChanged,
    GetNodeLease,
    ListPods,
    PatchJobStatus,
    PatchNode,
    Pods,
    Rejected,
)
from beehive.messages.tasks import RollBackTask, StartTask
from modules.taskmanager.cloud.features.verification.verifier import ROLLBACK_RESEND_SECONDS
from tests.support.fakes.jobs import NEW, OLD, OLD_AGENT, a_report, phases, result, rolled_back, success
from tests.support.taskmanager.controller import ControllerHarness, unreachable

pytestmark = pytest.mark.virtual_time
UID = "uid-of-north"
TIMEOUT = 30


@pytest.fixture
async def cluster(environment):
    """Two connected nodes with current agents. A kubelet maintains each Node."""
    made = ControllerHarness(environment, "a", "b")
    made.store.leases = {"a", "b"}
    made.connect("a", "b")
    return made


@asynccontextmanager
async def started(cluster, verify=None, **spec):
    """Run a controller whose job has started node a. Node b is next, and no failure is tolerated."""
    async with cluster.run_controller():
        settings = Verification(**{"timeout_seconds": TIMEOUT, **(verify or {})})
        cluster.apply("a", "b", verify=settings, **{"failure_tolerate": "0", "timeout_seconds": 60, **spec})
        await cluster.until(cluster.started, "a is started")
        await cluster.advance()
        yield


async def succeed(cluster, **more):
    await cluster.deliver("a", success(uid=UID, **more))
    await cluster.advance(2)


def state(cluster):
    return phases(cluster.status())["a"]


async def reach(cluster, wanted, limit=3):
    await cluster.until(lambda: state(cluster) == wanted, wanted, limit=limit)


def sent(cluster, kind):
    cluster.collect_sent()
    return [body for _, body in cluster.sent_to_nodes if isinstance(body, kind)]


async def request_rollback(cluster):
    await succeed(cluster)
    await cluster.until(lambda: sent(cluster, RollBackTask), "the rollback is requested", limit=TIMEOUT)


# ---- healthy Nodes ---------------------------------------------------------------------------------------------------


async def test_healthy_node_needs_no_more_requests_than_without_verification(environment):
    async def requests(mode):
        cluster = ControllerHarness(environment, "a", "b")
        cluster.connect("a", "b")
        async with started(cluster, {"node": mode}):
            cluster.report_node("a", NEW)
            await succeed(cluster)
            assert state(cluster) == "Successful"
            return [len(cluster.peers.all_of(kind)) for kind in (PatchJobStatus, PatchNode, GetNodeLease, ListPods)]

    without = await requests("None")
    assert await requests("Auto") == without
    assert without[2:] == [0, 0]


async def test_node_keeps_its_slot_and_cordon_until_it_shows_the_version(cluster):
    async with started(cluster):
        await succeed(cluster, reason="a probe already failed before")
        await cluster.advance(TIMEOUT / 2)
        assert (state(cluster), cluster.is_cordoned("a")) == ("InProgress/Verifying", True)
        assert (cluster.started(), cluster.acknowledged(), cluster.history("a")) == (["a#1"], ["a#1.4"], "")
        assert cluster.status().waiting == f"a: verifying: the Node shows {OLD} instead of {NEW}"
        cluster.report_node("a", NEW)
        await cluster.advance(2)
        assert (state(cluster), cluster.is_cordoned("a"), cluster.history("a")) == (
            "Successful",
            False,
            f"{OLD}->{NEW}",
        )
        assert cluster.entry("a").reason == "a probe already failed before"
        assert (cluster.started(), len(cluster.peers.all_of(GetNodeLease))) == (["a#1", "b#1"], 1)


@pytest.mark.parametrize(
    ("mode", "has_lease", "version", "ready", "from_version", "passes"),
    [
        ("Auto", False, OLD, True, OLD, True),
        ("Auto", False, OLD, False, OLD, False),
        ("Auto", True, OLD, True, OLD, False),
        ("Auto", True, NEW, False, OLD, False),
        ("Auto", True, OLD, True, "v0.9.0", True),  # the Node shows the version of another program
        ("Auto", True, OLD, False, "v0.9.0", False),
        ("Required", False, OLD, True, OLD, False),
        ("Required", False, NEW, True, OLD, True),
        ("None", True, OLD, False, OLD, True),
    ],
)
async def test_what_counts_as_healthy(cluster, mode, has_lease, version, ready, from_version, passes):
    async with started(cluster, {"node": mode}):
        cluster.report_node("a", version, ready=ready)
        cluster.store.leases = {"a"} if has_lease else set()
        await succeed(cluster, from_version=from_version)
        await cluster.advance(TIMEOUT)
        assert state(cluster) == ("Successful" if passes else "InProgress/RollbackRequested")


async def test_min_ready_seconds_start_again_after_a_flap_and_may_exceed_the_timeout(cluster):
    async with started(cluster, {"min_ready_seconds": 40}):
        cluster.report_node("a", NEW)
        await succeed(cluster)
        await cluster.advance(15)
        cluster.report_node("a", NEW, ready=False)
        cluster.report_node("a", NEW)
        await cluster.advance(38)
        assert state(cluster) == "InProgress/Verifying"
        await reach(cluster, "Successful", limit=4)


async def test_node_that_turns_not_ready_within_min_ready_seconds_is_rolled_back(cluster):
    async with started(cluster, {"min_ready_seconds": 60}):
        cluster.report_node("a", NEW)
        await succeed(cluster)
        await cluster.advance(45)
        cluster.report_node("a", NEW, ready=False)
        await reach(cluster, "InProgress/RollbackRequested")


# ---- rollback --------------------------------------------------------------------------------------------------------


async def test_unhealthy_node_is_rolled_back_and_stops_the_job(cluster):
    async with started(cluster):
        cluster.report_node("a", OLD, ready=False)
        await request_rollback(cluster)
        (command,) = sent(cluster, RollBackTask)
        cause = f"verification failed after {TIMEOUT} s: the Node was not Ready"
        assert (command.uid, command.attempt, command.revision) == (UID, 1, 4)
        assert (command.from_version, command.spec.version, command.reason) == (OLD, NEW, cause)
        await cluster.deliver("a", a_report(5, uid=UID, action="RollBack", results=(result("Upgrade"),)))
        await reach(cluster, "InProgress/RollingBack")
        await cluster.advance(2 * ROLLBACK_RESEND_SECONDS)
        assert (len(sent(cluster, RollBackTask)), cluster.is_cordoned("a")) == (1, True)
        await cluster.deliver("a", rolled_back(6, uid=UID, reason=cause))
        await cluster.advance()
        assert phases(cluster.status()) == {"a": "Failure/RolledBack", "b": "Skipped/BudgetExceeded"}
        assert (cluster.status().phase, cluster.entry("a").reason) == ("Failure", cause)
        assert (cluster.is_cordoned("a"), cluster.history("a"), cluster.cancelled()) == (False, "", [])
        assert cluster.events("Node")[:3] == ["UpgradeStarted", "RollbackRequested", "UpgradeFailed"]


async def test_rollback_is_sent_only_once_it_is_stored(cluster):
    async with started(cluster):
        await succeed(cluster)
        cluster.intercept = unreachable
        await cluster.advance(2 * TIMEOUT)
        assert sent(cluster, RollBackTask) == []
        cluster.intercept = None
        await cluster.until(lambda: sent(cluster, RollBackTask), "the rollback is requested", limit=15)


async def test_rollback_is_repeated_periodically_on_reconnect_and_by_a_new_leader(cluster):
    async with started(cluster):
        await request_rollback(cluster)
        await cluster.advance(ROLLBACK_RESEND_SECONDS + 1)
        assert len(sent(cluster, RollBackTask)) == 2
        cluster.connect("a")
        await cluster.advance(1)
        assert len(sent(cluster, RollBackTask)) == 3
    async with cluster.run_controller():
        await cluster.advance(1)
        assert sent(cluster, RollBackTask) == [sent(cluster, RollBackTask)[0]] * 4
        assert cluster.started() == ["a#1"]


@pytest.mark.parametrize("legacy", [False, True])
async def test_agent_that_cannot_roll_back_ends_unhealthy(cluster, legacy):
    cluster.connect("a", legacy=legacy)
    async with started(cluster):
        if not legacy:
            await cluster.deliver("a", a_report(2, uid=UID))
            await cluster.advance()
            cluster.connect("a", agent=OLD_AGENT)
        await cluster.deliver("a", success(attempt=-1, uid="", results=()) if legacy else success(uid=UID))
        await reach(cluster, "Failure/NodeUnhealthy", limit=TIMEOUT + 3)
        assert cluster.entry("a").reason.endswith(f"instead of {NEW}; the agent is too old to roll back on request")
        assert (sent(cluster, RollBackTask), cluster.status().phase) == ([], "Failure")


@pytest.mark.parametrize("begins", [False, True])
async def test_silent_host_ends_unhealthy_and_only_a_late_rollback_changes_that(cluster, begins):
    async with started(cluster):
        await request_rollback(cluster)
        if begins:
            await cluster.deliver("a", a_report(5, uid=UID, action="RollBack"))
        cluster.disconnect("a")
        await reach(cluster, "Failure/NodeUnhealthy", limit=62)
        assert ("began to roll back" if begins else "did not respond") in cluster.entry("a").reason
        cluster.report_node("a", NEW)
        await succeed(cluster, revision=6)
        assert state(cluster) == "Failure/NodeUnhealthy"
        await cluster.deliver("a", rolled_back(7, uid=UID))
        await reach(cluster, "Failure/RolledBack")


async def test_keadm_posts_do_not_disturb_the_verification_but_end_the_rollback(cluster):
    """keadm's reports have revision 0, and can overtake those of the agent."""
    async with started(cluster):
        await cluster.deliver("a", success(0, uid=UID), ticket=1)
        await cluster.advance(2)
        await cluster.deliver("a", a_report(3, uid=UID, action="Upgrade"))
        await cluster.advance(TIMEOUT - 10)
        assert state(cluster) == "InProgress/Verifying"
        await succeed(cluster)
        await reach(cluster, "InProgress/RollbackRequested", limit=8)
        await cluster.deliver("a", success(0, uid=UID), ticket=2)
        await cluster.deliver("a", rolled_back(0, uid=UID), ticket=3)
        await reach(cluster, "Failure/RolledBack")
        assert cluster.entry("a").reason.startswith("verification failed"), "keadm does not know why it was asked"
        await succeed(cluster)
        assert state(cluster) == "Failure/RolledBack"


async def test_abort_lets_the_verification_and_its_rollback_finish(cluster):
    async with started(cluster):
        await succeed(cluster)
        cluster.edit("north", abort=True)
        await cluster.until(lambda: sent(cluster, RollBackTask), "the rollback is requested", limit=TIMEOUT)
        assert cluster.cancelled() == []


# ---- outages ---------------------------------------------------------------------------------------------------------


async def test_time_without_the_api_server_does_not_count(cluster):
    async with started(cluster):
        await succeed(cluster)
        await cluster.advance(TIMEOUT - 12)
        cluster.peers.publish(ApiReachabilityChanged(reachable=False))
        await cluster.advance(600)
        cluster.peers.publish(ApiReachabilityChanged(reachable=True))
        await cluster.advance(8)
        assert state(cluster) == "InProgress/Verifying"
        await reach(cluster, "InProgress/RollbackRequested", limit=4)


@pytest.mark.parametrize("recovers", [False, True])
async def test_new_leader_continues_and_does_not_count_the_time_without_one(cluster, recovers):
    async with started(cluster):
        await succeed(cluster)
    await cluster.advance(3600)
    async with cluster.run_controller():
        await cluster.advance(TIMEOUT - 2)
        assert (state(cluster), cluster.is_cordoned("a"), cluster.started()) == ("InProgress/Verifying", True, ["a#1"])
        if recovers:
            cluster.report_node("a", NEW)
        await reach(cluster, "Successful" if recovers else "InProgress/RollbackRequested")


async def test_unanswered_lease_lookup_never_fails_a_node(cluster):
    async with started(cluster):
        cluster.peers.answer(GetNodeLease, unreachable)
        await succeed(cluster)
        await cluster.advance(3 * TIMEOUT)
        assert state(cluster) == "InProgress/Verifying"
        assert "refuses connections" in cluster.status().waiting
        cluster.peers.answer(GetNodeLease, lambda _: False)
        await reach(cluster, "Successful", limit=6)


async def test_forbidden_lease_lookup_fails_the_node_without_a_rollback(cluster):
    async with started(cluster):
        cluster.peers.answer(GetNodeLease, lambda _: Rejected("apply configs/rbac.yaml", may_pass=True))
        await succeed(cluster)
        await reach(cluster, "Failure/NodeUnhealthy", limit=TIMEOUT)
        assert cluster.entry("a").reason.endswith("was not rolled back: apply configs/rbac.yaml")


@pytest.mark.parametrize("recovers", [False, True])
async def test_late_success_is_verified_without_a_slot_or_a_rollback(cluster, recovers):
    async with started(cluster):
        await cluster.until(lambda: cluster.status().phase == "Failure", "the job times out")
        await succeed(cluster)
        assert (state(cluster), cluster.is_cordoned("a")) == ("Unknown/Verifying", False)
        if recovers:
            cluster.report_node("a", NEW)
        await reach(cluster, "Successful" if recovers else "Failure/NodeUnhealthy", limit=TIMEOUT)
        await cluster.advance()
        assert (sent(cluster, RollBackTask), cluster.history("a")) == ([], f"{OLD}->{NEW}" if recovers else "")


# ---- Pods ------------------------------------------------------------------------------------------------------------


async def test_pods_without_the_permission_make_the_job_invalid(cluster):
    async with cluster.run_controller():
        cluster.apply("a", verify=Verification(pods=True))
        await cluster.until(lambda: cluster.status().reason == "Invalid", "the job is rejected", limit=3)
        assert "spec.verify.pods: Beehive may not list Pods" in cluster.status().conditions[0].message
        assert cluster.started() == []


@pytest.mark.parametrize("recovers", [False, True])
async def test_pods_that_were_ready_must_be_ready_again_across_a_leader_change(cluster, recovers):
    cluster.store.pods = {"a": Pods(ready=("shop/web", "shop/deleted"), not_ready=("shop/broken",))}
    async with started(cluster, {"pods": True}):
        cluster.store.pods = {"a": Pods(not_ready=("shop/web", "shop/broken", "shop/new"))}
        cluster.report_node("a", NEW)
    async with cluster.run_controller():
        await succeed(cluster)
        assert cluster.status().waiting == "a: verifying: Pods are not Ready again: shop/web"
        if recovers:
            cluster.store.pods = {"a": Pods(ready=("shop/web",), not_ready=("shop/broken", "shop/new"))}
        await reach(cluster, "Successful" if recovers else "InProgress/RollbackRequested", limit=TIMEOUT)
        await cluster.advance(1)
        assert (READY_PODS in cluster.store.nodes["a"].metadata.annotations) != recovers


async def test_node_is_not_started_before_its_pods_are_listed(cluster):
    async with cluster.run_controller():
        cluster.peers.answer(ListPods, lambda request: Rejected("no", may_pass=True) if request.node else Pods())
        cluster.apply("a", verify=Verification(pods=True), timeout_seconds=20)
        await cluster.advance(10)
        assert cluster.status().waiting == "a: not started, because its Pods could not be listed: no"
        await reach(cluster, "Failure/CordonFailed", limit=20)
        assert (cluster.started(), cluster.writes(PatchNode)) == ([], 0)


# ---- Nodes that are not Ready, and rollback jobs ---------------------------------------------------------------------


@pytest.mark.parametrize("shown", [NEW, "v1.24.0"])
@pytest.mark.parametrize("allowed", [False, True])
async def test_version_of_a_not_ready_node_decides_nothing(cluster, shown, allowed):
    async with cluster.run_controller():
        cluster.report_node("a", shown, ready=False)
        cluster.apply("a", allow_not_ready=allowed)
        await cluster.advance()
        assert (state(cluster), cluster.started()) == (("InProgress", ["a#1"]) if allowed else ("Skipped/NotReady", []))


async def test_unmaintained_node_that_was_not_ready_before_has_not_turned_not_ready(cluster):
    async with cluster.run_controller():
        cluster.report_node("a", OLD, ready=False)
        cluster.store.leases.clear()
        await cluster.advance()
        cluster.apply("a", allow_not_ready=True)
        await cluster.advance()
        await succeed(cluster)
        assert state(cluster) == "Successful"


async def test_rollback_job_sends_each_host_its_own_version(cluster):
    async with cluster.run_controller():
        cluster.report_node("a", OLD)  # its kubelet broke before it could show the new version
        cluster.report_node("b", NEW, ready=False)
        cluster.apply("a", "b", version=OLD, concurrency=2, rollback=Rollback(node_versions={"b": "v1.21.0"}))
        await cluster.advance()
        specs = [(one.spec.version, one.spec.from_backup) for one in sent(cluster, StartTask)]
        assert specs == [(OLD, True), ("v1.21.0", True)]
        cluster.report_node("b", "v1.21.0")
        await succeed(cluster, from_version=NEW, to_version=OLD)
        await cluster.deliver("b", success(uid=UID, from_version=NEW, to_version="v1.21.0"))
        await cluster.advance()
        assert phases(cluster.status()) == {"a": "Successful", "b": "Successful"}
        assert (cluster.history("a"), cluster.history("b")) == (f"{NEW}->{OLD}", f"{NEW}->v1.21.0")


async def test_rollback_job_is_never_rolled_back(cluster):
    async with started(cluster, version=OLD, rollback=Rollback()):
        cluster.report_node("a", NEW, ready=False)
        await succeed(cluster, from_version=NEW, to_version=OLD)
        await reach(cluster, "Failure/NodeUnhealthy", limit=TIMEOUT)
        assert sent(cluster, RollBackTask) == []


@pytest.mark.parametrize("after_assignment", [False, True])
@pytest.mark.parametrize(
    ("peer", "expected"),
    [({"agent": OLD_AGENT}, "Skipped/AgentTooOld"), ({"legacy": True}, "Failure/RollbackUnsupported")],
)
async def test_rollback_job_reaches_neither_an_old_agent_nor_edgecore(cluster, after_assignment, peer, expected):
    async with cluster.run_controller():
        if after_assignment:
            cluster.intercept = lambda write: cluster.connect("a", **peer) if isinstance(write, PatchNode) else None
        else:
            cluster.connect("a", **peer)
        cluster.apply("a", version=OLD, rollback=Rollback())
        await cluster.advance()
        assert (state(cluster), cluster.started()) == (expected, [])


async def test_running_rollback_is_not_sent_again_to_an_old_agent(cluster):
    async with started(cluster, version=OLD, rollback=Rollback()):
        await cluster.deliver("a", a_report(2, uid=UID))
        await cluster.advance()
        cluster.connect("a", agent=OLD_AGENT)
        await cluster.advance()
        assert (state(cluster), cluster.started()) == ("InProgress", ["a#1"])


async def test_lease_is_looked_up_late_once_the_nodes_of_a_job_show_their_versions(environment):
    cluster = ControllerHarness(environment, "a", "b", "c")
    cluster.connect("a", "b", "c")
    async with cluster.run_controller():
        cluster.apply("a", "b", "c", concurrency=3)
        await cluster.until(lambda: len(cluster.started()) == 3, "all have started")
        cluster.report_node("a", NEW)
        for node in "abc":
            await cluster.deliver(node, success(uid="uid-of-north"))
        await cluster.advance(2)
        cluster.report_node("b", NEW)  # Its watch event was behind its report. Nothing maintains the Node c.
        await cluster.until(lambda: cluster.status().phase == "Completed", "all are verified", limit=10)
        assert [request.node for request in cluster.peers.all_of(GetNodeLease)] == ["c"]
