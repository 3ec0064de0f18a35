"""Tests that an error while handling or encoding one message affects only that message."""

import logging
from pathlib import Path

import pytest
from msgspec.structs import replace

from beehive.config import Duration
from beehive.messages.fleet import NodeMessage, SendToNode
from beehive.messages.tasks import StartTask, TaskReport
from beehive.messages.uplink import CloudReached, LinkState, SendToCloud
from modules.edgehub import unsupported_tasks
from tests.support.hub.loopback import TASK, edge, hub
from tests.support.tools.waiting import until


async def test_handler_exception_drops_only_that_message(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.ERROR)

    def trips(*_: object) -> None:
        raise ZeroDivisionError("in the middle of it")

    monkeypatch.setattr(unsupported_tasks, "answer", trips)
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        async with edge(tmp_path / "a", cloud.server) as (uplink, host):
            await host.receive(CloudReached)
            fleet = cloud.module.fleet
            assert fleet
            peer = fleet.peer("edge-a")
            assert peer
            peer.write(b'{"header": {"msg_id": "1"}, "route": {"operation": "strange"}}')
            await until(lambda: uplink.counters["failed"] == 1, "it was set aside")
            await cloud.peers.send(SendToNode(node="edge-a", body=TASK))
            assert (await host.receive(StartTask)).uid == TASK.uid
            assert (await host.ask(LinkState())).connected
            assert fleet.peer("edge-a") is peer, "over the same link"
    assert any("internal error while handling a message from the cloud" in one.message for one in caplog.records)


async def test_unencodable_message_keeps_the_connection(tmp_path: Path) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await cloud.join("edge-a", tmp_path / "a")
        async with edge(tmp_path / "a", cloud.server) as (uplink, host):
            await host.receive(CloudReached)
            await cloud.peers.send(SendToNode(node="edge-a", body=replace(TASK, lease_seconds=Duration(1))))
            await cloud.peers.send(SendToNode(node="edge-a", body=TASK))
            assert await host.receive(StartTask) == TASK
            report = TaskReport(job=TASK.job, uid=TASK.uid, attempt=TASK.attempt, revision=1, action="Check")
            await host.send(SendToCloud(body=replace(report, wait_seconds=Duration(1))))
            await host.send(SendToCloud(body=report))
            assert (await cloud.peers.receive(NodeMessage)).body == report
            assert (cloud.counted("unencodable"), uplink.counters["unencodable"], cloud.counted("sessions")) == (
                1,
                1,
                1,
            )
