"""The job and the checks for the tests that kill the cloud."""

from collections import Counter

from tests.support.contracts.api_fixture import JOBS, NODES
from tests.support.fakes.edges import names
from tests.support.fakes.jobs import NEW, OLD
from tests.support.fakes.killable_cloud import CloudHarness

TWENTY = names(20)
FAILING = TWENTY[3:4]
HISTORY = "nodeupgradejob.operations.kubeedge.io/history"


async def assert_consistent(harness: CloudHarness, where: str) -> None:
    """Check that each host ran once, concurrency was respected, and all reports, cordons and histories are correct."""
    job = await harness.get(f"{JOBS}/north")
    uid = job["metadata"]["uid"]
    assert {tuple(host.runs) for host in harness.hosts.values()} == {(f"{uid}#1",)}, f"{where}: each ran once"
    assert not harness.early, f"{where}: started or acknowledged before it was stored"
    assert harness.most_running <= 7, f"{where}: {harness.most_running} at once"
    phases = Counter((one["phase"], one.get("reasonCode", "")) for one in job["status"]["nodeStatus"])
    assert phases == {("Successful", ""): 19, ("Failure", "RolledBack"): 1}, where
    assert job["status"]["phase"] == "Completed", where
    for node in (await harness.get(NODES))["items"]:
        name, notes = node["metadata"]["name"], node["metadata"].get("annotations", {})
        expected = None if name in FAILING else f"{OLD}->{NEW}"
        assert (notes.get(HISTORY), node["spec"].get("unschedulable")) == (expected, None), f"{where}: {name}"
