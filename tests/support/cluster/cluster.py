"""Puts the network, the control plane, the registry and the nodes together."""

import contextlib
import shutil
from pathlib import Path
from typing import Any

from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.network import Network
from tests.support.cluster.node import DISK_SIZE, PACKAGES, PAUSE, Node
from tests.support.cluster.registry import Registry
from tests.support.hosts.forge import HostFactory
from tests.support.hosts.machine import Machine
from tests.support.hosts.root import base_image
from tests.support.servers.images import Files
from tests.support.tools.waiting import wait_until

SLEEP = ("/bin/sh", "-c", "trap exit TERM INT; sleep 2000000000 & wait")


class Cluster:
    """One cluster. `start` brings up the control plane, `add_node` adds hosts, and `close` leaves only logs."""

    def __init__(self, directory: Path, forge: HostFactory) -> None:
        self.directory, self._forge = directory, forge
        self.network = Network(directory)
        self.api = ControlPlane(directory, self.network)
        self.registry = Registry(directory, self.network)
        self.nodes: dict[str, Node] = {}
        self._machines: list[Machine] = []

    def start(self) -> None:
        """Start the control plane."""
        self.api.start()

    def add_disk(self, image: Path) -> Machine:
        """Return a host with a copy of this image, which `close` removes."""
        self._machines.append(self._forge.machine(base=image))
        return self._machines[-1]

    def add_node(self, name: str, kubelet: str = "") -> Node:
        """Boot a host. With a version in `kubelet` it joins the cluster; without one it only runs containerd."""
        machine = self.add_disk(base_image(PACKAGES, DISK_SIZE))
        node = self.nodes[name] = Node(name, machine, *self.network.add_host(name), self.registry.ca_file)
        if len(self.nodes) == 1:
            self.registry.push(PAUSE.partition("/")[2], [self.busybox()], SLEEP)
        if kubelet:
            node.install_kubelet(self.api, kubelet)
        machine.boot()
        return node

    def busybox(self) -> Files:
        """Return an image layer with a shell and the few programs that the tests' containers run."""
        program = self._machines[0].path("/bin/busybox").read_bytes()
        return {f"/bin/{name}": program for name in ("sh", "sleep", "cp")}

    def wait_for_node(self, name: str, version: str) -> None:
        """Wait until the Node is Ready and its kubeletVersion ends with `version`."""

        def ready() -> bool:
            status = self.api.succeeds("get", "node", name) and self.api.get("node", name)["status"]
            is_ready = status and any(c["type"] == "Ready" and c["status"] == "True" for c in status["conditions"])
            return is_ready and status["nodeInfo"]["kubeletVersion"].endswith(version)

        try:
            wait_until(ready, f"Node {name} is Ready at {version}", 240, pause=1)
        except AssertionError as error:
            if name not in self.nodes:
                raise
            raise AssertionError(f"{error}\n{self.nodes[name].machine.journal('-n', '30')}") from None

    def entries(self, job: str) -> dict[str, dict[str, Any]]:
        """Return a job's status entries by node name."""
        status = self.api.get("nodeupgradejob", job).get("status", {})
        return {entry["nodeName"]: entry for entry in status.get("nodeStatus", [])}

    def create_job(self, name: str, **spec: Any) -> None:
        """Create a NodeUpgradeJob with `kubectl apply`. A kubelet keeps its Pods, unless the test says otherwise."""
        if spec.get("target") == "kubelet" and "drain" not in spec:
            spec.setdefault("skipDrain", True)
        kind = {"apiVersion": "operations.kubeedge.io/v1alpha2", "kind": "NodeUpgradeJob"}
        self.api.apply({**kind, "metadata": {"name": name}, "spec": spec})

    def wait_for_job(self, name: str, phase: str, seconds: float = 900) -> None:
        """Wait until the job has ended, and check its phase."""

        def status() -> dict[str, Any]:
            return self.api.get("nodeupgradejob", name).get("status", {})

        wait_until(lambda: status().get("phase") in ("Completed", "Failure"), f"job {name} ends", seconds, pause=1)
        assert status()["phase"] == phase, status()

    def run_pod(self, name: str, node: str, image: str = PAUSE) -> None:
        """Run a Pod on this node and wait until it is Ready."""
        wait_until(lambda: self.api.succeeds("get", "serviceaccount", "default"), "the default account", 120, pause=1)
        spec = {"nodeName": node, "automountServiceAccountToken": False, "containers": [{"name": "c", "image": image}]}
        self.api.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
        self.api.kubectl("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=240s")

    def close(self) -> None:
        """Stop everything. Raises if a host's secret is found in one of its logs."""
        with contextlib.ExitStack() as cleanup:
            for data in ("etcd", "images"):
                cleanup.callback(shutil.rmtree, self.directory / data, ignore_errors=True)
            cleanup.callback(self.network.close)
            for machine in self._machines:
                cleanup.callback(machine.remove)
