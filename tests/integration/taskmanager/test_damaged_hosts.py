"""Hosts with a lost journal, a full disk or a cloned identity, with a real API server, cloud and agents."""

import contextlib
import json
import shutil
import subprocess

import pytest

from beehive_demo.children import http_get
from tests.support.fleets.real_agents import NEW, OLD, REPOSITORY, assert_runs
from tests.support.servers.images import installation_package
from tests.support.servers.standins import Variant
from tests.support.tools.waiting import wait_until


@pytest.mark.exhaustive
@pytest.mark.parametrize("keadm_reports_first", [False, True])
def test_journal_lost_during_the_soak_does_not_hide_the_rollback(fleet, standin, keadm_reports_first):
    fleet.registry.push(REPOSITORY, NEW, installation_package(standin(NEW, Variant.DYING, lives="8s")))
    host = fleet.add_host("edge-1", schema=8, online=False)
    settings = host.settings()
    settings["upgrader"]["soak"] = "15s"
    (host.directory / "edge.yaml").write_text(json.dumps(settings))
    host.start_agent()
    fleet.apply_job("north", nodeNames=["edge-1"], failureTolerate="0", onOffline="Wait")
    wait_until(lambda: NEW in host.starts(), "the new version runs", 60)
    host.agent.kill()
    (host.directory / "var/lib/beehive/journal/taskmanager/attempt.json").write_bytes(b"")
    if keadm_reports_first:
        fleet.wait_for_end("north", "Failed")
    host.start_agent()
    fleet.wait_for_end("north", "Failed")
    wait_until(lambda: fleet.entries("north")["edge-1"]["revision"], "the agent's report follows keadm's", 60)
    entry = fleet.entries("north")["edge-1"]
    assert (entry["phase"], entry["reasonCode"]) == ("Failure", "RolledBack"), entry
    assert "journal was damaged" in entry["reason"]
    assert "JournalDamaged" in [remark["code"] for remark in entry["remarks"]]
    assert_runs(host, OLD, [OLD, NEW, OLD])


@contextlib.contextmanager
def full_disk(directory):
    directory.mkdir(parents=True, exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64k", "tmpfs", directory], check=True)
    try:
        with contextlib.suppress(OSError):
            (directory / "filler").write_bytes(bytes(1 << 20))
        yield
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)


@pytest.mark.exhaustive
def test_agent_that_starts_on_a_full_disk_reports_it(fleet):
    fleet.push(NEW)
    host = fleet.add_host("edge-1", schema=8, online=False)
    with full_disk(host.directory / "data"):
        settings = host.settings()
        settings["runtime"]["data"] = str(host.directory / "data")
        (host.directory / "edge.yaml").write_text(json.dumps(settings))
        host.start_agent()
        fleet.apply_job("north", nodeNames=["edge-1"], failureTolerate="0", onOffline="Wait")
        fleet.wait_for_end("north", "Failed")
        entry = fleet.entries("north")["edge-1"]
        assert (entry["phase"], entry["reasonCode"]) == ("Failure", "CheckFailed")
        assert "No space left on device" in entry["reason"]
        assert_runs(host, OLD, [OLD])


def test_two_hosts_with_one_identity_are_reported_and_not_upgraded(fleet):
    fleet.push(NEW)
    original, clone = fleet.add_host("edge-1", schema=8), fleet.add_host("edge-2", schema=8, online=False)
    shutil.copytree(original.directory / "etc/beehive/pki", clone.directory / "etc/beehive/pki", dirs_exist_ok=True)
    clone.start_agent()
    wait_until(lambda: "DuplicateIdentity" in fleet.server.kubectl("describe", "node", "edge-1"), "the Event", 60)
    address = (fleet.cloud.directory / "data/admin.address").read_text().strip()
    assert "beehive_duplicate_identities 1.0" in http_get(f"http://{address}/metrics").text
    fleet.apply_job("north", nodeNames=["edge-1"], failureTolerate="0")
    fleet.wait_for_end("north", "Failed")
    entry = fleet.entries("north")["edge-1"]
    assert (entry["phase"], entry["reasonCode"]) == ("Failure", "DuplicateIdentity")
    for host in (original, clone):
        assert_runs(host, OLD, [OLD])
