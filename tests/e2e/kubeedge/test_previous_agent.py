"""The shipped cloud side upgrades real EdgeCores, one through the previous release's agent and one through today's."""

import filecmp

import pytest

from tests import VERSION
from tests.compat.released import RELEASES
from tests.support.cluster import kubeedge
from tests.support.cluster.kubeedge import NEW, OLD, BeehiveCloud, CloudCore
from tests.support.servers.shipped import edge_file, released_edge_file, unpacked

pytestmark = pytest.mark.timeout(2400)
PREVIOUS = RELEASES[-1]


@pytest.fixture(scope="module")
def beehive(cluster):
    files = {"edge-7": released_edge_file(PREVIOUS), "edge-8": edge_file()}
    nodes = [cluster.add_node(name) for name in files]
    cloudcore = CloudCore(cluster)
    for version in (OLD, NEW):
        kubeedge.publish(cluster, version)
    cloud = BeehiveCloud(cluster, (unpacked() / "usr/local/lib/beehive/beehive",))
    for node in nodes:
        cloudcore.join(node, OLD)
        cluster.wait_for_node(node.name, OLD)
        cloud.install_agent(node, files[node.name])
        cluster.run_pod(f"workload-{node.name}", node.name)
    return cloud


def assert_all_run(cluster, version):
    for edge in cluster.nodes.values():
        cluster.wait_for_node(edge.name, f"-kubeedge-{version}")
        installed = edge.machine.path("/usr/local/bin/edgecore")
        assert filecmp.cmp(installed, kubeedge.program(version, "edgecore"), shallow=False)


def test_one_job_upgrades_both_hosts_and_its_rollback_returns_them(cluster, beehive, record_property):
    containers = [edge.containers() for edge in cluster.nodes.values()]
    listed = beehive.run("node", "list")
    assert f"v{PREVIOUS}" in listed
    assert f"v{VERSION}" in listed

    beehive.run("job", "create", "up", "--version", NEW, "--nodes", "edge-7,edge-8", "--concurrency", "2", "--yes")
    record_property("transcript", beehive.run("job", "watch", "up"))
    assert cluster.api.get("nodeupgradejob", "up")["status"]["phase"] == "Completed"
    assert_all_run(cluster, NEW)

    beehive.run("job", "rollback", "up", "--name", "back", "--yes")
    record_property("transcript", beehive.run("job", "watch", "back"))
    assert_all_run(cluster, OLD)
    assert [edge.containers() for edge in cluster.nodes.values()] == containers
