"""A cloud that booted hosts reach on the default ports, so that they join with the documented commands."""

import contextlib
import ipaddress
import json
import os
import subprocess

from beehive_demo.cluster import ETCD_REPORT, Cluster
from tests.support.servers.build import KUBECTL, build
from tests.support.tools.waiting import wait_until

ADDRESS = str(ipaddress.ip_address("127.128.0.0") + os.getpid())
"""A loopback address of this process alone. The ports are fixed, and several workers may run tests of one file."""


@contextlib.contextmanager
def cloud_at(directory, address, advertised):
    """Yield a ready cluster whose hub listens on the address and advertises the other name."""
    cluster = Cluster(directory)
    try:
        settings = json.loads(cluster.cloud.config.read_text())
        sockets = {name: {"address": address, "port": port} for name, port in (("websocket", 10000), ("https", 10002))}
        settings["cloudhub"] = {**sockets, "advertise": [advertised]}
        cluster.cloud.config.write_text(json.dumps(settings))
        cluster.create_config_map(ETCD_REPORT, {})  # The chart provides it, and a server's turn is kept there.
        cluster.cloud.start()
        cluster.cloud.wait_until_ready()
        yield cluster
    finally:
        cluster.end()


def register(cluster, name, version="v1.30.3"):
    """Create a Ready Node that has no edge label."""
    status = {"conditions": [{"type": "Ready", "status": "True"}], "nodeInfo": {"kubeletVersion": version}}
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "status": status}
    command = (build(KUBECTL), "--kubeconfig", cluster.directory / "kubeconfig", "create", "-f", "-")
    subprocess.run(command, input=json.dumps(node), text=True, check=True)


def await_target(cluster, name, target):
    def is_reported():
        node = cluster.node(name)
        inventory = node["metadata"].get("annotations", {}).get("beehive/inventory", "")
        return f'"{target}"' in inventory and "BeehiveAgentConnected" in str(node["status"])

    wait_until(is_reported, f"{name} reports {target}", 120, seen=lambda: str(cluster.node(name)))
