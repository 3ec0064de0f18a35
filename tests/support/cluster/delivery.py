"""The steps of docs/tasks/delivery.md that bring a signed release and its delta into a closed cluster."""

import contextlib
import json
import re
import shutil
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.cluster.cluster import SLEEP, Cluster
from tests.support.cluster.network import GATEWAY
from tests.support.cluster.node import Node
from tests.support.cluster.quickstart import IMAGE, pods_of
from tests.support.cluster.workstation import Workstation
from tests.support.manual.docs import blocks
from tests.support.servers.build import build, kubernetes
from tests.support.servers.cosign import Cosign
from tests.support.tools.waiting import wait_until

_LAYOUT = "/srv/beehive/layout"


def deliver(cluster: Cluster, workstation: Workstation, old: str, new: str, unsigned: str) -> tuple[Path, int]:
    """Make a delta for the published `new`, sign it, and let the hub serve it and the tag `unsigned` from a layout.

    Return the public key and the size of the image's layers. The hub is restarted while the delta is computed.
    """
    copy, turn_on = blocks("production.md", "Carry a release in")
    layout = cluster.nodes["cloud-1"].machine.path(_LAYOUT)
    layout.mkdir(parents=True)
    with ThreadPoolExecutor() as pool:
        restarted = pool.submit(workstation.type, turn_on)
        cluster.registry.push(f"kubelet:v{old}", [{"/usr/local/bin/kubelet": build(kubernetes("kubelet", old))}], SLEEP)
        workstation.type(f"beehive image delta {IMAGE} --from v{old} --to v{new}")
        restarted.result()
    image = json.loads(workstation.type(f"skopeo inspect --no-tags docker://{IMAGE}:v{new}"))
    cosign = Cosign(cluster.directory / "cosign", prefix=cluster.network.enter)
    cosign.sign(f"{GATEWAY}/kubelet", image["Digest"], "bundle", "--allow-insecure-registry")
    workstation.type(f"{copy}skopeo copy docker://$image:{unsigned} oci:layout:$image:{unsigned}")
    shutil.copytree(workstation.clone / "layout", layout, dirs_exist_ok=True)
    wait_until(lambda: len(pods_of(cluster, "cloud")) == 2, "the old replicas have ended", 240, pause=1)
    layers = (layout / "blobs" / digest.replace(":", "/") for digest in image["Layers"])
    return cosign.public_key, sum(layer.stat().st_size for layer in layers)


@contextlib.contextmanager
def reaching_only_the_hub(node: Node) -> Iterator[None]:
    """Reject the host's connections, except those to the hub and its kubelet's to the API server."""
    rules = ("-o lo", "-m conntrack --ctstate ESTABLISHED", "-p tcp -d 192.0.2.1 -m multiport --dports 30100,30102")
    rules += (f"-p tcp -d {GATEWAY} --dport 6443",)
    accepting = "".join(f"iptables -A closed {rule} -j RETURN\n" for rule in rules)
    node.type(f"iptables -N closed\n{accepting}iptables -A closed -j REJECT\niptables -I OUTPUT -j closed")
    try:
        assert "refused" in node.type("(exec 3<>/dev/tcp/registry.example/443) || true")
        yield
    finally:
        node.type("iptables -D OUTPUT -j closed")


def agent_counters(node: Node) -> dict[str, float]:
    """Return the agent's counters of downloads and deltas that are not 0, by the value of their label."""
    get = "import urllib.request as r; print(r.urlopen('http://127.0.0.1:10360/metrics').read().decode())"
    text = node.namespace.run(sys.executable, "-c", get).stdout
    found = re.findall(r'^beehive_(?:download_bytes|deltas)_total\{\w+="(\w+)"\} (\S+)', text, re.MULTILINE)
    return {label: float(value) for label, value in found if float(value)}
