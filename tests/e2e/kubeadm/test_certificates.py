"""docs/tasks/certificates.md with three control planes of the real kubeadm. The tests run in this order.

The certificates last four hours. Instead of waiting for that, the tests sign them again with earlier dates.
"""

import base64
import contextlib
import itertools
import json
import threading
import time

import pytest
import yaml
from cryptography.hazmat.primitives import serialization

from tests import TOP
from tests.e2e.hosts.conftest import forge
from tests.support.cluster import chat
from tests.support.cluster.kubeadm import NEW, KubeadmCluster
from tests.support.cluster.network import GATEWAY
from tests.support.cluster.node import PAUSE
from tests.support.cluster.quickstart import build_and_publish
from tests.support.cluster.workstation import Workstation
from tests.support.manual.docs import blocks
from tests.support.samples.certificates import with_dates
from tests.support.servers.shipped import edge_file, tarball
from tests.support.tools.waiting import wait_until

__all__ = ["forge"]
pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(3600)]
SERVERS = ("cp-1", "cp-2", "cp-3")
PERIOD = 240 * 60
LEFT = 16 * 60
POLICY = (TOP / "docs/tasks/certificates.md").read_text().partition("```yaml\n")[2].partition("```")[0]
POLICY += "  template: {pauseSeconds: 0}\n"
VALUES = (
    "etcd.distribution=kubeadm",
    "agent.config.upgrader.allowReboot=true",
    "secretMounts.notifier=/var/run/notifier",
    "config.notifier.urlsFile=/var/run/notifier/urls",
)


class Site:
    """The cluster with Beehive and a chat."""

    def __init__(self, cluster, workstation):
        self.cluster = cluster
        self.api = cluster.api
        self.type = workstation.type
        self.old_end = 0.0
        self._chat = chat.start(cluster.network, GATEWAY, cluster.directory / "chat.jsonl")

    def messages(self):
        """Return the chat's messages about certificates."""
        sent = map(json.loads, self._chat.read_text().splitlines())
        return [message for message in sent if "Certificates" in message["title"]]

    def find(self, *arguments):
        with contextlib.suppress(AssertionError):
            return self.api.get(*arguments, "--request-timeout=20s")
        return {}

    def reported_end(self, name, renewal):
        annotations = self.find("node", name).get("metadata", {}).get("annotations", {})
        targets = json.loads(annotations.get("beehive/inventory", "{}")).get("targets", ())
        reported = (each for target in targets for each in target.get("certificates", ()))
        return next((each["ends"] for each in reported if each["renewal"] == renewal), 0)

    def results(self):
        jobs = self.find("noderebootjobs").get("items", ())
        entries = (entry for job in jobs for entry in job.get("status", {}).get("nodeStatus", ()))
        return [entry for entry in entries if entry["phase"] not in ("Pending", "InProgress")]


@pytest.fixture(scope="module")
def site(forge, tmp_path_factory):
    for build in (tarball, edge_file):  # A running cluster would slow the build down.
        build()
    with contextlib.closing(KubeadmCluster(tmp_path_factory.mktemp("certificates"), forge)) as cluster:
        cluster.settings = {"certificateValidityPeriod": f"{PERIOD // 60}m"}
        cluster.create(SERVERS, (), NEW)
        with contextlib.closing(Workstation(cluster)) as workstation:
            site = Site(cluster, workstation)
            build_and_publish(workstation)
            site.api.kubectl("create", "namespace", "kubeedge")
            site.type(f"kubectl -n kubeedge create secret generic notifier --from-literal=urls=json://{GATEWAY}:8099")
            flags = " ".join(f"--set {value}" for value in VALUES)
            site.type(blocks("kubeadm.md", "Install")[0].replace("--create-namespace", flags))
            for name in SERVERS:
                wait_until(lambda name=name: site.reported_end(name, "kubeadm"), "the inventory", 300, pause=2)
            yield site


def signed_again(node, pem, begins, ends, ca="ca"):
    """Return the first certificate in `pem` with other dates."""
    key = serialization.load_pem_private_key(node.machine.path(f"/etc/kubernetes/pki/{ca}.key").read_bytes(), None)
    return with_dates(pem, key, begins, ends)


def age_control_plane(node, ends):
    """Let the serving certificate and those of the scheduler and the controller manager end then, and load them."""
    serving = node.machine.path("/etc/kubernetes/pki/apiserver.crt")
    serving.write_bytes(signed_again(node, serving.read_bytes(), ends - PERIOD, ends))
    for name in ("scheduler", "controller-manager"):
        path = node.machine.path(f"/etc/kubernetes/{name}.conf")
        config = yaml.safe_load(path.read_text())
        user = config["users"][0]["user"]
        pem = signed_again(node, base64.b64decode(user["client-certificate-data"]), ends - PERIOD, ends)
        user["client-certificate-data"] = base64.b64encode(pem).decode()
        path.write_text(yaml.safe_dump(config))
        node.type(f"kill $(pidof kube-{name})")


@contextlib.contextmanager
def repeating(action):
    """Call `action` every second in a thread, and raise its error at the end."""
    ended = threading.Event()
    errors = []

    def repeat():
        try:
            while not ended.wait(1):
                action()
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
    assert not errors


def test_kubelet_that_rotates_by_itself_causes_no_warning(site):
    node = site.cluster.nodes[SERVERS[-1]]
    current = node.machine.path(node.type("readlink -f /var/lib/kubelet/pki/kubelet-client-current.pem").strip())
    pem = current.read_bytes()
    key = pem[pem.index(b"-----END CERTIFICATE-----\n") :].partition(b"\n")[2]
    ends = time.time() + 0.105 * 3600
    current.write_bytes(signed_again(node, pem, ends - 3600, ends) + key)
    wait_until(lambda: 0 < site.reported_end(node.name, "kubelet") <= ends, "the aged one is reported", 120, pause=2)

    node.type("systemctl restart kubelet")
    wait_until(lambda: site.reported_end(node.name, "kubelet") > ends, "the kubelet rotates", 300, pause=2)

    assert "Certificates" not in site.type("beehive status || true")
    assert site.messages() == []


def test_chat_warns_in_time_without_a_policy(site):
    site.old_end = int(time.time()) + LEFT
    for node in site.cluster.nodes.values():
        age_control_plane(node, site.old_end)

    (message,) = wait_until(site.messages, "the warning", 400, pause=2)

    assert time.time() < site.old_end
    assert message["title"] == "Certificates expire soon"
    assert ", ".join(SERVERS) in message["message"]
    assert "renewCertificates: true" in message["message"]


def test_policy_renews_one_control_plane_at_a_time_while_a_client_writes(site):
    nodes = site.cluster.nodes.values()
    numbers = itertools.count()
    written = {}
    members = set()
    rebooted = []

    def write():
        name = f"write-{next(numbers)}"
        if site.api.succeeds("create", "configmap", name, "--request-timeout=10s"):
            written[name] = time.monotonic()

    def count_members():
        members.add(sum(bool(node.namespace.run("ss", "-Hltn", "sport = :2379").stdout) for node in nodes))

    def power_on():
        for node in nodes:
            if node.machine.has_gone_down():
                rebooted.append(node.name)
                node.machine.until_it_reboots()
                node.machine.boot()

    def has_ended():
        results = site.results()
        return len(results) == len(SERVERS) or any(entry["phase"] != "Successful" for entry in results)

    with repeating(write), repeating(count_members), repeating(power_on):
        site.api.kubectl("apply", "-f", "-", stdin=POLICY)
        wait_until(has_ended, "the renewals", 1500, pause=5, seen=lambda: site.find("noderebootpolicies"))

    assert [entry["phase"] for entry in site.results()] == ["Successful"] * len(SERVERS), site.results()
    assert sorted(rebooted) == list(SERVERS)
    assert min(members) == len(SERVERS) - 1
    assert written.keys() <= {item["metadata"]["name"] for item in site.api.get("configmaps")["items"]}
    assert max(later - earlier for earlier, later in itertools.pairwise(written.values())) < 120
    for name in SERVERS:
        assert site.old_end + PERIOD / 2 < site.reported_end(name, "kubeadm") <= time.time() + PERIOD


def test_scheduler_places_a_pod_after_the_old_date(site):
    wait_until(lambda: site.messages()[-1]["title"].startswith("Resolved"), "the end of the warning", 1000, pause=2)
    time.sleep(max(0, site.old_end + 5 - time.time()))
    spec = {"tolerations": [{"operator": "Exists"}], "containers": [{"name": "c", "image": PAUSE}]}

    site.api.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "late"}, "spec": spec})

    site.api.kubectl("wait", "--for=condition=Ready", "pod/late", "--timeout=240s")
