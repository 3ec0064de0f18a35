"""The chart installed in an API server that has no nodes, and its cloud side as a local process."""

import json
import subprocess
from pathlib import Path
from typing import Any

from beehive_demo.cloud import Cloud
from shipping.manifests import CHART
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import HELM, Packaged, build

OWN = ("-n", "kubeedge")


def helm(
    server: ApiServer, directory: Path, *arguments: str, program: Packaged = HELM, namespace: str = OWN[1]
) -> None:
    """Run Helm in Beehive's namespace. It must succeed."""
    environment = {"PATH": "/usr/bin:/bin", "HOME": str(directory), "KUBECONFIG": str(server.kubeconfig)}
    command = [str(build(program)), *arguments, "-n", namespace]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=200)
    assert done.returncode == 0, done.stderr


def helm_install(
    server: ApiServer, directory: Path, *values: str, chart: Path = CHART, program: Packaged = HELM
) -> None:
    """Install or upgrade the chart with exactly these values."""
    options = ("--install", "--create-namespace", "--reset-values", *(f"--set={one}" for one in values))
    helm(server, directory, "upgrade", "beehive", str(chart), *options, program=program)


def cloud_with_the_charts_permissions(server: ApiServer, directory: Path) -> Cloud:
    """Return a cloud, not yet started, that runs as the chart's ServiceAccount and admits the installer's Pods."""
    (directory / "token").write_text(server.kubectl("create", "token", "beehive", *OWN).strip())
    informer = {"server": server.url, "tokenFile": str(directory / "token"), "caFile": str(server.ca_file)}
    cloud = Cloud(directory / "cloud", informer)
    settings = json.loads(cloud.config.read_text())
    settings["cloudhub"]["agentAccount"] = "kubeedge/beehive-agent"
    cloud.config.write_text(json.dumps(settings))
    return cloud


def add_pod(server: ApiServer, name: str, node: str, account: str = "beehive-agent", **metadata: Any) -> None:
    """Create a Pod that is bound to a Node. Nothing runs it."""
    spec = {"nodeName": node, "serviceAccountName": account, "containers": [{"name": "c", "image": "none"}]}
    metadata = {"name": name, "namespace": "kubeedge", **metadata}
    server.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
