"""A kubeadm node in a directory. The real kubeadm generates its files, and a script stands in for `kubeadm upgrade`.

tests/e2e/hosts/test_kubeadm_checks.py and tests/e2e/kubeadm run the real command.
"""

import json
import os
import shutil
import subprocess
from itertools import pairwise
from pathlib import Path

import pytest
import trustme
import yaml

from beehive.config import Duration
from modules.upgrader.config import Config, Images, NamedTarget
from modules.upgrader.host.health.obstacles import independent, rehearsing
from modules.upgrader.host.host import Host
from modules.upgrader.kinds.kubeadm.check import check_upgrade
from modules.upgrader.kinds.kubeadm.commands import Kubeadm
from modules.upgrader.redaction import sanitised
from modules.upgrader.targets import Targets
from tests.support.fakes.edge_host import EdgeHost
from tests.support.fakes.scripts import RUN_UNTIL_STOPPED
from tests.support.fakes.static_pods import StaticPodRuntime
from tests.support.servers.build import build, kubernetes
from tests.support.servers.etcd import EtcdCluster
from tests.support.servers.images import OciLayout

OLD, NEW, IMAGE = "v1.33.4", "v1.34.3", "registry.example/kubernetes"
_EARLIER = ("v1.29.4", "v1.30.3", "v1.31.4", "v1.32.2", OLD)
STEPS = [(OLD, NEW), *(pytest.param(step, marks=pytest.mark.exhaustive) for step in pairwise(_EARLIER))]
API_SERVER = "etc/kubernetes/manifests/kube-apiserver.yaml"
FLAGS, CONFIG = "var/lib/kubelet/kubeadm-flags.env", "var/lib/kubelet/config.yaml"
DEPLOYMENTS = "cluster/deployments?fieldSelector=metadata.name=coredns"
OLD_FLAGS = 'KUBELET_KUBEADM_ARGS="--pod-infra-container-image=pause"\n'
_API = "kubeadm.k8s.io/v1beta4"
_HEAD = '#!/bin/sh\nif [ "$1" = --version ]; then echo {version}; exit; fi\ncd {root}\n'
_SCRIPTS = {
    "kubelet": "[ ! -e broken-{version} ] || exit 1\n" + RUN_UNTIL_STOPPED,
    "kubectl": 'name=${{2##*/}}\n[ ! -e "cluster/$name" ] || cat "cluster/$name"\n',
    "kubeadm": f"""[ "$1" != init ] || exec {{real}} "$@"
[ "$1" = upgrade ] || exit 0
for check in $(cat "failing/$2" 2>/dev/null); do
  case "$*" in *"$check"*) ;; *) echo "[ERROR $check]: failed"; failed=1 ;; esac
done
[ -z "$failed" ] || exit 1
[ "$3" != phase ] || exec echo "$@" >> preflights
echo "$@" >> commands
env > environment
[ "$2" != plan ] || exit 0
[ "$2" != apply ] || sed -i s/{OLD}/{NEW}/ cluster/kubeadm-config
echo 'KUBELET_KUBEADM_ARGS=""' > {FLAGS}
[ ! -e mishap ] || . ./mishap
[ ! -e {API_SERVER} ] || sed -i s/{OLD}/{NEW}/ etc/kubernetes/manifests/*
""",
}


class KubeadmHost(EdgeHost):
    """The node. With `etcd` it has a control plane. The stand-in runs the file `mishap` in the middle of an upgrade."""

    def __init__(self, root: Path, etcd: EtcdCluster | None = None, **target: object) -> None:
        self.root, self.images = root, OciLayout(root.with_name("images"))
        for name in _SCRIPTS:
            self.write(f"usr/bin/{name}", self.script(name, OLD)).chmod(0o755)
        self.images.add(NEW, [{f"/usr/local/bin/{name}": self.script(name, NEW).encode() for name in _SCRIPTS}])
        self.config = Config(
            root=str(root),
            service_manager="process",
            soak=Duration(0.3),
            images=Images(layout=str(self.images.directory), registry=False),
            targets={"kubernetes": NamedTarget(allow=(IMAGE,), format="any", start=("{executable}",), **target)},
            default_target="kubernetes",
        )
        self.host = Host(Targets(self.config).settings())
        self.layout = self.host.layout
        self.write(FLAGS, OLD_FLAGS)
        self.write("etc/kubernetes/patches/kubeletconfiguration.json", '{"maxPods": 50}')
        self._generate(etcd)
        self.write(DEPLOYMENTS, '{"items": []}')
        self.write("cluster/daemonsets?fieldSelector=metadata.name=kube-proxy", '{"items": []}')
        self.runtime = StaticPodRuntime(root) if etcd else None
        if not etcd:
            self.write("etc/kubernetes/pki/ca.crt", trustme.CA().cert_pem.bytes().decode())
        self.host.services.start(self.host.service)

    def end(self) -> None:
        super().end()
        if self.runtime:
            self.runtime.close()

    def script(self, name: str, version: str) -> str:
        """Return the stand-in for a program. kubeadm's form `plan` fails the checks named in `failing/plan`."""
        real = build(kubernetes("kubeadm", version[1:]))
        return (_HEAD + _SCRIPTS[name]).format(version=version, root=self.root, real=real)

    def _generate(self, etcd: EtcdCluster | None) -> None:
        self._cluster = {"apiVersion": _API, "kind": "ClusterConfiguration"}
        if etcd:
            authority = self.write("etc/kubernetes/pki/etcd/ca.crt", etcd.client.ca.read_text())
            shutil.copy(etcd.client.certificate, authority.with_name("healthcheck-client.crt"))
            shutil.copy(etcd.client.key, authority.with_name("healthcheck-client.key"))
            address = {"name": "listen-client-urls", "value": etcd.members[0].client_url}
            self._cluster["etcd"] = {"local": {"extraArgs": [address]}}
        else:
            self._cluster["certificatesDir"] = str(self.root / "etc/kubernetes/pki")
        self.record_version(OLD)
        kubelet = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {"x509": {"clientCAFile": "/etc/kubernetes/pki/ca.crt"}},
        }
        self.write("cluster/kubelet-config", json.dumps({"data": {"kubelet": json.dumps(kubelet)}}))
        own = {
            "apiVersion": _API,
            "kind": "InitConfiguration",
            "localAPIEndpoint": {"advertiseAddress": "192.0.2.9"},
            "nodeRegistration": {"name": "cp-1", "criSocket": "unix:///run/none.sock"},
            "patches": {"directory": str(self.root / "etc/kubernetes/patches")},
        }
        self._own, self._kubelet = own, kubelet
        self.generate("kubelet-start", *(("control-plane all", "etcd local") if etcd else ()))

    def generate(self, *phases: str, **variables: str) -> None:
        """Have these phases of the old kubeadm write the host's files, with these environment variables."""
        shutil.rmtree(self.root / "made", ignore_errors=True)
        config = self.write("made/config", yaml.safe_dump_all((self._own, self._cluster, self._kubelet)))
        environment = {"PATH": os.environ["PATH"], "KUBEADM_INIT_DRYRUN_DIR": str(config.parent), **variables}
        for phase in phases:
            argv = [build(kubernetes("kubeadm", OLD[1:])), "init", "phase", *phase.split(), "--dry-run"]
            done = subprocess.run([*argv, f"--config={config}"], env=environment, capture_output=True, check=False)
            assert done.returncode == 0, done.stderr
        for made in config.parent.rglob("*.yaml"):
            is_pod = "kind: Pod" in made.read_text()
            self.write(f"{'etc/kubernetes/manifests' if is_pod else 'var/lib/kubelet'}/{made.name}", made.read_text())

    def configure(self, **sections: object) -> None:
        """Set sections of the ConfigMap kubeadm-config."""
        self._cluster |= sections
        self.record_version(OLD)

    def record_version(self, version: str) -> None:
        """Set the version in the ConfigMap kubeadm-config."""
        self._cluster["kubernetesVersion"] = version
        self.write("cluster/kubeadm-config", json.dumps({"data": {"ClusterConfiguration": json.dumps(self._cluster)}}))

    def write(self, place: str, text: str) -> Path:
        """Write a file of the host."""
        path = self.root / place
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def read(self, place: str) -> str:
        """Return the content of a file of the host, which is empty if there is none."""
        return (self.root / place).read_text() if (self.root / place).exists() else ""

    def commands(self) -> list[str]:
        """Return the word after `kubeadm upgrade` for each run."""
        return [line.split()[1] for line in self.read("commands").splitlines()]

    def versions(self) -> set[str]:
        """Return the versions of the three installed programs."""
        programs = (self.root / "usr/bin" / name for name in _SCRIPTS)
        return {subprocess.check_output([one, "--version"], text=True).strip() for one in programs}


def new_tool(host):
    """Return the new kubeadm's stand-in, with the real kubelet."""
    tool = Kubeadm(host.host, NEW, host.root / "usr/bin")
    tool.program = host.write("new/kubeadm", host.script("kubeadm", NEW))
    tool.program.chmod(0o755)
    tool.kubelet = build(kubernetes("kubelet"))
    return tool


def rehearse(host):
    """Return the obstacles that a rehearsal finds with the new kubeadm and the real kubelet, and what it leaves out."""
    tool = new_tool(host)
    with rehearsing(precedes_drain=False) as found, independent():
        check_upgrade(tool)
    return [sanitised(str(error)) for error in found.errors], found.unchecked
