"""How nodes and jobs end: deadlines, abort, retry, suspend, late reports and conditions."""

import pytest

from beehive.api.nodes.node import HOLD
from beehive.api.objects.meta import condition
from beehive.api.objects.nodeupgradejob import JobStatus, NodeUpgradeJob
from beehive.environment import rfc3339
from beehive.messages.fleet import Session
from modules.taskmanager.cloud.rules.model import PreparationProgress
from tests.support.fakes.jobs import (
    NEW,
    OLD,
    START,
    a_job,
    a_node,
    a_report,
    an_entry,
    fleet,
    nodes,
    phases,
    rolled_back,
    success,
    with_spec,
    with_status,
)
from tests.support.taskmanager.planning import begun, entry_changed, planned, settled

AB = nodes("a", "b")
ABC = nodes("a", "b", "c")


def truth(status: JobStatus, type_: str) -> str:
    found = condition(status.conditions or (), type_)
    return f"{found.status}/{found.reason}" if found else "-"


def head(status: JobStatus) -> tuple[object, ...]:
    """Return a job's result and its timestamps, without the fields that reflect the spec."""
    conditions = [one for one in status.conditions or () if one.type != "Suspended"]
    truths = [(one.type, one.status, one.reason, one.last_transition_time) for one in conditions]
    return status.phase, status.reason, status.completion_time, status.done, truths


# ---- deadlines ---------------------------------------------------------------------------------------------------


def test_silent_node_ends_at_its_deadline_and_frees_its_slot() -> None:
    job = begun(a_job("a", "b", timeout_seconds=60, failure_tolerate="1"), AB)
    assert planned(job, nodes=AB).requeue_at == START + 60
    assert settled(job, nodes=AB, at=59.9) == job
    after = settled(job, nodes=AB, at=60)
    assert phases(after.status) == {"a": "Unknown/TimedOut", "b": "InProgress"}
    assert (after.status.node_status or ())[0].reason == "The node task has timed out: no report for 60 s"


def test_zero_timeout_means_300_seconds() -> None:
    assert planned(begun(a_job("a", timeout_seconds=0), AB), nodes=AB).requeue_at == START + 300


def test_progress_extends_the_deadline() -> None:
    job = begun(a_job("a", timeout_seconds=60), AB)
    reported = settled(job, nodes=AB, node_reports={"a": a_report(2)}, at=50)
    assert settled(reported, nodes=AB, at=109) == reported
    assert phases(settled(reported, nodes=AB, at=110).status) == {"a": "Unknown/TimedOut"}


def test_repeated_report_does_not_extend_the_deadline() -> None:
    job = begun(a_job("a", timeout_seconds=60), AB)
    reported = settled(job, nodes=AB, node_reports={"a": a_report(2)}, at=10)
    assert settled(reported, nodes=AB, node_reports={"a": a_report(2)}, at=60) == reported


@pytest.mark.parametrize(("limit", "deadline"), [(1800.0, 1860), (0.0, 3660)])
def test_confirmation_wait_extends_the_deadline(limit: float, deadline: int) -> None:
    job = begun(a_job("a", timeout_seconds=60), AB)
    asked = a_report(2, code="WaitingConfirmation", wait_seconds=limit)
    waits = settled(job, nodes=AB, node_reports={"a": asked})
    assert phases(waits.status) == {"a": "InProgress/WaitingConfirmation"}
    assert planned(waits, nodes=AB).requeue_at == START + deadline
    confirmed = settled(waits, nodes=AB, node_reports={"a": a_report(3, action="BackUp")}, at=100)
    assert planned(confirmed, nodes=AB).requeue_at == START + 160


@pytest.mark.parametrize(
    ("policy", "expected"),
    [("Skip", "Skipped/NotConnected"), ("Fail", "Failure/NotConnected"), ("Wait", "Pending")],
)
def test_unreached_node_follows_on_offline(policy: str, expected: str) -> None:
    job = begun(a_job("a", on_offline=policy, timeout_seconds=60), AB)
    gone = fleet(lost={"a": START - 3000})
    assert phases(settled(job, nodes=AB, online=gone, at=60).status) == {"a": expected}


def test_node_that_reported_once_and_vanished_is_unknown() -> None:
    job = begun(a_job("a", timeout_seconds=60), AB)
    reported = settled(job, nodes=AB, node_reports={"a": a_report(2)})
    assert phases(settled(reported, nodes=AB, online=fleet(), at=60).status) == {"a": "Unknown/TimedOut"}


def test_overdue_nodes_get_time_to_report_to_a_new_leader() -> None:
    job = begun(a_job("a", "b", timeout_seconds=60, failure_tolerate="0"), AB)
    away = 3600.0
    assert settled(job, nodes=AB, online=fleet(open_since=0.0), at=away) == job
    opened = fleet(open_since=START + away)
    assert planned(job, nodes=AB, online=opened, at=away + 1).requeue_at == START + away + 90
    assert planned(job, nodes=AB, online=opened, at=away + 1).statuses == {}, "they may still speak"
    spoke = settled(job, nodes=AB, online=opened, node_reports={"a": success()}, at=away + 5)
    assert phases(spoke.status)["a"] == "Successful"
    silent = settled(job, nodes=AB, online=opened, at=away + 90)
    assert phases(silent.status) == {"a": "Skipped/NotConnected", "b": "Skipped/NotConnected"}


def test_cordon_rejected_until_the_deadline_fails_the_node() -> None:
    job = begun(a_job("a", timeout_seconds=60), AB)
    refused = {"a": "admission webhook denied the request"}
    assert settled(job, nodes=AB, preparation=PreparationProgress(rejections=refused), at=59) == job
    after = settled(job, nodes=AB, preparation=PreparationProgress(rejections=refused), at=60)
    assert phases(after.status) == {"a": "Failure/CordonFailed"}
    assert "admission webhook denied" in (after.status.node_status or ())[0].reason


def test_silent_edgecore_at_the_target_version_succeeds() -> None:
    job = begun(a_job("a", timeout_seconds=60), AB)
    legacy = fleet("a", sessions={"a": Session("a", 1, 0.0, legacy=True)})
    upgraded = {"a": a_node("a", f"v1.30.7-kubeedge-{NEW}")}
    assert phases(settled(job, nodes=upgraded, online=legacy, at=60).status) == {"a": "Successful"}
    assert phases(settled(job, nodes=upgraded, online=fleet("a"), at=60).status) == {"a": "Unknown/TimedOut"}
    assert phases(settled(job, nodes=AB, online=legacy, at=60).status) == {"a": "Unknown/TimedOut"}


def test_invalid_since_times_out() -> None:
    job = entry_changed(begun(a_job("a"), AB), "a", since="yesterday")
    assert phases(settled(job, nodes=AB).status) == {"a": "Unknown/TimedOut"}


# ---- the end -----------------------------------------------------------------------------------------------------


def test_job_completes_with_mixed_outcomes() -> None:
    job = begun(a_job("a", "b", "c", concurrency=3, failure_tolerate="0.4"), ABC, online=fleet("a", "b"))
    end = settled(job, nodes=ABC, node_reports={"a": success(), "b": rolled_back()}, at=30)
    assert phases(end.status) == {"a": "Successful", "b": "Failure/RolledBack", "c": "Skipped/NotConnected"}
    assert (end.status.phase, end.status.reason, end.status.done) == ("Completed", "", "3/3")
    assert (end.status.successful, end.status.failed, end.status.skipped) == (1, 1, 1)
    assert end.status.completion_time == rfc3339(START + 30)
    assert end.status.waiting == ""
    assert truth(end.status, "Complete") == "True/Completed"
    assert truth(end.status, "Failed") == "False/WithinTolerance"
    assert truth(end.status, "Progressing") == "False/Completed"


def test_job_ends_only_when_nothing_is_open() -> None:
    job = begun(a_job("a", "b", failure_tolerate="0"), AB)
    half = settled(job, nodes=AB, node_reports={"a": success()})
    assert half.status.phase == "InProgress"
    assert truth(half.status, "Complete") == "False/InProgress"


def test_transition_times_move_only_when_a_condition_flips() -> None:
    job = begun(a_job("a", "b", failure_tolerate="1"), AB)
    later = settled(job, nodes=AB, node_reports={"a": success()}, at=50)
    end = settled(later, nodes=AB, node_reports={"b": success()}, at=100)
    moments = {one.type: one.last_transition_time for one in end.status.conditions or ()}
    assert moments["Accepted"] == rfc3339(START)
    assert moments["Complete"] == moments["Progressing"] == rfc3339(START + 100)
    assert moments["Failed"] == rfc3339(START)


def test_conditions_carry_the_observed_generation() -> None:
    """`kubectl wait` ignores a condition whose generation is older than the object's."""
    job = begun(a_job("a", "b"), AB)
    held = settled(with_spec(job, suspend=True), nodes=AB)
    on = settled(with_spec(held, suspend=False), nodes=AB)
    seen = [{one.type: one.observed_generation for one in each.status.conditions or ()} for each in (job, held, on)]
    judged = ("Accepted", "Progressing", "Complete", "Failed")
    assert seen[0] == dict.fromkeys(judged, 1)
    assert seen[1] == dict.fromkeys((*judged, "Suspended"), 2)
    assert seen[2] == dict.fromkeys((*judged, "Suspended"), 3)
    assert [each.status.observed_generation for each in (job, held, on)] == [1, 2, 3]


@pytest.mark.parametrize("edit", [{"suspend": True}, {"abort": True}, {"retry": 1}, {"retry": 1, "abort": True}])
def test_edit_after_the_end_only_updates_the_generation(edit: dict[str, object]) -> None:
    end = settled(begun(a_job("a"), AB), nodes=AB, node_reports={"a": success()})
    after = settled(with_spec(end, **edit), nodes=AB, at=100)
    assert after.status.observed_generation == 2
    assert {one.observed_generation for one in after.status.conditions or ()} == {2}
    assert head(after.status) == head(end.status)
    assert after.status.node_status == end.status.node_status


def test_late_report_and_edit_share_a_write() -> None:
    end = settled(begun(a_job("a", timeout_seconds=60, failure_tolerate="1"), AB), nodes=AB, at=61)
    found = planned(with_spec(end, suspend=True), nodes=AB, reports={"uid-north": {"a": (success(),)}}, at=100)
    late = found.statuses["uid-north"]
    assert (phases(late), late.observed_generation) == ({"a": "Successful"}, 2)


def test_job_ended_by_another_controller_is_left_alone() -> None:
    """KubeEdge writes no observedGeneration, and its CRD would drop one that Beehive wrote."""
    end = with_status(a_job("a"), JobStatus(phase="Completed", node_status=(an_entry(phase="Successful"),)))
    assert planned(end, nodes=AB).statuses == {}


# ---- late reports ---------------------------------------------------------------------------------------------------


def test_late_report_changes_only_entry_and_counters() -> None:
    job = begun(a_job("a", "b", timeout_seconds=60, failure_tolerate="0", concurrency=2), AB)
    end = settled(job, nodes=AB, at=61)
    assert (end.status.phase, end.status.reason) == ("Failure", "BudgetExceeded")
    late = settled(end, nodes=AB, node_reports={"a": success()}, at=999)
    assert phases(late.status) == {"a": "Successful", "b": "Unknown/TimedOut"}
    assert (late.status.successful, late.status.unknown) == (1, 1)
    same = ("phase", "reason", "conditions", "completion_time", "waiting", "observed_generation")
    assert all(getattr(late.status, field) == getattr(end.status, field) for field in same)


def test_late_report_does_not_restore_an_exceeded_budget() -> None:
    job = begun(a_job("a", "b", "c", timeout_seconds=60, failure_tolerate="0", concurrency=2), ABC)
    spent = settled(job, nodes=ABC, node_reports={"b": a_report(2)}, at=60)
    assert phases(spent.status) == {"a": "Unknown/TimedOut", "b": "InProgress", "c": "Skipped/BudgetExceeded"}
    revised = settled(spent, nodes=ABC, node_reports={"a": success()}, at=70)
    assert (revised.status.failed, revised.status.unknown) == (0, 0)
    end = settled(revised, nodes=ABC, node_reports={"b": success(5)}, at=80)
    assert phases(end.status)["c"] == "Skipped/BudgetExceeded"
    assert (end.status.phase, end.status.reason) == ("Failure", "BudgetExceeded")


# ---- abort -------------------------------------------------------------------------------------------------------


def test_abort_skips_pending_nodes_and_lets_others_finish() -> None:
    job = begun(a_job("a", "b", "c", concurrency=2), ABC)
    aborted = settled(with_spec(job, abort=True), nodes=ABC)
    assert phases(aborted.status) == {"a": "InProgress", "b": "InProgress", "c": "Skipped/Aborted"}
    assert aborted.status.phase == "InProgress"
    assert planned(aborted, nodes=ABC).start == (), "nobody is started any more"
    reports = {"a": a_report(3, final=True, code="Aborted"), "b": success()}
    end = settled(aborted, nodes=ABC, node_reports=reports)
    assert phases(end.status) == {"a": "Skipped/Aborted", "b": "Successful", "c": "Skipped/Aborted"}
    assert (end.status.phase, end.status.reason) == ("Failure", "Aborted")
    assert truth(end.status, "Failed") == "True/Aborted"


def test_abort_during_confirmation_ends_by_the_deadline() -> None:
    job = begun(a_job("a", timeout_seconds=60), AB)
    waits = settled(job, nodes=AB, node_reports={"a": a_report(2, code="WaitingConfirmation", wait_seconds=600)})
    aborted = settled(with_spec(waits, abort=True), nodes=AB, at=10)
    assert aborted.status.phase == "InProgress"
    end = settled(aborted, nodes=AB, at=661)
    assert (end.status.phase, end.status.reason) == ("Failure", "Aborted")


@pytest.mark.parametrize("report", [a_report(1, code="Busy"), a_report(2, action="")])
def test_after_abort_nothing_becomes_pending(report: object) -> None:
    job = settled(with_spec(begun(a_job("a"), AB), abort=True), nodes=AB)
    end = settled(job, nodes=AB, node_reports={"a": report})  # type: ignore[dict-item]
    assert (end.status.phase, phases(end.status)) == ("Failure", {"a": "Skipped/Aborted"})


def test_abort_of_a_new_job_ends_it_without_a_start() -> None:
    job = settled(with_spec(a_job("a", "b"), abort=True), nodes=AB)
    assert (job.status.phase, phases(job.status)) == ("Failure", {"a": "Skipped/Aborted", "b": "Skipped/Aborted"})


# ---- suspend -----------------------------------------------------------------------------------------------------


def test_suspended_job_starts_no_node_until_resumed() -> None:
    job = begun(a_job("a", "b"), AB)
    held = settled(with_spec(job, suspend=True), nodes=AB)
    assert truth(held.status, "Suspended") == "True/Suspended"
    assert truth(held.status, "Progressing") == "True/NodesInFlight"
    done = settled(held, nodes=AB, node_reports={"a": success()})
    assert phases(done.status) == {"a": "Successful", "b": "Pending"}
    assert truth(done.status, "Progressing") == "False/Suspended"
    assert done.status.waiting == "suspended: no further node is started"
    on = settled(with_spec(done, suspend=False), nodes=AB)
    assert phases(on.status)["b"] == "InProgress"
    assert truth(on.status, "Suspended") == "False/Running"
    assert on.status.observed_generation == on.metadata.generation


def test_running_job_has_no_suspended_condition() -> None:
    assert truth(begun(a_job("a"), AB).status, "Suspended") == "-"


# ---- retry -------------------------------------------------------------------------------------------------------


def ended(tolerate: str = "0.4") -> NodeUpgradeJob:
    """Build an ended job with one node each that is upgraded, rolled back, timed out, offline and rejected."""
    five = nodes("a", "b", "c", "d", "e")
    job = begun(
        a_job(*five, concurrency=4, failure_tolerate=tolerate, timeout_seconds=60),
        five,
        online=fleet("a", "b", "c", "e"),
    )
    reports = {"a": success(), "b": rolled_back(), "e": a_report(2, final=True, code="Rejected")}
    return settled(job, nodes=five, online=fleet("a", "b", "c", "e"), node_reports=reports, at=60)


def test_retry_reopens_failed_silent_and_offline_nodes() -> None:
    end = ended()
    assert phases(end.status) == {
        "a": "Successful",
        "b": "Failure/RolledBack",
        "c": "Unknown/TimedOut",
        "d": "Skipped/NotConnected",
        "e": "Skipped/Rejected",
    }
    assert end.status.phase == "Completed"
    again = settled(with_spec(end, retry=1), nodes=nodes(*"abcde"), at=100)
    assert phases(again.status) == {
        "a": "Successful",
        "b": "InProgress",
        "c": "InProgress",
        "d": "InProgress",
        "e": "Skipped/Rejected",
    }
    assert [(entry.attempt, entry.revision) for entry in again.status.node_status or ()] == [
        (1, 4),
        (2, 0),
        (2, 0),
        (2, 0),
        (1, 2),
    ]
    assert (again.status.phase, again.status.completion_time, again.status.reason) == ("InProgress", None, "")
    assert truth(again.status, "Complete") == "False/InProgress"
    assert again.status.observed_retry == 1


def test_reopened_job_sets_waiting_at_once() -> None:
    opened = planned(with_spec(ended(), retry=1), nodes=nodes(*"abcde"), at=100).statuses["uid-north"]
    assert (opened.phase, opened.done, opened.waiting) == ("InProgress", "2/5", "3 nodes to start")


def test_late_report_of_the_previous_attempt_is_ignored() -> None:
    again = settled(with_spec(ended(), retry=1), nodes=nodes(*"abcde"), at=100)
    assert settled(again, nodes=nodes(*"abcde"), node_reports={"c": success(9, attempt=1)}, at=100) == again


@pytest.mark.parametrize(
    ("on_offline", "annotations", "phase", "result"),
    [
        ("Skip", {}, "Failure", "Unknown/TimedOut"),
        ("Fail", {}, "Failure", "Unknown/TimedOut"),
        ("Wait", {}, "InProgress", "Pending"),
        ("Skip", {HOLD: "it is dead"}, "Completed", "Skipped/NodeHeld"),
    ],
)
def test_retry_does_not_turn_a_lost_host_into_a_skipped_one(on_offline, annotations, phase, result) -> None:
    lost = settled(begun(a_job("a", timeout_seconds=60, on_offline=on_offline), AB), nodes=AB, at=60)
    away = {"a": a_node("a", annotations=annotations)}
    again = settled(with_spec(lost, retry=1), nodes=away, online=fleet("b"), at=900)
    assert (again.status.phase, phases(again.status)) == (phase, {"a": result})
    assert phases(settled(with_spec(again, retry=2), nodes=AB, at=999).status) == {"a": "InProgress"}


def test_retry_is_applied_once() -> None:
    again = settled(with_spec(ended(), retry=1), nodes=nodes(*"abcde"), at=100)
    reports = {name: rolled_back(attempt=2) for name in "bc"}
    after = settled(again, nodes=nodes(*"abcde"), node_reports=reports, at=110)
    assert phases(after.status)["b"] == "Failure/RolledBack"


def test_retry_resets_the_failure_budget() -> None:
    job = begun(a_job("a", "b", "c", failure_tolerate="0"), ABC)
    end = settled(job, nodes=ABC, node_reports={"a": rolled_back()})
    assert end.status.reason == "BudgetExceeded"
    again = settled(with_spec(end, retry=1), nodes=ABC)
    assert phases(again.status) == {"a": "InProgress", "b": "Pending", "c": "Pending"}


def test_retry_during_a_job_leaves_running_nodes_alone() -> None:
    job = begun(a_job("a", "b", "c", concurrency=2, failure_tolerate="1"), ABC)
    half = settled(job, nodes=ABC, node_reports={"a": rolled_back()})
    again = settled(with_spec(half, retry=1), nodes=ABC)
    attempts = {entry.node_name: entry.attempt for entry in again.status.node_status or ()}
    assert (phases(again.status), attempts) == (
        {"a": "Pending", "b": "InProgress", "c": "InProgress"},
        {"a": 2, "b": 1, "c": 1},
    )
    after = settled(again, nodes=ABC, node_reports={"b": rolled_back(), "c": success()})
    assert phases(after.status) == {"a": "InProgress", "b": "Failure/RolledBack", "c": "Successful"}


def test_pending_entries_take_the_new_attempt() -> None:
    job = begun(a_job("a", "b", failure_tolerate="1"), AB)
    again = settled(with_spec(job, retry=3), nodes=AB)
    assert [entry.attempt for entry in again.status.node_status or ()] == [1, 4]


def test_aborted_job_is_not_retried() -> None:
    end = settled(with_spec(a_job("a"), abort=True), nodes=AB)
    after = settled(with_spec(end, retry=1), nodes=AB)
    assert (head(after.status), after.status.node_status) == (head(end.status), end.status.node_status)


def test_retry_of_a_successful_job_reopens_nothing() -> None:
    end = settled(begun(a_job("a"), AB), nodes=AB, node_reports={"a": success()})
    after = settled(with_spec(end, retry=1), nodes=AB)
    assert (after.status.phase, after.status.observed_retry) == ("Completed", 1)
    assert after.status.completion_time == end.status.completion_time


# ---- deleted jobs and reported versions -----------------------------------------------------------------------------


def test_deleted_job_is_not_planned() -> None:
    job = begun(a_job("a", "b"), AB)
    meta = type(job.metadata)(**{**{f: getattr(job.metadata, f) for f in job.metadata.__struct_fields__},
                                 "deletion_timestamp": rfc3339(START)})  # fmt: skip
    going = type(job)(metadata=meta, spec=job.spec, status=job.status)
    found = planned(going, nodes=AB, at=9999)
    assert (found.statuses, found.start) == ({}, ())


def test_reported_versions_are_stored() -> None:
    end = settled(begun(a_job("a"), AB), nodes=AB, node_reports={"a": success()})
    entry = (end.status.node_status or ())[0]
    assert (entry.historic_version, entry.current_version) == (OLD, NEW)
