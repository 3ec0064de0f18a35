"""keadm's result, sent by POST to a real cloud, finishes an entry whose agent is dead and is counted once."""

import pytest

from tests.support.fleets.real_agents import HISTORY, NEW, OLD, Fleet, assert_runs
from tests.support.tools.waiting import wait_until

RECORDS = "var/lib/beehive/upgrader/records"


def outcome(fleet: Fleet) -> dict[str, tuple[str, str]]:
    return {name: (one["phase"], one.get("reasonCode", "")) for name, one in fleet.entries("north").items()}


@pytest.mark.exhaustive
def test_entries_finish_with_dead_agents_and_late_reports_change_no_count(fleet: Fleet) -> None:
    fleet.push(NEW, schema=8)
    good, unsuited = fleet.add_host("edge-1", schema=8), fleet.add_host("edge-2", schema=9)
    fleet.apply_job("north", nodeNames=["edge-1", "edge-2"], concurrency=2, failureTolerate="50%", timeoutSeconds=600)
    for host in (good, unsuited):
        wait_until(lambda: list((host.directory / RECORDS).glob("*.json")), f"{host.name}'s tool is at work", 60)  # noqa: B023
        assert host.agent is not None
        host.agent.kill()
    right = {"edge-1": ("Successful", ""), "edge-2": ("Failure", "RolledBack")}
    silent = right | {"edge-1": ("Successful", "Unhealthy")}  # A changed host that is gone counts until it returns.
    wait_until(lambda: outcome(fleet) == silent, "both tools' results", 80)
    job = fleet.job("north")
    assert {one["revision"] for one in fleet.entries("north").values()} == {0}, "nobody but the tools has spoken"
    assert "cannot open database: schema 9" in fleet.entries("north")["edge-2"]["reason"]
    counted = {key: job["status"][key] for key in ("phase", "done", "successful", "failed", "total")}
    assert counted == {"phase": "InProgress", "done": "2/2", "successful": 1, "failed": 1, "total": 2}
    assert_runs(good, NEW, [OLD, NEW])
    assert_runs(unsuited, OLD, [OLD, NEW, OLD])
    for host in (good, unsuited):
        host.start_agent()
    wait_until(lambda: all(one["revision"] > 0 for one in fleet.entries("north").values()), "both agents' words", 60)
    status = fleet.wait_for_end("north")["status"]
    assert outcome(fleet) == right
    assert {key: status[key] for key in counted} == counted | {"phase": "Completed"}
    assert fleet.node("edge-1")["metadata"]["annotations"][HISTORY] == f"{OLD}->{NEW}"
    assert_runs(good, NEW, [OLD, NEW])
