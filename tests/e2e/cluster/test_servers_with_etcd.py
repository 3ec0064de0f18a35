"""The chart's kubeadm preset as real Pods, installed as docs/run/etcd.md says.

Three Nodes are laid out as kubeadm's control planes: the control-plane label only, a member named after the Node, and
certificates that only root can read. The file runs after the quick start, whose Nodes and image it reuses.
"""

import json

import pytest
import trustme

from tests.support.cluster.quickstart import build_and_publish, install
from tests.support.manual.docs import blocks
from tests.support.servers.build import ETCD, build
from tests.support.tools.waiting import wait_until

KUBELET = "1.34.3"
SERVERS = ("cloud-1", "edge-8", "edge-9")
PKI = "/etc/kubernetes/pki/etcd"
ROLE = "node-role.kubernetes.io/control-plane"

pytestmark = pytest.mark.timeout(1800)


@pytest.fixture(scope="module")
def members(cluster, workstation):
    """Install the chart without etcd's observers, and return the etcd process of each server."""
    if not cluster.nodes:
        for name in (*SERVERS, "edge-7"):
            cluster.add_node(name, KUBELET)
        for name in cluster.nodes:
            cluster.wait_for_node(name, KUBELET)
        build_and_publish(workstation)
    nodes = [cluster.nodes[name] for name in SERVERS]
    authority = trustme.CA()
    peers = ",".join(f"{node.name}=http://{node.address}:2380" for node in nodes)
    started = {node.name: start_member(cluster, node, authority, peers) for node in nodes}
    cluster.api.kubectl("label", "node", *SERVERS, f"{ROLE}=")
    if not cluster.api.succeeds("-n", "kubeedge", "get", "deploy", "beehive"):
        install(workstation)
    return started


def start_member(cluster, node, authority, peers):
    server, client = authority.issue_cert("127.0.0.1", node.address), authority.issue_cert("client.invalid")
    node.write(f"{PKI}/ca.crt", authority.cert_pem.bytes().decode())
    node.write(f"{PKI}/healthcheck-client.crt", client.cert_chain_pems[0].bytes().decode())
    node.write(f"{PKI}/healthcheck-client.key", client.private_key_pem.bytes().decode()).chmod(0o600)
    own, ca = cluster.directory / f"{node.name}-etcd.pem", cluster.directory / "etcd-ca.pem"
    server.private_key_and_cert_chain_pem.write_to_path(str(own))
    authority.cert_pem.write_to_path(str(ca))
    url, peer = f"https://{node.address}:2379", f"http://{node.address}:2380"
    return node.namespace.start(
        f"etcd-{node.name}", build(ETCD), f"--name={node.name}", f"--data-dir={cluster.directory / 'etcd' / node.name}",
        f"--listen-client-urls=https://127.0.0.1:2379,{url}", f"--advertise-client-urls={url}",
        f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster={peers}",
        f"--cert-file={own}", f"--key-file={own}", f"--trusted-ca-file={ca}", "--client-cert-auth",
        "--unsafe-no-fsync", "--heartbeat-interval=500", "--election-timeout=5000",
    )  # fmt: skip


def voters(cluster):
    return {
        node["metadata"]["name"]: one["status"]
        for node in cluster.api.get("nodes")["items"]
        for one in node["status"]["conditions"]
        if one["type"] == "EtcdIsVoter"
    }


def test_daemon_set_publishes_the_members_and_closes_the_gate(cluster, workstation, members, record_property):
    (install,) = blocks("etcd.md", "Set-up")
    record_property("transcript", workstation.type(install))
    wait_until(lambda: voters(cluster) == dict.fromkeys(SERVERS, "True"), "the conditions are written", 240, pause=1)
    pods = cluster.api.get("pods", "-n", "kubeedge", "-l", "app.kubernetes.io/component=etcd")["items"]
    assert sorted(pod["spec"]["nodeName"] for pod in pods) == list(SERVERS)

    def status():
        return workstation.type("beehive etcd status || true")

    wait_until(lambda: "Yes, one of them: 3 of 3 voters respond" in status(), "a node may go down", 240, pause=1)
    assert "3 of 3 voters respond" in workstation.type("beehive doctor || true")
    members["edge-9"].kill()
    wait_until(lambda: "(unresponsive: edge-9): losing" in status(), "no node may go down", 240, pause=1)
    record_property("transcript", status())

    def plan():
        return workstation.type("beehive job plan --version v1.34.9 --image registry.example/kubelet --nodes edge-8")

    cluster.api.kubectl("label", "--overwrite", "node", "edge-8", "node-role.kubernetes.io/edge=")
    wait_until(lambda: "edge-8: etcd needs this node for its quorum" in plan(), "the gate is closed", 240, pause=1)

    members["edge-8"].kill()
    server = cluster.nodes["cloud-1"]
    server.receive(workstation.tarball)
    direct = "tar xf beehive-*.tar.gz; beehive-*/beehive/beehive etcd status --direct -o json || test $? = 1"
    report = json.loads(server.type(direct))
    assert {one["member"] for one in report["members"] if "refused" in one["why"]} == {"edge-8", "edge-9"}
