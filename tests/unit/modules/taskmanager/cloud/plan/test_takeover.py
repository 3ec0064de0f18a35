"""A job that KubeEdge's controller left unfinished continues, and its finished nodes are not started again."""

import msgspec
import pytest

from beehive.api.objects.nodeupgradejob import JobStatus, NodeEntry, NodeUpgradeJob
from beehive.environment import rfc3339
from tests.support.fakes.jobs import START, a_job, fleet, nodes, phases, success, with_spec, with_status
from tests.support.taskmanager.planning import planned, settled, written
from tests.vectors import vector

NODES = nodes("edge-a", "edge-b")


def left() -> NodeUpgradeJob:
    """Build the job as KubeEdge stored it: edge-a running, edge-b failed, and no attempts, times or counters."""
    status = vector("cr_v1alpha2_nodeupgradejob_in_progress")["status"]
    job = a_job("edge-a", "edge-b", version="v1.23.1", timeout_seconds=600, concurrency=2, failure_tolerate="0.5")
    return with_status(job, msgspec.convert(status, JobStatus))


def test_entries_are_adopted_before_any_start() -> None:
    job = left()
    first = planned(job, nodes=NODES)
    assert first.start == (), "the mark is not ours yet"
    taken = written(job, first)
    entry = (taken.status.node_status or ())[0]
    assert (entry.phase, entry.attempt, entry.since) == ("InProgress", 1, rfc3339(START)), entry
    assert [(one.action, one.status) for one in entry.action_flow or ()] == [
        ("Check", "True"),
        ("WaitingConfirmation", "True"),
    ]
    assert (taken.status.done, taken.status.in_progress, taken.status.failed) == ("1/2", 1, 1)
    assert [(one.node, one.attempt) for one in planned(taken, nodes=NODES).start] == [("edge-a", 1)]


def test_adopted_node_gets_its_full_timeout() -> None:
    opened = fleet(*NODES, open_since=START)
    job = settled(left(), nodes=NODES, online=opened)
    assert planned(job, nodes=NODES, online=opened).requeue_at == START + 600
    assert phases(settled(job, nodes=NODES, online=opened, at=599).status)["edge-a"] == "InProgress"
    assert phases(settled(job, nodes=NODES, online=opened, at=600).status)["edge-a"] == "Unknown/TimedOut"


def test_adopted_job_ends_without_restarting_finished_nodes() -> None:
    job = settled(left(), nodes=NODES)
    end = settled(job, nodes=NODES, node_reports={"edge-a": success(to_version="v1.23.1")})
    assert phases(end.status) == {"edge-a": "Successful", "edge-b": "Failure"}
    assert (end.status.phase, end.status.done) == ("Completed", "2/2")


@pytest.mark.parametrize("phase", ["Init", "InProgress"])
def test_pending_entry_gets_an_attempt(phase: str) -> None:
    status = JobStatus(
        phase=phase, node_status=msgspec.convert([{"nodeName": "edge-a", "phase": "Pending"}], tuple[NodeEntry, ...])
    )
    job = settled(with_status(a_job("edge-a"), status), nodes=NODES)
    entry = (job.status.node_status or ())[0]
    assert (entry.phase, entry.attempt) == ("InProgress", 1)


def test_abort_and_retry_apply_to_an_adopted_job() -> None:
    aborted = settled(with_spec(left(), abort=True), nodes=NODES)
    assert phases(aborted.status) == {"edge-a": "InProgress", "edge-b": "Failure"}
    again = settled(with_spec(left(), retry=1), nodes=NODES)
    assert [(one.phase, one.attempt) for one in again.status.node_status or ()] == [
        ("InProgress", 1),
        ("InProgress", 2),
    ]


@pytest.mark.parametrize("ended", ["Completed", "Failure"])
def test_retry_of_an_ended_job_adopts_its_open_entries(ended: str) -> None:
    """KubeEdge ends a job by its own count, even if a node is still InProgress or Pending."""
    entries = [
        {"nodeName": "edge-a", "phase": "InProgress"},
        {"nodeName": "edge-b", "phase": "Failure"},
        {"nodeName": "edge-c", "phase": "Pending"},
    ]
    three = nodes("edge-a", "edge-b", "edge-c")
    job = a_job(*three, concurrency=2, failure_tolerate="1", timeout_seconds=600)
    left_open = with_status(job, JobStatus(phase=ended, node_status=msgspec.convert(entries, tuple[NodeEntry, ...])))
    assert planned(left_open, nodes=three, at=5000).statuses == {}, "only `retry` opens it"
    retried = with_spec(left_open, retry=1)
    first = planned(retried, nodes=three, at=5000)
    assert first.start == ()
    opened = written(retried, first)
    assert [(one.phase, one.attempt, one.since) for one in opened.status.node_status or ()] == [
        ("InProgress", 1, rfc3339(START + 5000)),
        ("Pending", 2, rfc3339(START + 5000)),
        ("Pending", 2, rfc3339(START + 5000)),
    ]
    assert (opened.status.phase, opened.status.done, opened.status.observed_retry) == ("InProgress", "0/3", 1)
    assert (opened.status.completion_time, opened.status.reason) == (None, "")
    goes_on = settled(opened, nodes=three, at=5000)
    assert phases(goes_on.status) == {"edge-a": "InProgress", "edge-b": "InProgress", "edge-c": "Pending"}
    assert [(one.node, one.attempt) for one in planned(goes_on, nodes=three, at=5000).start] == [
        ("edge-a", 1),
        ("edge-b", 2),
    ]
    opened_at = fleet(*three, open_since=START)
    due = settled(goes_on, nodes=three, online=opened_at, at=5000 + 599)
    assert phases(due.status)["edge-a"] == "InProgress", "its whole time from the takeover on"
    reports = {"edge-a": success(), "edge-b": success(attempt=2), "edge-c": success(attempt=2)}
    half = settled(goes_on, nodes=three, node_reports=reports, at=5100)
    end = settled(half, nodes=three, node_reports={"edge-c": success(attempt=2)}, at=5200)
    assert (end.status.phase, end.status.done, end.status.successful) == ("Completed", "3/3", 3)
