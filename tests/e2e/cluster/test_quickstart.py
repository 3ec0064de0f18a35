"""docs/quickstart.md, typed word for word in a whole cluster: a real kubelet is upgraded and rolled back."""

import shutil

import pytest

from tests.support.cluster.quickstart import PAGE, build_and_load, install_agent, install_cloud
from tests.support.docs import blocks
from tests.support.servers.build import build, kubernetes

OLD, NEW = "1.33.4", "1.34.3"


@pytest.mark.timeout(1800)  # on a fresh machine it also builds the tarball and the hosts' disk
def test_quickstart_upgrades_a_real_kubelet(cluster, workstation, record_property):
    cloud, edge = cluster.add_node("cloud-1", NEW), cluster.add_node("edge-7", OLD)
    cluster.wait_for_node("cloud-1", NEW)
    cluster.wait_for_node("edge-7", OLD)
    cluster.run_pod("workload", "edge-7")
    containers = edge.containers()
    assert len(containers) == 2, "the Pod's sandbox and its container"
    assert not edge.machine.path("/etc/kubeedge").exists()

    build_and_load(workstation, cloud)
    notes = install_cloud(workstation)
    assert "--cloud https://HUB:30102 --hub HUB:30100" in notes
    assert {pod["spec"]["nodeName"] for pod in cluster.api.get("pods", "-n", "kubeedge")["items"]} == {"cloud-1"}
    assert "edge-7 has joined" in install_agent(workstation, edge)

    settings, publish = blocks(PAGE, "5. Choose what to upgrade")
    edge.type(settings)
    (workstation.clone / "release").mkdir()
    shutil.copy(build(kubernetes("kubelet", NEW)), workstation.clone / "release")
    workstation.type(publish)

    (upgrade,) = blocks(PAGE, "6. Upgrade")
    record_property("transcript", workstation.type(upgrade))
    (entry,) = cluster.api.get("nodeupgradejob", "first")["status"]["nodeStatus"]
    assert (entry["phase"], entry["historicVersion"], entry["currentVersion"]) == ("Successful", f"v{OLD}", f"v{NEW}")
    cluster.wait_for_node("edge-7", NEW)
    assert edge.containers() == containers

    (roll_back,) = blocks(PAGE, "7. Roll back")
    record_property("transcript", edge.type(roll_back))
    cluster.wait_for_node("edge-7", OLD)
    assert edge.containers() == containers
    assert not cluster.api.get("node", "edge-7")["spec"].get("unschedulable")

    from_cluster, from_host = blocks(PAGE, "8. Uninstall")
    assert not cluster.api.get("nodeupgradejob", "first")["metadata"].get("finalizers")
    workstation.type(from_cluster)
    edge.type(from_host)
    assert not cluster.api.succeeds("get", "crd", "nodeupgradejobs.operations.kubeedge.io")
    assert not edge.machine.path("/usr/local/lib/beehive").exists()
    assert edge.machine.show("kubelet", "ActiveState") == {"ActiveState": "active"}
    (status,) = cluster.api.get("pod", "workload")["status"]["containerStatuses"]
    assert (status["restartCount"], edge.containers()) == (0, containers)
