"""How K3s, RKE2 and kubeadm lay out their etcd members, and how their Nodes are recognized. No I/O is performed."""

from collections.abc import Collection

from msgspec import Struct

from beehive.api.nodes.node import CONTROL_PLANE_LABEL, ETCD_LABEL, Node

OWN_NAME = "metadata.name"
"""The value of `nameAnnotation` for members that are named after their Nodes."""
LOCAL_ENDPOINT = "https://127.0.0.1:2379"
"""Where the member of a server listens in all three distributions."""
ELECTION_TIMEOUT = 1.0
"""etcd's default in seconds."""
PEER_FILES = ("peer-ca.crt", "peer-server-client.crt", "peer-server-client.key")
"""The CA, certificate and key for the peer ports, which K3s and RKE2 keep beside those for clients."""


class Distribution(Struct, frozen=True):
    """The conventions of one Kubernetes distribution."""

    title: str
    certificates: str
    """The directory on a server that holds etcd's certificates."""
    ca: str = "server-ca.crt"
    client: str = "client"
    """The name of the client certificate and its key, without `.crt` and `.key`."""
    node_selector: dict[str, str] = {}
    name_annotation: str = ""
    program: str = ""
    """The name in its annotations, etcd keys and kubelet version, if it has its own manager of the members."""
    election_timeout: float = ELECTION_TIMEOUT
    metrics_url: str = ""
    """Where a server has its member's metrics, if the client port speaks only gRPC."""


def _rancher(title: str, program: str) -> Distribution:
    certificates = f"/var/lib/rancher/{program}/server/tls/etcd"
    return Distribution(title, certificates, program=program, election_timeout=5.0, metrics_url="http://127.0.0.1:2381")


ETCD_ROLE = {ETCD_LABEL: "true"}
DISTRIBUTIONS = {
    "k3s": _rancher("K3s", "k3s"),
    "rke2": _rancher("RKE2", "rke2"),
    "kubeadm": Distribution(
        "kubeadm",
        "/etc/kubernetes/pki/etcd",
        ca="ca.crt",
        client="healthcheck-client",
        node_selector={CONTROL_PLANE_LABEL: ""},
        name_annotation=OWN_NAME,
    ),
}


def own_manager(nodes: Collection[Node], configured: str) -> str | None:
    """Return the title of the distribution that manages the members itself, if the settings or a Node show one."""
    for name, distribution in DISTRIBUTIONS.items():
        if not distribution.program:
            continue
        if name == configured or any(_runs_program(node, distribution.program) for node in nodes):
            return distribution.title
    return None


def _runs_program(node: Node, program: str) -> bool:
    """Return whether the Node runs this program. A server without an agent has the annotation but no kubelet."""
    in_version = f"+{program}" in node.status.node_info.kubelet_version
    return in_version or f"{program}.io/node-args" in (node.metadata.annotations or {})
