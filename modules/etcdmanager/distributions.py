"""How K3s, RKE2 and kubeadm lay out their etcd members, and how their Nodes are recognized. No I/O is performed."""

from collections.abc import Collection

from msgspec import Struct

from beehive.api.node import CONTROL_PLANE_LABEL, ETCD_LABEL, Node

OWN_NAME = "metadata.name"
"""The value of `nameAnnotation` for members that are named after their Nodes."""
LOCAL_ENDPOINT = "https://127.0.0.1:2379"
"""Where the member of a server listens in all three distributions."""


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


ETCD_ROLE = {ETCD_LABEL: "true"}
DISTRIBUTIONS = {
    "k3s": Distribution("K3s", "/var/lib/rancher/k3s/server/tls/etcd", program="k3s"),
    "rke2": Distribution("RKE2", "/var/lib/rancher/rke2/server/tls/etcd", program="rke2"),
    "kubeadm": Distribution(
        "kubeadm",
        "/etc/kubernetes/pki/etcd",
        ca="ca.crt",
        client="healthcheck-client",
        node_selector={CONTROL_PLANE_LABEL: ""},
        name_annotation=OWN_NAME,
    ),
}


def own_manager(nodes: Collection[Node], configured: str) -> str:
    """Return the title of the distribution that manages the members itself, or an empty string if there is none."""
    for name, one in DISTRIBUTIONS.items():
        if one.program and (name == configured or any(_shows(node, one.program) for node in nodes)):
            return one.title
    return ""


def _shows(node: Node, program: str) -> bool:
    """Return whether the Node runs this program. A server without an agent has the annotation but no kubelet."""
    in_version = f"+{program}" in node.status.node_info.kubelet_version
    return in_version or f"{program}.io/node-args" in (node.metadata.annotations or {})
