"""The controller runs a job from `kubectl apply` to its end, and does each step in the right order."""

import asyncio
from typing import Any

import pytest

from beehive.api.objects.nodeupgradejob import FINALIZER
from beehive.environment import Environment
from beehive.messages.fleet import SendToNode
from beehive.messages.kubernetes import Conflict, PatchJob, PatchJobStatus, PatchNode, Rejected
from beehive.messages.tasks import LeaseRequest, StartTask
from tests.support.fakes.jobs import NEW, OLD, a_report, phases, rolled_back, success
from tests.support.taskmanager.controller import ControllerHarness, unreachable

pytestmark = pytest.mark.virtual_time
MINE: dict[str, Any] = {"uid": "uid-of-north"}


async def test_job_completes_with_success_rollback_and_skip(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b", "c")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a", "b", "c", concurrency=2, failure_tolerate="0.5")
        await cluster.until(lambda: len(cluster.started()) == 2, "two nodes are told")
        assert cluster.is_cordoned("a")
        await cluster.deliver("a", success(**MINE))
        await cluster.deliver("b", rolled_back(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "the job ends")
        await cluster.advance()
        assert phases(cluster.status()) == {
            "a": "Successful",
            "b": "Failure/RolledBack",
            "c": "Skipped/NotConnected",
        }
        assert sorted(cluster.acknowledged()) == ["a#1.4", "b#1.5"]
        assert [cluster.is_cordoned(node) for node in "abc"] == [False, False, False]
        assert [cluster.history(node) for node in "abc"] == [f"{OLD}->{NEW}", "", ""]
        assert cluster.started() == ["a#1", "b#1"], "nobody was told twice"
        assert cluster.writes(PatchNode) == 4, "one cordon and one uncordon of each node that was started"
        assert sorted(cluster.events()) == ["Completed", "NodeFailed", "NodesUpgraded", "Started"]
        assert sorted(cluster.events("Node")) == [
            "UpgradeFailed",
            "UpgradeSkipped",
            *["UpgradeStarted"] * 2,
            "Upgraded",
        ]


async def test_job_fails_when_failure_budget_is_exceeded(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b", "c")
    cluster.connect("a", "b", "c")
    async with cluster.run_controller():
        cluster.apply("a", "b", "c", failure_tolerate="0")
        await cluster.until(lambda: cluster.started() == ["a#1"], "the first is told")
        await cluster.deliver("a", rolled_back(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Failure", "the job ends")
        assert cluster.status().reason == "BudgetExceeded"
        await cluster.advance()
        assert cluster.started() == ["a#1"]


async def test_order_is_finalizer_init_assign_cordon_start(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        kinds = [
            type(one)
            for one in cluster.peers.sent
            if isinstance(one, PatchJob | PatchJobStatus | PatchNode | SendToNode)
        ]
        assert kinds == [PatchJob, PatchJobStatus, PatchJobStatus, PatchNode, SendToNode]
        assert cluster.store.jobs["north"].metadata.finalizers == (FINALIZER,)


async def test_no_start_before_assignment_is_stored(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    gate = asyncio.Event()

    async def slow(request: object) -> object:
        if isinstance(request, PatchJobStatus) and cluster.status().phase == "Init":
            await gate.wait()
        return cluster.commit(request)  # type: ignore[arg-type]

    cluster.intercept = slow
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.advance(20)
        assert cluster.started() == []
        assert not cluster.is_cordoned("a")
        gate.set()
        await cluster.until(cluster.started, "it is told at last")


async def test_no_start_before_cordon_is_applied(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    gate = asyncio.Event()

    async def slow(request: object) -> object:
        if isinstance(request, PatchNode) and request.name == "a":
            await gate.wait()
        return cluster.commit(request)  # type: ignore[arg-type]

    cluster.intercept = slow
    async with cluster.run_controller():
        cluster.apply("a", "b", concurrency=2)
        await cluster.until(cluster.started, "one is told")
        await cluster.deliver("a", LeaseRequest(job="north", attempt=1, action="Upgrade", **MINE))
        await cluster.advance(20)
        cluster.disconnect("a")
        cluster.connect("a")
        await cluster.advance(1)
        assert cluster.started() == ["b#1"], "each as soon as its own cordon stands, and not before"
        gate.set()
        await cluster.until(lambda: cluster.started() == ["b#1", "a#1"], "then the other")


async def test_slow_write_does_not_block_other_jobs(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")

    async def hangs(request: object) -> object:
        if isinstance(request, PatchJobStatus) and request.name == "north":
            await asyncio.sleep(3600)
        return cluster.commit(request)  # type: ignore[arg-type]

    cluster.intercept = hangs
    async with cluster.run_controller():
        cluster.apply("a")
        cluster.apply("b", name="south")
        await cluster.until(lambda: cluster.started() == ["b#1"], "the other is told", limit=5)


async def test_reports_share_a_write_and_are_acked_after_it(environment: Environment) -> None:
    names = [f"n{number}" for number in range(50)]
    cluster = ControllerHarness(environment, *names)
    cluster.connect(*names)
    async with cluster.run_controller():
        cluster.apply(*names, concurrency=50)
        await cluster.until(lambda: len(cluster.started()) == 50, "all are told")
        before = cluster.writes()
        for name in names:
            await cluster.deliver(name, a_report(1, **MINE))
        assert cluster.acknowledged() == []
        await cluster.until(lambda: len(cluster.acknowledged()) == 50, "all are acknowledged")
        assert cluster.writes() - before <= 2
        for name in names:
            await cluster.deliver(name, success(4, **MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "the job ends")
        assert cluster.writes() <= 7
        await cluster.advance()
        assert cluster.writes(PatchNode) == 100


async def test_status_writes_are_rate_limited(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=3600)
        await cluster.until(cluster.started, "it is told")
        begin, before = environment.now(), cluster.writes()
        for revision in range(1, 101):
            await cluster.deliver("a", a_report(revision, **MINE))
            await asyncio.sleep(0.1)
        await cluster.until(lambda: "a#1.100" in cluster.acknowledged(), "the last is acknowledged")
        assert cluster.writes() - before <= 3 + (environment.now() - begin) + 1
        assert len(cluster.acknowledged()) == cluster.writes() - before, "each write acknowledges its newest report"


async def test_failed_slow_writes_do_not_lower_the_write_rate(
    environment: Environment,
) -> None:
    """If the 20 s failures counted as write latency, later writes would be spaced too far apart."""
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")

    async def hang(_: object) -> object:
        await asyncio.sleep(20)
        return unreachable(None)

    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=3600)
        await cluster.until(cluster.started, "it is told")
        cluster.intercept = lambda request: hang(request) if isinstance(request, PatchJobStatus) else None
        for revision in range(1, 7):
            await cluster.deliver("a", a_report(revision, **MINE))
            await asyncio.sleep(20)
        cluster.intercept = None
        await cluster.until(lambda: "a#1.6" in cluster.acknowledged(), "it stands soon", limit=55)


async def test_lease_is_the_remaining_time_and_renewed_by_acks(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=100)
        await cluster.until(cluster.started, "it is told")
        (order,) = [body for _, body in cluster.sent_to_nodes if isinstance(body, StartTask)]
        assert 98 <= order.lease_seconds <= 100
        await cluster.advance(50)
        cluster.disconnect("a")
        cluster.connect("a")
        await cluster.until(lambda: len(cluster.started()) == 2, "it is told again in a new session")
        again = [body for _, body in cluster.sent_to_nodes if isinstance(body, StartTask)][-1]
        assert again.attempt == order.attempt
        assert 40 <= again.lease_seconds <= 51
        await cluster.deliver("a", a_report(1, **MINE))
        seen = await cluster.peers.receive(SendToNode)
        while not hasattr(seen.body, "revision"):
            seen = await cluster.peers.receive(SendToNode)
        assert 95 <= seen.body.lease_seconds <= 100  # type: ignore[union-attr]
        assert seen.answers == "m"


async def test_silent_node_times_out_and_is_cancelled_and_uncordoned(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a", "b", timeout_seconds=30, failure_tolerate="1")
        await cluster.until(lambda: cluster.started() == ["a#1", "b#1"], "the slot is free again", limit=40)
        assert phases(cluster.status()) == {"a": "Unknown/TimedOut", "b": "InProgress"}
        await cluster.until(lambda: not cluster.is_cordoned("a"), "it is uncordoned")
        assert cluster.cancelled() == ["a#1"]


async def test_suspend_and_resume(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a", "b")
        await cluster.until(cluster.started, "the first is told")
        cluster.edit("north", suspend=True)
        await cluster.deliver("a", success(**MINE))
        await cluster.advance(30)
        assert cluster.started() == ["a#1"]
        assert phases(cluster.status()) == {"a": "Successful", "b": "Pending"}
        cluster.edit("north", suspend=False)
        await cluster.until(lambda: cluster.started() == ["a#1", "b#1"], "the second is told")


async def test_abort_cancels_running_nodes_once_and_ends_job(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a", "b")
        await cluster.until(cluster.started, "the first is told")
        cluster.edit("north", abort=True)
        await cluster.until(lambda: cluster.cancelled() == ["a#1"], "it is told to stop")
        await cluster.deliver("a", a_report(3, final=True, code="Aborted", **MINE))
        await cluster.until(lambda: cluster.status().phase == "Failure", "the job ends")
        await cluster.advance()
        assert (cluster.status().reason, cluster.cancelled()) == ("Aborted", ["a#1"])
        assert phases(cluster.status()) == {"a": "Skipped/Aborted", "b": "Skipped/Aborted"}
        assert not cluster.is_cordoned("a")


async def test_retry_runs_the_next_attempt(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        await cluster.deliver("a", rolled_back(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Failure", "the job ends")
        cluster.edit("north", retry=1)
        await cluster.until(lambda: cluster.started() == ["a#1", "a#2"], "it is told again")
        await cluster.deliver("a", success(9, **MINE), "late")
        await cluster.deliver("a", success(1, attempt=2, **MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "the job ends")
        assert cluster.acknowledged() == ["a#1.5", "a#1.9", "a#2.1"]
        await cluster.advance()
        assert cluster.history("a") == f"{OLD}->{NEW}"


async def test_busy_node_is_restarted_when_free(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=3600)
        await cluster.until(cluster.started, "it is told")
        await cluster.deliver("a", a_report(1, code="Busy", reason="busy with keadm, pid 7", **MINE))
        await cluster.until(lambda: phases(cluster.status()) == {"a": "Pending/Busy"}, "it is set back")
        await cluster.until(lambda: not cluster.is_cordoned("a"), "it is uncordoned")
        assert cluster.cancelled() == [], "it does nothing that could be cancelled"
        assert cluster.status().waiting == "a: busy with keadm, pid 7"
        await cluster.deliver("a", a_report(2, action="", **MINE))
        await cluster.until(lambda: cluster.started() == ["a#1", "a#1"], "it is told again", limit=10)
        assert cluster.entry("a").phase == "InProgress"


async def test_briefly_busy_node_is_restarted(environment: Environment) -> None:
    """The Busy and free reports share a write, so no reconcile ever sees the node unassigned."""
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        await cluster.deliver("a", a_report(1, action="", code="Busy", **MINE))
        await cluster.deliver("a", a_report(2, action="", **MINE))
        await cluster.until(lambda: cluster.started() == ["a#1", "a#1"], "it is told again", limit=5)
        await cluster.advance()
        assert cluster.started() == ["a#1", "a#1"]
        assert cluster.cancelled() == [], "it does not work on anything"


# ---- responses to writes --------------------------------------------------------------------------------------------


async def test_spec_edit_during_a_write_is_respected(environment: Environment) -> None:
    """The spec changes between read and write, so the controller gets a 409, reads the job and plans again."""
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    stale: list[object] = []

    def edit_first(request: object) -> object:
        if isinstance(request, PatchJobStatus) and cluster.status().phase == "Init" and not stale:
            cluster.edit("north", suspend=True)
            stale.append(cluster.commit(request))
            return stale[0]
        return None

    cluster.intercept = edit_first
    async with cluster.run_controller():
        cluster.apply("a", "b")
        await cluster.advance(20)
        assert isinstance(stale[0], Conflict)
        assert cluster.started() == []
        assert cluster.store.jobs["north"].spec.suspend
        cluster.edit("north", suspend=False)
        await cluster.until(lambda: cluster.started() == ["a#1"], "it goes on")


async def test_permanently_rejected_write_is_not_repeated(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    refused: list[PatchJobStatus] = []

    def refuse(request: object) -> object:
        if isinstance(request, PatchJobStatus) and cluster.status().phase == "InProgress" and len(refused) < 5:
            refused.append(request)
            return Rejected("status.nodeStatus[0].reasonCode: too long")
        return None

    cluster.intercept = refuse
    async with cluster.run_controller():
        cluster.apply("a", "b", concurrency=2, timeout_seconds=36000, failure_tolerate="1")
        await cluster.until(lambda: len(cluster.started()) == 2, "both are told")
        await cluster.deliver("a", rolled_back(**MINE))
        await cluster.advance(300)
        assert len(refused) == 1
        assert cluster.acknowledged() == [], "what is not stored is not acknowledged"
        assert "StatusRefused" in cluster.events()
        refused.extend([refused[0]] * 5)
        await cluster.deliver("b", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "something else is tried, with both")
        await cluster.advance()
        assert sorted(cluster.acknowledged()) == ["a#1.5", "b#1.4"]


async def test_forbidden_write_is_reported_and_retried(environment: Environment) -> None:
    """A 403 ends when permissions are granted, so the report must not have to wait for a spec edit."""
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=36000)
        await cluster.until(cluster.started, "it is told")
        forbidden = Rejected("cannot patch resource nodeupgradejobs/status", may_pass=True)
        cluster.intercept = lambda request: forbidden if isinstance(request, PatchJobStatus) else None
        await cluster.deliver("a", success(**MINE))
        await cluster.advance(300)
        assert cluster.manager.warning == "job north cannot be written: cannot patch resource nodeupgradejobs/status"
        assert cluster.events().count("StatusRefused") == 1
        assert cluster.acknowledged() == []
        cluster.intercept = None
        await cluster.until(lambda: cluster.acknowledged() == ["a#1.4"], "it stands, and is acknowledged", limit=35)
        assert (cluster.status().phase, cluster.manager.warning) == ("Completed", "")
