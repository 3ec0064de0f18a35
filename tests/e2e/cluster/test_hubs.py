"""docs/tasks/scaling.md, word for word: two hubs and three NATS servers as real Pods, and a new controller in a job.

The official NATS image is out of reach, so the registry serves one of that name with the real nats-server in it. The
test leaves the hosts connected to the leader again, with their former kubelets.
"""

import json

import pytest
import yaml

from shipping.manifests import CHART
from tests.support.cluster.quickstart import EDGES, IMAGE, NEW, OLD, pods_of, set_values, versions
from tests.support.manual.docs import blocks, output
from tests.support.servers.build import NATS, build
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(2400), pytest.mark.usefixtures("containers")]


def connections(cluster):
    """Return each agent's own address and port in its connection to the hub's Service."""
    sockets = "ss -Htn state established '( dport = :30100 )'"
    return {name: cluster.nodes[name].type(sockets).split()[2::4] for name in EDGES}


def uids(cluster, component):
    return {pod["metadata"]["uid"] for pod in pods_of(cluster, component)}


def routes(cluster, number):
    """Return the number of other members to which a NATS member is connected."""
    page = cluster.api.kubectl("get", f"--raw=/api/v1/namespaces/kubeedge/pods/beehive-nats-{number}:8222/proxy/routez")
    return len({route["remote_name"] for route in json.loads(page)["routes"]})


def wait_for_question(cluster, job):
    def is_waiting():
        return cluster.entries(job).get("edge-7", {}).get("reasonCode") == "WaitingConfirmation"

    wait_until(is_waiting, "the host waits for its administrator", 300, pause=1)


def change_controller(cluster, change):
    """Make a change, and wait until it has replaced both controller Pods and all agents are connected."""

    def is_replaced():
        pods = pods_of(cluster, "cloud")
        leads = any(pod["metadata"]["labels"].get("beehive/role") == "leader" for pod in pods)
        return leads and len(pods) == 2 and not before & {pod["metadata"]["uid"] for pod in pods}

    before = uids(cluster, "cloud")
    change()
    wait_until(is_replaced, "the controller is replaced", 600, pause=1)
    wait_until(lambda: all(len(one) == 1 for one in connections(cluster).values()), "all are connected", 300, pause=1)


def test_controller_is_upgraded_during_a_job_and_no_agent_reconnects(cluster, workstation, record_property):
    image = yaml.safe_load((CHART / "values.yaml").read_text())["nats"]["image"]
    assert f":{NATS.version.removeprefix('v')}-" in image, "the chart's version is the one that is tested"
    layer = {"/usr/local/bin/nats-server": build(NATS).read_bytes()}
    cluster.registry.push(image.removeprefix("docker.io/"), [layer], (), entrypoint=("nats-server",))
    (separate,) = blocks("scaling.md", "Separate hubs")
    change_controller(cluster, lambda: record_property("transcript", workstation.type(separate)))
    workstation.type("kubectl -n kubeedge rollout status statefulset/beehive-nats --timeout=300s")
    before = connections(cluster), uids(cluster, "hub"), uids(cluster, "nats")
    assert (len(before[1]), len(before[2])) == (2, 3)
    wait_until(lambda: all(routes(cluster, number) == 2 for number in range(3)), "NATS forms one cluster", 120, pause=1)

    job = {"target": "kubelet", "version": f"v{NEW}", "image": IMAGE, "nodeNames": ["edge-7"]}
    cluster.create_job("across", **job, requireConfirmation=True)
    wait_for_question(cluster, "across")
    value = "config.taskmanager.cloud.offlineAfter=91s"
    change_controller(cluster, lambda: set_values(workstation, value, wait=False))
    cluster.nodes["edge-7"].type("beehive edge confirm")
    cluster.wait_for_job("across", "Completed")
    cluster.wait_for_node("edge-7", NEW)
    assert (connections(cluster), uids(cluster, "hub"), uids(cluster, "nats")) == before
    findings = workstation.type("beehive doctor")
    assert set(output("scaling.md", "Separate hubs")) <= set(findings.splitlines()), findings

    change_controller(cluster, lambda: set_values(workstation, "hub.replicas=0", wait=False))
    wait_until(lambda: versions(cluster).get("kubelet") == f"v{NEW}", "the inventory follows", 120, pause=1)
    workstation.type("beehive job rollback across --name back --yes")
    wait_for_question(cluster, "back")
    cluster.nodes["edge-7"].type("beehive edge confirm")
    cluster.wait_for_job("back", "Completed")
    cluster.wait_for_node("edge-7", OLD)
    wait_until(lambda: not uids(cluster, "hub") | uids(cluster, "nats"), "the hubs and NATS are gone", 120, pause=1)
    cluster.api.kubectl("delete", "nodeupgradejobs", "across", "back")
