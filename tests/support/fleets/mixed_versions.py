"""A cloud and agents on a real API server, each of which runs either the current source or a released source."""

import json
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import msgspec

from beehive_demo.children import COMMAND, Child
from beehive_demo.cloud import Cloud, reserved_port
from beehive_demo.hosts import Host
from tests.compat.released import TOP
from tests.support.fakes.edge_host import OLD, program
from tests.support.hub.processes import HubProcess
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.images import OciLayout, installation_package
from tests.support.servers.nats import NatsCluster
from tests.support.tools.waiting import wait_until

CRD = "crd/nodeupgradejobs.operations.kubeedge.io"
STAY_UP = "while :; do sleep 0.2; done"
"""Short sleeps, so that none outlives a program that is killed."""
Command = Sequence[str]
"""The command that starts one version of `beehive`."""


def run(beehive: Command, *arguments: object) -> str:
    done = subprocess.run((*beehive, *map(str, arguments)), capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


class _Host(Host):
    """A host whose settings have the names that both versions know."""

    def settings(self) -> dict[str, Any]:
        settings = super().settings()
        settings["edgehub"]["longestDelay"] = settings["edgehub"].pop("maxBackoff")
        return settings


class MixedFleet:
    """A fleet of mixed versions. The CRD is that of `installer`, and the upgraded programs are shell scripts."""

    def __init__(self, server: ApiServer, directory: Path, installer: Command) -> None:
        self.server, self.directory = server, directory
        self.hosts: list[Host] = []
        self.images = OciLayout(directory / "images")
        server.kubectl("apply", "-f", "-", stdin=run(installer, "crd"))
        server.kubectl("wait", "--for=condition=Established", CRD)
        token = server.service_account_token("beehive", "kubeedge", TOP / "configs/rbac.yaml")
        (directory / "token").write_text(token)
        informer = {"server": server.url, "tokenFile": str(directory / "token"), "caFile": str(server.ca_file)}
        port = reserved_port(self)
        admission = {"address": "127.0.0.1", "port": port, "register": {"url": f"https://127.0.0.1:{port}"}}
        self.cloud = Cloud(
            directory / "cloud", {**informer, "leaderElection": False}, admission=admission,
            taskmanager={"cloud": {"flush": "200ms"}},
        )  # fmt: skip
        self._cloud_command = installer
        self.hub: Cloud = self.cloud
        """The process that the hosts connect to."""

    def separate_hub(self, nats: NatsCluster) -> None:
        """Start today's controller, and a hub that reaches it through NATS."""
        settings = json.loads(self.cloud.config.read_text())
        self.cloud.config.write_text(json.dumps({**settings, "bridge": msgspec.to_builtins(nats.config("controller"))}))
        self.hub = HubProcess(self.directory / "hub", nats)
        self.hub.start()
        self.start_cloud(COMMAND)
        self.hub.wait_until_ready(60)

    def update_crd(self, beehive: Command) -> None:
        """Apply this version's CRD as documented. The cloud registers its webhook address again when it starts."""
        self.server.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=run(beehive, "crd"))

    def install_rollouts(self, beehive: Command) -> None:
        """Apply this version's NodeRollout CRD."""
        definition = run(beehive, "crd", "noderollouts")
        self.server.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=definition)
        self.server.kubectl("wait", "--for=condition=Established", "crd/noderollouts.beehive.kubeedge.io")

    def operate(self, beehive: Command, *arguments: str) -> str:
        """Run an operator's command on this cluster."""
        return run(beehive, *arguments, "--kubeconfig", self.server.kubeconfig)

    def start_cloud(self, beehive: Command) -> None:
        """Start a cloud, replacing the running one if there is one."""
        self.cloud.end()
        self._cloud_command = beehive
        mirror = ("--set", "cloudhub.mirror.enabled=true", "--set", "cloudhub.mirror.allow=[]")
        announced = mirror if beehive == COMMAND else ()  # The released agent must ignore the mirror.
        arguments = (*beehive, "--mode", "cloud", "--config", str(self.cloud.config), *announced)
        self.cloud.process = Child("the cloud", arguments, self.cloud.log)
        self.cloud.wait_until_ready(60)

    def offer(self, version: str, manner: str = STAY_UP) -> None:
        self.images.add(version, installation_package(program(version, manner=manner)))

    def join(self, name: str, beehive: Command, executable: bytes, **upgrader: Any) -> Host:
        """Create a host with a Node and an identity, without starting anything on it."""
        images = {"layout": str(self.images.directory), "registry": False}
        host = _Host(name, self.directory / name, self.hub, {"images": images, **upgrader})
        self.hosts.append(host)
        host.install(executable, 7)
        metadata = {"name": name, "labels": {"node-role.kubernetes.io/edge": ""}}
        status = {"conditions": [{"type": "Ready", "status": "True"}]}
        self.server.apply({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": status})
        token = host.directory / "join.token"
        token.write_text(run(self._cloud_command, "token", "create", "--config", self.cloud.config))
        url, config = f"https://127.0.0.1:{self.hub.https_port}", host.directory / "edge.yaml"
        run(beehive, "edge", "join", "--cloud", url, "--node", name, "--token-file", token, "--config", config)
        return host

    def add_host(self, name: str, beehive: Command, **upgrader: Any) -> Host:
        """Add a host whose program is running and whose agent is connected."""
        start = ["{executable}", "--config", "{config}", "{database}"]
        target = {"format": "any", "database": "/var/lib/kubeedge/schema", "start": start}
        host = self.join(name, beehive, program(OLD, manner=STAY_UP), target=target, **upgrader)
        host.start_program()
        self.start_agent(host, beehive)
        return host

    def start_agent(self, host: Host, beehive: Command) -> None:
        """Start an agent, replacing the running one if there is one."""
        if host.agent:
            host.agent.end()
        arguments = (*beehive, "--mode", "edge", "--config", str(host.directory / "edge.yaml"))
        host.agent = Child(host.name, arguments, host.directory / "agent.log")
        wait_until(host.is_connected, f"The connection of {host.name}", 60, host.agent)

    def apply_job(self, name: str, version: str, **spec: Any) -> None:
        """Create a job for all hosts."""
        spec = {"version": version, "nodeNames": [host.name for host in self.hosts], "onOffline": "Wait", **spec}
        head = {"apiVersion": "operations.kubeedge.io/v1alpha2", "kind": "NodeUpgradeJob"}
        self.server.apply({**head, "metadata": {"name": name}, "spec": spec})

    def apply_rollout(self, name: str, version: str, stages: list[Any], **template: Any) -> None:
        """Create a rollout for all hosts."""
        spec = {"selector": {}, "template": {"version": version, **template}, "stages": stages}
        head = {"apiVersion": "beehive.kubeedge.io/v1alpha1", "kind": "NodeRollout"}
        self.server.apply({**head, "metadata": {"name": name}, "spec": spec})

    def wait_for_rollout(self, name: str, condition: Callable[[Any], object]) -> Any:
        """Wait until the rollout has stages and a status that meets the condition, and return that status."""
        path, status = f"/apis/beehive.kubeedge.io/v1alpha1/noderollouts/{name}", {}

        def is_met() -> bool:
            nonlocal status
            status = self.server.request("GET", path).json().get("status", {})
            return bool(status.get("stages") and condition(status))

        wait_until(is_met, f"The expected status of rollout {name}", 120, self.cloud.process)
        return status

    def status(self, job: str) -> Any:
        path = f"/apis/operations.kubeedge.io/v1alpha2/nodeupgradejobs/{job}"
        return self.server.request("GET", path).json().get("status", {})

    def outcome(self, job: str) -> list[tuple[str, str]]:
        """Wait for the job to end, and return the phase and reason code of each node."""
        wait_until(lambda: self.status(job).get("completionTime"), f"The end of job {job}", 90, self.cloud.process)
        return [(one["phase"], one.get("reasonCode", "")) for one in self.status(job)["nodeStatus"]]

    def end(self) -> None:
        for host in self.hosts:
            host.end()
        self.hub.end()
        self.cloud.end()
