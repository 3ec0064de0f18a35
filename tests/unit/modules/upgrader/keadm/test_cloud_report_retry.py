"""Tests that keadm posts its result again after a power loss or cloud outage, until the cloud responds."""

import asyncio
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from beehive.config import Duration
from beehive.messages import wire
from beehive.messages.fleet import NodeMessage, PostResult
from modules.upgrader.agent.status import host_state
from modules.upgrader.attempt.record import Record, load_record, save_record, unacknowledged_record
from modules.upgrader.attempt.request import AttemptRequest, write_request
from modules.upgrader.host.names import attempt_key, unit_key
from modules.upgrader.keadm import main
from modules.upgrader.keadm.recovery import at_boot
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost
from tests.support.fakes.memory_host import MemoryHost
from tests.support.hub.loopback import TASK, UID, hub
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.cloud_report import GOOD, ORDER, joined, write_upgrade_request
from tests.support.upgrader.recovery import given_up
from tests.support.upgrader.recovery import run as run_recovery

Make = Callable[..., EdgeHost]
KEY = attempt_key(UID, 2)
REPORTED = Record(plan=ORDER, result=GOOD, reported=True, number=1)


def host_with(root: Path, record: Record, *, identity: bool = True) -> MemoryHost:
    """Return a booting host with this record of its last attempt."""
    host = MemoryHost(root)
    save_record(host.disk, host.layout, KEY, record)
    if identity:
        host.layout.identity.mkdir(parents=True)
        (host.layout.identity / "identity.json").write_text("{}")
    return host


def test_boot_reposts_an_unacknowledged_result(tmp_path: Path) -> None:
    host = host_with(tmp_path, REPORTED)
    assert at_boot(host) == 0
    assert host.memory.launched == [f"beehive-tool@{UID[:8]}-2"]
    assert host.layout.request(f"{UID[:8]}-2").exists()


def test_boot_reposts_if_the_report_file_was_not_written(tmp_path: Path) -> None:
    host = host_with(tmp_path, replace(REPORTED, reported=False))
    assert at_boot(host) == 0
    assert host.memory.launched == [f"beehive-tool@{UID[:8]}-2"]


def test_boot_reposts_after_a_later_manual_attempt(tmp_path: Path) -> None:
    host = host_with(tmp_path, REPORTED)
    by_hand = replace(REPORTED, plan=replace(ORDER, job="", uid="7c20f0aa-0000"), number=2)
    save_record(host.disk, host.layout, "7c20f0aa-0000-2", by_hand)
    assert at_boot(host) == 0
    assert host.memory.launched == [f"beehive-tool@{UID[:8]}-2"]


@pytest.mark.parametrize(
    "record",
    [
        replace(REPORTED, acknowledged=True),
        replace(REPORTED, plan=replace(ORDER, job="")),
    ],
    ids=["it has", "a person asked"],
)
def test_boot_skips_acknowledged_and_manual_results(tmp_path: Path, record: Record) -> None:
    host = host_with(tmp_path, record)
    assert at_boot(host) == 0
    assert host.memory.launched == []


def test_boot_does_not_post_without_an_identity(tmp_path: Path) -> None:
    host = host_with(tmp_path, REPORTED, identity=False)
    assert at_boot(host) == 0
    assert host.memory.launched == []


def test_only_the_latest_job_result_is_reposted(tmp_path: Path) -> None:
    host = host_with(tmp_path, REPORTED)
    later = replace(REPORTED, plan=replace(ORDER, uid="7c20f0aa-0000"), number=2, acknowledged=True)
    save_record(host.disk, host.layout, "7c20f0aa-0000-2", later)
    assert unacknowledged_record(host.layout) is None
    save_record(host.disk, host.layout, "7c20f0aa-0000-2", replace(later, acknowledged=False))
    assert at_boot(host) == 0
    assert host.memory.launched == ["beehive-tool@7c20f0aa-2"]


def test_recovery_rollback_is_posted_without_a_reboot(
    edge: Make, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """keadm is started only once, because a keadm that fails while posting triggers recovery again."""
    monkeypatch.setenv("RUNTIME_DIRECTORY", str(tmp_path))
    monkeypatch.setenv("MONITOR_UNIT", "beehive-tool@6b1f-0.service")
    host = edge(soak=0.1)
    plan = given_up(host, tmp_path)
    host.layout.identity.mkdir(parents=True)
    (host.layout.identity / "identity.json").write_text("{}")
    unit, services = host.host.tool_unit(plan.uid, plan.attempt), host.host.services
    assert run_recovery(host) == 0
    wait_until(lambda: "Rolled back; edgecore" in "\n".join(services.log_tail(unit, 9)), "the tool says it", 30)
    wait_until(lambda: not services.status(unit).active, "the tool ends", 30)
    first = services.status(unit).run
    assert first
    assert run_recovery(host) == 0
    assert services.status(unit).run == first
    assert host.runs() == OLD


async def test_restarted_keadm_only_posts_the_result(edge: Make, tmp_path: Path) -> None:
    """keadm is killed while the cloud is unavailable. Its restart must not touch the host, which may be in use."""
    host = edge()
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await joined(cloud, host.host)
        cloud.grant(0)  # A standby rejects all requests.
        request = write_upgrade_request(host, timeout=Duration(30))
        argv = (sys.executable, "-m", "modules.upgrader.tool", "upgrade", "edge", "--force", "--request", request)
        tool = subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        await asyncio.to_thread(
            wait_for, lambda: (record_of(host) or REPORTED).reported and host.layout.report.exists()
        )
        tool.kill()
        tool.wait()
        before = record_of(host)
        assert before
        assert (before.result, before.acknowledged) == (GOOD, False)
        starts = host.starts()
        await cloud.lead()
        again = asyncio.create_task(asyncio.to_thread(main, ["upgrade", "edge", "--force", "--request", request]))
        received = await cloud.peers.receive(NodeMessage, 20)
        await cloud.peers.send(PostResult(ticket=received.ticket, outcome="seen"))
        assert await asyncio.wait_for(again, 10) == 0
        assert record_of(host) == replace(before, acknowledged=True)
        assert host.starts() == starts
        assert main(["upgrade", "edge", "--force", "--request", request]) == 0
        with pytest.raises(AssertionError, match="no NodeMessage within"):
            await cloud.peers.receive(NodeMessage, 0.3)


def test_later_post_does_not_change_the_end_time(tmp_path: Path) -> None:
    host = host_with(tmp_path, replace(REPORTED, began=1000.0, ended=1048.0, acknowledged=True))
    last = host_state(host, 5000.0).last
    assert last
    assert (last.at, last.seconds, last.to_version) == (1048.0, 48.0, NEW)


def record_of(host: EdgeHost) -> Record | None:
    return load_record(host.layout, KEY)


def wait_for(condition: Callable[[], bool]) -> None:
    wait_until(condition, "the verdict", 30)


def of_cloudcore():
    """Return the plan of an attempt that a KubeEdge CloudCore started."""
    task = wire.from_cloud(wire.to_legacy_edge(TASK, "edge-a", UID, 1.0)).body
    return replace(ORDER, uid=task.uid, attempt=task.attempt)


def test_boot_does_not_post_to_a_cloudcore(tmp_path):
    host, plan = host_with(tmp_path, replace(REPORTED, acknowledged=True)), of_cloudcore()
    save_record(host.disk, host.layout, attempt_key(plan.uid, plan.attempt), replace(REPORTED, plan=plan, number=2))
    assert at_boot(host) == 0
    assert host.memory.launched == []


async def test_the_result_of_a_cloudcores_job_is_not_posted(edge, tmp_path):
    """The hub stands in for CloudCore's HTTPS port, and would receive the POST."""
    host, plan = edge(), of_cloudcore()
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        await joined(cloud, host.host)
        usual = msgspec.json.decode(
            await asyncio.to_thread(Path(write_upgrade_request(host, timeout=Duration(1))).read_bytes),
            type=AttemptRequest,
        )
        write_request(host.host.files, host.layout, replace(usual, uid=plan.uid, attempt=plan.attempt))
        request = str(host.layout.request(unit_key(plan.uid, plan.attempt)))
        assert await asyncio.to_thread(main, ["upgrade", "edge", "--force", "--request", request]) == 0
        assert host.runs() == NEW
        with pytest.raises(AssertionError, match="no NodeMessage within"):
            await cloud.peers.receive(NodeMessage, 0.2)
    assert unacknowledged_record(host.layout) is None
