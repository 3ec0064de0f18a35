"""The real DaemonSet controller rolls the installer out past offline hosts, and stops at a value that fails.

The cloud runs with the shipped permissions and policies. The test stands in for the scheduler and the kubelets.
"""

import base64
import json

import pytest
import yaml

from shipping.manifests import render
from tests import TOP
from tests.support.fakes.edges import names
from tests.support.fleets.scripted_agents import RolloutEnvironment
from tests.support.servers import versions
from tests.support.servers.build import HELM, KUBE_CONTROLLER_MANAGER, build
from tests.support.servers.processes import Daemon

PODS = "/api/v1/namespaces/kubeedge/pods"
DAEMON_SET = "/apis/apps/v1/namespaces/kubeedge/daemonsets/beehive-agent"


class Hosts:
    def __init__(self, field):
        self.field, self.server, self.offline = field, field.server, set()
        self.values = {}
        """By host, the value that it got last."""

    def deliver(self, value):
        options = ("--set=agent.enabled=true", "--set=hub.advertise={hub.example}", f"--set=agent.files.a={value}")
        objects = yaml.safe_load_all(render(build(HELM), *options))
        self.server.apply(*(one for one in objects if one["kind"] in ("Secret", "DaemonSet")))

    def set_ready(self, path, status):
        patch = {"status": {"conditions": [{"type": "Ready", "status": status}]}}
        self.server.request("PATCH", f"{path}/status", patch, kind="application/strategic-merge-patch+json")

    def set_offline(self, nodes):
        for name in self.offline ^ set(nodes):
            self.set_ready(f"/api/v1/nodes/{name}", "Unknown" if name in nodes else "True")
        self.offline = set(nodes)
        self.run_pods()

    def value_of(self, pod):
        sources = pod["spec"]["volumes"][0]["projected"]["sources"]
        (name,) = (source["secret"]["name"] for source in sources if "secret" in source)
        request = self.server.get(f"/api/v1/namespaces/kubeedge/secrets/{name}")["data"]["request"]
        return json.loads(base64.b64decode(request))["files"]["a"]

    def run_pods(self):
        for pod in self.server.get(PODS)["items"]:
            meta, node = pod["metadata"], pod["spec"].get("nodeName")
            path, value = f"{PODS}/{meta['name']}", self.value_of(pod)
            if not node:
                required = pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
                target = {"name": required["nodeSelectorTerms"][0]["matchFields"][0]["values"][0]}
                self.server.request("POST", f"{path}/binding", {"metadata": {"name": meta["name"]}, "target": target})
            elif node not in self.offline and "deletionTimestamp" in meta:
                self.server.request("DELETE", f"{path}?gracePeriodSeconds=0")
            else:
                ready = str(node not in self.offline and value != "bad")
                if ("Ready", ready) not in [(one["type"], one["status"]) for one in pod["status"]["conditions"]]:
                    self.set_ready(path, ready)
                if node not in self.offline:
                    self.values[node] = value

    def wait_for(self, value, count, *, ready):
        def has_settled():
            self.run_pods()
            status = self.server.get(DAEMON_SET)["status"]
            found = list(self.values.values()).count(value), status.get("updatedNumberScheduled"), status["numberReady"]
            return found == (count, count, ready)

        self.field.wait(has_settled, f"{count} hosts have the value {value}", 90)


@pytest.fixture
def hosts(own_apiserver, tmp_path):
    field = RolloutEnvironment(own_apiserver, tmp_path, names(10))
    if versions.HAS_POLICIES:
        own_apiserver.kubectl("apply", "-f", str(TOP / "configs/policies.yaml"))
    cloud = field.add_cloud(lease={})
    settings = json.loads(cloud.config.read_text())
    settings["cloudhub"]["agentAccount"] = "kubeedge/beehive-agent"
    cloud.config.write_text(json.dumps(settings))
    flags = ("--controllers=daemonset", "--leader-elect=false", "--secure-port=0")
    command = (build(KUBE_CONTROLLER_MANAGER), *flags, f"--kubeconfig={own_apiserver.kubeconfig}")
    manager = Daemon("kube-controller-manager", command, tmp_path)
    try:
        manager.start()
        cloud.start()
        cloud.wait_until_ready(120)
        yield Hosts(field)
    finally:
        manager.kill()
        field.end()


@pytest.mark.exhaustive
@pytest.mark.timeout(600)
def test_offline_hosts_do_not_hold_up_a_change_and_a_bad_one_still_stops(hosts):
    nodes = hosts.field.nodes
    hosts.deliver("first")
    hosts.wait_for("first", 10, ready=10)

    hosts.set_offline(nodes[:4])
    hosts.deliver("second")
    hosts.wait_for("second", 6, ready=6)
    hosts.server.kubectl("-n", "kubeedge", "rollout", "status", "daemonset/beehive-agent", "--timeout=60s")

    hosts.set_offline(())
    hosts.wait_for("second", 10, ready=10)

    hosts.set_offline(nodes[6:])
    hosts.deliver("bad")
    hosts.wait_for("bad", 3, ready=3)
    for _ in range(20):
        hosts.run_pods()
    assert list(hosts.values.values()).count("bad") == 3
