"""Helm 3 and Helm 4 upgrade a release and roll it back while others write to its objects.

No Pod runs here. Each replica is a local process of its release, with the chart's account and a Pod object to label.
"""

import asyncio
import json

import pytest

from beehive_demo.children import COMMAND, Child
from beehive_demo.cloud import Cloud
from modules.edgehub.join import join
from shipping.manifests import CHART
from tests import TOP
from tests.compat.released import PREVIOUS, Released
from tests.support.fleets.installed_chart import OWN, add_pod, helm, helm_install
from tests.support.servers import versions
from tests.support.servers.build import HELM, HELM_4
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.history, pytest.mark.timeout(600)]
EXHAUSTIVE = pytest.mark.exhaustive
UPGRADE = ("upgrade", "beehive", str(CHART), "--reset-then-reuse-values")
HOOKS = ("validatingwebhookconfiguration", "mutatingwebhookconfiguration")


class HelmRelease:
    def __init__(self, server, directory, program):
        self.server, self.directory, self.program, self.replicas = server, directory, program, []

    def install(self, *values, chart=CHART):
        helm_install(self.server, self.directory, *values, chart=chart, program=self.program)

    def helm(self, *arguments):
        helm(self.server, self.directory, *arguments, program=self.program)

    def get(self, *what):
        return json.loads(self.server.kubectl("get", *what, *OWN, "-o", "json"))

    def webhooks(self):
        return [hook for kind in HOOKS for hook in self.get(kind, "beehive")["webhooks"]]

    def start(self, pod, command=COMMAND, *flags):
        server, token = self.server, self.directory / f"{pod}.token"
        add_pod(server, pod, "cloud-1", "beehive")
        token.write_text(server.kubectl("create", "token", "beehive", *OWN))
        informer = {"server": server.url, "tokenFile": str(token), "caFile": str(server.ca_file), "pod": pod}
        admission = {"port": 0, "register": {"service": "beehive-admission"}}
        cloud = Cloud(self.directory / pod, informer, admission=admission)
        cloud.process = Child(pod, (*command, "--mode", "cloud", "--config", str(cloud.config), *flags), cloud.log)
        self.replicas.append(cloud)
        cloud.wait_until_ready(120)
        wait_until(
            lambda: all("caBundle" in one["clientConfig"] for one in self.webhooks()),
            "it has registered",
            60,
            pause=0.5,
        )
        return cloud

    def leaders(self):
        return [pod["metadata"]["name"] for pod in self.get("pods", "-l", "beehive/role=leader")["items"]]

    def serves(self, cloud):
        """Wait until only this replica has the leader label, and let a host join it."""
        name = cloud.directory.name
        wait_until(lambda: self.leaders() == [name], f"{name} has the label", 60, pause=0.5)
        wait_until(lambda: "accepting nodes" in cloud.log.read_text(), "its hub is open", 60)
        asyncio.run(join(f"https://127.0.0.1:{cloud.https_port}", cloud.join_token(), name, cloud.directory / "pki"))


@pytest.fixture(params=[pytest.param(HELM, marks=EXHAUSTIVE), HELM_4], ids=["helm3", "helm4"])
def site(request, own_apiserver, tmp_path):
    made = HelmRelease(own_apiserver, tmp_path, request.param)
    yield made
    for cloud in made.replicas:
        cloud.end()


def test_release_is_upgraded_in_place_and_rolled_back(site, tmp_path):
    old = Released(PREVIOUS, tmp_path / "released")
    site.install(chart=old.directory / "configs/helm/beehive")
    first = site.start("old", old.beehive)
    site.serves(first)
    ca, before = site.get("secret", "beehive-ca")["data"], site.webhooks()

    site.server.kubectl("apply", "--server-side", "--force-conflicts", "-f", str(TOP / "configs/crd"))
    site.helm(*UPGRADE)
    after = site.webhooks()
    assert [one["clientConfig"] for one in after] == [one["clientConfig"] for one in before]
    first.wait_until_ready()
    restarted = site.start("restarted", old.beehive)
    first.end()
    site.serves(restarted)
    new = site.start("new")
    restarted.end()
    site.serves(new)
    assert "forbidden" not in new.log.read_text()
    assert site.webhooks() == after

    site.helm("rollback", "beehive")
    assert site.webhooks() == before
    new.wait_until_ready()
    back = site.start("back", old.beehive)
    new.end()
    site.serves(back)
    assert "forbidden" not in back.log.read_text()
    assert site.get("secret", "beehive-ca")["data"] == ca


@pytest.mark.exhaustive
def test_helm_keeps_what_the_controller_and_the_autoscaler_write(site):
    def hubs():
        return site.get("deployment", "beehive-hub")["spec"]["replicas"]

    site.install("webhook.failurePolicy=Fail", "hub.replicas=8", "config.cloudhub.secrets.ca=casecret")
    add_pod(site.server, "stranger", "edge-1", labels={"beehive/role": "leader"})
    cloud = site.start("cloud", COMMAND, "--set", "cloudhub.secrets.ca=casecret")
    labelled = ["cloud", "stranger"] if versions.HAS_POLICIES else ["cloud"]  # A policy protects the other Pod.
    wait_until(lambda: site.leaders() == labelled, "another's Pod is no obstacle", 60, pause=0.5)
    wait_until(lambda: "accepting nodes" in cloud.log.read_text(), "the hub has its renamed CA", 60)
    assert "forbidden" not in cloud.log.read_text()
    cloud.end()
    registered, nats = site.webhooks(), site.get("statefulset", "beehive-nats")["spec"]
    assert [one["failurePolicy"] for one in registered] == ["Fail", "Fail"]

    site.helm(*UPGRADE, "--set=hub.autoscaling.enabled=true")
    assert hubs() == 8
    site.helm(*UPGRADE, "--set=hub.replicas=2")
    assert hubs() == 8
    site.server.kubectl("scale", "deployment", "beehive-hub", *OWN, "--replicas=11")
    site.helm(*UPGRADE, "--set=allowDrain=true")
    site.helm(*UPGRADE, "--set=webhook.failurePolicy=Ignore")
    site.helm("rollback", "beehive")
    assert (hubs(), site.webhooks(), site.get("statefulset", "beehive-nats")["spec"]) == (11, registered, nats)


@EXHAUSTIVE
def test_address_from_the_settings_survives_an_upgrade(site):
    setting = "admission.register.url=https://127.0.0.1:9443/"
    site.install(f"config.{setting}")
    site.start("cloud", COMMAND, "--set", setting).end()
    registered = site.webhooks()
    site.helm(*UPGRADE)
    assert site.webhooks() == registered


@EXHAUSTIVE
@pytest.mark.parametrize("installer", [HELM, HELM_4], ids=["from3", "from4"])
def test_either_helm_upgrades_and_uninstalls_what_either_has_installed(site, installer, tmp_path):
    def installed():
        kinds = ",".join(
            (*HOOKS, "deploy,service,clusterrole,role,validatingadmissionpolicy,validatingadmissionpolicybinding")
        )
        return {(one["kind"], one["metadata"]["name"]) for one in site.get(kinds)["items"]}

    before, old = installed(), Released(PREVIOUS, tmp_path / "released")
    helm_install(site.server, tmp_path, chart=old.directory / "configs/helm/beehive", program=installer)
    site.serves(first := site.start("old", old.beehive))
    released = installed()
    site.server.kubectl("apply", "--server-side", "--force-conflicts", "-f", str(TOP / "configs/crd"))
    site.helm(*UPGRADE)
    first.end()
    site.serves(new := site.start("new"))
    new.end()
    site.helm("rollback", "beehive")
    assert installed() == released != before
    site.helm(*UPGRADE)
    site.helm("uninstall", "beehive")
    assert installed() == before
