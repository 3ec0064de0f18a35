"""Reports from nodes: none is lost, none counts twice, and none is acknowledged before it is stored."""

import asyncio
from typing import Any

import pytest
from msgspec import structs

from beehive.environment import Environment
from beehive.message import Envelope, Lagged
from beehive.messages.fleet import SendToNode
from beehive.messages.kubernetes import Jobs, ListJobs, PatchJobStatus, PatchNode
from beehive.messages.tasks import CancelTask, LeaseRequest, ReportAck, StartTask, TaskReport
from tests.support.fakes.jobs import NEW, OLD, a_report, phases, result, rolled_back, success
from tests.support.taskmanager.controller import ControllerHarness, unreachable

pytestmark = pytest.mark.virtual_time
MINE: dict[str, Any] = {"uid": "uid-of-north"}


async def in_flight(cluster: ControllerHarness, *nodes: str, **spec: Any) -> None:
    """Create the job `north` and wait until these nodes are started."""
    cluster.connect(*nodes)
    cluster.apply(*nodes, concurrency=max(1, len(nodes)), **{"timeout_seconds": 3600, **spec})
    await cluster.until(lambda: len(cluster.started()) == len(nodes), "all are told")


# ---- acknowledgement ---------------------------------------------------------------------------------------------


async def test_report_is_acked_only_after_it_is_stored(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        cluster.intercept = lambda request: unreachable(request) if isinstance(request, PatchJobStatus) else None
        await cluster.deliver("a", success(**MINE))
        await cluster.advance(300)
        assert cluster.acknowledged() == []
        cluster.intercept = None
        await cluster.until(lambda: cluster.acknowledged() == ["a#1.4"], "it is acknowledged", limit=40)
        assert cluster.status().phase == "Completed"


async def test_duplicate_reports_count_and_are_acked_once(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    async with cluster.run_controller():
        await in_flight(cluster, "a", "b")
        for number in range(500):
            await cluster.deliver("a", success(**MINE), f"m{number}")
        await cluster.until(lambda: cluster.acknowledged() == ["a#1.4"], "the last is acknowledged")
        seen = [one.answers for one in cluster.peers.all_of(SendToNode) if isinstance(one.body, ReportAck)]
        assert seen == ["m499"]
        await cluster.deliver("a", success(**MINE))
        await cluster.deliver("a", a_report(2, **MINE))
        await cluster.until(lambda: len(cluster.acknowledged()) == 3, "late ones are acknowledged at once")
        assert (cluster.status().successful, cluster.status().in_progress) == (1, 1)


async def test_report_order_does_not_matter(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        for report in (success(4, **MINE), a_report(3, action="BackUp", **MINE), a_report(1, **MINE)):
            await cluster.deliver("a", report)
        await cluster.until(lambda: len(cluster.acknowledged()) == 3, "all are acknowledged")
        assert cluster.entry("a").phase == "Successful"
        assert cluster.cancelled() == []


async def test_reports_that_one_write_stores_share_the_last_one_s_ack(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    async with cluster.run_controller():
        await in_flight(cluster, "a", "b")
        await cluster.deliver("b", a_report(1, **MINE))
        for report in (a_report(2, **MINE), a_report(3, action="BackUp", **MINE), success(4, **MINE)):
            await cluster.deliver("a", report)
        await cluster.advance(10)
        assert cluster.acknowledged() == ["b#1.1", "a#1.4"]


async def test_pending_reports_per_node_are_limited(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        cluster.intercept = lambda request: unreachable(request) if isinstance(request, PatchJobStatus) else None
        for number in range(200):
            await cluster.deliver("a", success(4 + number, **MINE), f"m{number}", ticket=number + 1)
        await cluster.advance(1)
        assert [outcome for _, outcome in cluster.answers()] == ["not-yet"] * 136
        cluster.intercept = None
        await cluster.until(lambda: cluster.status().phase == "Completed", "what was kept is written", limit=60)


# ---- HTTP POSTs -----------------------------------------------------------------------------------------------------


async def test_post_is_answered_after_it_is_stored(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        await cluster.deliver("a", success(0, **MINE), "", ticket=7)
        await cluster.until(lambda: cluster.answers() == [(7, "seen")], "it is answered")
        assert cluster.status().phase == "Completed"
        assert cluster.acknowledged() == []


async def test_post_for_unknown_job_or_node_is_unknown(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        await cluster.deliver("a", success(0, uid="uid-of-nothing"), "", ticket=1)
        await cluster.deliver("b", success(0, **MINE), "", ticket=2)
        await cluster.until(lambda: len(cluster.answers()) == 2, "both are answered")
        assert sorted(cluster.answers()) == [(1, "unknown"), (2, "unknown")]


async def test_report_with_mismatched_name_or_uid_is_ignored(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        await cluster.deliver("a", structs.replace(success(0, **MINE), job="nojob"), "", ticket=1)
        await cluster.deliver("a", structs.replace(success(0, uid="uid-of-nothing"), attempt=-1), "", ticket=2)
        await cluster.until(lambda: len(cluster.answers()) == 2, "both are answered")
        assert sorted(cluster.answers()) == [(1, "unknown"), (2, "unknown")]
        assert cluster.entry("a").phase == "InProgress"


async def test_post_during_api_outage_is_not_yet(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")

        async def silent(_: ListJobs) -> Jobs:
            await asyncio.sleep(3600)
            return Jobs(())

        cluster.peers.answer(ListJobs, silent)
        await cluster.deliver("a", success(0, uid="uid-of-new"), "", ticket=1)
        await cluster.until(lambda: cluster.answers() == [(1, "not-yet")], "it is answered", limit=60)


async def test_post_to_a_standby_is_not_yet(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller(leads=False):
        await cluster.deliver("a", success(0, **MINE), "", ticket=1)
        await cluster.deliver("a", success(1, **MINE))
        await cluster.until(lambda: cluster.answers() == [(1, "not-yet")], "it is answered")
        assert cluster.acknowledged() == []


# ---- unknown, deleted and not yet cached jobs -----------------------------------------------------------------------


async def test_report_for_deleted_job_is_acked_and_cancelled(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        reads = len(cluster.peers.all_of(ListJobs))
        await cluster.deliver("a", success(4, uid="uid-of-nothing"))
        await cluster.deliver("a", a_report(2, uid="uid-of-nothing"))
        await cluster.until(lambda: len(cluster.acknowledged()) == 2, "both are acknowledged")
        assert cluster.cancelled() == ["a#1"], "only who still works is told to stop"
        fresh = [one for one in cluster.peers.all_of(ListJobs)[reads:] if one.fresh]
        assert 1 <= len(fresh) <= 2


async def test_report_for_uncached_job_triggers_a_list(environment: Environment) -> None:
    """Another leader assigned the node and the watch is behind. One list finds the job, and nothing is lost."""
    cluster = ControllerHarness(environment, "a", "b")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        hidden = cluster.store.jobs["north"]
    del cluster.store.jobs["north"]
    async with cluster.run_controller():
        await cluster.advance(1)
        cluster.store.jobs["north"] = hidden
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it counts")
        assert cluster.acknowledged() == ["a#1.4"]


async def test_reports_for_many_unknown_jobs_share_a_list(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        await cluster.advance(1)
        reads = len(cluster.peers.all_of(ListJobs))
        for number in range(300):
            await cluster.deliver("a", success(4, uid=f"uid-{number}"))
        await cluster.until(lambda: len(cluster.acknowledged()) == 300, "all are acknowledged")
        assert len(cluster.peers.all_of(ListJobs)) - reads <= 3


async def test_lists_for_unknown_jobs_are_rate_limited(environment: Environment) -> None:
    """Listing all jobs is expensive, and one node could trigger a list with every message."""
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")

    async def read(_: ListJobs) -> Jobs:
        await asyncio.sleep(0.3)
        return Jobs(())

    async with cluster.run_controller():
        await cluster.advance(1)
        reads = len(cluster.peers.all_of(ListJobs))
        cluster.peers.answer(ListJobs, read)
        for number in range(300):
            await cluster.deliver("a", success(4, uid=f"uid-{number}"))
            await cluster.advance(0.1)
        assert 2 <= len(cluster.peers.all_of(ListJobs)) - reads <= 11, "a tenth of the time"
        await cluster.until(lambda: len(cluster.acknowledged()) == 300, "all are acknowledged", limit=5)


@pytest.mark.parametrize("late", ["before", "after"])
async def test_late_report_does_not_affect_a_recreated_job(environment: Environment, late: str) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        cluster.delete()
        await cluster.until(lambda: "north" not in cluster.store.jobs, "the old one is gone")
        again = cluster.store.add_job("north", cluster.apply("a", name="other").spec)
        del cluster.store.jobs["other"]
        meta = type(again.metadata)(name="north", uid="uid-2", generation=1, resource_version=cluster.store.next(),
                                    creation_timestamp=again.metadata.creation_timestamp)  # fmt: skip
        again = type(again)(metadata=meta, spec=again.spec)
        cluster.store.jobs["north"] = again
        if late == "before":
            await cluster.deliver("a", rolled_back(5, **MINE))
        cluster._put(again)
        await cluster.until(lambda: len(cluster.started()) == 2, "the new one starts")
        if late == "after":
            await cluster.deliver("a", rolled_back(5, **MINE))
        await cluster.until(lambda: "a#1.5" in cluster.acknowledged(), "the late word is acknowledged")
        await cluster.advance(5)
        assert phases(cluster.status()) == {"a": "InProgress"}
        await cluster.deliver("a", success(4, uid="uid-2"))
        await cluster.until(lambda: cluster.status().phase == "Completed", "the new one ends by its own word")


async def test_report_from_a_node_outside_the_job_is_ignored(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "intruder")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        cluster.connect("intruder")
        before = cluster.status()
        await cluster.deliver("intruder", success(**MINE))
        await cluster.until(lambda: cluster.acknowledged() == ["intruder#1.4"], "it is acknowledged and dropped")
        assert cluster.status() == before


async def test_report_for_an_unknown_attempt_is_dropped(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        await cluster.deliver("a", success(4, attempt=7, **MINE))
        await cluster.until(lambda: cluster.acknowledged() == ["a#7.4"], "it is acknowledged and dropped")
        assert phases(cluster.status()) == {"a": "InProgress"}


# ---- lease requests -------------------------------------------------------------------------------------------------


async def greeted(cluster: ControllerHarness, node: str, **more: Any) -> object:
    """Send a lease request from the node, and return the types of the messages that it gets in response."""
    cluster.collect_sent()
    before = len(cluster.sent_to_nodes)
    await cluster.deliver(node, LeaseRequest(**{"job": "north", "attempt": 1, "action": "Upgrade", **MINE, **more}))
    await cluster.advance(2)
    cluster.collect_sent()
    return [type(body) for name, body in cluster.sent_to_nodes[before:] if name == node]


async def test_hello_from_assigned_node_gets_a_new_lease(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        assert await greeted(cluster, "a") == [StartTask]


async def test_hello_from_unassigned_node_gets_a_cancel(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        cluster.connect("b")
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "the job ends")
        assert await greeted(cluster, "a") == [CancelTask]
        assert await greeted(cluster, "a", attempt=0) == [CancelTask]
        assert await greeted(cluster, "a", uid="uid-of-nothing") == [CancelTask]
        assert await greeted(cluster, "b") == [CancelTask]


async def test_hello_after_abort_gets_a_cancel(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        cluster.edit("north", abort=True)
        await cluster.until(lambda: cluster.cancelled() == ["a#1"], "it is told once by itself")
        assert await greeted(cluster, "a") == [CancelTask]


async def test_hello_gets_no_lease_if_timeout_may_be_stored(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a", timeout_seconds=30)
        cluster.intercept = lambda request: unreachable(request) if isinstance(request, PatchJobStatus) else None
        await cluster.advance(40)
        assert await greeted(cluster, "a") == []


async def test_progress_without_assignment_is_cancelled(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a", timeout_seconds=30)
        await cluster.until(lambda: cluster.status().phase == "Failure", "it times out", limit=60)
        count = len(cluster.cancelled())
        await cluster.deliver("a", a_report(3, action="BackUp", **MINE))
        await cluster.until(lambda: len(cluster.cancelled()) == count + 1, "it is told to stop")
        await cluster.deliver("a", success(5, **MINE))
        await cluster.until(lambda: cluster.entry("a").phase == "Successful", "its final report counts all the same")
        assert cluster.status().phase == "Failure"
        await cluster.until(lambda: cluster.history("a") == f"{OLD}->{NEW}", "and its history is told")


@pytest.mark.parametrize("policy", ["Skip", "Wait", "Fail"])
async def test_disconnect_between_assignment_and_start(environment: Environment, policy: str) -> None:
    """The node is started if it reconnects in time. Otherwise `onOffline` applies at its deadline."""
    for back in (True, False):
        cluster = ControllerHarness(environment, "a")
        cluster.connect("a")

        def drops(request: object, cluster: ControllerHarness = cluster) -> object:
            if isinstance(request, PatchNode) and "a" in cluster.sessions and not cluster.is_cordoned("a"):
                cluster.disconnect("a")
            return None

        cluster.intercept = drops
        async with cluster.run_controller():
            cluster.apply("a", on_offline=policy, timeout_seconds=60)
            await cluster.until(lambda: cluster.is_cordoned("a"), "its cordon stands")  # noqa: B023
            await cluster.advance(40)
            assert (cluster.started(), phases(cluster.status())) == ([], {"a": "InProgress"}), "its mark stays"
            cluster.intercept = None
            if back:
                cluster.connect("a")
                await cluster.until(lambda: cluster.started() == ["a#1"], "it is told", limit=2)  # noqa: B023
                continue
            await cluster.advance(30)
            ends = {"Skip": "Skipped/NotConnected", "Wait": "Pending", "Fail": "Failure/NotConnected"}
            assert phases(cluster.status()) == {"a": ends[policy]}
            assert not cluster.is_cordoned("a")
            cluster.connect("a")
            await cluster.advance(5)
            assert cluster.started() == (["a#1"] if policy == "Wait" else [])


async def test_requeued_node_that_still_works_is_cancelled(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a", timeout_seconds=30, on_offline="Wait")
        cluster.disconnect("a")
        await cluster.until(lambda: phases(cluster.status()) == {"a": "Pending"}, "it is set back", limit=60)
        await cluster.until(lambda: not cluster.is_cordoned("a"), "it is uncordoned")
        cluster.edit("north", suspend=True)
        cluster.connect("a")
        await cluster.deliver("a", a_report(3, action="BackUp", **MINE))
        await cluster.until(lambda: phases(cluster.status()) == {"a": "Pending/Cancelling"}, "it holds no slot")
        await cluster.until(lambda: cluster.cancelled() == ["a#1"], "it is told to stop")
        await cluster.deliver("a", a_report(4, final=True, code="Aborted", **MINE))
        await cluster.until(lambda: cluster.status().phase == "Completed", "its final report closes it")


# ---- upstream EdgeCore ----------------------------------------------------------------------------------------------


def legacy(action: str, code: str | None = None, ok: bool = True) -> TaskReport:
    return TaskReport(
        job="north", uid="", attempt=-1, revision=0, action=action, results=(result(action, ok, at=2e9),),
        final=code is not None, code=code or "", from_version=OLD, to_version=NEW,
    )  # fmt: skip


async def test_edgecore_gets_one_start_and_nothing_else(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a", legacy=True)
    async with cluster.run_controller():
        cluster.apply("a", timeout_seconds=600)
        await cluster.until(cluster.started, "it is told")
        cluster.disconnect("a")
        cluster.connect("a", legacy=True)
        await cluster.deliver("a", legacy("Check"))
        await cluster.advance(10)
        cluster.edit("north", abort=True)
        await cluster.advance(10)
        await cluster.deliver("a", legacy("Upgrade", ""))
        await cluster.until(lambda: cluster.status().phase == "Failure", "the job ends")
        cluster.collect_sent()
        assert [type(body) for _, body in cluster.sent_to_nodes] == [StartTask]
        assert phases(cluster.status()) == {"a": "Successful"}


async def test_edgecore_is_not_restarted_by_a_new_leader(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", legacy=True)
    async with cluster.run_controller():
        cluster.apply("a", "b", timeout_seconds=600)
        await cluster.until(cluster.started, "it is told")
    async with cluster.run_controller():
        await cluster.advance(10)
        assert cluster.started() == ["a#1"]
        cluster.connect("b", legacy=True)
        await cluster.deliver("a", legacy("RollBack", "RolledBack"))
        await cluster.until(lambda: cluster.status().phase == "Failure", "the job ends")
        assert phases(cluster.status())["a"] == "Failure/RolledBack"


# ---- lost messages --------------------------------------------------------------------------------------------------


async def test_missed_events_trigger_a_full_list(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a")
    async with cluster.run_controller():
        await cluster.advance(1)
        job = cluster.store.add_job("north", cluster.apply("a", "b", name="gone").spec)
        del cluster.store.jobs["gone"]
        cluster.connect("b")
        cluster.peers.sent.clear()
        cluster._read = 0
        cluster.peers.module.inbox.post(Envelope("kernel", Lagged(missed=3)))
        await cluster.until(lambda: cluster.status().phase == "InProgress", "what was missed is found")
        assert job.metadata.uid == "uid-of-north"


async def test_job_completes_with_a_small_inbox(environment: Environment) -> None:
    names = [f"n{number}" for number in range(30)]
    cluster = ControllerHarness(environment, *names)
    cluster.connect(*names)
    async with cluster.run_controller(inbox=4):
        cluster.apply(*names, concurrency=30)
        await cluster.until(lambda: len(cluster.started()) == 30, "all are told")
        async with asyncio.TaskGroup() as group:
            for name in names:
                group.create_task(cluster.deliver(name, success(**MINE)))
        await cluster.until(lambda: cluster.status().phase == "Completed", "the job ends")
        await cluster.until(lambda: len(cluster.acknowledged()) == 30, "all are acknowledged")
        await cluster.advance(5)
        assert cluster.started() == [f"{name}#1" for name in names]
        assert not any(cluster.is_cordoned(name) for name in names)
        assert cluster.writes(PatchNode) == 60


async def test_ack_names_the_message_it_answers(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        await in_flight(cluster, "a")
        await cluster.deliver("a", success(**MINE), "message-17")
        await cluster.until(cluster.acknowledged, "it is acknowledged")
        (seen,) = [one for one in cluster.peers.all_of(SendToNode) if isinstance(one.body, ReportAck)]
        assert (seen.answers, seen.body.lease_seconds) == ("message-17", 0.0)  # type: ignore[union-attr]
