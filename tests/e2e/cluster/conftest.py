"""The files of this tier share one cluster, and run in the order of their names."""

import shutil

import pytest

from tests.e2e.hosts.conftest import forge
from tests.support.cluster.cluster import SLEEP
from tests.support.cluster.fixtures import running_cluster, workstation_of
from tests.support.cluster.quickstart import (
    EDGES,
    FAULTY,
    KUBELETS,
    NEW,
    PAGE,
    build_and_publish,
    install,
    install_by_hand,
    pods_of,
    versions,
)
from tests.support.manual.docs import blocks
from tests.support.servers.build import build, kubernetes
from tests.support.servers.standins import idle_kubelet
from tests.support.tools.waiting import wait_until

cluster = pytest.fixture(running_cluster, scope="package", name="cluster")
workstation = pytest.fixture(workstation_of, scope="package", name="workstation")

__all__ = ["forge"]


@pytest.fixture(scope="package")
def containers(cluster, workstation):
    """Follow steps 1 to 3 of the quick start. Return the containers of a Pod that was running on edge-7 before.

    Nothing is typed on edge-7 and edge-8. On edge-9, the agent is installed by hand before the DaemonSet reaches it.
    """
    for name, version in {"cloud-1": NEW, **KUBELETS}.items():
        cluster.add_node(name, version)
    build_and_publish(workstation)
    for name, version in {"cloud-1": NEW, **KUBELETS}.items():
        cluster.wait_for_node(name, version)
    cluster.run_pod("workload", "edge-7")
    before = cluster.nodes["edge-7"].containers()
    assert len(before) == 2, "the Pod's sandbox and its container"
    assert not cluster.nodes["edge-7"].machine.path("/etc/kubeedge").exists()

    cluster.api.kubectl("label", "node", "edge-8", "node-role.kubernetes.io/edge=")
    cluster.api.kubectl("cordon", "edge-9")  # It has no label yet, and must not get the cloud side.
    assert "--cloud https://HUB:30102 --hub HUB:30100" in install(workstation)
    assert {pod["spec"]["nodeName"] for pod in pods_of(cluster, "cloud")} == {"cloud-1"}
    assert {pod["spec"]["nodeName"] for pod in pods_of(cluster, "agent")} == {"edge-7", "edge-8"}

    printed = install_by_hand(workstation, cluster.nodes["edge-9"])
    assert "edge-9 has joined" in printed
    assert f"kubelet  v{KUBELETS['edge-9']}" in printed
    cluster.api.kubectl("label", "node", "edge-9", "node-role.kubernetes.io/edge=")
    cluster.api.kubectl("uncordon", "edge-9")

    (workstation.clone / "release").mkdir()
    shutil.copy(build(kubernetes("kubelet", NEW)), workstation.clone / "release")
    workstation.type(*blocks(PAGE, "3. Publish the new kubelet"))
    cluster.registry.push(f"kubelet:{FAULTY}", [{"/usr/local/bin/kubelet": idle_kubelet(FAULTY)}], SLEEP)
    workstation.type("kubectl -n kubeedge rollout status daemonset/beehive-agent --timeout=300s")
    for name in EDGES:
        wait_until(lambda name=name: versions(cluster, name), f"the inventory of {name}", 120, pause=1)
    return before
