"""The steps of the quick start that install Beehive, typed as they stand there, and those of a manual install."""

import json
from typing import Any

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.node import Node
from tests.support.cluster.workstation import Workstation
from tests.support.manual.docs import blocks
from tests.support.tools.waiting import wait_until

PAGE = "quickstart.md"
OLD, NEW, PATCHED, FAULTY = "1.33.4", "1.34.3", "1.34.0", "v1.34.9"
KUBELETS = {"edge-7": OLD, "edge-8": OLD, "edge-9": PATCHED}
EDGES = tuple(KUBELETS)
IMAGE, AGENT_IMAGE = "registry.example/kubelet", "registry.example/beehive-agent"


def build_and_publish(workstation: Workstation) -> None:
    """Publish a release and download it. Its `configs/` replaces that of the clone."""
    workstation.type("".join((*blocks("releases.md", "Publish a release"), *blocks(PAGE, "1. Download a release"))))
    workstation.type("touch dist/*")  # Otherwise, make would build them again.


def install(workstation: Workstation) -> str:
    """Install the chart, wait for the agents, and return what was printed."""
    return workstation.type("".join(blocks(PAGE, "2. Install")))


def install_by_hand(workstation: Workstation, node: Node) -> str:
    """Create a token and run the installer on the host, as docs/install/install.md says. Return its output."""
    token, installer = blocks("install.md", "Edge hosts")[:2]
    workstation.type(token)
    node.receive(workstation.edge_file, workstation.clone / "join.token")
    own = f"https://192.0.2.1:30102 --hub 192.0.2.1:30100 --allow kubelet={IMAGE}"
    return node.type(installer.replace("https://hub.example:10002", own).replace("edge-7", node.name))


def set_values(workstation: Workstation, *values: str, wait: bool = True) -> None:
    """Change values of the release, and wait until the DaemonSet has brought them to all hosts."""
    chart = "beehive configs/helm/beehive --namespace kubeedge --reset-then-reuse-values"
    workstation.type(f"helm upgrade {chart} {' '.join(f'--set {one!r}' for one in values)}")
    if wait:
        workstation.type("kubectl -n kubeedge rollout status daemonset/beehive-agent --timeout=500s")


def pods_of(cluster: Cluster, component: str) -> list[dict[str, Any]]:
    """Return the Pods of the chart's `cloud` or `agent`."""
    return cluster.api.get("pods", "-n", "kubeedge", "-l", f"app.kubernetes.io/component={component}")["items"]


def versions(cluster: Cluster, name: str = "edge-7") -> dict[str, str]:
    """Return the targets' versions in the Node's inventory, provided that it shows the agent as connected."""
    node = cluster.api.get("node", name)
    conditions = {one["type"]: one["status"] for one in node["status"]["conditions"]}
    inventory = json.loads(node["metadata"]["annotations"].get("beehive/inventory", "{}"))
    targets = inventory.get("targets", ()) if conditions.get("BeehiveAgentConnected") == "True" else ()
    return {one["name"]: one.get("version") for one in targets}


def wait_for_session(node):
    """Wait until the agent on the host says that it is connected."""
    wait_until(lambda: '"connected":true' in node.type("beehive edge status -o json | tr -d ' '"), "a session", 120)
