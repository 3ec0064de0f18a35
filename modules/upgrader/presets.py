"""The built-in descriptions of programs that Beehive can upgrade.

`host/discovery.py` replaces their paths with those that the host's unit uses, and supplies their probes.
"""

from pathlib import PurePosixPath

from msgspec import Struct

from modules.rules.kubeadm import KUBERNETES_TARGET
from modules.upgrader.config import Images, Target

EDGECORE = "edgecore"
KUBELET = "kubelet"
BEEHIVE = "beehive"
KUBERNETES = KUBERNETES_TARGET
KUBELETS = (KUBELET, KUBERNETES)
"""The presets whose service is a kubelet."""
RKE2_RUNTIME = "docker.io/rancher/rke2-runtime:{tag}"
"""The image from which RKE2 extracts containerd and the kubelet when it starts."""
PACKAGES_IN_IMAGE = "/packages"
"""The directory of an image in which a host looks for package files."""
SNAPSHOT = ("{executable}", "etcd-snapshot", "save", "--name", "pre-upgrade", "--data-dir", "{dataDir}")
"""The command with which a server of K3s or RKE2 saves etcd's data."""
_LIB = "/usr/local/lib/beehive"
_KUBELET_HEALTH = ("healthz", "http://127.0.0.1:10248/healthz")


class Preset(Struct, frozen=True, kw_only=True):
    """What Beehive knows about one program."""

    target: Target
    """Its settings. `executable` and `data_dir` are empty where the host's unit decides them."""
    executable: str = ""
    """The program's usual path, for a host whose unit does not show it."""
    data_dir: str = ""
    """The data directory, unless the program's flags, environment file or configuration name another."""
    allow: tuple[str, ...] = ()
    """The repositories in which its makers publish it."""
    start_timeout: float = 0.0
    """The least time in seconds that it gets to start, if `upgrader.startTimeout` is too short for it."""
    health: tuple[tuple[str, str], ...] = ()
    """The name and URL of each default probe that does not depend on the program's configuration."""
    server_port: int = 0
    """Where a server answers its agents by default."""
    shown_by_node: bool = True
    """Whether the Node's `kubeletVersion` shows this program's version."""
    kubernetes: bool = True
    """Whether this program's version is also the Node's Kubernetes version."""


def _rancher(program: str, service: str, role: str, *, start_timeout: float, port: int) -> Preset:
    """Describe a server or an agent of K3s or RKE2. `port` is where a server answers its agents."""
    etc = f"/etc/rancher/{program}"
    is_server = role == "server"
    environment = (f"/etc/default/{service}", f"/etc/sysconfig/{service}", f"/etc/systemd/system/{service}.service.env")
    target = Target(
        service=service,
        runs_from=("{dataDir}/data/*/bin/k3s",) if program == "k3s" else (),
        image_path=f"/opt/{program}",
        config=f"{etc}/config.yaml",
        files=(f"{etc}/config.yaml.d/*.yaml", f"{etc}/registries.yaml", *environment),
        database="",
        start=("{executable}", role),
        snapshot=SNAPSHOT if is_server else (),
        images=(RKE2_RUNTIME,) if program == "rke2" else (),
        images_dir="{dataDir}/agent/images",
    )
    return Preset(
        target=target,
        executable=f"/usr/local/bin/{program}",
        data_dir=f"/var/lib/rancher/{program}",
        allow=(f"docker.io/rancher/{program}-upgrade",),
        start_timeout=start_timeout,
        health=(_KUBELET_HEALTH,),
        server_port=port if is_server else 0,
    )


def _kubelet(*files: str, packages: tuple[str, ...] = ()) -> Preset:
    target = Target(
        service=KUBELET,
        image_path="/usr/local/bin/kubelet",
        config="/var/lib/kubelet/config.yaml",
        files=("/var/lib/kubelet/kubeadm-flags.env", "/etc/default/kubelet", "/etc/sysconfig/kubelet", *files),
        database="",
        packages=packages,
    )
    return Preset(target=target, executable="/usr/bin/kubelet")


PRESETS = {
    EDGECORE: Preset(target=Target(), allow=Images().allow, kubernetes=False),
    KUBELET: _kubelet(),
    # A rollback leaves instance-config.yaml. kubeadm 1.34 moves the runtime's address there from the Node, and needs it
    # for a retry. An older kubelet does not read it.
    KUBERNETES: _kubelet(
        "/etc/kubernetes/kubelet.conf",
        packages=(KUBELET, "kubeadm", "kubectl"),
    ),
    "k3s": _rancher("k3s", "k3s", "server", start_timeout=300, port=6443),
    "k3s-agent": _rancher("k3s", "k3s-agent", "agent", start_timeout=300, port=6443),
    "rke2-server": _rancher("rke2", "rke2-server", "server", start_timeout=900, port=9345),
    "rke2-agent": _rancher("rke2", "rke2-agent", "agent", start_timeout=600, port=9345),
    BEEHIVE: Preset(
        target=Target(
            service="beehive-edge",
            executable=f"{_LIB}/current/beehive",
            link=f"{_LIB}/current",
            tool_link=f"{_LIB}/tool",
            image_path=f"{_LIB}/package/beehive",
            config="/etc/beehive/edge.yaml",
            database="",
            start=("{executable}", "--mode", "edge", "--config", "{config}"),
        ),
        allow=("docker.io/library/beehive-installation-package",),
        shown_by_node=False,
        kubernetes=False,
    ),
}


def preset_of(target: Target) -> str:
    """Return the name of the preset that the target names, or else of the one that it resembles, or ""."""
    return target.preset or guess_preset(target)


def guess_preset(target: Target) -> str:
    """Return the name of the preset for the program that the target's service or executable names, or ""."""
    for name, preset in PRESETS.items():
        if preset.target.service == target.service:
            return name
    program = PurePosixPath(target.executable).name
    if program in (EDGECORE, KUBELET):
        return program
    return BEEHIVE if target.control else ""
