"""A fleet of real components, which `conftest.py` provides as the fixture `fleet`.

It consists of a kube-apiserver with etcd, a registry, cloud and agent processes, and real executables to upgrade.
"""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from beehive_demo.children import COMMAND
from beehive_demo.cloud import Cloud
from beehive_demo.hosts import Host
from tests import TOP
from tests.support.servers import versions
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.images import installation_package
from tests.support.servers.registry import Registry
from tests.support.servers.standins import Variant
from tests.support.tools.waiting import wait_until

OLD, NEW = "v1.22.0", "v1.23.0"
REPOSITORY = "kubeedge/installation-package"
HISTORY = "nodeupgradejob.operations.kubeedge.io/history"

Build = Callable[..., Path]


def beehive(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run a `beehive` command."""
    return subprocess.run((*COMMAND, *arguments), capture_output=True, text=True, timeout=60, check=False)


class Fleet:
    """A cloud on a real API server, and edge hosts in directories."""

    def __init__(self, server: ApiServer, registry: Registry, build: Build, directory: Path) -> None:
        self.server, self.registry, self._build, self._directory = server, registry, build, directory
        self.hosts: dict[str, Host] = {}
        server.kubectl("apply", "-f", str(TOP / "configs/crd/nodeupgradejobs.yaml"))
        server.kubectl("wait", "--for=condition=Established", "crd/nodeupgradejobs.operations.kubeedge.io")
        rights = TOP / "configs/rbac.yaml", *([TOP / "configs/policies.yaml"] if versions.HAS_POLICIES else [])
        token = server.service_account_token("beehive", "kubeedge", *rights)
        (directory / "token").write_text(token)
        informer = {
            "server": server.url, "tokenFile": str(directory / "token"), "caFile": str(server.ca_file),
            "lease": {"duration": "2s", "renewDeadline": "1500ms", "retryPeriod": "500ms"},
        }  # fmt: skip
        etcdmanager = {"endpoints": [server.etcd.url], "period": "1s"}
        self.cloud = Cloud(directory / "cloud", informer, etcdmanager=etcdmanager)

    def push(self, version: str, variant: Variant = Variant.GOOD, schema: int = 0) -> None:
        """Push a release to the registry."""
        program = self._build(version, variant, schema=schema)
        self.registry.push(REPOSITORY, version, installation_package(program))

    def add_host(self, name: str, *, schema: int, online: bool = True, targets: dict | None = None) -> Host:
        """Add and join a host that runs the old program. Start its agent if `online` is true."""
        source = {
            "images": {"insecureHosts": [self.registry.address], "allow": [f"{self.registry.address}/{REPOSITORY}"]},
            "target": {
                "database": "/var/lib/kubeedge/schema",
                "start": ["{executable}", "--state", "{root}/var/lib/kubeedge"],
            },
            **({"targets": targets} if targets else {}),
        }
        host = Host(name, self._directory / "hosts" / name, self.cloud, source)
        self.hosts[name] = host
        host.install(self._build(OLD).read_bytes(), schema)
        host.start_program()
        self.add_node(name, {"node-role.kubernetes.io/edge": ""})
        token = host.directory / "join.token"
        token.write_text(self.cloud.join_token())
        wait_until(self._accepts_nodes, "The cloud's leadership", 60, self.cloud.process)
        host.join(token)
        if online:
            host.start_agent()
            wait_until(host.is_connected, f"{name} is connected", 30)
        return host

    def _accepts_nodes(self) -> bool:
        """Return whether the hub has opened since its last start. A cloud is ready before it has become the leader."""
        _, _, since_start = self.cloud.log.read_text().rpartition("websocket on port")
        return "accepting nodes" in since_start

    def add_node(self, name: str, labels: dict[str, str], annotations: dict[str, str] | None = None) -> None:
        """Register a Ready Node as its kubelet would, keeping any condition that was written in the meantime."""
        metadata = {"name": name, "labels": labels, "annotations": annotations or {}}
        self.server.apply({"apiVersion": "v1", "kind": "Node", "metadata": metadata})
        self.set_node_status(name, OLD)

    def set_node_status(self, name: str, version: str, *, ready: bool = True) -> None:
        """Write a Node's version and readiness, as its kubelet or the node controller would."""
        condition = {"type": "Ready", "status": str(ready), "reason": "KubeletReady" if ready else "KubeletNotReady"}
        info = {"kubeletVersion": f"v1.30.7-kubeedge-{version}"}
        status = json.dumps({"status": {"conditions": [condition], "nodeInfo": info}})
        self.server.kubectl("patch", "node", name, "--subresource=status", "--type=strategic", "-p", status)

    def add_lease(self, name: str) -> None:
        """Give a Node the Lease that shows that a kubelet maintains it."""
        metadata = {"name": name, "namespace": "kube-node-lease"}
        self.server.apply({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata})

    def job(self, name: str) -> Any:
        return self.server.get(f"/apis/operations.kubeedge.io/v1alpha2/nodeupgradejobs/{name}")

    def entries(self, name: str) -> dict[str, Any]:
        """Return a job's status entries by node name."""
        return {entry["nodeName"]: entry for entry in self.job(name).get("status", {}).get("nodeStatus", [])}

    def node(self, name: str) -> Any:
        return self.server.get(f"/api/v1/nodes/{name}")

    def apply_job(self, name: str, **spec: Any) -> None:
        """Create a job with `kubectl apply`."""
        image = f"{self.registry.address}/{REPOSITORY}"
        self.server.apply(
            {
                "apiVersion": "operations.kubeedge.io/v1alpha2", "kind": "NodeUpgradeJob", "metadata": {"name": name},
                "spec": {"version": NEW, "image": image, **spec},
            }
        )  # fmt: skip

    def wait_for_end(self, name: str, condition: str = "Complete") -> Any:
        """Wait for the job with `kubectl wait`, as an operator's script would, and return the job."""
        self.server.kubectl("wait", f"--for=condition={condition}", f"nuj/{name}", "--timeout=80s")
        return self.job(name)

    def wait_for_action(self, job: str, node: str, action: str) -> None:
        """Wait until the node has reported the end of this action."""

        def reported() -> bool:
            flow = self.entries(job).get(node, {}).get("actionFlow", [])
            return any(one["action"] == action for one in flow)

        wait_until(reported, f"{node} has ended {action}", 60)

    def end(self) -> None:
        for host in self.hosts.values():
            host.end()
        self.cloud.end()


def assert_runs(host: Host, version: str, starts: list[str]) -> None:
    """Check the installed version, the running version and the history of starts against the host's own records."""
    assert version in host.reported_version()
    assert host.runs()
    assert host.starts() == starts
