"""Beehive as a platform team installs it, on a real API server in a private network.

No kubelet runs here. Each Deployment becomes a local process with its ConfigMap and environment, and HAProxy stands
in for the Services.
"""

import contextlib
import json
import re
import subprocess

import msgspec
import yaml

from beehive_cli.cluster.namespace import variables_of
from beehive_demo.children import COMMAND, Child, http_get
from beehive_demo.cloud import Cloud
from beehive_demo.hosts import Host, program
from shipping.manifests import CHART, render
from tests import TOP
from tests.support.fleets.installed_chart import add_pod, helm
from tests.support.fleets.real_agents import NEW, OLD, beehive
from tests.support.manual.docs import text_of
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import HELM, POLICY_APISERVER, build
from tests.support.servers.images import OciLayout, installation_package
from tests.support.servers.nats import nats_cluster
from tests.support.tools.waiting import wait_until

_HAPROXY = "global\n maxconn 100\ndefaults\n mode tcp\n timeout connect 5s\n timeout client 50s\n timeout server 50s\n"


def blocks(guide, language):
    return re.findall(rf"```{language}\n(.*?)```", text_of(guide), re.DOTALL)


class PlatformInstallation(contextlib.ExitStack):
    """One cluster. `address` is that of its Pods, as a URL has it."""

    def __init__(self, directory, namespace, address="127.0.0.1", flags=()):
        super().__init__()
        self.directory, self.namespace, self.address = directory, namespace, address
        directory.mkdir()
        # Webhooks are called at their Service's cluster IP, which `webhook_service` adds to the test's own network.
        self.server = ApiServer.started(directory, POLICY_APISERVER, ("--enable-aggregator-routing=false", *flags))
        self.callback(self.server.remove)

    def kubectl(self, *arguments, **options):
        return self.server.kubectl("-n", self.namespace, *arguments, **options)

    def get(self, *what):
        return json.loads(self.kubectl("get", *what, "-o", "json"))

    def beehive(self, *arguments):
        done = beehive(*arguments, "--kubeconfig", str(self.server.kubeconfig))
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def complaints(self):
        """Return the doctor's findings other than `ok`, each as `check: message -> fix`."""
        done = beehive("doctor", "-o", "json", "--kubeconfig", str(self.server.kubeconfig))
        found = json.loads(done.stdout)["findings"]
        return [f"{one['check']}: {one['message']} -> {one['fix']}" for one in found if one["level"] != "ok"]

    def rendered(self, tool, release, values):
        """Return the file of the objects that a tool applies. Of a repeated one, Argo CD takes the last."""
        (file := self.directory / "values.json").write_text(json.dumps(values))
        if tool == "kustomize":
            overlay = next(one for one in blocks("production.md", "yaml") if "resources: [configs]" in one)
            (self.directory / "kustomization.yaml").write_text(overlay.replace("hub.example", self.address))
            with contextlib.suppress(FileExistsError):
                (self.directory / "configs").symlink_to(TOP / "configs")
            text = self.server.kubectl("kustomize", str(self.directory))
        else:
            crds = ("--include-crds",) if tool == "argo" and "crds" not in values else ()
            options = ("--namespace", self.namespace, "-f", str(file), *crds)
            text = render(build(HELM), *options, release=release)
        documents = filter(None, yaml.load_all(text, yaml.CSafeLoader))
        items = {(one["kind"], one["metadata"]["name"]): one for one in documents}
        (objects := self.directory / "objects.json").write_text("\n".join(map(json.dumps, items.values())))
        return str(objects)

    def sync(self, tool, release, values, chart=CHART):
        self.server.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}})
        if tool == "helm":
            (file := self.directory / "values.json").write_text(json.dumps(values))
            arguments = ("upgrade", "--install", release, str(chart), "-f", str(file))
            helm(self.server, self.directory, *arguments, namespace=self.namespace)
        else:
            self.kubectl("apply", "--server-side", "--force-conflicts", "-f", self.rendered(tool, release, values))

    def drift(self, tool, release, values):
        """Return what a sync would change."""
        objects = self.rendered(tool, release, values)
        done = self.server.kubectl_result("diff", "--server-side", "--force-conflicts", "-f", objects)
        assert done.returncode in (0, 1), done.stderr
        return done.stdout

    def haproxy(self, name, text):
        (file := self.directory / f"{name}.cfg").write_text(_HAPROXY + text)
        self.callback(Child(name, ("haproxy", "-db", "-f", str(file)), self.directory / f"{name}.log").kill)

    def webhook_service(self):
        """Give this network the address of the webhook's Service, and return that with the Pods' port."""
        spec = self.get("service", "beehive-admission")["spec"]
        subprocess.run(["ip", "address", "replace", spec["clusterIP"], "dev", "lo"], check=True)
        return spec["clusterIP"], spec["ports"][0]["targetPort"]

    def route_webhook(self):
        address, port = self.webhook_service()
        self.haproxy("webhook", f"listen webhook\n bind {address}:443\n server pod {self.address}:{port}\n")

    def start(self, *, separate=False):
        """Run the cloud side, and wait until its hub is open and its webhooks are registered."""
        labels = self.get("deploy", "beehive")["spec"]["template"]["metadata"]["labels"]
        add_pod(self.server, "leader", "cloud-1", "beehive", namespace=self.namespace, labels=labels)
        (token := self.directory / "token").write_text(self.kubectl("create", "token", "beehive"))
        account = {"server": self.server.url, "tokenFile": str(token), "caFile": str(self.server.ca_file)}
        more = {"informer": {**account, "pod": "leader"}}
        if separate:
            nats = self.enter_context(nats_cluster(self.directory / "nats"))
            more["bridge"], bridge = (msgspec.to_builtins(nats.config(role)) for role in ("controller", "hub"))
            hub = self._run("hub", "beehive-hub", bridge=bridge, runtime={"admin": {"port": 0}})
        cloud = self._run("cloud", "beehive", **more)
        self.hub = hub if separate else cloud
        wait_until(lambda: http_get(f"http://{self.address}:10350/readyz").status_code == 200, "Readiness", 120, cloud)
        wait_until(lambda: "accepting nodes" in self.hub.log.read_text(), "The hub's start", 120, self.hub)
        last = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/imageprepulljobs.operations.kubeedge.io"
        wait_until(lambda: "caBundle" in json.dumps(self.server.get(last)["spec"]["conversion"]), "Registration", 120)

    def _run(self, mode, name, **sections):
        deployment = self.get("deploy", name)
        settings = yaml.safe_load(self.get("configmap", f"{name}-config")["data"][f"{mode}.yaml"])
        settings |= {section: settings[section] | values for section, values in sections.items()}
        settings["runtime"]["data"] = str(self.directory / mode)
        (file := self.directory / f"{mode}.json").write_text(json.dumps(settings))
        variables = [f"{key}={value}" for key, value in variables_of(deployment).items() if key != "TMPDIR"]
        command = ("env", *variables, *COMMAND, "--mode", mode, "--config", str(file))
        self.callback((process := Child(mode, command, self.directory / f"{mode}.log")).end)
        status = {"status": dict.fromkeys(("replicas", "readyReplicas"), deployment["spec"]["replicas"])}
        self.kubectl("patch", "deploy", name, "--subresource=status", "--type=merge", "-p", json.dumps(status))
        return process

    def add_node(self, name):
        metadata = {"name": name, "labels": {"node-role.kubernetes.io/edge": ""}}
        status = {"conditions": [{"type": "Ready", "status": "True"}]}
        self.server.apply({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": status})

    def add_host(self, name, cleanup, url="", server=""):
        """Join and start a host, which lasts as long as `cleanup`."""
        (images := OciLayout(self.directory / f"images-{name}")).add(NEW, installation_package(program(NEW, 7)))
        sources = {"images": {"layout": str(images.directory), "registry": False}}
        host = Host(name, self.directory / name, Cloud(self.directory / "unused", {}), sources)
        host.install(program(OLD, 7), 7)
        cleanup.callback(host.end)
        settings, file, token = host.settings(), host.directory / "edge.yaml", host.directory / "join.token"
        settings["edgehub"]["servers"] = [server or f"{self.address}:10000"]
        file.write_text(json.dumps(settings))
        token.write_text(self.beehive("token", "create"))
        options = ("--node", name, "--token-file", str(token), "--config", str(file))
        joined = beehive("edge", "join", "--cloud", url or f"https://{self.address}:10002", *options)
        assert joined.returncode == 0, joined.stderr
        self.add_node(name)
        host.start_program()
        host.start_agent()
        node = f"/api/v1/nodes/{name}"
        wait_until(lambda: "AgentConnected" in json.dumps(self.server.get(node)), "The connection", 120, host.agent)
        return host

    def upgrade(self, host):
        self.beehive("job", "create", "first", "--version", NEW, "--nodes", host.name, "--yes")
        self.kubectl("wait", "--for=condition=Complete", "nuj/first", "--timeout=80s")
        assert host.starts() == [OLD, NEW]

    def revoke(self, host):
        self.beehive("edge", "revoke", host.name)
        wait_until(lambda: not host.is_connected(), "The end of the revoked session", 60)
