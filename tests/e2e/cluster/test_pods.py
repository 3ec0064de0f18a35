"""The probe `pods` with a real kubelet and containerd. The tests leave edge-8 as they found it."""

import json

import pytest
import yaml

from tests.support.cluster.node import PAUSE
from tests.support.cluster.quickstart import wait_for_session
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.timeout(1800), pytest.mark.usefixtures("containers")]
NODE = "edge-8"
KUBELET = "/var/lib/kubelet/config.yaml"
AGENT = "/etc/beehive/edge.yaml"
OF_SCALE = f'labels."io.kubernetes.pod.name"==scale-{NODE}'
SCALE = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "scale"},
    "spec": {"containers": [{"name": "scale", "image": PAUSE}]},
}
TARGETS = {
    "kubelet": {"configFields": ["staticPodPath", "maxPods"], "soak": "8s"},
    "containerd": {"executable": "/usr/bin/containerd"},
}


@pytest.fixture(scope="module")
def edge(cluster, containers):
    """Yield the host with the static Pod `scale`."""
    node = cluster.nodes[NODE]
    before = {path: node.machine.path(path).read_text() for path in (KUBELET, AGENT)}

    def restart_with(files):
        for path, text in files.items():
            node.write(path, text)
        node.type("systemctl restart kubelet beehive-edge")
        wait_for_session(node)

    agent = yaml.safe_load(before[AGENT])
    agent.setdefault("upgrader", {}).update(targets=TARGETS, probing={"timeout": "30s"})
    kubelet = yaml.safe_load(before[KUBELET]) | {"staticPodPath": "/etc/static"}
    node.write("/etc/static/scale.json", json.dumps(SCALE))
    try:
        restart_with({KUBELET: json.dumps(kubelet), AGENT: yaml.safe_dump(agent)})
        yield node
        cluster.api.kubectl("delete", "configupdatejobs", "--all")
    finally:
        restart_with(before)


def wait_until_watched(edge, target, *pods):
    def are_watched():
        output = " ".join(edge.type("beehive edge doctor || true").split())
        return f"a change of {target}: {', '.join(pods)}" in output

    wait_until(are_watched, "the doctor lists the Pods", 180, pause=4)


def configure(cluster, edge, name, fields, meanwhile):
    """Run a configuration job, call `meanwhile` once it has restarted the kubelet, and return the node's entry."""

    def status():
        return cluster.api.get("configupdatejob", name).get("status", {})

    process = edge.main_pid("kubelet")
    kind = {"apiVersion": "operations.kubeedge.io/v1alpha2", "kind": "ConfigUpdateJob"}
    spec = {"target": "kubelet", "nodeNames": [NODE], "updateFields": fields, "onOffline": "Wait"}
    cluster.api.apply({**kind, "metadata": {"name": name}, "spec": spec})
    wait_until(lambda: edge.main_pid("kubelet") != process, "the kubelet stops", 180, pause=0.3, seen=status)
    meanwhile()
    wait_until(lambda: status().get("phase") in ("Completed", "Failure"), "the job ends", 600, pause=1)
    return status()["nodeStatus"][0]


def test_lost_pod_rolls_the_host_back_and_a_deleted_one_is_not_blamed(cluster, edge):
    cluster.run_pod("leaving", NODE)
    wait_until_watched(edge, "kubelet", "default/leaving", f"default/scale-{NODE}")

    def delete_pod():
        cluster.api.kubectl("delete", "pod", "leaving", "--wait=false")

    entry = configure(cluster, edge, "loses-pod", {"staticPodPath": "/etc/elsewhere"}, delete_pod)

    assert entry["reasonCode"] == "RolledBack", entry
    assert f"Pod default/scale-{NODE} stopped running" in entry["reason"]
    assert "leaving" not in json.dumps(entry)
    wait_until(lambda: len(edge.containers(OF_SCALE)) == 2, "the Pod's sandbox and its container run", 120, pause=1)


@pytest.mark.exhaustive
def test_container_runtime_is_judged_by_the_same_pods(edge):
    wait_until_watched(edge, "containerd", f"default/scale-{NODE}")


@pytest.mark.exhaustive
def test_container_that_restarts_once_is_named_and_fails_nothing(cluster, edge):
    wait_until_watched(edge, "kubelet", f"default/scale-{NODE}")
    (container,) = edge.containers('labels."io.kubernetes.container.name"==scale')

    entry = configure(cluster, edge, "restarts", {"maxPods": "57"}, lambda: edge.type(f"kill {container.split()[1]}"))

    assert entry["phase"] == "Successful", entry
    assert {"code": "PodsRestarted", "items": [f"Pod default/scale-{NODE}"]} in entry["remarks"]
