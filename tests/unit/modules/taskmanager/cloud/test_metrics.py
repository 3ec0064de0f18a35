"""The controller's metrics: step durations, pending reports and reconcile errors."""

import pytest

from beehive.environment import Environment
from beehive.messages.kubernetes import PatchJobStatus, Rejected
from modules.taskmanager.cloud import metrics
from tests.support.fakes.jobs import START, a_report, result, rolled_back, success
from tests.support.taskmanager.controller import ControllerHarness, unreachable

pytestmark = pytest.mark.virtual_time


def test_step_duration_starts_at_the_previous_step() -> None:
    flow = (result("Check", at=START + 4), result("BackUp", at=START + 6), result("Upgrade", ok=False, at=START + 40))
    assert list(metrics.steps(flow, started_at=START)) == [
        ("Check", "ok", 4.0), ("BackUp", "ok", 2.0), ("Upgrade", "failed", 34.0),
    ]  # fmt: skip
    assert [step for step, _, _ in metrics.steps(flow, started_at=None)] == ["BackUp", "Upgrade"]
    assert list(metrics.steps(flow[2:], started_at=START)) == [], (
        "how long it took without the steps before, nobody knows"
    )


def test_clock_jumps_give_zero_and_unknown_steps_are_skipped() -> None:
    flow = (result("Check", at=START + 4), result("BackUp", at=START - 900))
    assert list(metrics.steps(flow, started_at=START + 9)) == [("Check", "ok", 0.0), ("BackUp", "ok", 0.0)]
    odd = (result("Check"), result("Dance"))
    assert [step for step, _, _ in metrics.steps(odd, started_at=START)] == ["Check"]


async def test_steps_are_observed_once_per_finished_attempt(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a", "b")
    async with cluster.run_controller():
        cluster.connect("a", "b")
        cluster.apply("a", "b", concurrency=2, failure_tolerate="100%")
        await cluster.until(lambda: len(cluster.started()) == 2, "both are told")
        await cluster.deliver(
            "a", a_report(2, uid="uid-of-north", action="Upgrade", results=(result("Check"), result("BackUp")))
        )
        await cluster.until(lambda: cluster.entry("a").revision == 2, "a word on the way is written")
        await cluster.deliver("a", success(0, uid="uid-of-north", results=(result("Upgrade"),)))
        await cluster.deliver("a", success(uid="uid-of-north"))
        await cluster.deliver("a", success(5, uid="uid-of-north"))
        await cluster.deliver("b", rolled_back(uid="uid-of-north"))
        await cluster.until(lambda: len(cluster.acknowledged()) >= 2, "both are written")
        await cluster.deliver("a", success(uid="uid-of-north"))
        await cluster.advance(60)
        spreads = cluster.manager.metrics.histograms(metrics.STEP)
        assert len(spreads) == 10
        counts = {labels: spread.buckets[-1][1] for labels, spread in spreads.items()}
        assert {labels: count for labels, count in counts.items() if count} == {
            ("Check", "ok"): 2, ("BackUp", "ok"): 2, ("Upgrade", "ok"): 1, ("Upgrade", "failed"): 1,
            ("RollBack", "ok"): 1,
        }  # fmt: skip


async def test_pending_reports_and_write_errors_are_counted(environment: Environment) -> None:
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        cluster.connect("a")
        cluster.apply("a", timeout_seconds=3600)
        await cluster.until(lambda: len(cluster.started()) == 1, "it is told")
        read = cluster.manager.metrics
        assert read.numbers(metrics.ERRORS) == {("plan",): 0, ("refused",): 0, ("unanswered",): 0, ("unread",): 0}
        cluster.intercept = lambda request: unreachable(request) if isinstance(request, PatchJobStatus) else None
        await cluster.deliver("a", success(uid="uid-of-north"))
        await cluster.advance(60)
        assert read.numbers(metrics.PENDING_REPORTS) == {(): 1}
        assert read.numbers(metrics.ERRORS)["unanswered",] > 1
        cluster.intercept = lambda request: Rejected("no") if isinstance(request, PatchJobStatus) else None
        await cluster.until(lambda: read.numbers(metrics.ERRORS)["refused",] > 0, "it is refused", limit=120)
        cluster.intercept = None
