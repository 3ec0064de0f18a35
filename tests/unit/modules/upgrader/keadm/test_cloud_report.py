"""Tests keadm's POST of its result, against the real hub over HTTPS and against unreachable or faulty servers."""

import asyncio
import contextlib
import json
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import msgspec
import pytest

from beehive.api.objects.nodeupgradejob import IN_PROGRESS, NodeEntry
from beehive.config import Duration
from beehive.messages import wire
from beehive.messages.fleet import NodeMessage, PostResult
from beehive.messages.host import AttemptResult
from beehive.messages.tasks import TaskReport
from modules.taskmanager.cloud.plan.reports import merge
from modules.upgrader.attempt.operation import Operation
from modules.upgrader.attempt.record import Plan, load_record
from modules.upgrader.config import Cloud
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import attempt_key
from modules.upgrader.keadm import main
from modules.upgrader.keadm.cloud_report import Identity, body_of, is_final, load_identity, post, post_result
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost
from tests.support.fakes.jobs import a_job
from tests.support.fakes.memory_host import MemoryHost
from tests.support.hub.loopback import UID, hub
from tests.support.upgrader.cloud_report import GOOD, ORDER, joined, write_upgrade_request
from tests.vectors import KUBEEDGE

Make = Callable[..., EdgeHost]
BACK = msgspec.structs.replace(ORDER, operation=Operation.ROLLBACK, from_version=NEW, to_version=OLD)
TAKEN_BACK = AttemptResult("RollBack", True, "RolledBack", "v1.23.0 exited with code 1", OLD, OLD)
LOST = AttemptResult("RollBack", False, "RollbackFailed", "rollback failed", OLD, "")


def host_of(root: Path, timeout: float = 20.0, **cloud: Any) -> Host:
    """Return a simulated host with the given cloud settings."""
    made = MemoryHost(root)
    made.config = msgspec.structs.replace(made.config, cloud=Cloud(timeout=Duration(timeout), **cloud))
    return made


@pytest.mark.parametrize(
    ("plan", "result", "vector", "versions"),
    [
        (ORDER, GOOD, "1_upgrade_success", (OLD, NEW)),
        (ORDER, TAKEN_BACK, "2_upgrade_failed_rollback_success", (OLD, NEW)),
        (ORDER, LOST, "3_upgrade_failed_rollback_failed", (OLD, NEW)),
        (BACK, TAKEN_BACK, "2_upgrade_failed_rollback_success", (OLD, NEW)),
    ],
)
def test_body_matches_kubeedges_format(
    plan: Plan, result: AttemptResult, vector: str, versions: tuple[str, str]
) -> None:
    recorded = json.loads((KUBEEDGE / f"http_post_nodeupgrade_{vector}.json").read_bytes())["request"]["body"]
    body = json.loads(msgspec.json.encode(body_of("edge-a", plan, result)))
    assert body.keys() == recorded.keys()
    assert body["Status"] == recorded["Status"]
    assert (body["UpgradeID"], body["HistoryID"], body["NodeName"]) == ("north", f"{UID}.2", "edge-a")
    assert (body["FromVersion"], body["ToVersion"], body["Reason"]) == (*versions, result.reason)


@pytest.mark.parametrize("result", [GOOD, TAKEN_BACK, LOST])
@pytest.mark.parametrize("tool_first", [True, False])
def test_keadm_and_agent_reports_count_once(result: AttemptResult, tool_first: bool) -> None:
    """In any order and with any repeats, the entry ends as the agent's more detailed report leaves it."""
    entry = NodeEntry(node_name="edge-a", phase=IN_PROGRESS, attempt=2, revision=3)
    post = wire.upgrade_result(msgspec.json.encode(body_of("edge-a", ORDER, result)), 1_767_225_605.0).report
    agent = TaskReport(
        job="north", uid=UID, attempt=2, revision=7, action=result.step, final=True, code=result.code,
        reason=result.reason, from_version=OLD, to_version=result.to_version,
    )  # fmt: skip
    alone = merge(entry, agent, a_job(version=NEW))
    after_tool = merge(entry, post, a_job(version=NEW))
    assert (after_tool.phase, after_tool.reason_code) == (alone.phase, alone.reason_code)
    assert after_tool.phase != IN_PROGRESS or after_tool.reason_code == "Verifying"
    for report in (post, agent, post) if tool_first else (agent, post, agent, post):
        entry = merge(entry, report, a_job(version=NEW))
    assert entry == alone


async def test_post_is_retried_until_accepted(tmp_path: Path) -> None:
    host = host_of(tmp_path / "host")
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await joined(cloud, host)
        cloud.grant(0)  # A standby rejects all requests.
        telling = asyncio.create_task(asyncio.to_thread(post_result, host, ORDER, TAKEN_BACK))
        await cloud.lead()
        for outcome in ("not-yet", "seen"):
            received = await cloud.peers.receive(NodeMessage, 15)
            report = received.body
            assert isinstance(report, TaskReport)
            assert (received.node, report.job, report.uid, report.attempt) == ("edge-a", "north", UID, 2)
            assert (report.final, report.code, report.to_version) == (True, "RolledBack", OLD)
            assert report.reason == TAKEN_BACK.reason
            assert not telling.done()
            await cloud.peers.send(PostResult(ticket=received.ticket, outcome=outcome))
        assert await telling


@pytest.mark.parametrize(("node", "outcome"), [("edge-a", "unknown"), ("edge-b", "")])
async def test_rejected_post_is_not_retried(tmp_path: Path, node: str, outcome: str) -> None:
    """The cases are a deleted job and a node name that does not match the certificate."""
    host = host_of(tmp_path / "host")
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await joined(cloud, host)
        if not outcome:
            about = host.layout.identity / "identity.json"
            about.write_text(about.read_text().replace("edge-a", node))
        telling = asyncio.create_task(asyncio.to_thread(post_result, host, ORDER, GOOD))
        if outcome:
            received = await cloud.peers.receive(NodeMessage, 15)
            await cloud.peers.send(PostResult(ticket=received.ticket, outcome=outcome))
        assert await asyncio.wait_for(telling, 5), "nor is it worth saying again"


async def test_nothing_is_posted_to_an_untrusted_cloud(tmp_path: Path) -> None:
    host = host_of(tmp_path / "host", timeout=1.0)
    async with hub(tmp_path / "ours") as ours, hub(tmp_path / "other") as other:
        await ours.lead()
        await other.lead()
        await joined(ours, host)
        host.config = msgspec.structs.replace(host.config, cloud=Cloud(timeout=Duration(1), url=other.url))
        assert await asyncio.to_thread(post_result, host, ORDER, GOOD) is False
        with pytest.raises(AssertionError, match="no NodeMessage within"):
            await other.peers.receive(NodeMessage, 0.2)


async def test_validity_dates_are_ignored_if_the_clock_is_in_1970(tmp_path: Path) -> None:
    host = host_of(tmp_path / "host")
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await joined(cloud, host)
        assert load_identity(host.layout.identity, host.config.cloud, 0.0).context.verify_flags & 0x200000
        assert not load_identity(host.layout.identity, host.config.cloud, time.time()).context.verify_flags & 0x200000


def absent(host: Host) -> None:
    """Point the host's cloud URL at a local port that nothing listens on."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    host.config = msgspec.structs.replace(
        host.config, cloud=msgspec.structs.replace(host.config.cloud, url=f"https://127.0.0.1:{port}")
    )


async def test_retries_stop_after_the_timeout(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    host = host_of(tmp_path / "host", timeout=1.2)
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await joined(cloud, host)
    absent(host)
    began = time.monotonic()
    assert await asyncio.to_thread(post_result, host, ORDER, GOOD) is False
    assert time.monotonic() - began > 0.4, "it retried"
    assert "is unreachable" in caplog.text
    assert "the agent will report it" in caplog.text


def test_missing_identity_is_logged(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", logger="beehive.tool")
    assert post_result(host_of(tmp_path), ORDER, GOOD) is False
    assert "this host has no identity in" in caplog.text


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("{", "cannot be used"),
        ('{"node": "a"}', "contains no cloud URL"),
        ('{"node":"a","cloud":"http://x"}', "contains no cloud URL"),
    ],
)
async def test_unusable_identity_is_logged(
    tmp_path: Path, text: str, problem: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", logger="beehive.tool")
    host = host_of(tmp_path / "host")
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await joined(cloud, host)
    (host.layout.identity / "identity.json").write_text(text)
    assert post_result(host, ORDER, GOOD) is False
    assert problem in caplog.text


@pytest.mark.parametrize("status", [200, 400, 401, 403, 404, 413, 302])
def test_final_statuses(status: int) -> None:
    assert is_final(status)


@pytest.mark.parametrize("status", [0, 408, 429, 500, 502, 503, 504])
def test_retryable_statuses(status: int) -> None:
    assert not is_final(status)


@contextlib.contextmanager
def answering(half: bytes, *, stalls: bool) -> Iterator[str]:
    """Yield the URL of a server that sends `half` and then stalls or closes the connection."""
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor(1) as thread:
        ended = threading.Event()

        def serve() -> None:
            caller, _ = server.accept()
            with caller:
                caller.recv(1 << 16)
                caller.sendall(half)
                if stalls:
                    ended.wait(60)

        done = thread.submit(serve)
        try:
            yield f"http://127.0.0.1:{server.getsockname()[1]}"
        finally:
            ended.set()
            done.result()


@pytest.mark.parametrize("stalls", [True, False], ids=["stalls", "is truncated"])
@pytest.mark.parametrize("status", [503, 404])
def test_status_is_kept_if_the_body_is_truncated(status: int, *, stalls: bool) -> None:
    """The status alone decides whether to retry, so a truncated body must neither hide it nor raise."""
    half = f"HTTP/1.1 {status} No\r\nRetry-After: 7\r\nContent-Length: 100\r\n\r\nnot vis".encode()
    with answering(half, stalls=stalls) as url:
        answer = post(Identity("edge-a", url, ssl.create_default_context()), b"{}", 0.3)
    assert (answer.status, answer.wait) == (status, 7.0)
    assert "not vis" in answer.text or f"{url} returned HTTP {status}" in answer.text


@pytest.mark.parametrize("stalls", [True, False], ids=["stalls", "is truncated"])
def test_truncated_status_line_counts_as_no_response(*, stalls: bool) -> None:
    with answering(b"HTTP/1.1 2", stalls=stalls) as url:
        answer = post(Identity("edge-a", url, ssl.create_default_context()), b"{}", 0.3)
    assert answer.status == 0
    assert "is unreachable" in answer.text


async def test_result_is_stored_and_lock_released_before_posting(edge: Make, tmp_path: Path) -> None:
    """An unresponsive cloud must not delay the result, the report file or the release of the lock."""
    host = edge()
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await joined(cloud, host.host)
        request = write_upgrade_request(host, timeout=Duration(30))
        tool = asyncio.create_task(asyncio.to_thread(main, ["upgrade", "edge", "--force", "--request", request]))
        received = await cloud.peers.receive(NodeMessage, 30)
        record = load_record(host.layout, attempt_key(UID, 2))
        assert record
        assert (record.result, record.reported) == (GOOD, True)
        assert host.report()["success"]
        assert host.runs() == NEW
        assert not host.layout.lock.exists()
        assert not tool.done()
        assert isinstance(received.body, TaskReport)
        assert (received.body.final, received.body.code, received.body.to_version) == (True, "", NEW)
        await cloud.peers.send(PostResult(ticket=received.ticket, outcome="seen"))
        assert await asyncio.wait_for(tool, 10) == 0
