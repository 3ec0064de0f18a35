"""Verification with a real API server and real cloud and agent processes. The test plays the kubelets."""

import time

import pytest

from tests.support.fleets.real_agents import HISTORY, NEW, OLD, assert_runs
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(240)


def outcomes(fleet, job):
    return [f"{one['phase']} {one.get('reasonCode', '')}".strip() for one in fleet.entries(job).values()]


def events(fleet, node):
    selector = f"involvedObject.name={node}"
    lines = "jsonpath={range .items[*]}{.reason}: {.message}{'\\n'}{end}"
    return fleet.server.kubectl("get", "events", "--field-selector", selector, "-o", lines)


def lease_lookups(fleet):
    """Count the reads of Leases that found none, as the lookup for a Node without one does."""
    return fleet.server.requests_total(verb="GET", resource="leases", code="404")


@pytest.mark.exhaustive
def test_unhealthy_node_is_rolled_back_and_stops_the_job(fleet):
    """The release starts but never serves. Afterwards the same host shows a healthy upgrade and a deleted job."""
    fleet.push(NEW)
    first, second = (fleet.add_host(name, schema=0) for name in ("edge-1", "edge-2"))
    fleet.add_lease("edge-1")
    fleet.apply_job("bad", nodeNames=["edge-1", "edge-2"], failureTolerate="0", verify={"timeoutSeconds": 5})
    wait_until(lambda: outcomes(fleet, "bad") == ["InProgress Verifying", "Pending"], "The verification", 60)
    fleet.cloud.end()
    fleet.set_node_status("edge-1", OLD, ready=False)
    assert fleet.node("edge-1")["spec"]["unschedulable"]
    assert_runs(first, NEW, [OLD, NEW])
    fleet.cloud.start()
    assert fleet.wait_for_end("bad", "Failed")["status"]["reason"] == "BudgetExceeded"
    assert outcomes(fleet, "bad") == ["Failure RolledBack", "Skipped BudgetExceeded"]
    assert "verification failed after 5 s: the Node was not Ready" in fleet.entries("bad")["edge-1"]["reason"]
    assert_runs(first, OLD, [OLD, NEW, OLD])
    assert_runs(second, OLD, [OLD])
    wait_until(lambda: "RollbackRequested: job bad" in events(fleet, "edge-1"), "The Event", 30)
    wait_until(lambda: not fleet.node("edge-1")["spec"].get("unschedulable"), "The uncordon", 30)

    # A Node that shows the version in time needs no lookup. This one has no Lease, so a lookup would count as a 404.
    wait_until(second.is_connected, "The connection of edge-2", 30)
    before = lease_lookups(fleet)
    fleet.apply_job("good", nodeNames=["edge-2"])
    wait_until(lambda: outcomes(fleet, "good") == ["InProgress"], "The start of edge-2", 30)
    fleet.set_node_status("edge-2", NEW)
    fleet.wait_for_end("good")
    assert (outcomes(fleet, "good"), lease_lookups(fleet)) == (["Successful"], before)

    # The job is deleted while the host soaks the new version.
    fleet.set_node_status("edge-1", OLD)
    fleet.apply_job("deleted", nodeNames=["edge-1"])
    wait_until(lambda: first.starts() == [OLD, NEW, OLD, NEW], "The start of the new version", 60)
    fleet.server.kubectl("delete", "nuj", "deleted")
    wait_until(lambda: "Upgraded: job deleted (deleted)" in events(fleet, "edge-1"), "The Event", 60)
    wait_until(
        lambda: fleet.node("edge-1")["metadata"].get("annotations", {}).get(HISTORY) == f"{OLD}->{NEW}",
        "The history",
        30,
    )
    assert "node of a deleted job ended" in fleet.cloud.log.read_text()


@pytest.mark.exhaustive
def test_api_outage_does_not_count_against_a_node(fleet):
    fleet.push(NEW)
    host = fleet.add_host("edge-1", schema=0)
    fleet.add_lease("edge-1")
    fleet.apply_job("north", nodeNames=["edge-1"], verify={"timeoutSeconds": 12})
    wait_until(lambda: outcomes(fleet, "north") == ["InProgress Verifying"], "The verification", 60)
    fleet.server.process.stop()
    time.sleep(14)
    fleet.server.start()
    fleet.cloud.wait_until_ready()
    time.sleep(3)
    assert outcomes(fleet, "north") == ["InProgress Verifying"]
    fleet.set_node_status("edge-1", NEW)
    fleet.wait_for_end("north")
    assert_runs(host, NEW, [OLD, NEW])
