"""The guides that need no whole cluster, typed against a real API server, a cloud and two agents.

`pytest tests/integration/guides --rewrite` puts the commands' present output into the guides.
"""

import re
import threading
from contextlib import contextmanager

import pytest

from beehive.api.inventory import INVENTORY
from beehive_cli.demo.hosts import CONFIG
from tests import TOP
from tests.support.fleets.real_agents import NEW, OLD, assert_runs
from tests.support.manual.guides import titled, type_guide
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(900)


def report_versions(fleet, stop):
    """Keep each Node's version current, as its EdgeCore would."""
    shown = dict.fromkeys(fleet.hosts, OLD)
    while not stop.wait(0.2):
        for name, host in fleet.hosts.items():
            if (version := host.starts()[-1]) != shown[name]:
                fleet.set_node_status(name, version)
                shown[name] = version


@contextmanager
def reporting_versions(fleet):
    stop = threading.Event()
    kubelets = threading.Thread(target=report_versions, args=(fleet, stop))
    kubelets.start()
    try:
        yield
    finally:
        stop.set()
        kubelets.join()


@pytest.mark.exhaustive
def test_first_job_of_the_concepts(fleet, tmp_path, pytestconfig):
    fleet.push(NEW)
    fleet.add_host("edge-1", schema=0)
    fleet.add_host("edge-2", schema=0, online=False)
    wait_until(lambda: INVENTORY in fleet.node("edge-1")["metadata"].get("annotations", {}), "The inventory", 60)
    manifest = re.search(r"(?s)```yaml\n(.*?)```", (TOP / "docs/first-hour/concepts.md").read_text())[1]
    (tmp_path / "first.yaml").write_text(manifest.replace("registry.example", fleet.registry.address))
    with reporting_versions(fleet):
        type_guide("concepts.md", tmp_path, fleet.server.kubeconfig, rewrite=pytestconfig.getoption("--rewrite"))


def test_upgrade_undo_and_change_a_setting(fleet, tmp_path, pytestconfig):
    fleet.server.kubectl("apply", "--server-side", "--force-conflicts", "-f", str(TOP / "configs/crd"))
    fleet.push(NEW)
    hosts = [fleet.add_host(name, schema=0) for name in ("edge-1", "edge-2")]
    wait_until(
        lambda: all(INVENTORY in fleet.node(name)["metadata"].get("annotations", {}) for name in fleet.hosts),
        "The inventory of both hosts",
        60,
    )
    manifest = titled("first-rollout.md", "north.yaml").replace("registry.example", fleet.registry.address)
    (tmp_path / "north.yaml").write_text(manifest)
    with reporting_versions(fleet):
        for guide in ("first-rollout.md", "undo.md", "config-updates.md"):
            type_guide(guide, tmp_path, fleet.server.kubeconfig, rewrite=pytestconfig.getoption("--rewrite"))
    assert_runs(hosts[0], OLD, [OLD, NEW, OLD, OLD])
    assert ["heartbeat: 20" in (host.directory / CONFIG).read_text() for host in hosts] == [True, False]
