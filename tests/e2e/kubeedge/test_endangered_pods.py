"""Held Pods, static Pods and eviction, with a real EdgeCore."""

import json
import re

import pytest

from tests.support.cluster import kubeedge
from tests.support.cluster.kubeedge import NEW, OLD, BeehiveCloud, CloudCore
from tests.support.cluster.network import GATEWAY
from tests.support.cluster.shop import IMAGE, Shop
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(1800)
NODE = "edge-7"
SLEEPER = {"name": "idle", "image": IMAGE, "command": ["sh", "-c", "trap exit TERM; sleep 9999 & wait"]}
SPEC = {"hostNetwork": True, "containers": [SLEEPER]}
NOTES = "/var/lib/kubelet/pods/*/volumes/kubernetes.io~empty-dir/notes"


@pytest.fixture(scope="module")
def edge(cluster):
    node = cluster.add_node(NODE)
    cloudcore = CloudCore(cluster)
    for version in (OLD, NEW):
        kubeedge.publish(cluster, version)
    cloudcore.join(node, OLD)
    cluster.wait_for_node(NODE, OLD)
    node.write("/etc/beehive/edge.yaml.d/quick.yaml", "upgrader: {targets: {edgecore: {soak: 10s}}}")
    BeehiveCloud(cluster).install_agent(node)
    return node


@pytest.fixture(scope="module")
def shop(cluster, edge):
    pod = Shop(cluster, edge)
    pod.recreate()
    return pod


def upgrade(cluster, name):
    def status():
        return cluster.api.get("nodeupgradejob", name).get("status", {})

    cluster.wait_for_node(NODE, OLD)
    cluster.create_job(name, version=NEW, nodeNames=[NODE])
    wait_until(lambda: status().get("phase") in ("Completed", "Failure"), f"job {name} ends", 900, pause=2)
    return status()["nodeStatus"][0]


def test_held_pod_postpones_the_change_until_it_is_released(cluster, edge, shop):
    process = edge.main_pid("edgecore")
    metadata = {"name": "next", "annotations": {"edge.kubeedge.io/hold-upgrade": "true"}}
    # EdgeCore holds only an update, which is how a Pod arrives that the scheduler has bound.
    cluster.api.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": SPEC})
    wait_until(lambda: "HeldUpgrade" in json.dumps(cluster.api.get("pod", "next")), "EdgeCore holds it", 90, pause=1)

    entry = upgrade(cluster, "held")
    assert "holds Pod default/next" in entry.get("reason", ""), entry
    by_hand = edge.type(f"! beehive keadm upgrade edge --force --toVersion {NEW}")
    cluster.api.kubectl("annotate", "pod", "next", "edge.kubeedge.io/hold-upgrade-")
    cluster.api.kubectl("wait", "--for=condition=Ready", "pod/next", "--timeout=120s")
    cluster.api.kubectl("delete", "pod", "next")

    assert "holds Pod default/next" in by_hand
    assert edge.main_pid("edgecore") == process
    shop.require_working()


def test_static_pod_keeps_its_empty_dir_with_the_uid_that_the_refusal_names(cluster, edge, shop):
    container = SLEEPER | {"volumeMounts": [{"name": "notes", "mountPath": "/notes"}]}
    spec = SPEC | {"containers": [container], "volumes": [{"name": "notes", "emptyDir": {}}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "notes"}, "spec": spec}
    edge.write("/etc/kubeedge/manifests/notes.json", json.dumps(pod))
    wait_until(lambda: edge.type("pgrep -f 'sleep 999[9]' || true"), "the static Pod runs", 120, pause=1)
    edge.type(f"cd {NOTES}; touch today")

    refusal = upgrade(cluster, "static")["reason"]
    (pod["metadata"]["uid"],) = re.findall(r"`uid: (\w+)`", refusal)
    edge.write("/etc/kubeedge/manifests/notes.json", json.dumps(pod))
    entry = upgrade(cluster, "pinned")

    assert entry["phase"] == "Successful", entry
    assert edge.type(f"ls {NOTES}").split() == ["today"]
    edge.type("beehive keadm rollback edge")
    assert edge.type(f"ls {NOTES}").split() == ["today"]
    shop.require_working()


def test_release_that_cuts_its_link_is_rolled_back_before_pods_are_evicted(cluster, edge, shop, record_property):
    rule = f"OUTPUT -p tcp -d {GATEWAY} --dport 10000 -j REJECT"
    is_new = f"grep -qa gitVersion={NEW} /usr/local/bin/edgecore"
    fault = f"[Service]\nExecStartPre=/bin/sh -c 'iptables -w -D {rule}; ! {is_new} || iptables -w -A {rule}'\n"
    edge.write("/etc/systemd/system/edgecore.service.d/cut.conf", fault)
    edge.type("systemctl daemon-reload")

    entry = upgrade(cluster, "cut")
    wait_until(lambda: not cluster.api.get("node", NODE)["spec"].get("taints"), "the taint goes", 120, pause=2)

    record_property("entry", json.dumps(entry))
    assert entry["reasonCode"] == "RolledBack"
    assert "cannot connect to CloudCore" in entry["reason"]
    assert "deletionTimestamp" not in cluster.api.get("pod", "shop")["metadata"]
    shop.require_working()
