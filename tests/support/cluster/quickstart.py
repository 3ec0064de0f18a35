"""The steps of docs/quickstart.md that install Beehive, typed as they stand there."""

from tests.support.cluster.node import Node
from tests.support.cluster.workstation import Workstation
from tests.support.docs import blocks

PAGE = "quickstart.md"


def build_and_load(workstation: Workstation, node: Node) -> None:
    """Build the image and the command, and load the image into the node."""
    (build,) = blocks(PAGE, "1. Build")
    workstation.type(build)
    containerd, _k3s, _kind = blocks(PAGE, "2. Load the image")
    node.receive(workstation.clone / "beehive.tar")
    node.type(containerd)


def install_cloud(workstation: Workstation) -> str:
    """Install the chart, and return what was printed."""
    (install,) = blocks(PAGE, "3. Install the cloud side")
    return workstation.type(install)


def install_agent(workstation: Workstation, node: Node) -> str:
    """Create a token and run the installer on the host. Return what was printed there."""
    token, installer = blocks(PAGE, "4. Install the agent")
    workstation.type(token)
    node.receive(workstation.tarball, workstation.clone / "join.token")
    return node.type(installer.replace("--node edge-7", f"--node {node.name}"))
