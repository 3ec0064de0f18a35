"""ConfigRollouts on real EdgeCores with a Pod that holds data, with Beehive installed as the docs say."""

import re

import pytest

from tests.support.cluster import chat, kubeedge
from tests.support.cluster.kubeedge import NEW, CloudCore
from tests.support.cluster.network import GATEWAY
from tests.support.cluster.quickstart import build_and_publish, install, set_values, versions
from tests.support.cluster.shop import IMAGE, Shop
from tests.support.manual.docs import blocks
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(2400)
FILE = "/etc/kubeedge/config/edgecore.yaml"


class Site:
    def __init__(self, cluster, workstation):
        self.cluster, self.type = cluster, workstation.type
        cluster.add_node("cloud-1", "1.34.3")
        self.hosts = [cluster.add_node(name) for name in ("edge-7", "edge-8", "edge-9")]
        self._cloudcore = CloudCore(cluster)
        kubeedge.publish(cluster, NEW)
        for host in self.hosts[:2]:
            self.join(host)
        build_and_publish(workstation)
        workstation.type(blocks("beside-kubeedge.md", "Beehive instead of KubeEdge's upgrades")[0])
        install(workstation)
        for host in self.hosts[:2]:
            wait_until(lambda host=host: versions(cluster, host.name), f"the inventory of {host.name}", 300, pause=1)
        self.shop = Shop(cluster, self.hosts[0])
        self.shop.recreate()

    def join(self, host):
        self._cloudcore.join(host, NEW)
        self.cluster.wait_for_node(host.name, NEW)
        self.cluster.api.kubectl("label", "node", host.name, "region=north")

    def wait(self, name, seconds=400, **expected):
        status = {}

        def matches():
            status.clear()
            status.update(self.cluster.api.get("configrollout", name).get("status", {}))
            return expected.items() <= status.items()

        try:
            wait_until(matches, f"the status {expected}", seconds, pause=1)
        except AssertionError as error:
            raise AssertionError(f"{error}: {status}") from None

    def files(self):
        return {
            host.name: host.machine.path(FILE).read_text() for host in self.hosts if host.machine.path(FILE).exists()
        }

    def having(self, text):
        return [name for name, file in self.files().items() if text in file]


@pytest.fixture(scope="module")
def site(cluster, workstation):
    return Site(cluster, workstation)


def test_good_setting_reaches_every_host_also_a_late_and_a_new_one(site):
    _, late, new = site.hosts
    late.type("systemctl stop beehive-edge edgecore")
    site.type("beehive rollout create heartbeat --set modules.edgeHub.heartbeat=20 --selector region=north --yes")
    site.wait("heartbeat", reason="Soaking")
    site.type("beehive rollout promote heartbeat --yes")
    site.wait("heartbeat", phase="Completed", done="1/2")
    assert site.having("heartbeat: 20") == ["edge-7"]

    late.type("systemctl start edgecore beehive-edge")
    site.join(new)
    site.wait("heartbeat", 600, phase="Completed", done="3/3")

    assert site.having("heartbeat: 20") == ["edge-7", "edge-8", "edge-9"]
    site.shop.require_working()


def test_setting_that_panics_later_stops_at_its_canary_and_an_undo_repairs_that(site, record_property):
    before = site.files()
    for host in site.hosts:  # Without dummy devices in the kernel, MetaServer would panic at once.
        host.type("ip link add edge-dummy0 type bridge")
    # MetaServer waits four minutes for a certificate that nobody signs, and then panics.
    settings = "--set featureGates.requireAuthorization=true --set modules.metaManager.metaServer.enable=true"
    site.type(f"beehive rollout create auth {settings} --selector region=north --yes")
    site.wait("auth", 900, phase="Failed")
    assert site.cluster.api.get("configrollout", "auth")["status"]["failure"]["reason"] == "NodesUnhealthy"
    record_property("transcript", site.type("beehive rollout describe auth; beehive status || true"))
    (canary,) = site.having("requireAuthorization: true")

    site.type("beehive rollout undo auth --yes")
    site.wait("auth", phase="RolledBack")

    assert site.files() == before
    site.cluster.wait_for_node(canary, NEW)
    site.wait("heartbeat", phase="Completed", changedByHand=0)
    site.shop.require_working()


def test_rehearsal_refuses_a_reservation_that_would_evict_a_pod_without_requests(site):
    api, host = site.cluster.api, site.hosts[0]
    script = "busybox dd if=/dev/zero of=/cache/all bs=1M count=200; busybox httpd -f -p 8081 -h /cache"
    container = {"name": "cache", "image": IMAGE, "command": ["sh", "-c", script]}
    container["volumeMounts"] = [{"name": "cache", "mountPath": "/cache"}]
    spec = {"nodeName": host.name, "hostNetwork": True, "containers": [container]}
    spec["volumes"] = [{"name": "cache", "emptyDir": {"medium": "Memory"}}]
    api.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "cache"}, "spec": spec})
    wait_until(lambda: ":8081" in host.type("busybox netstat -ltn"), "the Pod has filled its cache", 240, pause=1)
    capacity = int(api.get("node", host.name)["status"]["capacity"]["memory"].removesuffix("Ki")) // 1024

    def rehearse(left):
        setting = f"modules.edged.tailoredKubeletConfig.systemReserved.memory={capacity - left}Mi"
        selector = f"kubernetes.io/hostname={host.name}"
        return site.type(f"beehive rollout plan room --set {setting} --selector {selector} --rehearse || true")

    assert re.search(r"the running Pods use 2\d\d MiB", rehearse(250))
    assert "1 passed all checks" in rehearse(1000)


def test_edit_by_hand_of_an_earlier_revisions_field_is_reported_and_kept(site):
    host = site.hosts[0]
    kubelet = "modules.edged.tailoredKubeletConfig"
    selector = f"--selector kubernetes.io/hostname={host.name}"
    site.type(f"beehive rollout create dense --set {kubelet}.maxPods=250 {selector} --stage all --yes")
    site.wait("dense", phase="Completed")
    site.type(f"beehive rollout set dense --set {kubelet}.containerLogMaxFiles=3 --yes")
    site.wait("dense", phase="Completed", revision=2)

    host.type(f"sed -i 's/maxPods: 250/maxPods: 99/' {FILE}")
    site.wait("dense", changedByHand=1)
    site.type(f"beehive rollout set dense --set {kubelet}.containerLogMaxFiles=4 --yes")
    site.wait("dense", revision=3, changedByHand=1, inProgress=0)

    assert site.having("maxPods: 99") == [host.name]
    assert f"{host.name}: Changed by hand" in site.type("beehive rollout describe dense")
    assert "Rollout dense leaves 1 node alone after a change by hand" in site.type("beehive status || true")


def test_take_back_and_an_undo_that_changes_no_host_say_what_they_have_done(site, workstation, tmp_path):
    messages = chat.start(site.cluster.network, GATEWAY, tmp_path / "chat.jsonl")
    site.type(f"kubectl -n kubeedge create secret generic notifier --from-literal=urls=json://{GATEWAY}:8099")
    set_values(
        workstation, "secretMounts.notifier=/var/run/notifier", "config.notifier.urlsFile=/var/run/notifier/urls"
    )
    kubelet = "modules.edged.tailoredKubeletConfig"
    selector = f"--selector kubernetes.io/hostname={site.hosts[1].name}"
    site.type(f"beehive rollout create logs --set {kubelet}.containerLogMaxSize=20Mi {selector} --yes")
    site.wait("logs", reason="Soaking")
    site.type("beehive rollout promote logs --yes")
    site.wait("logs", phase="Completed")
    before = site.files()
    site.type(f"beehive rollout set logs --set {kubelet}.containerLogMaxFiles=7 --yes")
    site.wait("logs", reason="Soaking", revision=2)

    site.type(f"beehive rollout set logs --unset {kubelet}.containerLogMaxFiles --yes")
    site.wait("logs", phase="Completed", revision=3)
    site.type("beehive rollout undo logs --yes")
    site.wait("logs", phase="RolledBack")

    assert site.files() == before
    (job,) = re.findall(r"take back (logs\S+)", site.type("beehive job list"))
    assert f"rollback of the settings of {job}" in site.type("kubectl get events --all-namespaces")
    wait_until(lambda: "No host had to go back." in messages.read_text(), "the chat", 180, seen=messages.read_text)
