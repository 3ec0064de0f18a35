"""A job continues from its status after the controller dies, loses its lease or loses the API server."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from beehive.environment import Environment
from beehive.messages.fleet import ListOnline, NodesRefused, Online, PresenceChanged
from beehive.messages.kubernetes import (
    JobChanged,
    Jobs,
    ListJobs,
    Nodes,
    PatchJobStatus,
    PatchNode,
    RecordEvent,
    Rejected,
)
from beehive.messages.tasks import CancelTask, StartTask, TaskReport
from tests.support.fakes.jobs import NEW, OLD, phases, rolled_back, success
from tests.support.taskmanager.controller import ControllerHarness, Write, unreachable

pytestmark = pytest.mark.virtual_time
MINE: dict[str, Any] = {"uid": "uid-of-north"}
NODES = ("a", "b", "c", "d")


class Hosts:
    """Fake nodes that outlive the controller. Each runs an attempt once and reports it until acknowledged."""

    def __init__(self, cluster: ControllerHarness, fails: str = "") -> None:
        self.cluster = cluster
        self.runs: list[str] = []
        """The upgrades that actually ran, as node#attempt."""
        self._fails = fails
        self._results: dict[tuple[str, str, int], TaskReport] = {}
        self._unseen: set[tuple[str, str, int]] = set()
        self._read = 0

    def listen(self) -> None:
        """Process the controller's new messages."""
        self.cluster.collect_sent()
        for node, body in self.cluster.sent_to_nodes[self._read :]:
            key = (node, body.uid, body.attempt)  # type: ignore[attr-defined]
            if isinstance(body, StartTask):
                if key not in self._results:
                    self.runs.append(f"{node}#{body.attempt}")
                    end = rolled_back if node in self._fails else success
                    self._results[key] = end(4, uid=body.uid, attempt=body.attempt)
                self._unseen.add(key)
            elif not isinstance(body, CancelTask):  # Any other message acknowledges the result.
                self._unseen.discard(key)
        self._read = len(self.cluster.sent_to_nodes)

    async def live(self) -> None:
        """Resend the unacknowledged reports every two seconds."""
        while True:
            self.listen()
            for key in sorted(self._unseen):
                await self.cluster.deliver(key[0], self._results[key])
            await asyncio.sleep(2)


async def until_dead_or(cluster: ControllerHarness, hosts: Hosts, holds: Callable[[], bool]) -> None:
    """Run the hosts until the controller is killed or the condition holds."""
    running_hosts = asyncio.ensure_future(hosts.live())
    try:
        await cluster.until(lambda: cluster.dead_at is not None or holds(), "it ends or is killed", limit=2000)
    finally:
        running_hosts.cancel()


def is_over(cluster: ControllerHarness) -> bool:
    """Return whether the job has ended and no node still has the cordon annotation."""
    job = cluster.store.jobs.get("north")
    return (
        job is not None
        and job.status.phase in ("Completed", "Failure")
        and not any(cluster.holds_annotation(node) for node in NODES)
    )


async def played(environment: Environment, kill_at: int, when: str) -> tuple[ControllerHarness, Hosts, int]:
    """Run a job of four nodes, kill the controller at write number `kill_at`, and let a second one finish."""
    cluster = ControllerHarness(environment, *NODES)
    cluster.connect(*NODES)
    hosts = Hosts(cluster, fails="b")
    count = 0

    def intercept(request: Write) -> object:
        nonlocal count
        count += 1
        if count != kill_at:
            return None
        if when == "after":
            cluster.commit(request)
        return cluster.kill()

    cluster.intercept = intercept
    async with cluster.run_controller():
        cluster.apply(*NODES, concurrency=2, failure_tolerate="0.25")
        await until_dead_or(cluster, hosts, lambda: is_over(cluster))
    cluster.intercept = None
    async with cluster.run_controller():
        await until_dead_or(cluster, hosts, lambda: is_over(cluster))
        await cluster.advance(10)
    hosts.listen()
    return cluster, hosts, count


def must_be_right(cluster: ControllerHarness, hosts: Hosts) -> None:
    assert phases(cluster.status()) == {
        "a": "Successful",
        "b": "Failure/RolledBack",
        "c": "Successful",
        "d": "Successful",
    }
    assert cluster.status().phase == "Completed"
    assert sorted(hosts.runs) == ["a#1", "b#1", "c#1", "d#1"], "each ran once"
    assert not any(cluster.is_cordoned(node) or cluster.holds_annotation(node) for node in NODES)
    assert [cluster.history(node) for node in NODES] == [f"{OLD}->{NEW}", "", f"{OLD}->{NEW}", f"{OLD}->{NEW}"]
    assert not hosts._unseen, "every word is acknowledged"


@pytest.mark.parametrize("when", ["before", "after"])
async def test_job_finishes_after_a_kill_at_any_write(environment: Environment, when: str) -> None:
    _, _, writes = await played(environment, 0, when)
    assert writes >= 12, "finalizer, Init, marks, words, four cordons and four uncordons"
    for kill_at in range(1, writes + 1):
        cluster, hosts, _ = await played(environment, kill_at, when)
        must_be_right(cluster, hosts)


@pytest.mark.parametrize("when", ["before", "after"])
async def test_concurrency_limit_holds_across_kills(environment: Environment, when: str) -> None:
    for kill_at in range(1, 16, 2):
        cluster, hosts, _ = await played(environment, kill_at, when)
        must_be_right(cluster, hosts)
        assert cluster.most_in_flight <= 2


async def test_next_leader_records_a_late_success(environment: Environment) -> None:
    """The history line is added once, and existing lines are not repeated."""
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("b", name="south")
        await cluster.until(lambda: cluster.started() == ["b#1"], "it is told")
        await cluster.deliver("b", success(job="south", uid="uid-of-south"))
        cluster.apply("a", timeout_seconds=60)
        await cluster.until(lambda: cluster.status().unknown, "the deadline has passed", limit=100)
        await cluster.advance()
        cluster.intercept = lambda request: cluster.kill() if isinstance(request, PatchNode) else None
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: cluster.dead_at is not None, "the leader is killed")
    cluster.intercept = None
    for _ in range(2):
        async with cluster.run_controller():
            await cluster.until(lambda: cluster.history("a") == f"{OLD}->{NEW}", "the next one tells it")
            await cluster.advance()
    assert [cluster.history(node) for node in "ab"] == [f"{OLD}->{NEW}"] * 2


async def test_write_with_lost_response_is_not_duplicated(environment: Environment) -> None:
    """The write was stored, but the controller was told that the API server is unreachable."""
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    lost: list[PatchJobStatus] = []

    def commit_and_lose_response(request: Write) -> object:
        if isinstance(request, PatchJobStatus) and cluster.status().phase == "Init" and not lost:
            lost.append(request)
            cluster.commit(request)
            return unreachable(request)
        return None

    cluster.intercept = commit_and_lose_response
    async with cluster.run_controller():
        cluster.apply("a", "b")
        await cluster.until(cluster.started, "it is told")
        await cluster.advance(30)
        assert cluster.started() == ["a#1"]
        assert phases(cluster.status()) == {"a": "InProgress", "b": "Pending"}


async def test_reports_stored_by_an_unanswered_write_are_acked(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    lost: list[PatchJobStatus] = []

    def commit_and_lose_response(request: Write) -> object:
        if isinstance(request, PatchJobStatus) and cluster.status().phase == "InProgress" and not lost:
            lost.append(request)
            cluster.commit(request)
            return unreachable(request)
        return None

    cluster.intercept = commit_and_lose_response
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        await cluster.deliver("a", success(**MINE))
        await cluster.deliver("a", success(**MINE), "", ticket=5)
        await cluster.until(lambda: cluster.acknowledged() == ["a#1.4"], "it is acknowledged when it is seen to stand")
        assert cluster.answers() == [(5, "seen")]
        assert cluster.status().phase == "Completed"
        await cluster.until(lambda: cluster.history("a") == f"{OLD}->{NEW}", "and the rest follows")


async def test_stale_watch_event_is_ignored(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        old = cluster.apply("a", "b")
        await cluster.until(cluster.started, "it is told")
        asked = len(cluster.peers.all_of(PatchJobStatus))
        cluster.peers.publish(JobChanged(job=old))
        await cluster.advance(10)
        assert len(cluster.peers.all_of(PatchJobStatus)) == asked, "nothing is planned from the past"
        assert len(cluster.started()) == 1


async def test_job_survives_a_five_minute_api_outage(environment: Environment) -> None:
    cluster = ControllerHarness(environment, *NODES)
    cluster.connect(*NODES)
    hosts = Hosts(cluster)
    async with cluster.run_controller():
        cluster.apply(*NODES, concurrency=4)
        await cluster.until(lambda: len(cluster.started()) == 4, "all are told")
        cluster.intercept = unreachable
        running_hosts = asyncio.ensure_future(hosts.live())
        await cluster.advance(300)
        assert cluster.acknowledged() == []
        assert cluster.status().in_progress == 4
        cluster.intercept = None
        await cluster.until(lambda: is_over(cluster), "it ends within seconds", limit=15)
        running_hosts.cancel()
        assert sorted(hosts.runs) == [f"{node}#1" for node in NODES]
        assert cluster.status().successful == 4


async def test_writes_back_off_during_an_outage(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
        cluster.intercept = unreachable
        before = len(cluster.peers.all_of(PatchJobStatus))
        await cluster.deliver("a", success(**MINE))
        await cluster.advance(600)
        tries = len(cluster.peers.all_of(PatchJobStatus)) - before
        assert 55 <= tries <= 65, "one each 10 s"


# ---- leadership --------------------------------------------------------------------------------------------------


async def test_standby_does_nothing(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller(leads=False):
        cluster.apply("a")
        await cluster.advance(60)
        assert cluster.peers.sent == []
        cluster.lead()
        await cluster.until(cluster.started, "as leader it works")
        assert [one.fresh for one in cluster.peers.all_of(ListJobs)] == [True]


async def test_expired_lease_stops_all_activity(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller(leads=False):
        cluster.lead(15)
        cluster.apply("a", "b")
        await cluster.until(cluster.started, "it is told")
        await cluster.advance(15)
        sent_before = len(cluster.peers.sent)
        await cluster.deliver("a", success(**MINE))
        cluster.edit("north", suspend=True)
        await cluster.advance(600)
        assert len(cluster.peers.sent) == sent_before
        cluster.lead()
        await cluster.advance(5)
        assert [one.fresh for one in cluster.peers.all_of(ListJobs)] == [True, True], "a new term reads afresh"
        assert cluster.started() == ["a#1", "a#1"], "who is in flight is told again"


async def test_lease_renewal_does_not_list_again(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller(leads=False):
        for _ in range(20):
            cluster.lead(15)
            await cluster.advance(5)
        assert len(cluster.peers.all_of(ListJobs)) == 1


async def test_write_from_an_earlier_term_is_abandoned(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    gate = asyncio.Event()

    async def slow(request: Write) -> object:
        if isinstance(request, PatchJobStatus) and cluster.status().phase == "Init" and not gate.is_set():
            await gate.wait()
            return Rejected("too late")
        return cluster.commit(request)

    cluster.intercept = slow
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.advance(3)
        cluster.lead(0)
        await cluster.advance(1)
        gate.set()
        cluster.lead()
        await cluster.until(cluster.started, "the new term works")
        assert "StatusRefused" not in cluster.events()


async def test_failed_list_is_reported_and_retried(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller(leads=False):

        async def hangs(_: object) -> Nodes:
            await asyncio.sleep(40)
            return Nodes(tuple(cluster.store.nodes.values()))

        cluster.peers.answer(ListJobs, hangs)
        cluster.apply("a")
        cluster.lead()
        await cluster.advance(35)
        assert "the list of jobs, nodes and sessions" in cluster.peers.module.waits_for
        cluster.peers.answer(ListJobs, cluster._list_jobs)
        await cluster.until(cluster.started, "it works when it can", limit=60)
        assert cluster.peers.module.waits_for == ""


async def test_report_before_the_first_list_is_not_acked(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it is told")
    async with cluster.run_controller(leads=False):

        async def hangs(_: object) -> object:
            await asyncio.sleep(40)
            return cluster._list_jobs(ListJobs())

        cluster.peers.answer(ListJobs, hangs)
        cluster.lead()
        await cluster.deliver("a", success(**MINE))
        await cluster.advance(35)
        assert cluster.acknowledged() == []
        cluster.peers.answer(ListJobs, cluster._list_jobs)
        await cluster.advance(60)
        await cluster.deliver("a", success(**MINE))
        await cluster.until(lambda: cluster.acknowledged() == ["a#1.4"], "when it repeats itself it is")


async def test_no_node_is_offline_before_the_hub_opens(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.open_since = 0.0
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.advance(300)
        assert phases(cluster.status()) == {"a": "Pending"}
        cluster.open_since = environment.now()
        cluster.connect("a")
        await cluster.until(cluster.started, "it came in time", limit=5)


async def test_disconnected_node_is_skipped_after_offline_after(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.open_since = environment.now()
    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.advance(1)
        assert phases(cluster.status()) == {"a": "Pending"}
        await cluster.until(lambda: cluster.status().phase == "Completed", "the deadline has passed", limit=2)
        assert phases(cluster.status()) == {"a": "Skipped/NotConnected"}


async def test_no_node_is_skipped_while_the_fleet_returns(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.open_since = environment.now()
    async with cluster.run_controller():
        cluster.apply("a")
        for _ in range(20):
            await cluster.advance(1)
            cluster.peers.publish(PresenceChanged(open_since=environment.now()))
        assert phases(cluster.status()) == {"a": "Pending"}
        await cluster.until(lambda: phases(cluster.status()) == {"a": "Skipped/NotConnected"}, "it is skipped", limit=5)


async def test_nodes_that_a_full_hub_refuses_are_neither_skipped_nor_failed(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b", "away")
    cluster.open_since = environment.now()
    cluster.connect("a")
    async with cluster.run_controller():
        cluster.apply("a", "b", "away", timeout_seconds=60, concurrency=3)
        await cluster.until(cluster.started, "the first one starts")
        cluster.disconnect("a")
        for _ in range(100):
            cluster.peers.publish(NodesRefused(nodes=("a", "b")))
            await cluster.advance(1)
        assert phases(cluster.status()) == {"a": "InProgress", "b": "Pending", "away": "Skipped/NotConnected"}
        assert "the hub is full" in cluster.status().waiting
        await cluster.advance(10)
        assert set(phases(cluster.status()).values()) == {"Skipped/NotConnected"}, "they have stopped trying"


async def test_nodes_that_queue_behind_many_refused_ones_are_neither_skipped_nor_failed(environment) -> None:
    """Each refusal takes a handshake, so most nodes of a lost hub go unnamed for longer than `offlineAfter`."""
    others = [f"other-{number}" for number in range(400)]
    cluster = ControllerHarness(environment, "a", "b", "silent", "away", *others)
    cluster.open_since = environment.now()
    cluster.connect("a", "silent")
    waiting = {"a": "InProgress", "b": "Pending", "silent": "Unknown/TimedOut", "away": "Pending"}
    async with cluster.run_controller():
        cluster.peers.publish(NodesRefused(nodes=tuple(others[:200])))
        cluster.apply(*waiting, timeout_seconds=60, concurrency=4, failure_tolerate="1")
        await cluster.advance(1)
        cluster.disconnect("a")
        for node in others[200:]:
            cluster.peers.publish(NodesRefused(nodes=(node,)))
            await cluster.advance(1)
        assert phases(cluster.status()) == waiting
        assert "the hub is full" in cluster.status().waiting

        for node in others[:200]:
            cluster.connect(node)
            await cluster.advance(1)
        assert phases(cluster.status()) == waiting, "they are still moving to a hub that has room"

        cluster.connect("a", "b", *others[200:])
        await cluster.advance(1)
        await cluster.deliver("a", success(**MINE))
        cluster.disconnect(others[0])
        for _ in range(20):
            cluster.peers.publish(NodesRefused(nodes=(others[0],)))
            await cluster.advance(1)
        assert cluster.entry("a").reason_code != "TimedOut"
        assert (cluster.entry("b").phase, cluster.entry("away").reason_code) == ("InProgress", "NotConnected")


async def test_refused_nodes_that_stopped_trying_do_not_keep_an_offline_node_waiting(environment) -> None:
    others = [f"other-{number}" for number in range(200)]
    cluster = ControllerHarness(environment, "away", "refused", *others)
    cluster.open_since = environment.now()
    async with cluster.run_controller():
        cluster.peers.publish(NodesRefused(nodes=("refused", *others)))
        cluster.apply("away", "refused", concurrency=2, failure_tolerate="1")
        for _ in range(1000):
            cluster.peers.publish(NodesRefused(nodes=("refused",)))
            await cluster.advance(1)
        assert (cluster.entry("refused").phase, cluster.entry("away").reason_code) == ("Pending", "NotConnected")


async def test_new_leader_repeats_the_recent_warnings_under_their_ids(environment: Environment) -> None:
    """The former leader may have died between the status write and the Events."""
    cluster = ControllerHarness(environment, "a")
    cluster.connect("a")

    def warnings() -> set[RecordEvent]:
        return {one for one in cluster.peers.all_of(RecordEvent) if one.warning and one.id}

    async with cluster.run_controller():
        cluster.apply("a")
        await cluster.until(cluster.started, "it starts")
        await cluster.deliver("a", rolled_back(**MINE))
        await cluster.advance(5)
        first = warnings()
    assert sorted(one.kind for one in first) == ["Node", "NodeUpgradeJob"]
    # Each leader runs for an hour. The second one therefore finds the warnings too old to repeat.
    for expected in (first, set()):
        async with cluster.run_controller():
            await cluster.advance(3600)
            assert warnings() == expected


async def test_nodes_of_an_unreachable_hub_are_neither_skipped_nor_failed(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    async with cluster.run_controller():
        cluster.apply("a", "b", timeout_seconds=60)
        await cluster.until(cluster.started, "the first one starts")
        sessions = cluster.sessions
        cluster.sessions, cluster.open_since = {}, 0.0
        cluster.peers.publish(PresenceChanged(open_since=0.0, relist=True))
        await cluster.advance(600)
        assert phases(cluster.status()) == {"a": "InProgress", "b": "Pending"}
        cluster.sessions = {name: replace(one, epoch=99, since=environment.now()) for name, one in sessions.items()}
        cluster.open_since = environment.now()
        cluster.peers.publish(PresenceChanged(open_since=cluster.open_since, relist=True))
        await cluster.until(lambda: cluster.started() == ["a#1", "a#1"], "its start may have been lost", limit=1)


async def test_takeover_from_a_stale_list_starts_no_extra_node(environment: Environment) -> None:
    """The list is older than the stored job, so the first write conflicts and the stored job takes over."""
    cluster = ControllerHarness(environment, "a", "b")
    cluster.connect("a", "b")
    old: list[Jobs] = []

    def remember(request: Write) -> None:
        if isinstance(request, PatchJobStatus) and cluster.status().phase == "Init":
            old.append(cluster._list_jobs(ListJobs()))

    cluster.intercept = remember
    async with cluster.run_controller():
        cluster.apply("a", "b")
        await cluster.until(cluster.started, "it is told")
    assert old[0].items[0].status.phase == "Init"
    async with cluster.run_controller(leads=False):
        cluster.peers.answer(ListJobs, lambda _: old[0])
        cluster.lead()
        await cluster.advance(10)
        assert phases(cluster.status()) == {"a": "InProgress", "b": "Pending"}
        assert cluster.started() == ["a#1", "a#1"]


async def test_unresponsive_hub_does_not_block_the_controller(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    cluster.open_since = 0.0
    cluster.connect("a")
    async with cluster.run_controller():
        await cluster.advance(1)

        async def hangs(_: object) -> Online:
            await asyncio.sleep(60)
            return Online((), 0.0)

        cluster.peers.answer(ListOnline, hangs)
        cluster.peers.publish(PresenceChanged(open_since=0.0))
        cluster.apply("a")
        await cluster.until(lambda: cluster.writes(PatchNode), "it is marked and cordoned", limit=60)
