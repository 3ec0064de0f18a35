"""A real cloud, two real agents and three real etcd members, with a client that keeps writing.

Each restart of a host's program kills that host's member. The member returns only after the client has written without
it, so a loss of the quorum lasts and cannot be missed. The third member has a Node, but no agent.
"""

import contextlib
import itertools
import json
import threading
import time

import httpx

from beehive_demo.hosts import program
from tests.support.etcd.links import Links
from tests.support.fakes.edge_host import OLD
from tests.support.fleets.mixed_versions import MixedFleet, run
from tests.support.servers.etcd import EtcdCluster
from tests.support.servers.images import installation_package
from tests.support.tools.waiting import wait_until

FIRST, SECOND = "server-1", "server-2"
_DOWNTIME = 2.0
_HOOKS = {
    "beforeStop": "touch prepared; while [ -e hold ]; do sleep 0.2; done",
    "afterStart": "rm -f prepared",
    "afterRollback": "rm -f prepared",
}


class Servers:
    """The fleet. `stack` ends all of it."""

    def __init__(self, server, directory, beehive, stack):
        self.server = server
        self._beehive = beehive
        self._numbers = itertools.count(30)
        self.etcd = EtcdCluster.started(directory / "etcd", flags=("--unsafe-no-fsync",))
        stack.callback(self.etcd.remove)
        self.fleet = MixedFleet(server, directory, beehive)
        stack.callback(self.fleet.end)
        self.links = Links(lambda: {host.name: host.agent.pid for host in self.fleet.hosts if host.agent})
        stack.callback(self.links.close)
        self._start_cloud()
        self.hosts = {name: self._add_host(name) for name in (FIRST, SECOND)}
        for member in self.etcd.members:
            self._register(member.name)

        self._written_at = 0.0
        """When the last successful write began."""
        self.restarting = {}
        """By name, since when a member has been down because its host has restarted."""
        self._is_over = threading.Event()
        for work in (self._write, self._follow_hosts):
            thread = threading.Thread(target=work)
            thread.start()
            stack.callback(thread.join)
        stack.callback(self._is_over.set)

    def _start_cloud(self):
        client = self.etcd.client
        settings = json.loads(self.fleet.cloud.config.read_text())
        settings["taskmanager"]["cloud"]["offlineAfter"] = "2s"
        settings["etcdmanager"] = {
            "endpoints": [member.client_url for member in self.etcd.members[:2]],
            "caFile": str(client.ca),
            "certFile": str(client.certificate),
            "keyFile": str(client.key),
            "period": "1s",
        }
        self.fleet.cloud.config.write_text(json.dumps(settings))
        self.restart_cloud()

    def restart_cloud(self):
        self.fleet.start_cloud(self._beehive)

    def _add_host(self, name):
        directory = self.fleet.directory / name
        hooks = {
            point: [
                {"run": ["/bin/sh", "-c", f"cd {directory}; {line}"], "timeout": "60s" if "hold" in line else "10s"}
            ]
            for point, line in _HOOKS.items()
        }
        host = self.fleet.join(name, self._beehive, program(OLD, 7), target={"hooks": hooks})
        settings = host.settings()
        settings["edgehub"]["servers"] = [f"127.0.0.1:{self.links.route(name, self.fleet.cloud.websocket_port)}"]
        (directory / "edge.yaml").write_text(json.dumps(settings))
        host.start_program()
        self.fleet.start_agent(host, self._beehive)
        return host

    def _register(self, name):
        labels = {"node-role.kubernetes.io/edge": "", "node-role.kubernetes.io/etcd": "true"}
        metadata = {"name": name, "labels": labels, "annotations": {"etcd.k3s.cattle.io/node-name": name}}
        self.server.apply({"apiVersion": "v1", "kind": "Node", "metadata": metadata})

    # ---- the judge --------------------------------------------------------------------------------------------------

    def _write(self):
        with httpx.Client(verify=self.etcd.client.context(), trust_env=False, timeout=3) as client:
            for member in itertools.cycle(self.etcd.members[:2]):
                if self._is_over.wait(0.2):
                    return
                began = time.monotonic()
                with contextlib.suppress(httpx.HTTPError):
                    client.post(f"{member.client_url}/v3/kv/put", json={"key": "aw=="}).raise_for_status()
                    self._written_at = began

    def _follow_hosts(self):
        starts = {name: len(host.starts()) for name, host in self.hosts.items()}
        while not self._is_over.wait(0.05):
            for member in self.etcd.members[:2]:
                name = member.name
                if (count := len(self.hosts[name].starts())) != starts[name]:
                    starts[name] = count
                    member.process.kill()
                    self.restarting[name] = time.monotonic()
                elif name in self.restarting and self._written_at > self.restarting[name] + _DOWNTIME:
                    member.process.start()
                    del self.restarting[name]

    def require_quorum(self):
        now = time.monotonic()
        wait_until(
            lambda: self._written_at > now, "etcd takes a write", 30, seen=lambda: f"Restarting: {self.restarting}"
        )

    def until(self, condition, what):
        """Wait, and fail if the quorum is lost meanwhile."""
        deadline = time.monotonic() + 300
        while not condition():
            self.require_quorum()
            assert time.monotonic() < deadline, f"{what}\n{self.server.kubectl('get', 'nuj', '-oyaml')}{self.stored()}"

    # ---- what an operator sees and does -----------------------------------------------------------------------------

    def stored(self):
        return self.server.get("/api/v1/namespaces/kubeedge/configmaps/beehive-etcd").get("data", {})

    def report(self):
        return json.loads(self.stored().get("report.json", "{}"))

    def entry(self, job):
        """Return the first server's entry."""
        return next(iter(self.fleet.status(job).get("nodeStatus", ())), {})

    def release(self):
        """Offer a new version, and return it."""
        version = f"v1.23.{next(self._numbers)}"
        self.fleet.images.add(version, installation_package(program(version, 7)))
        return version

    def set_ready(self, is_ready):
        status = json.dumps({"status": {"conditions": [{"type": "Ready", "status": str(is_ready)}]}})
        self.server.kubectl("patch", "node", FIRST, "--subresource=status", "-p", status)

    def confirm(self):
        for host in self.hosts.values():
            if any(host.directory.glob("var/lib/beehive/upgrader/*/waiting.json")):
                with contextlib.suppress(AssertionError):  # A cancel may have come first.
                    run(self._beehive, "edge", "confirm", "--config", host.directory / "edge.yaml")

    def replace_third(self):
        """Add a member for the one that has been removed."""
        removed = self.etcd.members.pop()
        removed.process.kill()
        self.server.kubectl("delete", "node", removed.name)
        self._register(self.etcd.add_learner(f"server-{next(self._numbers)}").name)
