"""Beehive, installed as the quick start says, upgrades a real EdgeCore and takes it back. No setting is changed."""

import filecmp
import json
import socket
import sqlite3
from contextlib import closing

import pytest

from beehive.api.nodes.node import OFFLINE_LABEL
from modules.upgrader.attempt import lost_link
from tests.support.cluster import kubeedge
from tests.support.cluster.cluster import SLEEP
from tests.support.cluster.kubeedge import NEW, OLD, CloudCore
from tests.support.cluster.network import GATEWAY
from tests.support.cluster.pulls import entry_of, pull_private_image_and_run_it
from tests.support.cluster.quickstart import build_and_publish, install, pods_of, set_values
from tests.support.manual.docs import blocks
from tests.support.servers.build import ETCDCTL, build
from tests.support.tools.waiting import wait_until

HISTORY = "nodeupgradejob.operations.kubeedge.io/history"

pytestmark = pytest.mark.timeout(2400)


def assert_runs(cluster, edge, version):
    cluster.wait_for_node(edge.name, f"-kubeedge-{version}")
    for name in ("edgecore", "keadm"):
        assert filecmp.cmp(edge.machine.path(f"/usr/local/bin/{name}"), kubeedge.program(version, name), shallow=False)
    with socket.socket(socket.AF_UNIX) as dmi:
        dmi.connect(str(edge.machine.path("/etc/kubeedge/dmi.sock")))


def store_v1alpha1_job(cluster):
    """Leave a job as KubeEdge 1.20 stored it. Listing it needs the webhook of a Pod that is not ready yet."""
    crd = cluster.api.get("crd", "nodeupgradejobs.operations.kubeedge.io")
    for version in crd["spec"]["versions"]:
        version["storage"] = version["name"] == "v1alpha1"
    cluster.api.kubectl("replace", "-f", "-", stdin=json.dumps(crd))
    kind = {"apiVersion": "operations.kubeedge.io/v1alpha1", "kind": "NodeUpgradeJob"}
    cluster.api.apply({**kind, "metadata": {"name": "left"}, "spec": {"version": "v1.20.0", "nodeNames": ["gone"]}})
    key = "/registry/operations.kubeedge.io/nodeupgradejobs/left"
    stored = cluster.network.run(build(ETCDCTL), "get", key, "--print-value-only").stdout
    assert json.loads(stored)["apiVersion"] == kind["apiVersion"]


@pytest.fixture(scope="module")
def installed(cluster, workstation):
    """Join edge-7 with KubeEdge's keadm and install Beehive from the cluster alone.

    Return CloudCore, the host and its Pod's containers.
    """
    cluster.add_node("cloud-1", "1.34.3")
    edge = cluster.add_node("edge-7")
    cloudcore = CloudCore(cluster)
    for version in (OLD, NEW):
        kubeedge.publish(cluster, version)
    cloudcore.join(edge, OLD)
    cluster.wait_for_node("edge-7", OLD)
    cluster.run_pod("workload", "edge-7")
    containers = edge.containers()
    assert len(containers) == 2, "the Pod's sandbox and its container"

    store_v1alpha1_job(cluster)
    build_and_publish(workstation)
    workstation.type(blocks("beside-kubeedge.md", "Beehive instead of KubeEdge's upgrades")[0])
    install(workstation)
    assert {pod["spec"]["nodeName"] for pod in pods_of(cluster, "cloud")} == {"cloud-1"}
    assert cluster.api.get("nodeupgradejob", "left")["spec"]["version"] == "v1.20.0"
    return cloudcore, edge, containers


def test_real_edgecore_is_upgraded_and_taken_back(cluster, workstation, installed, record_property):
    cloudcore, edge, containers = installed
    displaced = cloudcore.displaced_sessions("edge-7")

    for job, version, flags in (("up", NEW, ""), ("down", OLD, "--allow-downgrade")):
        create = f"beehive job create {job} --version {version} --nodes edge-7 {flags} --yes"
        record_property("transcript", workstation.type(f"{create}; beehive job watch {job}; kubectl get nodes"))
        (entry,) = cluster.api.get("nodeupgradejob", job)["status"]["nodeStatus"]
        assert entry["phase"] == "Successful", entry
        assert "ignored probes" not in entry.get("reason", ""), "the default probes must pass on a real EdgeCore"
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
    cluster.run_pod("later", "edge-7")
    of_later = 'labels."io.kubernetes.pod.name"==later'
    later = edge.containers(of_later)
    record_property("transcript", edge.type("beehive keadm rollback edge"))
    assert edge.containers(of_later) == later != set(), "a Pod that is newer than the backup keeps running"
    assert_runs(cluster, edge, OLD)
    assert cloudcore.displaced_sessions("edge-7") == displaced
    assert edge.containers() == containers


def test_real_edgecore_leaves_the_inventory_in_place(cluster, workstation, installed):
    def node():
        found = cluster.api.get("node", "edge-7")
        return found["metadata"]["annotations"], {one["type"]: one for one in found["status"]["conditions"]}

    _, edge, _ = installed
    cluster.api.kubectl("wait", "--for=condition=BeehiveAgentConnected", "node/edge-7", "--timeout=50s")
    wait_until(lambda: OLD in node()[0].get("beehive/inventory", ""), "the inventory is current", 120, pause=1)
    assert f"edgecore={OLD}" in workstation.type("beehive node list")
    edge.type("systemctl stop beehive-edge")  # without a session, the cloud would not repair anything
    annotations, conditions = node()
    edge.type("systemctl restart edgecore")
    last = conditions["Ready"]["lastHeartbeatTime"]
    wait_until(lambda: node()[1]["Ready"]["lastHeartbeatTime"] != last, "EdgeCore writes its status", 400, pause=1)
    annotations_after, conditions_after = node()
    edge.type("systemctl start beehive-edge")
    assert annotations_after["beehive/inventory"] == annotations["beehive/inventory"]
    connected = conditions_after["BeehiveAgentConnected"]
    assert connected == conditions["BeehiveAgentConnected"] or connected["reason"] == "NotConnected"


def test_settings_reach_a_host_through_edgecore(cluster, workstation, installed):
    _, edge, containers = installed
    allowed = "docker.io/kubeedge/installation-package,other.example/edgecore"
    set_values(workstation, f"agent.config.upgrader.images.allow={{{allowed}}}")
    assert allowed.replace(",", ", ") in edge.type("beehive keadm targets")

    set_values(workstation, "agent.config.upgrader.soak=soon", wait=False)
    message = "is not a duration"
    wait_until(lambda: message in json.dumps(pods_of(cluster, "agent")), "the Pod's status says why", 300, pause=1)
    set_values(workstation, "agent.config.upgrader.soak=30s")
    assert edge.containers() == containers


def test_offline_host_is_not_waited_for_and_gets_the_settings_when_it_returns(cluster, workstation, installed):
    def is_labelled():
        return OFFLINE_LABEL in cluster.api.get("node", "edge-7")["metadata"]["labels"]

    _, edge, containers = installed
    no_network = "OUTPUT ! -o lo -j REJECT"  # The installer's Pod starts a stopped agent again.
    edge.type(f"systemctl stop edgecore beehive-edge; iptables -I {no_network}")
    wait_until(is_labelled, "the Node is labelled as offline", 400, pause=2)
    allowed = "docker.io/kubeedge/installation-package,later.example/edgecore"
    set_values(workstation, f"agent.config.upgrader.images.allow={{{allowed}}}")
    assert "later.example" not in edge.type("beehive keadm targets")

    edge.type(f"iptables -D {no_network}; systemctl start edgecore beehive-edge")
    wait_until(lambda: not is_labelled(), "the label is removed", 120, pause=1)
    wait_until(lambda: "later.example" in edge.type("beehive keadm targets"), "the host has the value", 400, pause=3)
    workstation.type("kubectl -n kubeedge rollout status daemonset/beehive-agent --timeout=300s")
    installers = 'labels."io.kubernetes.pod.name"~="beehive-agent"'
    wait_until(lambda: len(edge.containers(installers)) == 2, "only the new Pod runs there", 400, pause=3)
    assert edge.containers() == containers


def test_images_are_pulled_for_real_edgecore(cluster, workstation, installed, record_property):
    _, edge, containers = installed
    cluster.registry.push("library/busybox:latest", [cluster.busybox(), {"/public": b"1"}], SLEEP)
    template = {"images": ["busybox:latest"], "nodeNames": [edge.name], "timeoutSeconds": 300, "retryTimes": 1}
    kind = {"apiVersion": "operations.kubeedge.io/v1alpha1", "kind": "ImagePrePullJob"}  # as in KubeEdge's sample
    cluster.api.apply({**kind, "metadata": {"name": "sample"}, "spec": {"imagePrePullTemplate": template}})
    record_property("transcript", workstation.type("beehive job watch sample"))
    assert entry_of(cluster, "sample")["imageStatus"] == [{"image": "busybox:latest", "status": "True"}]
    assert "docker.io/library/busybox:latest" in edge.type("ctr -n k8s.io images list -q")
    record_property("transcript", pull_private_image_and_run_it(cluster, workstation, edge))
    assert edge.containers() == containers


IS_NEW = f"grep -qa gitVersion={NEW} /usr/local/bin/edgecore"
TO_CLOUDCORE = f"OUTPUT -p tcp -d {GATEWAY} --dport 10000 -j REJECT"
FAULTS = {
    "cut-off": f"ExecStartPre=/bin/sh -c 'iptables -D {TO_CLOUDCORE}; ! {IS_NEW} || iptables -A {TO_CLOUDCORE}'",
    "frozen": f"ExecStartPost=/bin/sh -c '! {IS_NEW} || systemd-run --on-active=8 --timer-property=AccuracySec=1s "
    "kill -STOP $MAINPID'",
}
"""Lines for EdgeCore's unit that make the new version, and only that one, useless while its process keeps running."""


@pytest.mark.parametrize("fault", FAULTS)
def test_edgecore_that_runs_but_does_not_work_is_rolled_back(cluster, workstation, installed, fault, record_property):
    _, edge, containers = installed
    drop_in = edge.write("/etc/systemd/system/edgecore.service.d/fault.conf", f"[Service]\n{FAULTS[fault]}\n")
    edge.type("systemctl daemon-reload")
    cluster.create_job(fault, version=NEW, nodeNames=["edge-7"], failureTolerate="0")
    cluster.wait_for_job(fault, "Failure", seconds=lost_link.MAX_WAIT + 600)  # The host first waits for its link.
    record_property("transcript", workstation.type(f"beehive job describe {fault}"))
    entry = cluster.entries(fault)["edge-7"]
    assert (entry["phase"], entry["reasonCode"]) == ("Failure", "RolledBack"), entry
    assert "probe" in entry["reason"], "the host must notice the fault without the cloud"
    assert_runs(cluster, edge, OLD)
    assert edge.containers() == containers
    drop_in.unlink()
    edge.type("systemctl daemon-reload")
