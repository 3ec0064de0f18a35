"""Complete upgrade jobs with a real kube-apiserver, registry, cloud, agents and executables.

One test kills the cloud and an agent during the job.
"""

import json
from pathlib import Path

import pytest

from tests.support.fleets.real_agents import HISTORY, NEW, OLD, Fleet, assert_runs, beehive
from tests.support.servers.standins import Variant
from tests.support.tools.waiting import wait_until


@pytest.mark.exhaustive
def test_job_has_three_kinds_of_outcome(fleet: Fleet) -> None:
    fleet.push(NEW, schema=8)
    good = fleet.add_host("edge-1", schema=8)
    unsuited = fleet.add_host("edge-2", schema=9)
    offline = fleet.add_host("edge-3", schema=8, online=False)
    fleet.apply_job("north", nodeNames=["edge-1", "edge-2", "edge-3"], concurrency=2, failureTolerate="50%")
    job = fleet.wait_for_end("north")
    entries = fleet.entries("north")
    assert {name: (entry["phase"], entry.get("reasonCode", "")) for name, entry in entries.items()} == {
        "edge-1": ("Successful", ""),
        "edge-2": ("Failure", "RolledBack"),
        "edge-3": ("Skipped", "NotConnected"),
    }
    assert "cannot open database: schema 9" in entries["edge-2"]["reason"]
    assert (job["status"]["phase"], job["status"]["done"], job["status"]["failed"]) == ("Completed", "3/3", 1)
    assert_runs(good, NEW, [OLD, NEW])
    assert_runs(unsuited, OLD, [OLD, NEW, OLD])
    assert_runs(offline, OLD, [OLD])
    wait_until(lambda: not any(fleet.node(name)["spec"].get("unschedulable") for name in entries), "all uncordoned", 20)
    assert fleet.node("edge-1")["metadata"]["annotations"][HISTORY] == f"{OLD}->{NEW}"
    assert HISTORY not in fleet.node("edge-2")["metadata"].get("annotations", {})
    table = fleet.server.kubectl("get", "nuj", "north").splitlines()
    assert table[0].split() == ["NAME", "VERSION", "PHASE", "DONE", "FAILED", "UPGRADED", "SKIPPED", "AGE"]
    assert table[1].split()[:5] == ["north", NEW, "Completed", "3/3", "1"]


@pytest.mark.exhaustive
def test_nothing_runs_twice_when_cloud_and_agent_are_killed(fleet: Fleet) -> None:
    fleet.push(NEW, schema=8)
    first = fleet.add_host("edge-1", schema=8)
    second = fleet.add_host("edge-2", schema=8)
    fleet.apply_job("south", nodeNames=["edge-1", "edge-2"], concurrency=1)
    journal = first.directory / "var/lib/beehive/journal/taskmanager/attempt.json"
    wait_until(lambda: '"builds"' in journal.read_text(), "edge-1 gets the job's build, which it waits for", 60)
    assert fleet.cloud.process is not None
    fleet.cloud.process.kill()
    assert first.agent is not None
    wait_until(lambda: len(first.starts()) > 1, "edge-1 starts its new program while the cloud is dead", 60)
    first.agent.kill()
    fleet.cloud.start()
    fleet.cloud.wait_until_ready()
    first.start_agent()
    fleet.wait_for_action("south", "edge-2", "BackUp")
    assert second.agent is not None
    second.agent.kill()
    second.start_agent()
    fleet.wait_for_end("south")
    assert {entry["phase"] for entry in fleet.entries("south").values()} == {"Successful"}
    assert_runs(first, NEW, [OLD, NEW])
    assert_runs(second, NEW, [OLD, NEW])
    assert all(entry["attempt"] == 1 for entry in fleet.entries("south").values())


@pytest.mark.exhaustive
def test_a_bad_release_stops_itself(fleet: Fleet) -> None:
    fleet.push("v1.24.0", Variant.CRASHING)
    hosts = [fleet.add_host(f"edge-{number}", schema=8) for number in (1, 2, 3)]
    fleet.apply_job("bad", version="v1.24.0", nodeNames=[host.name for host in hosts], failureTolerate="0.2")
    job = fleet.wait_for_end("bad", "Failed")
    codes = [entry["reasonCode"] for entry in fleet.entries("bad").values()]
    assert codes == ["RolledBack", "BudgetExceeded", "BudgetExceeded"]
    assert job["status"]["phase"] == "Failure"
    fleet.server.kubectl("patch", "nuj", "bad", "--type=merge", "-p", '{"spec":{"suspend":true}}')
    assert fleet.wait_for_end("bad", "Failed")["status"]["phase"] == "Failure", "an edit after the end leaves it ended"
    assert_runs(hosts[0], OLD, [OLD, "v1.24.0", OLD])
    assert_runs(hosts[1], OLD, [OLD])


@pytest.mark.exhaustive
def test_cloud_waits_for_api_server_and_second_cloud_fails_on_used_ports(fleet: Fleet, tmp_path: Path) -> None:
    fleet.server.process.stop()
    wait_until(lambda: "[-] informer waits for" in fleet.cloud.readyz(), "readyz says what is missing", 60)
    assert fleet.server.url in fleet.cloud.readyz()
    assert fleet.cloud.process is not None
    assert fleet.cloud.process.runs()
    fleet.server.start()
    wait_until(lambda: "ready\n" in fleet.cloud.readyz().splitlines(keepends=True)[-1], "ready again", 60)
    settings = json.loads(fleet.cloud.config.read_text())
    settings["runtime"]["data"] = str(tmp_path / "second")
    second = tmp_path / "second.yaml"
    second.write_text(json.dumps(settings))
    refused = beehive("--mode", "cloud", "--config", str(second))
    assert refused.returncode == 70
    assert str(fleet.cloud.websocket_port) in refused.stderr or str(fleet.cloud.https_port) in refused.stderr
    assert "Traceback" not in refused.stderr
