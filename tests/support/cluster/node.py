"""A booted Debian host with containerd. It holds nothing of Beehive's and nothing that was prepared for Beehive."""

import json
import resource
import shutil
import uuid
from pathlib import Path

from tests.support.cluster.control_plane import ControlPlane
from tests.support.cluster.network import GATEWAY, PODS, Namespace
from tests.support.cluster.registry import HOSTS_FILE
from tests.support.hosts.machine import Machine
from tests.support.servers.build import build, kubernetes

PACKAGES = (
    *("systemd", "systemd-sysv", "dbus", "ca-certificates", "iproute2", "iptables", "kmod", "procps", "sudo"),
    *("containerd", "containernetworking-plugins", "busybox-static"),
)
DISK_SIZE = "6G"
PAUSE = "docker.io/kubeedge/pause:3.6"
_OF_WORKLOAD = 'labels."io.kubernetes.pod.name"==workload'

_CONTAINERD = f"""version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE}"
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "/usr/lib/cni"
"""
_KERNEL = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}
"""Machine-wide settings that a kubelet writes unless it finds these values. The host sees files in their place."""
_LIKE_A_MACHINE = """#!/bin/sh -e
cd /etc/kernel-settings
find . -type f -exec mount --bind {} /proc/sys/{} ';'
mount -o bind /proc/sys/net /proc/sys/net
for own in /proc/sys/net $(findmnt --list --noheadings --types cgroup --output TARGET); do
    mount -o remount,bind,rw "$own"
done
test -e /dev/kmsg || ln -s /dev/null /dev/kmsg
mount --make-rshared /
"""
"""Run at boot: gives back what systemd-nspawn withholds and a kubelet needs, without changing this machine's kernel."""
KUBELET_SETTINGS = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "authentication": {"x509": {"clientCAFile": "/etc/kubernetes/pki/ca.crt"}},
    "clusterDNS": [GATEWAY],
    "clusterDomain": "cluster.local",
    "evictionHard": {"memory.available": "50Mi"},
    "failCgroupV1": False,
    "failSwapOn": False,
    "maxOpenFiles": resource.getrlimit(resource.RLIMIT_NOFILE)[1],
    "oomScoreAdj": 0,
    "protectKernelDefaults": True,
    "resolvConf": "",
}
PROXY_FLAGS = (
    f"--kubeconfig=/etc/kubernetes/proxy.conf --cluster-cidr={PODS} --oom-score-adj=0 "
    "--conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0"
)


class Node:
    """One host of the cluster, before and after it boots."""

    def __init__(self, name: str, machine: Machine, number: int, namespace: Namespace, registry_ca: Path) -> None:
        self.name, self.machine, self.address = name, machine, f"192.0.2.{number}"
        self.namespace = namespace
        machine.options += [
            f"--hostname={name}", f"--network-namespace-path={namespace.path}", "--resolv-conf=off",
            "--capability=CAP_NET_ADMIN,CAP_IPC_LOCK", "--system-call-filter=@keyring bpf",
        ]  # fmt: skip
        namespace.shell("echo 1 > /proc/sys/net/bridge/bridge-nf-call-iptables")
        machine.mount()
        self.write("/etc/hostname", f"{name}\n")
        self.write("/etc/machine-id", f"{uuid.uuid4().hex}\n")
        self.write("/etc/hosts", f"{HOSTS_FILE}{self.address} {name}\n")
        self.write("/etc/resolv.conf", "")
        with machine.path("/etc/ssl/certs/ca-certificates.crt").open("a") as trusted:
            trusted.write(registry_ca.read_text())
        self.write("/etc/containerd/config.toml", _CONTAINERD)
        addresses = {"type": "host-local", "subnet": f"10.244.{number}.0/24"}
        bridge = {"type": "bridge", "isDefaultGateway": True, "hairpinMode": True, "ipam": addresses}
        self.write(
            "/etc/cni/net.d/pods.conflist", json.dumps({"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]})
        )
        for setting, value in _KERNEL.items():
            self.write(f"/etc/kernel-settings/{setting}", f"{value}\n")
        self.write("/usr/sbin/like-a-machine", _LIKE_A_MACHINE).chmod(0o755)
        self._unit("like-a-machine", "Before=containerd.service", "Type=oneshot\nExecStart=/usr/sbin/like-a-machine")

    def write(self, place: str, text: str) -> Path:
        """Write a file of the host."""
        path = self.machine.path(place)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def install_kubelet(self, control_plane: ControlPlane, version: str) -> None:
        """Install kubelet and kube-proxy at the paths that Kubernetes' own packages use."""
        for program in (kubernetes("kubelet", version), kubernetes("kube-proxy")):
            shutil.copy(build(program), self.machine.path("/usr/bin"))
        own = control_plane.credentials(f"system:node:{self.name}", "system:nodes")
        self.write("/etc/kubernetes/kubelet.conf", own.read_text())
        self.write("/etc/kubernetes/proxy.conf", control_plane.credentials("system:kube-proxy").read_text())
        self.write("/etc/kubernetes/pki/ca.crt", control_plane.ca_file.read_text())
        self.write("/var/lib/kubelet/config.yaml", json.dumps(KUBELET_SETTINGS))
        commands = {
            "kubelet": f"--config=/var/lib/kubelet/config.yaml --kubeconfig=/etc/kubernetes/kubelet.conf "
            f"--node-ip={self.address}",
            "kube-proxy": PROXY_FLAGS,
        }
        for name, flags in commands.items():
            self.add_service(name, flags)

    def add_service(self, name: str, flags: str, settings: str = "") -> None:
        """Enable a unit that keeps the program `/usr/bin/NAME` running."""
        service = f"{settings}ExecStart=/usr/bin/{name} {flags}\nRestart=always\nRestartSec=10"
        self._unit(name, "After=containerd.service\nStartLimitIntervalSec=0", service)

    def _unit(self, name: str, unit: str, service: str) -> None:
        place = f"/etc/systemd/system/{name}.service"
        self.write(place, f"[Unit]\n{unit}\n[Service]\n{service}\n[Install]\nWantedBy=multi-user.target\n")
        self.machine.path(f"/etc/systemd/system/multi-user.target.wants/{name}.service").symlink_to(place)

    def receive(self, *files: Path) -> None:
        """Copy files into root's home directory, as scp would."""
        for file in files:
            shutil.copy(file, self.machine.path("/root"))

    def type(self, script: str) -> str:
        """Run commands as root in root's home directory, and return all that they printed. Each must succeed."""
        done = self.machine.try_run("bash", "-euo", "pipefail", "-c", f"exec 2>&1; cd /root\n{script}", timeout=400)
        assert done.returncode == 0, f"on {self.name}:\n{script}\n{done.stdout}\n{self.machine.journal('-n', '40')}"
        return done.stdout

    def main_pid(self, unit: str) -> str:
        """Return the process ID of a service."""
        return self.machine.show(unit, "MainPID")["MainPID"]

    def containers(self, which: str = _OF_WORKLOAD) -> set[str]:
        """Return the ID and process ID of each running container in ctr's filter, by default of `workload`."""
        own = self.machine.run("ctr", "-n", "k8s.io", "containers", "list", "-q", which).split()
        listed = self.machine.run("ctr", "-n", "k8s.io", "tasks", "list").splitlines()
        return {" ".join(line.split()) for line in listed if "RUNNING" in line and line.split()[0] in own}
