"""Scheduling: concurrency slots, the failure budget, offline nodes, and jobs that compete for a node."""

from typing import Any

import pytest

from beehive.api.nodes.node import Node, NodeCondition, NodeStatus
from beehive.api.objects.nodeupgradejob import NodeEntry
from beehive.api.objects.waits import WaitCode, wait_of
from beehive.environment import rfc3339
from modules.taskmanager.cloud.plan.gates import BUSY_RETRY_SECONDS
from modules.taskmanager.cloud.rules import summary
from modules.taskmanager.cloud.rules.model import Wait
from tests.support.fakes.jobs import (
    NEW,
    START,
    a_job,
    a_node,
    a_report,
    fleet,
    nodes,
    phases,
    result,
    rolled_back,
    success,
    with_spec,
    with_status,
)
from tests.support.samples.attention import host
from tests.support.taskmanager.planning import begun, entry_changed, planned, settled, written

FIVE = ("a", "b", "c", "d", "e")


def test_nodes_are_assigned_in_order_up_to_concurrency() -> None:
    job = begun(a_job(*FIVE, concurrency=2), nodes(*FIVE))
    assert list(phases(job.status).values()) == ["InProgress", "InProgress", "Pending", "Pending", "Pending"]
    assert job.status.waiting == "a, b: running pre-checks"


def test_only_stored_assignments_are_started() -> None:
    job = a_job(*FIVE, concurrency=2)
    job = written(job, planned(job, nodes=nodes(*FIVE)))
    found = planned(job, nodes=nodes(*FIVE))
    assert found.start == ()
    after = planned(written(job, found), nodes=nodes(*FIVE))
    assert {(one.node, one.attempt) for one in after.start} == {("a", 1), ("b", 1)}
    assert not after.statuses


def test_assignment_records_the_previous_version() -> None:
    job = begun(a_job("a"), {"a": a_node("a", "v1.30.7-kubeedge-v1.22.0")})
    entry = (job.status.node_status or ())[0]
    assert (entry.historic_version, entry.since) == ("v1.22.0", rfc3339(START))


def test_final_report_frees_the_slot() -> None:
    job = begun(a_job(*FIVE, concurrency=2), nodes(*FIVE))
    after = settled(job, nodes=nodes(*FIVE), node_reports={"b": success()})
    assert list(phases(after.status).values()) == ["InProgress", "Successful", "InProgress", "Pending", "Pending"]


# ---- the budget --------------------------------------------------------------------------------------------------


def test_exceeded_budget_stops_assignments_at_once() -> None:
    job = begun(a_job(*FIVE, concurrency=2, failure_tolerate="0.2"), nodes(*FIVE))
    one = settled(job, nodes=nodes(*FIVE), node_reports={"a": rolled_back()})
    assert phases(one.status)["c"] == "InProgress", "one of five is tolerated"
    two = settled(one, nodes=nodes(*FIVE), node_reports={"b": rolled_back()})
    assert phases(two.status) == {
        "a": "Failure/RolledBack",
        "b": "Failure/RolledBack",
        "c": "InProgress",
        "d": "Skipped/BudgetExceeded",
        "e": "Skipped/BudgetExceeded",
    }
    assert two.status.phase == "InProgress", "a node in flight finishes"
    end = settled(two, nodes=nodes(*FIVE), node_reports={"c": success()})
    assert (end.status.phase, end.status.reason) == ("Failure", "BudgetExceeded")


@pytest.mark.parametrize(
    ("tolerate", "failed", "stops"),
    [("0", 1, True), ("0.1", 1, False), ("0.1", 2, True), ("10%", 1, False), ("9.9%", 1, True), ("1", 10, False),
     ("0.299999999", 3, True), ("0.3", 3, False), ("", 1, False), ("", 2, True)],
)  # fmt: skip
def test_budget_is_exact(tolerate: str, failed: int, stops: bool) -> None:
    names = [f"n{number}" for number in range(10)]
    job = begun(a_job(*names, concurrency=failed, failure_tolerate=tolerate), nodes(*names))
    after = settled(job, nodes=nodes(*names), node_reports={name: rolled_back() for name in names[:failed]})
    assert any(entry.reason_code == "BudgetExceeded" for entry in after.status.node_status or ()) is stops


def test_failed_check_counts_before_the_next_assignment() -> None:
    job = a_job(*FIVE, concurrency=5, failure_tolerate="0.2")
    job = written(job, planned(job, nodes=nodes(*FIVE)))
    after = written(job, planned(job, nodes=nodes("a", "d", "e")))
    assert phases(after.status) == {
        "a": "InProgress",
        "b": "Failure/NotFound",
        "c": "Failure/NotFound",
        "d": "Skipped/BudgetExceeded",
        "e": "Skipped/BudgetExceeded",
    }


def test_unknown_counts_as_failed_and_skipped_does_not() -> None:
    job = begun(a_job(*FIVE, concurrency=1, failure_tolerate="0.2", timeout_seconds=60), nodes(*FIVE))
    skipped = settled(job, nodes=nodes(*FIVE), node_reports={"a": a_report(2, final=True, code="Rejected")})
    assert phases(skipped.status)["b"] == "InProgress"
    after = settled(skipped, nodes=nodes(*FIVE), at=61)
    assert phases(after.status)["b"] == "Unknown/TimedOut"
    again = settled(after, nodes=nodes(*FIVE), at=122)
    assert phases(again.status)["d"] == "Skipped/BudgetExceeded"


# ---- offline nodes --------------------------------------------------------------------------------------------------

AWAY = {"a": a_node("a"), "b": a_node("b"), "c": a_node("c", ready=False)}


@pytest.mark.parametrize(
    ("policy", "expected"),
    [
        ("Skip", {"a": "Skipped/NotConnected", "b": "InProgress", "c": "Skipped/NotReady"}),
        ("Fail", {"a": "Failure/NotConnected", "b": "InProgress", "c": "Failure/NotReady"}),
        ("Wait", {"a": "Pending", "b": "InProgress", "c": "Pending"}),
    ],
)
def test_on_offline_policies(policy: str, expected: dict[str, str]) -> None:
    job = begun(a_job(*AWAY, concurrency=3, on_offline=policy, failure_tolerate="1"), AWAY, online=fleet("b", "c"))
    assert phases(job.status) == expected


def test_skipped_node_is_not_listed_as_waiting() -> None:
    """This holds even in the write that skips the node."""
    job = a_job("a", "b", "c")
    environment: dict[str, Any] = {"nodes": nodes("a", "b", "c"), "online": fleet("b", "c")}
    init = written(job, planned(job, **environment))
    status = planned(init, **environment).statuses["uid-north"]
    assert phases(status) == {"a": "Skipped/NotConnected", "b": "InProgress", "c": "Pending"}
    assert status.waiting == "b: running pre-checks"


def test_offline_is_checked_only_when_a_slot_is_free() -> None:
    job = begun(a_job("b", "a", concurrency=1), AWAY, online=fleet("b"))
    assert phases(job.status) == {"b": "InProgress", "a": "Pending"}
    after = settled(job, nodes=AWAY, online=fleet("b"), node_reports={"b": success()})
    assert phases(after.status)["a"] == "Skipped/NotConnected"
    assert after.status.phase == "Completed"


def test_recently_disconnected_node_gets_a_grace_period() -> None:
    lost = fleet(lost={"a": START - 10})
    job = a_job("a")
    job = written(job, planned(job, nodes=nodes("a"), online=lost))
    found = planned(job, nodes=nodes("a"), online=lost)
    assert phases(written(job, found).status) == {"a": "Pending"}
    assert found.requeue_at == START + 80
    assert phases(settled(job, nodes=nodes("a"), online=lost, at=80).status) == {"a": "Skipped/NotConnected"}
    back = fleet("a", lost={"a": START - 10})
    assert phases(settled(job, nodes=nodes("a"), online=back, at=60).status) == {"a": "InProgress"}


def test_no_node_is_offline_right_after_the_hub_opens() -> None:
    job = a_job("a")
    job = written(job, planned(job, nodes=nodes("a")))
    for online, again in ((fleet(open_since=0.0), None), (fleet(open_since=START - 1), START + 89)):
        found = planned(job, nodes=nodes("a"), online=online)
        assert phases(written(job, found).status) == {"a": "Pending"}
        assert found.requeue_at == again


def test_wait_policy_keeps_the_job_open_and_names_the_node() -> None:
    job = begun(a_job("a", on_offline="Wait"), nodes("a"), online=fleet(lost={"a": START - 600}))
    assert job.status.phase == "InProgress"
    assert job.status.waiting == f"a: not connected since {rfc3339(START - 600)}"
    back = settled(job, nodes=nodes("a"), online=fleet("a"), at=86400)
    assert phases(back.status) == {"a": "InProgress"}


# ---- several jobs ------------------------------------------------------------------------------------------------


def test_older_job_has_priority_for_a_node() -> None:
    older = a_job("a", "b", name="north", created=START - 10)
    younger = a_job("b", "c", name="south", created=START, version="v1.24.0", concurrency=2)
    fleet_ = nodes("a", "b", "c")
    for _ in range(4):
        found = planned(younger, older, nodes=fleet_)
        older, younger = written(older, found), written(younger, found)
    assert phases(older.status) == {"a": "InProgress", "b": "Pending"}
    assert phases(younger.status) == {"b": "Pending", "c": "InProgress"}
    assert younger.status.waiting == "c: running pre-checks; b: job north is older and also selects it"


@pytest.mark.parametrize(
    ("first", "second", "then", "ends"),
    [
        ("v1.23.0", "v1.24.0", "InProgress", "Successful"),
        ("v1.24.0", "v1.23.0", "Skipped/Newer", "Skipped/Newer"),
        ("v1.23.0", "v1.23.0", "Skipped/AlreadyAtVersion", "Skipped/AlreadyAtVersion"),
    ],
)
def test_two_jobs_upgrade_one_node_in_turn(first: str, second: str, then: str, ends: str) -> None:
    """The newer job checks the node in the state in which the older job left it."""
    older = begun(a_job("a", created=START - 10, version=first), nodes("a"))
    younger = a_job("a", name="south", version=second)
    for _ in range(3):
        found = planned(older, younger, nodes=nodes("a"))
        older, younger = written(older, found), written(younger, found)
    assert (phases(older.status), phases(younger.status)) == ({"a": "InProgress"}, {"a": "Pending"})
    starts = planned(older, younger, nodes=nodes("a")).start
    assert [(one.uid, one.node) for one in starts] == [("uid-north", "a")]
    after = nodes("a", version=first)
    older = settled(older, younger, nodes=after, node_reports={"a": success(to_version=first)})
    assert (older.status.phase, phases(older.status)) == ("Completed", {"a": "Successful"})
    younger = settled(younger, older, nodes=after)
    assert phases(younger.status) == {"a": then}
    report = success(uid="uid-south", job="south", from_version=first, to_version=second)
    younger = settled(younger, older, nodes=after, node_reports={"a": report} if then == "InProgress" else None)
    assert (younger.status.phase, phases(younger.status)) == ("Completed", {"a": ends})


def test_uid_breaks_a_tie_in_job_age() -> None:
    first, second = a_job("a", name="z", uid="1"), a_job("a", name="a", uid="2")
    for _ in range(3):
        found = planned(second, first, nodes=nodes("a"))
        first, second = written(first, found), written(second, found)
    assert (phases(first.status), phases(second.status)) == ({"a": "InProgress"}, {"a": "Pending"})


def test_suspended_job_claims_only_its_running_nodes() -> None:
    older = begun(a_job("a", "b", created=START - 10), nodes("a", "b"))
    older = with_spec(older, suspend=True)
    younger = a_job("a", "b", name="south", concurrency=2)
    for _ in range(3):
        found = planned(older, younger, nodes=nodes("a", "b"))
        older, younger = written(older, found), written(younger, found)
    assert phases(younger.status) == {"a": "Pending", "b": "InProgress"}
    assert "a: in progress for job north" in younger.status.waiting


def test_waiting_older_job_does_not_block_a_newer_one() -> None:
    older = a_job("a", created=START - 10, on_offline="Wait")
    younger = a_job("a", name="south")
    for _ in range(4):
        found = planned(older, younger, nodes=nodes("a"), online=fleet())
        older, younger = written(older, found), written(younger, found)
    assert older.status.phase == "InProgress"
    assert (younger.status.phase, phases(younger.status)) == ("Completed", {"a": "Skipped/NotConnected"})


def test_unanswered_assignment_claims_the_node() -> None:
    """The write may or may not have been stored, so no other job may take the node meanwhile."""
    older = written(a_job("a", created=START - 10), planned(a_job("a", created=START - 10), nodes=nodes("a")))
    perhaps = planned(older, nodes=nodes("a")).statuses["uid-north"]
    suspended = with_spec(older, suspend=True)
    younger = a_job("a", name="south")
    younger = written(younger, planned(younger, nodes=nodes("a")))
    found = planned(suspended, younger, nodes=nodes("a"), unanswered={"uid-north": (perhaps,)})
    assert phases(written(younger, found).status) == {"a": "Pending"}
    assert found.start == ()
    free = planned(suspended, younger, nodes=nodes("a"))
    assert phases(written(younger, free).status) == {"a": "InProgress"}


def test_possibly_withdrawn_assignment_is_not_started() -> None:
    job = begun(a_job("a", timeout_seconds=60), nodes("a"))
    over = planned(job, nodes=nodes("a"), at=61)
    assert over.start == ()
    perhaps = over.statuses["uid-north"]
    assert planned(job, nodes=nodes("a"), at=30).start
    assert not planned(job, nodes=nodes("a"), at=30, unanswered={"uid-north": (perhaps,)}).start


def test_unwritable_job_is_not_planned_but_keeps_its_nodes() -> None:
    job = begun(a_job("a", created=START - 10), nodes("a"))
    other = a_job("a", name="south")
    other = written(other, planned(other, nodes=nodes("a")))
    found = planned(job, other, nodes=nodes("a"), at=9999, postponed=frozenset({"uid-north"}))
    assert "uid-north" not in found.statuses
    assert phases(written(other, found).status) == {"a": "Pending"}


# ---- requeued nodes and etcd members --------------------------------------------------------------------------------


def test_busy_node_is_requeued_and_reassigned_when_free() -> None:
    job = begun(a_job("a", "b"), nodes("a", "b"))
    busy = settled(
        job, nodes=nodes("a", "b"), node_reports={"a": a_report(1, code="Busy", reason="busy with keadm, pid 7")}
    )
    assert phases(busy.status) == {"a": "Pending/Busy", "b": "InProgress"}
    wider = with_status(a_job("a", "b", concurrency=2), busy.status)
    waits = settled(wider, nodes=nodes("a", "b"))
    assert "a: busy with keadm, pid 7" in waits.status.waiting
    free = settled(waits, nodes=nodes("a", "b"), free=frozenset({"a"}))
    assert phases(free.status) == {"a": "InProgress", "b": "InProgress"}
    assert phases(settled(waits, nodes=nodes("a", "b"), at=BUSY_RETRY_SECONDS).status)["a"] == "InProgress"
    reported = settled(waits, nodes=nodes("a", "b"), node_reports={"a": a_report(2, action="")})
    assert phases(reported.status)["a"] == "InProgress"


def test_progress_does_not_reassign_a_requeued_node() -> None:
    job = begun(a_job("a", on_offline="Wait", timeout_seconds=60), nodes("a"))
    back = settled(job, nodes=nodes("a"), online=fleet(), at=61)
    assert phases(back.status) == {"a": "Pending"}
    works = settled(back, nodes=nodes("a"), node_reports={"a": a_report(2, action="BackUp")}, at=70)
    assert phases(works.status) == {"a": "Pending/Cancelling"}
    assert "still running an attempt that was requeued" in works.status.waiting
    done = settled(works, nodes=nodes("a"), node_reports={"a": success(3)}, at=80)
    assert (phases(done.status), done.status.phase) == ({"a": "Successful"}, "Completed")
    later = settled(works, nodes=nodes("a"), at=131)
    assert phases(later.status) == {"a": "InProgress"}, "it never answered; to start it again is idempotent"


def test_node_is_assigned_after_the_clock_goes_back() -> None:
    job = written(a_job("a"), planned(a_job("a"), nodes=nodes("a")))
    job = entry_changed(job, "a", since=rfc3339(START + 7200))
    assert phases(settled(job, nodes=nodes("a")).status) == {"a": "InProgress"}


def test_version_is_checked_just_before_assignment() -> None:
    job = begun(a_job("a", "b"), nodes("a", "b"))
    after = settled(job, nodes={"a": a_node("a"), "b": a_node("b", NEW)}, node_reports={"a": success()})
    assert phases(after.status) == {"a": "Successful", "b": "Skipped/AlreadyAtVersion"}


def test_waiting_shows_since_when_a_node_is_not_ready() -> None:
    unready = NodeCondition(type="Ready", status="Unknown", last_transition_time="2026-01-02T03:04:05Z")
    node = Node(metadata=a_node("a").metadata, status=NodeStatus(conditions=(unready,)))
    job = begun(a_job("a", on_offline="Wait"), {"a": node})
    assert job.status.waiting == "a: the Node is not Ready since 2026-01-02T03:04:05Z"


def test_note_about_a_node_that_has_since_finished_is_left_out() -> None:
    entries = [NodeEntry(node_name="a", phase="Skipped"), NodeEntry(node_name="b", phase="Pending")]
    notes = [
        summary.Note("a", Wait(WaitCode.OFFLINE, "not connected")),
        summary.Note("b", Wait(WaitCode.OFFLINE, "not Ready")),
    ]
    assert summary.list_waits(a_job("a", "b"), entries, notes) == [wait_of(WaitCode.OFFLINE, "not Ready", ["b"])]


@pytest.mark.parametrize(("left", "is_named"), [(10, True), (None, False)])
def test_node_in_progress_is_named_once_its_node_shows_the_lost_connection(left, is_named):
    job = begun(a_job("a"), nodes("a"))
    job = settled(job, nodes=nodes("a"), node_reports={"a": a_report(action="Upgrade", results=(result("Check"),))})

    job = settled(job, nodes={"a": host(left=left)}, online=fleet(), at=60)

    assert job.status.in_progress == 1
    assert ("not connected; last seen" in job.status.waiting) == is_named
