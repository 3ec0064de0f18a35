"""The log of a large job has one line for each event that an operator would act on, and no more."""

import logging
from collections import Counter

import msgspec
import pytest

from beehive import log as beehive_log
from beehive.environment import Environment
from tests.support.fakes.jobs import rolled_back, success
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time
NODES = [f"edge-{number:04}" for number in range(1000)]


async def upgrade(cluster: ControllerHarness, *, bad: int) -> None:
    """Run a job on all nodes, 100 at a time, in which `bad` nodes roll back."""
    cluster.connect(*NODES)
    cluster.apply(*NODES, concurrency=100, failure_tolerate="10%")
    ended = 0
    while ended < len(NODES):
        await cluster.until(lambda: len(cluster.started()) > ended, "more are told")  # noqa: B023
        new_commands = cluster.started()[ended:]
        for started in new_commands:
            ended += 1
            make_report = rolled_back if ended <= bad else success
            await cluster.deliver(started.partition("#")[0], make_report(uid="uid-of-north"))
    await cluster.until(lambda: cluster.status().phase == "Completed", "the job ends")


@pytest.mark.exhaustive
async def test_large_job_logs_at_most_three_lines_per_node(
    environment: Environment, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    cluster = ControllerHarness(environment, *NODES)
    async with cluster.run_controller():
        await upgrade(cluster, bad=7)
    lines = Counter(record.message for record in caplog.records)
    assert lines["node dispatched"] == 1000
    assert lines["node upgraded"] == 993
    assert lines["node failed"] == 7
    assert (lines["job began"], lines["job ended"]) == (1, 1)
    assert len(caplog.records) <= 3 * len(NODES)
    assert len(caplog.records) < 2010, "two for each node, and a few for the job"
    by_node = Counter(getattr(record, "node", "") for record in caplog.records)
    assert max(count for node, count in by_node.items() if node) <= 3


async def test_failure_is_logged_as_a_warning_with_its_reason(
    environment: Environment, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        cluster.connect("a")
        cluster.apply("a", failure_tolerate="100%")
        await cluster.until(lambda: len(cluster.started()) == 1, "it is told")
        await cluster.deliver("a", rolled_back(uid="uid-of-north"))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends")
    (failed,) = [record for record in caplog.records if record.message == "node failed"]
    assert failed.levelno == logging.WARNING
    text = beehive_log.TextFormatter().format(failed)
    reason = cluster.entry("a").reason
    assert f'job=north node=a attempt=1 code=RolledBack reason="{reason}"' in text
    log_entry = msgspec.json.decode(beehive_log.JsonFormatter().format(failed))
    assert (log_entry["level"], log_entry["module"], log_entry["node"], log_entry["reason"]) == (
        "warning",
        "taskmanager",
        "a",
        reason,
    )


async def test_ineligible_nodes_are_counted_but_not_logged(
    environment: Environment, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    cluster = ControllerHarness(environment, "a")
    async with cluster.run_controller():
        cluster.connect("a")
        cluster.apply("a", *(f"nowhere-{number}" for number in range(50)), failure_tolerate="100%")
        await cluster.until(lambda: len(cluster.started()) == 1, "it is told")
        await cluster.deliver("a", success(uid="uid-of-north"))
        await cluster.until(lambda: cluster.status().phase == "Completed", "it ends")
    messages = [record.message for record in caplog.records]
    assert messages == ["job began", "node dispatched", "node upgraded", "job ended"]
    assert getattr(caplog.records[-1], "failed", None) == 50
