"""A host as people install one today. The tests share it, and run in this order."""

import json

import pytest

from tests.e2e.hosts.conftest import forge
from tests.support.cluster import quickstart
from tests.support.cluster.fixtures import cluster, workstation
from tests.support.cluster.quickstart import FAULTY, NEW, OLD
from tests.support.cluster.virtual_node import VirtualNode
from tests.support.manual.docs import blocks
from tests.support.servers import versions
from tests.support.servers.build import build, containerd, kubernetes
from tests.support.servers.standins import idle_kubelet
from tests.support.tools.waiting import wait_until

__all__ = ["cluster", "forge", "workstation"]
pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(3000)]
NAME = "edge-7"
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "shutdownGracePeriod": "60s",  # Graceful node shutdown is off without it. Everything else is the default.
}
UNIT = """[Unit]
After=containerd.service systemd-logind.service
[Service]
ExecStart=/usr/bin/kubelet --config=/var/lib/kubelet/config.yaml --kubeconfig=/etc/kubernetes/kubelet.conf
Restart=always
RestartSec=10
[Install]
WantedBy=multi-user.target
"""
PAUSING = "if [ -e /srv/pause ]; then rm /srv/pause; sync; echo '<0>dpkg has paused' > /dev/kmsg; sleep 900; fi"
SETTINGS = (
    *("allowReboot=true", "targets.kubelet.install=package"),
    *("startTimeout=3m", "versionTimeout=1m"),  # An emulated CPU is many times slower than the slowest real one.
    *("targets.containerd.executable=/usr/bin/containerd", "targets.containerd.allow={registry.example/containerd}"),
)
RARE_PROBE = '[{"op": "add", "path": "/spec/template/spec/containers/0/readinessProbe/periodSeconds", "value": 60}]'
"""Starting runc every five seconds would take half of the emulated CPU."""
WORKLOAD = "pgrep -xf 'sleep 2000000000' | while read p; do grep -qz ^KUBERNETES /proc/$p/environ && echo $p; done; :"


@pytest.fixture(scope="module")
def host(cluster, workstation):
    cluster.add_node("cloud-1", NEW)
    made = VirtualNode(cluster, NAME)
    for version in (OLD, NEW):
        made.add_package("kubelet", version, [build(kubernetes("kubelet", version))], PAUSING)
    made.add_package("kubelet", FAULTY[1:], [idle_kubelet(FAULTY)])
    made.write("etc/kubernetes/kubelet.conf", cluster.api.credentials(f"system:node:{NAME}", "system:nodes"))
    made.write("var/lib/kubelet/config.yaml", json.dumps(KUBELET))
    made.write("etc/systemd/system/kubelet.service", UNIT)
    made.prepare(f"apt-get update; apt-get install -y kubelet={OLD}-1; apt-mark hold kubelet; systemctl enable kubelet")
    quickstart.build_and_publish(workstation)
    values = "".join(f" --set 'agent.config.upgrader.{one}'" for one in SETTINGS)
    label, _, install = blocks(quickstart.PAGE, "2. Install")[0].partition("\n")
    workstation.type(install.replace("--create-namespace", f"--create-namespace{values}"))
    cluster.api.kubectl("patch", "-n", "kubeedge", "daemonset/beehive-agent", "--type=json", "-p", RARE_PROBE)
    made.boot()
    cluster.wait_for_node(NAME, OLD)
    workstation.type(label)
    cluster.run_pod("workload", NAME)
    wait_for_agent(cluster)
    return made


def wait_for_agent(cluster):
    def is_ready():
        states = [one for pod in quickstart.pods_of(cluster, "agent") for one in pod["status"].get("conditions", ())]
        ready = any((one["type"], one["status"]) == ("Ready", "True") for one in states)
        return ready and quickstart.versions(cluster).get("kubelet")

    wait_until(is_ready, "the agent is installed and connected", 1200, pause=5)


def upgrade(cluster, name, version, target="kubelet", **more):
    cluster.create_job(name, target=target, version=version, nodeNames=[NAME], timeoutSeconds=900, **more)


def assert_installed(cluster, host, version):
    cluster.wait_for_node(NAME, version)
    state = host.type("dpkg --audit; dpkg --verify kubelet; dpkg-query -W -f '${Version} ${Status}' kubelet")
    assert state == f"{version}-1 hold ok installed"


def test_daemonset_installs_the_agent_on_a_current_host(cluster, host):
    printed = host.type("stat -fc %T /sys/fs/cgroup; systemctl --version; apt --version")
    assert all(one in printed for one in ("cgroup2fs", "systemd 257", "apt 3."))
    assert quickstart.versions(cluster)["kubelet"] == f"v{OLD}"


def test_power_cut_while_dpkg_runs_is_rolled_back_at_boot(cluster, host):
    host.type("touch /srv/pause")
    upgrade(cluster, "cut", f"v{NEW}")

    def has_paused():
        assert (entry := cluster.entries("cut").get(NAME, {})).get("phase") not in ("Failure", "Skipped"), entry
        return "dpkg has paused" in host.console()

    wait_until(has_paused, "dpkg configures the package", 900, pause=5)
    host.pull_the_plug()
    host.boot()
    cluster.wait_for_job("cut", "Failure")
    assert cluster.entries("cut")[NAME]["reasonCode"] == "RolledBack"
    assert_installed(cluster, host, OLD)


def test_upgrade_from_packages_keeps_the_pods(cluster, host):
    before = wait_until(lambda: host.type(WORKLOAD), "the workload runs", 600, pause=5)
    upgrade(cluster, "good", f"v{NEW}")
    cluster.wait_for_job("good", "Completed")
    assert_installed(cluster, host, NEW)
    assert host.type(WORKLOAD) == before


def test_bad_release_is_rolled_back(cluster, host):
    upgrade(cluster, "bad", FAULTY)
    cluster.wait_for_job("bad", "Failure")
    assert cluster.entries("bad")[NAME]["reasonCode"] == "RolledBack"
    assert f"installed kubelet:amd64 {FAULTY[1:]}-1" in host.type("cat /var/log/dpkg.log")
    assert_installed(cluster, host, NEW)


def test_reboot_lets_the_kubelet_stop_its_pods(cluster, workstation, host):
    def stops():
        """The kubelet may not get to write a Pod's last status, but it reports that it stops the container."""
        return cluster.api.get("events", "--field-selector=reason=Killing,involvedObject.name=workload")["items"]

    assert not stops()
    assert "kubelet" in host.type("systemd-inhibit --list")
    boot = host.type("cat /proc/sys/kernel/random/boot_id")
    workstation.type(f"beehive node reboot --nodes {NAME} --timeout 15m --yes")

    def status():
        return cluster.api.get("noderebootjobs")["items"][0].get("status", {})

    wait_until(lambda: status().get("phase") in ("Completed", "Failure"), "the job ends", 1200, pause=5)
    assert status()["phase"] == "Completed", status()
    assert host.type("cat /proc/sys/kernel/random/boot_id") != boot
    assert stops()


def test_containerd_is_upgraded_while_the_pods_keep_running(cluster, host):
    cluster.run_pod("earlier", NAME)
    version, image, before = f"v{versions.CONTAINERD}", "registry.example/containerd", host.type(WORKLOAD)
    cluster.registry.push(
        f"containerd:{version}", [{"/usr/bin/containerd": build(containerd("containerd"))}], ("true",)
    )
    upgrade(cluster, "runtime", version, "containerd", image=image)
    cluster.wait_for_job("runtime", "Completed")
    assert version in host.type("ctr version")
    assert host.type(WORKLOAD) == before != ""
    cluster.run_pod("later", NAME)
