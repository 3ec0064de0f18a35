"""The rate limit on status writes, the commands for nodes, and the Events."""

from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.api.objects.nodeupgradejob import ImageDigests, JobStatus, NodeUpgradeJob, RegistryAPI
from modules.taskmanager.cloud.plan.events import events, log_lines
from modules.taskmanager.cloud.rules.commands import lease, start_task
from modules.taskmanager.cloud.rules.rate_limit import Bucket
from modules.taskmanager.cloud.rules.result import Failed, Ok
from modules.taskmanager.cloud.rules.task_spec import task_spec
from tests.support.fakes.jobs import (
    START,
    a_job,
    a_node,
    a_report,
    an_entry,
    fleet,
    nodes,
    rolled_back,
    success,
    with_spec,
    with_status,
)
from tests.support.taskmanager.planning import begun, planned, settled, written

# ---- the bucket --------------------------------------------------------------------------------------------------


def test_bucket_allows_a_burst_then_one_per_second() -> None:
    bucket = Bucket(3, 1.0, 100.0)
    assert [bucket.take(100.0) for _ in range(4)] == [True, True, True, False]
    assert bucket.next_at(100.0) == 101.0
    assert [bucket.take(100.5), bucket.take(101.0), bucket.take(101.5), bucket.take(102.0)] == [
        False,
        True,
        False,
        True,
    ]


def test_slow_server_lowers_the_write_rate() -> None:
    bucket = Bucket(1, 1.0, 0.0)
    assert bucket.take(0.0)
    bucket.wrote(0.5)
    assert bucket.next_at(0.0) == 5.0
    bucket.wrote(0.01)
    assert bucket.next_at(0.0) == 1.0


def test_period_is_capped_unless_writes_take_longer() -> None:
    bucket = Bucket(1, 1.0, 0.0)
    assert bucket.take(0.0)
    bucket.wrote(7.0)
    assert bucket.next_at(0.0) == 10.0
    bucket.wrote(20.0)
    assert bucket.next_at(0.0) == 20.0


@given(burst=st.integers(0, 5), pauses=st.lists(st.floats(0, 10), max_size=50), took=st.floats(0, 3))
def test_rate_never_exceeds_burst_plus_one_per_period(burst: int, pauses: list[float], took: float) -> None:
    bucket, now, taken = Bucket(burst, 1.0, 0.0), 0.0, 0
    bucket.wrote(took)
    for pause in pauses:
        now += pause
        while bucket.take(now):
            taken += 1
            assert taken < 1000
        assert bucket.next_at(now) > now
    assert taken <= max(1, burst) + now / max(1.0, min(10.0, 10 * took)) + 0.01


# ---- commands -------------------------------------------------------------------------------------------------------


def test_start_contains_no_token_registry_or_other_nodes() -> None:
    pins = ImageDigests(
        amd64="sha256:" + "a" * 64, digests={"riscv64": "sha256:" + "b" * 64},
        registry_api=RegistryAPI(host="registry.example.com", token="s3cret"),
    )  # fmt: skip
    job = a_job("a", "other-node", version="1.23.0", image_digest_gatter=pins, check_items=("cpu",), timeout_seconds=0)
    order = start_task(job, an_entry(), START + 100)
    assert (order.spec.version, order.spec.timeout_seconds, order.lease_seconds) == ("v1.23.0", 300, 200.0)
    assert order.spec.digests == {"amd64": "sha256:" + "a" * 64, "riscv64": "sha256:" + "b" * 64}
    wire = msgspec.json.encode(order)
    assert not any(secret in wire for secret in (b"s3cret", b"registry.example.com", b"other-node"))


def test_task_spec_defaults() -> None:
    assert task_spec(a_job("a").spec).digests is None
    assert task_spec(a_job("a", image="").spec).image == "kubeedge/installation-package"


def test_lease_is_never_negative() -> None:
    assert lease(a_job("a"), an_entry(), START + 9999) == 0.0


# ---- Events and log lines -------------------------------------------------------------------------------------------


def event_summaries(before: NodeUpgradeJob | JobStatus, after: NodeUpgradeJob, count: int = 9) -> list[str]:
    former = before if isinstance(before, JobStatus) else before.status
    found = events(former, after, nodes(*(f"n{number}" for number in range(count))))
    return [f"{one.name} {one.reason}{'!' if one.warning else ''}" for one in found]


def a_run(count: int, **spec: Any) -> tuple[NodeUpgradeJob, dict[str, Any]]:
    names = [f"n{number}" for number in range(count)]
    return a_job(*names, concurrency=count, **spec), {name: a_node(name) for name in names}


def test_events_of_a_small_job() -> None:
    job, environment = a_run(3, failure_tolerate="1")
    first = written(job, planned(job, nodes=environment))
    assert event_summaries(JobStatus(phase=""), first) == ["north Started"]
    started = settled(first, nodes=environment)
    assert event_summaries(first, started) == ["n0 UpgradeStarted", "n1 UpgradeStarted", "n2 UpgradeStarted"]
    end = settled(
        started,
        nodes=environment,
        node_reports={"n0": success(), "n1": rolled_back(), "n2": a_report(2, final=True, code="Rejected")},
    )
    assert event_summaries(started, end) == [
        "north NodesUpgraded",
        "north NodeFailed!",
        "north Completed",
        "n0 Upgraded",
        "n1 UpgradeFailed!",
        "n2 UpgradeSkipped",
    ]


def test_invalid_job_emits_a_warning() -> None:
    assert event_summaries(JobStatus(phase=""), settled(a_job("n0", version="latest"), nodes=nodes("n0"))) == [
        "north Invalid!"
    ]


def test_retry_emits_an_event() -> None:
    job, environment = a_run(1)
    end = settled(begun(job, environment), nodes=environment, node_reports={"n0": rolled_back()})
    assert "north BudgetExceeded!" in event_summaries(begun(job, environment), end)
    assert event_summaries(end, settled(with_spec(end, retry=1), nodes=environment))[0] == "north Retried"


@pytest.mark.parametrize("make_report", [success, rolled_back])
@pytest.mark.exhaustive
def test_large_job_emits_about_a_dozen_events(make_report: Any) -> None:
    job, environment = a_run(1000, failure_tolerate="1")
    job = begun(job, environment)
    lines = 0
    for number in range(0, 1000, 5):
        reports = {f"n{one}": make_report() for one in range(number, number + 5)}
        after = settled(job, nodes=environment, node_reports=reports)
        found = [one for one in events(job.status, after, environment) if one.kind == "NodeUpgradeJob"]
        assert all(len(one.note) <= 1000 for one in found)
        lines += len(found)
        job = after
    assert 10 <= lines <= 16


def test_unchanged_status_emits_nothing() -> None:
    job, environment = a_run(3)
    job = begun(job, environment)
    assert event_summaries(job, with_status(job, job.status)) == []


def test_late_report_with_another_failure_emits_an_event() -> None:
    job, environment = a_run(1, on_offline="Fail")
    gone = settled(begun(job, environment), nodes=environment, online=fleet(), at=4000)
    worse = settled(
        gone, nodes=environment, at=4100, node_reports={"n0": a_report(5, final=True, code="RollbackFailed")}
    )
    assert event_summaries(gone, worse) == ["north NodeFailed!", "n0 UpgradeFailed!"]
    assert [line.fields["code"] for line in log_lines(gone.status, worse)] == ["RollbackFailed"]


@pytest.mark.parametrize(
    ("answer", "event", "lines"),
    [(Failed("down again"), "north Invalid!", ["job began", "job ended"]), (Ok({}), "north Started", ["job began"])],
)
def test_retried_invalid_job_emits_events_like_a_new_one(answer: object, event: str, lines: list[str]) -> None:
    job, environment = a_run(1, image_digest_gatter=ImageDigests(registry_api=RegistryAPI(host="r.io", token="t")))
    refused = with_spec(settled(job, nodes=environment, digests={job.metadata.uid: Failed("down")}), retry=1)
    again = written(refused, planned(refused, nodes=environment, at=100, digests={job.metadata.uid: answer}))
    assert event_summaries(refused, again) == [event]
    assert [line.text for line in log_lines(refused.status, again)] == lines
    for old, new in zip(refused.status.conditions or (), again.status.conditions or (), strict=True):
        assert (old.last_transition_time == new.last_transition_time) is (old.status == new.status), new


def test_job_quarantined_before_init_emits_no_start() -> None:
    job, _ = a_run(1)
    assert (event_summaries(job, job), list(log_lines(job.status, job))) == ([], [])
