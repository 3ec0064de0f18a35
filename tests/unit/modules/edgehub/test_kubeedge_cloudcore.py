"""Tests edgehub against a simulated KubeEdge CloudCore, which sends no acknowledgements.

CloudCore frees a node's slot only on a result that it considers final. The tests include taskmanager's real state
machine, which resubmits unacknowledged reports.
"""

import asyncio
import itertools
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from beehive.api.objects.nodeupgradejob import ActionResult
from beehive.environment import Environment
from beehive.messages import wire
from beehive.messages.host import StepDone
from beehive.messages.uplink import CloudReached, SendToCloud
from tests.support.fakes.peers import alone
from tests.support.hub.edge_host import Host
from tests.support.hub.loopback import TASK, report
from tests.support.hub.memory_socket import Wire, hub_with

pytestmark = pytest.mark.virtual_time


@asynccontextmanager
async def edge(tmp_path: Path, environment: Environment, *links: Wire) -> AsyncIterator[Host]:
    async with alone(hub_with(tmp_path, environment, *links), environment=environment) as hub:
        host = Host(hub)
        listening = asyncio.create_task(host.listen())
        await asyncio.sleep(1)
        yield host
        listening.cancel()


async def ends(host: Host, *steps: str, code: str = "") -> None:
    """Complete these steps of the first job, one minute apart."""
    for name in steps:
        done = {"from_version": "v1.22.0", "to_version": "v1.23.1", "reason": code and f"the host says {code}"}
        await host.hear(StepDone(uid="job-1", attempt=-1, step=name, ok=not code, code=code, **done))
        await asyncio.sleep(60)


async def start(link: Wire, job: str) -> None:
    """Send a CloudCore Check request. The edge uses its message ID as the attempt's UID."""
    frame = json.loads(wire.to_legacy_edge(TASK, "edge-a", job, 1.0))
    frame["route"]["resource"] = frame["route"]["resource"].replace(TASK.job, job)
    link.deliver(json.dumps(frame).encode())
    await asyncio.sleep(1)


def sent_reports(link: Wire) -> list[str]:
    """Return the job, action and outcome of each report sent."""
    assert all(b'"beehive"' not in data for data in link.reports())
    frames = [json.loads(data) for data in link.reports()]
    return [
        f"{one['route']['resource'].split('/')[3]} {one['content']['action']} {one['content']['succ']}"
        for one in frames
    ]


async def test_each_result_is_sent_once_in_order_across_reconnects(tmp_path: Path, environment: Environment) -> None:
    """CloudCore treats a repeated result as new, which puts a finished job back in progress."""
    links = [Wire(legacy=True) for _ in range(4)]
    async with edge(tmp_path, environment, *links) as host:
        await start(links[0], "job-1")
        await ends(host, "Check", "BackUp")
        links[0].deliver(None)
        await ends(host, "Upgrade")
        assert await host.has_reported_all()
        for link in links[1:3]:
            link.deliver(None)
            await asyncio.sleep(60)
        assert [sent_reports(link) for link in links] == [
            ["job-1 Check True", "job-1 BackUp True"], ["job-1 Upgrade True"], [], [],
        ]  # fmt: skip


@pytest.mark.parametrize(
    ("code", "last"),
    [("AlreadyAtVersion", "job-1 Upgrade True"), ("Newer", "job-1 Check False"), ("Busy", "job-1 Check False")],
)
async def test_skipped_node_sends_a_final_result(
    tmp_path: Path, environment: Environment, code: str, last: str
) -> None:
    link = Wire(legacy=True)
    async with edge(tmp_path, environment, link) as host:
        await start(link, "job-1")
        await ends(host, "Check", code=code)
        assert sent_reports(link)[-1] == last
        assert json.loads(link.reports()[-1])["content"]["reason"] == (
            "" if "True" in last else f"the host says {code}"
        )
        assert await host.has_reported_all()


async def test_second_job_gets_only_a_busy_result(tmp_path: Path, environment: Environment) -> None:
    link = Wire(legacy=True)
    async with edge(tmp_path, environment, link) as host:
        await start(link, "job-1")
        await start(link, "job-2")
        assert sent_reports(link) == ["job-2 Check False"]
        assert "busy with job job-1" in json.loads(link.reports()[0])["content"]["reason"]
        await ends(host, "Check", "BackUp", "Upgrade")
        assert sent_reports(link)[1:] == ["job-1 Check True", "job-1 BackUp True", "job-1 Upgrade True"]
        assert await host.has_reported_all()


async def test_reports_are_half_a_second_apart(tmp_path: Path, environment: Environment) -> None:
    """CloudCore reorders reports that arrive close together."""
    done = tuple(
        ActionResult(action=name, status="True", time="2026-01-01T00:00:05Z") for name in ("Check", "BackUp", "Upgrade")
    )
    link = Wire(legacy=True)
    async with alone(hub_with(tmp_path, environment, link), environment=environment) as host:
        await host.send(SendToCloud(body=report(3, results=done, final=True)))
        await host.send(SendToCloud(body=report(3, results=done, final=True, attempt=1)))
        await host.receive(CloudReached)
        await asyncio.sleep(10)
    times = [when for when, data in link.up if b'"UpdateNodeActionStatus"' in data]
    assert len(times) == 6
    assert min(later - earlier for earlier, later in itertools.pairwise(times)) >= 0.5


async def test_cloudcore_warning_is_logged_once_and_cleared(tmp_path, environment, caplog):
    links = [Wire(legacy=True), Wire(legacy=True), Wire()]
    agent = hub_with(tmp_path, environment, *links)
    async with alone(agent, environment=environment):
        await asyncio.sleep(1)
        for link in links[:2]:
            assert all(part in agent.warning for part in ("CloudCore", "EdgeCore", "docs/install/beside-kubeedge.md"))
            link.deliver(None)
            await asyncio.sleep(10)
        assert agent.warning == ""
    assert [one.levelname for one in caplog.records if "beside-kubeedge.md" in one.getMessage()] == ["WARNING"]


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        (lambda frame: frame["route"].update(operation="Reboot"), "'Reboot' is unknown"),
        (lambda frame: frame["content"].update(version=23), ".version"),
    ],
    ids=["unknown action", "undecodable spec"],
)
@pytest.mark.parametrize("legacy", [True, False], ids=["CloudCore", "Beehive"])
async def test_task_that_cannot_be_understood_fails_at_once(tmp_path, environment, legacy, change, cause):
    link = Wire(legacy=legacy)
    frame = json.loads((wire.to_legacy_edge if legacy else wire.to_edge)(TASK, "edge-a", "message-1", 1.0))
    frame["content"] = frame["content"] if legacy else frame["beehive"]["spec"]
    change(frame)
    async with edge(tmp_path, environment, link):
        link.deliver(json.dumps(frame).encode())
        await asyncio.sleep(2)
        failure = wire.from_edge(link.reports()[0]).body
    assert (failure.job, failure.final, failure.code) == (TASK.job, True, "CheckFailed")
    assert cause in failure.reason
