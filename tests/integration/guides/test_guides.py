"""The guides that need no whole cluster, typed against a real API server, a cloud and two agents.

`pytest tests/integration/guides --rewrite` puts the commands' present output into the guides.
"""

import json

import pytest

from beehive.api.nodes.inventory import INVENTORY
from beehive.config import Source, load
from beehive_demo.hosts import CONFIG, program
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.targets import Targets
from tests import TOP
from tests.support.fleets.real_agents import OLD, assert_runs
from tests.support.manual.guides import fenced, titled, type_guide
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.broker import put

pytestmark = pytest.mark.timeout(900)
BROKER = "/usr/local/bin/broker"
OLD_BROKER = "v1.1.0"
NEW_BROKER = "v1.3.0"


def publish_broker(fleet):
    fleet.registry.push("broker", NEW_BROKER, [{BROKER: program(NEW_BROKER, 0)}])


def add_host_with_broker(fleet, name, *, online=True):
    """Add a host as the guide for your own service leaves it."""
    target = {
        "executable": BROKER,
        "format": "any",
        "start": ["{executable}", "--state", "{root}/var/lib/broker"],
        "allow": [f"{fleet.registry.address}/broker"],
    }
    host = fleet.add_host(name, schema=0, online=False, targets={"broker": target})
    put(host.directory / "var/lib/broker/schema", "0\n")
    put(host.directory / BROKER.lstrip("/"), program(OLD_BROKER, 0).decode()).chmod(0o755)
    config = load({"upgrader": Config}, Source(name, json.dumps({"upgrader": host.settings()["upgrader"]})))
    broker = Host(Targets(config["upgrader"]).settings("broker"))
    broker.services.start(broker.service)
    if online:
        host.start_agent()
        wait_until(lambda: INVENTORY in fleet.node(name)["metadata"].get("annotations", {}), "The inventory", 90)
    return host


def broker_starts(host):
    return [line.split()[0] for line in (host.directory / "var/lib/broker/starts.log").read_text().splitlines()]


@pytest.mark.exhaustive
def test_first_job_of_the_concepts(fleet, tmp_path, pytestconfig):
    publish_broker(fleet)
    host = add_host_with_broker(fleet, "edge-1")
    add_host_with_broker(fleet, "edge-2", online=False)
    manifest = fenced("concepts.md", "yaml")
    (tmp_path / "first.yaml").write_text(manifest.replace("registry.example", fleet.registry.address))

    type_guide("concepts.md", tmp_path, fleet.server.kubeconfig, rewrite=pytestconfig.getoption("--rewrite"))

    assert broker_starts(host) == [OLD_BROKER, NEW_BROKER]


def test_upgrade_undo_and_change_a_setting(fleet, tmp_path, pytestconfig):
    fleet.server.kubectl("apply", "--server-side", "--force-conflicts", "-f", str(TOP / "configs/crd"))
    publish_broker(fleet)
    hosts = [add_host_with_broker(fleet, name) for name in ("edge-1", "edge-2")]
    manifest = titled("first-rollout.md", "north.yaml").replace("registry.example", fleet.registry.address)
    (tmp_path / "north.yaml").write_text(manifest)

    for guide in ("first-rollout.md", "undo.md", "config-updates.md"):
        type_guide(guide, tmp_path, fleet.server.kubeconfig, rewrite=pytestconfig.getoption("--rewrite"))

    assert broker_starts(hosts[0]) == [OLD_BROKER, NEW_BROKER, OLD_BROKER]
    assert_runs(hosts[0], OLD, [OLD, OLD])
    assert ["heartbeat: 20" in (host.directory / CONFIG).read_text() for host in hosts] == [True, False]
