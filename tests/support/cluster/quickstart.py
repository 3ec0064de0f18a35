"""The steps of docs/quickstart.md that install Beehive, typed as they stand there."""

from tests.support.cluster.node import Node
from tests.support.cluster.workstation import Workstation
from tests.support.docs import blocks

PAGE = "quickstart.md"


def install_cloud(workstation: Workstation, node: Node) -> str:
    """Build the image, load it into the node and install the chart. Return what the installation printed."""
    (build,) = blocks(PAGE, "1. Build")
    workstation.type(build)
    containerd, _k3s, _kind = blocks(PAGE, "2. Load the image")
    node.receive(workstation.clone / "beehive.tar")
    node.type(containerd)
    (install,) = blocks(PAGE, "3. Install the cloud side")
    return workstation.type(install)


def install_agent(workstation: Workstation, node: Node) -> str:
    """Create a token and run the installer on the host. Return what was printed there."""
    token, installer = blocks(PAGE, "4. Install the agent")
    workstation.type(token)
    node.receive(workstation.tarball, workstation.clone / "join.token")
    return node.type(installer)
