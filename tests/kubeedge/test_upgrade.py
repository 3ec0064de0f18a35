"""Beehive, installed as the quick start says, upgrades a real EdgeCore and takes it back. No setting is changed."""

import filecmp
import socket
import sqlite3
from contextlib import closing

import pytest

from tests.support.cluster import kubeedge
from tests.support.cluster.kubeedge import NEW, OLD, CloudCore
from tests.support.cluster.quickstart import build_and_load, install_agent, install_cloud
from tests.support.docs import blocks

HISTORY = "nodeupgradejob.operations.kubeedge.io/history"


def assert_runs(cluster, edge, version):
    cluster.wait_for_node(edge.name, f"-kubeedge-{version}")
    for name in ("edgecore", "keadm"):
        assert filecmp.cmp(edge.machine.path(f"/usr/local/bin/{name}"), kubeedge.program(version, name), shallow=False)
    with socket.socket(socket.AF_UNIX) as dmi:
        dmi.connect(str(edge.machine.path("/etc/kubeedge/dmi.sock")))


@pytest.mark.timeout(2400)
def test_real_edgecore_is_upgraded_and_taken_back(cluster, workstation, record_property):
    cloud, edge = cluster.add_node("cloud-1", "1.34.3"), cluster.add_node("edge-7")
    cloudcore = CloudCore(cluster)
    for version in (OLD, NEW):
        kubeedge.publish(cluster, version)
    cloudcore.join(edge, OLD)
    cluster.wait_for_node("edge-7", OLD)
    cluster.run_pod("workload", "edge-7")
    containers = edge.containers()
    assert len(containers) == 2, "the Pod's sandbox and its container"

    build_and_load(workstation, cloud)
    workstation.type(blocks("beside-kubeedge.md", "Beehive instead of KubeEdge's upgrades")[0])
    install_cloud(workstation)
    assert {pod["spec"]["nodeName"] for pod in cluster.api.get("pods", "-n", "kubeedge")["items"]} == {"cloud-1"}
    install_agent(workstation, edge)
    displaced = cloudcore.displaced_sessions("edge-7")

    for job, version, flags in (("up", NEW, ""), ("down", OLD, "--allow-downgrade")):
        create = f"beehive job create {job} --version {version} --nodes edge-7 {flags} --yes"
        record_property("transcript", workstation.type(f"{create}; beehive job watch {job}; kubectl get nodes"))
        (entry,) = cluster.api.get("nodeupgradejob", job)["status"]["nodeStatus"]
        assert entry["phase"] == "Successful", entry
        assert_runs(cluster, edge, version)
        assert cloudcore.displaced_sessions("edge-7") == displaced
        assert edge.containers() == containers
    assert cluster.api.get("node", "edge-7")["metadata"]["annotations"][HISTORY] == f"{OLD}->{NEW};{NEW}->{OLD}"
    with closing(sqlite3.connect(edge.machine.path(f"/etc/kubeedge/backup/{OLD}/edgecore.db"))) as saved:
        assert saved.execute("select count(*) from meta where key = 'default/pod/workload'").fetchone() == (1,)

    # KubeEdge's own backup overwrites files of ours. The next job and a rollback on the host must still work.
    edge.type("keadm backup edge")
    workstation.type(f"beehive job create again --version {NEW} --nodes edge-7 --yes; beehive job watch again")
    assert_runs(cluster, edge, NEW)
    record_property("transcript", edge.type("beehive keadm rollback edge"))
    assert_runs(cluster, edge, OLD)
    assert cloudcore.displaced_sessions("edge-7") == displaced
    assert edge.containers() == containers
