"""Beehive works from each tool, under any name, and in real networks. Where it cannot, the doctor names the cause."""

import contextlib
import json
import re
import shutil
import socket
import subprocess

import pytest
import yaml

from beehive_demo.children import http_get
from shipping.manifests import CHART, POLICIES
from tests import TOP
from tests.support.fleets.platform_installation import PlatformInstallation, blocks
from tests.support.fleets.real_agents import NEW, OLD
from tests.support.samples.noderollouts import ROLLOUTS, manifest
from tests.support.servers.build import HELM, KUBECTL, build
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.usefixtures("own_network")]
EXHAUSTIVE = pytest.mark.exhaustive
LOCAL = {"hub": {"advertise": ["127.0.0.1"], "service": {"type": "ClusterIP"}}}


@pytest.mark.parametrize(
    ("tool", "release", "namespace", "address", "variant"),
    [
        ("argo", "fleet", "platform", "[::1]", "port 443"),
        pytest.param("kustomize", "", "platform", "127.0.0.1", "", marks=EXHAUSTIVE),
        pytest.param("helm", "fleet", "edge-system", "[::1]", "separate hubs", marks=EXHAUSTIVE),
        pytest.param("argo", "beehive", "kubeedge", "127.0.0.1", "skipCrds", marks=EXHAUSTIVE),
    ],
)
@pytest.mark.exhaustive
def test_installation_upgrades_and_revokes_without_drift(tmp_path, tool, release, namespace, address, variant):
    hub = {**LOCAL["hub"], "advertise": [address.strip("[]"), "127.0.0.1", "localhost"]}
    values = {"hub": hub, "webhook": {"securePort": 10250}} | {
        "separate hubs": {"hub": {**hub, "replicas": 1}, "nats": {"servers": ["127.0.0.1:4222"]}},
        "skipCrds": {"crds": {"enabled": True}},
    }.get(variant, {})
    with PlatformInstallation(tmp_path / "site", namespace, address) as site:
        site.sync(tool, release, values)
        site.route_webhook()
        site.start(separate=variant == "separate hubs")
        through = {}
        if variant == "port 443":
            (text,) = blocks("production.md", "haproxy")
            text = text.replace("beehive-hub.platform.svc", address).replace("join.example", "localhost")
            site.haproxy("edge", text.replace(":443", "127.0.0.1:443"))
            through = {"url": "https://localhost", "server": "127.0.0.1:443"}
        host = site.add_host("edge-1", site, **through)
        for _ in range(2):
            assert site.drift(tool, release, values) == ""
            site.sync(tool, release, values)
        site.upgrade(host)
        if tool == "kustomize":
            assigned = json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": address}]}}})
            site.kubectl("patch", "service", "beehive-hub", "--subresource=status", "--type=merge", "-p", assigned)
        assert "TLS handshake" not in site.hub.log.read_text()
        assert site.complaints() == []
        metrics = http_get(f"http://{address}:10350/metrics", timeout=60).text
        refused = re.findall(r'beehive_handshakes_refused_total\{reason="(\w+)"} [1-9]', metrics)
        assert set(refused) <= {"other", "no_certificate"}, "those raise no alert"
        site.revoke(host)


@pytest.mark.exhaustive
def test_firewall_before_the_webhooks_stops_no_rollout_and_is_named(tmp_path):
    with PlatformInstallation(tmp_path / "site", "platform") as site:
        site.sync("helm", "fleet", LOCAL)
        site.enter_context(socket.create_server((site.webhook_service()[0], 443)))  # It never responds.
        site.start()
        host = site.add_host("edge-1", site)
        stages = [{"name": "all", "soakSeconds": 3600}]
        site.server.apply(manifest(stages=stages))
        wait_until(lambda: host.starts() == [OLD, NEW], "The upgrade", 300)

        def calls():
            metrics = site.server.request("GET", "/metrics").body.decode()
            return re.findall(r"^apiserver_admission_webhook_fail_open_count.*defaults.*", metrics, re.MULTILINE)

        before = calls()
        site.beehive("rollout", "suspend", "north")
        assert site.server.get(f"{ROLLOUTS}/north")["spec"]["suspend"]
        assert calls() == before != []
        site.beehive("rollout", "resume", "north")
        (finding,) = site.complaints()
        assert "reach port 9443 of the Pods" in finding
        assert re.search("-> helm upgrade fleet .* -n platform .* --set webhook.securePort=10250$", finding)


@pytest.mark.exhaustive
def test_doctor_tries_what_no_object_shows(tmp_path):
    """Beehive is a dependency here. Its policies name another namespace, and one of the cluster rejects its Pods."""
    parent = tmp_path / "parent"
    shutil.copytree(CHART, parent / "charts/beehive")
    dependency = {"name": "beehive", "version": "*", "condition": "beehive.enabled"}
    chart = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}
    (parent / "Chart.yaml").write_text(json.dumps(chart))
    defaults = {"apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration"}
    plugin = {"name": "PodSecurity", "configuration": {**defaults, "defaults": {"enforce": "restricted"}}}
    admission = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": [plugin]}
    (file := tmp_path / "admission.yaml").write_text(yaml.safe_dump(admission))
    with PlatformInstallation(
        tmp_path / "site", "platform", flags=(f"--admission-control-config-file={file}",)
    ) as site:
        values = {**LOCAL, "enabled": True, "agent": {"enabled": True}, "webhook": {"enabled": False}}
        site.sync("helm", "stack", {"beehive": values}, parent)
        site.kubectl("apply", "--server-side", "--force-conflicts", "-f", str(POLICIES))
        site.kubectl("delete", "clusterrolebinding", "beehive-pod-join")
        wait_until(lambda: "does not stop system:serviceaccount:platform:" in str(site.complaints()), "The limits", 120)
        found = site.complaints()
        assert "agent.enabled=true below beehive, and apply or sync the release stack again" in str(found)
        (pods,) = (one for one in found if one.startswith("pods: "))
        assert re.match("pods: the Pods of beehive-agent are rejected: .*PodSecurity", pods)
        site.server.kubectl(*pods.partition(" -> kubectl ")[2].split())
        assert not [one for one in site.complaints() if one.startswith("pods: ")]


@pytest.mark.exhaustive
def test_guide_recovers_from_a_lost_cluster(tmp_path):
    def type_in(site, block):
        path = f"{build(HELM).parent}:{build(KUBECTL).parent}:/usr/bin:/bin"
        environment = {"PATH": path, "HOME": str(site.directory), "KUBECONFIG": str(site.server.kubeconfig)}
        subprocess.run(["bash", "-ec", block], cwd=tmp_path, env=environment, check=True)

    save, restore = blocks("lost-cluster.md", "sh")
    (tmp_path / "configs").symlink_to(TOP / "configs")
    with contextlib.ExitStack() as hosts:
        with PlatformInstallation(tmp_path / "lost", "kubeedge") as site:
            site.sync("helm", "beehive", LOCAL)
            site.route_webhook()
            site.start()
            good, stolen = (site.add_host(name, hosts) for name in ("good", "stolen"))
            site.upgrade(good)
            site.revoke(stolen)
            type_in(site, save)
        with PlatformInstallation(tmp_path / "new", "kubeedge") as site:
            type_in(site, restore)
            site.route_webhook()
            site.add_node("good")
            site.start()
            wait_until(good.is_connected, "The host's return", 120)
            stolen.agent.kill()  # An agent that was refused waits for minutes, unless it is restarted.
            stolen.start_agent()
            wait_until(lambda: "its certificate was revoked" in site.hub.log.read_text(), "The refusal", 120)
            site.kubectl("wait", "--for=condition=Suspended", "nuj/first", "--timeout=80s")
            assert (good.starts(), stolen.is_connected()) == ([OLD, NEW], False)
