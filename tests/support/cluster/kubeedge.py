"""A real KubeEdge in the test cluster, from the release programs that the environment names.

``KUBEEDGE_BIN`` is a directory with ``VERSION/edgecore`` and ``VERSION/keadm`` for OLD and NEW, and ``NEW/cloudcore``.
``KUBEEDGE_CRDS`` is a directory with KubeEdge's CustomResourceDefinitions.
"""

import base64
import contextlib
import json
import os
import re
import shutil
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from subprocess import CompletedProcess

from tests.support.cluster.cluster import SLEEP, Cluster
from tests.support.cluster.network import GATEWAY
from tests.support.cluster.node import Node
from tests.support.servers.shipped import edge_file

OLD, NEW = "v1.22.2", "v1.23.1"
_BEEHIVE = (sys.executable, "-m", "beehive_cli")
_PAUSE_RUNTIME = """journalctl -fn0 -u edgecore | grep --line-buffered 'Started kubelet' | while read -r line; do
    kill -STOP $1; sleep $2; kill -CONT $1
done
"""


def program(version: str, name: str) -> Path:
    """Return one of KubeEdge's release programs."""
    path = Path(os.environ["KUBEEDGE_BIN"], version, name)
    assert path.is_file(), f"{path} is missing: KUBEEDGE_BIN must hold KubeEdge's {name} {version} there"
    return path


def publish(cluster: Cluster, version: str) -> None:
    """Publish KubeEdge's installation image under its usual name: a base, then one layer for each program."""
    programs = [{f"/usr/local/bin/{name}": program(version, name)} for name in ("edgecore", "keadm")]
    cluster.registry.push(f"kubeedge/installation-package:{version}", [cluster.busybox(), *programs], SLEEP)


@contextlib.contextmanager
def busy(node: Node) -> Iterator[None]:
    """Keep all processors busy."""
    node.type(f"systemd-run --unit=load sh -c 'for n in $(seq {os.cpu_count()}); do yes > /dev/null & done; wait'")
    try:
        yield
    finally:
        node.type("systemctl stop load")


@contextlib.contextmanager
def slow_runtime(node: Node, seconds: float = 2.5) -> Iterator[None]:
    """Pause containerd whenever EdgeCore's kubelet starts, so that housekeeping is due before the Pods are read."""
    node.write("/root/pause", _PAUSE_RUNTIME)
    node.type(f"systemd-run --unit=pause bash /root/pause {node.main_pid('containerd')} {seconds}")
    try:
        yield
    finally:
        node.type("systemctl stop pause; systemctl kill --signal=CONT containerd")


class CloudCore:
    """CloudCore next to the control plane, with its task manager off as docs/install/beside-kubeedge.md says."""

    def __init__(self, cluster: Cluster, *, with_router: bool = False) -> None:
        self._cluster, directory = cluster, cluster.directory
        # CloudCore finds its own address by the default route. This one leads to an unused address on the bridge.
        cluster.network.shell("ip route add default via 192.0.2.253")
        cluster.api.kubectl("create", "namespace", "kubeedge")
        cluster.api.kubectl("apply", "--server-side", "-f", os.environ["KUBEEDGE_CRDS"])
        absent = ("tlsCAFile", "tlsCAKeyFile", "tlsCertFile", "tlsPrivateKeyFile")  # so it creates them as Secrets
        hub = {
            "advertiseAddress": [GATEWAY],
            "unixsocket": {"enable": False, "address": f"unix://{directory}/cloudcore.sock"},
            **{name: str(directory / "absent" / name) for name in absent},
        }
        settings = {
            "apiVersion": "cloudcore.config.kubeedge.io/v1alpha2",
            "kind": "CloudCore",
            "commonConfig": {"monitorServer": {"enableProfiling": True}},
            "kubeAPIConfig": {"kubeConfig": str(cluster.api.kubeconfig)},
            "modules": {
                "cloudHub": hub,
                "iptablesManager": {"enable": False, "mode": "external"},
                "router": {"enable": with_router},
                "taskManager": {"enable": False},
            },
        }
        config = directory / "cloudcore.yaml"
        config.write_text(json.dumps(settings))
        self._daemon = cluster.network.start("cloudcore", program(NEW, "cloudcore"), "--config", config)
        self._daemon.wait_ready(self._serves, 180)

    def _serves(self) -> bool:
        listens = self._cluster.network.run("ss", "-Hltn", "sport = :10002").stdout
        return bool(listens) and self._cluster.api.succeeds("-n", "kubeedge", "get", "secret", "tokensecret")

    def restart(self) -> None:
        """Stop it and start it again."""
        self._daemon.stop()
        self._daemon.start(self._serves, 180)

    def join(self, node: Node, version: str) -> None:
        """Join the host with KubeEdge's own keadm."""
        shutil.copy(program(version, "keadm"), node.machine.path("/usr/local/bin"))
        secret = self._cluster.api.get("-n", "kubeedge", "secret", "tokensecret")
        token = base64.b64decode(secret["data"]["tokendata"]).decode()
        node.machine.run(
            "keadm", "join", f"--cloudcore-ipport={GATEWAY}:10000", f"--edgenode-name={node.name}",
            f"--kubeedge-version={version}", f"--token={token}", timeout=400,
        )  # fmt: skip

    def displaced_sessions(self, node: str) -> int:
        """Count how often a second connection under this node's name took the place of a live one."""
        return self._daemon.log.read_text().count(f"session exists for {node}")

    def heap(self) -> int:
        """Return the bytes of its live heap, after a garbage collection."""
        url = "http://127.0.0.1:9091/debug/pprof/heap?gc=1&debug=1"
        fetch = "import sys, urllib.request; sys.stdout.buffer.write(urllib.request.urlopen(sys.argv[1]).read())"
        done = self._cluster.network.run(sys.executable, "-c", fetch, url)
        found = re.search(r"# HeapAlloc = (\d+)", done.stdout)
        assert found, done.stderr
        return int(found[1])


class BeehiveCloud:
    """Beehive's cloud side as a process next to CloudCore, which saves building its image and running a kubelet."""

    def __init__(self, cluster: Cluster, command: Sequence[object] = _BEEHIVE) -> None:
        self._cluster = cluster
        self._command = command
        self._config = cluster.directory / "beehive.yaml"
        settings = {
            "runtime": {"data": str(cluster.directory / "beehive")},
            "informer": {"kubeconfig": str(cluster.api.kubeconfig), "namespace": "kubeedge"},
            "cloudhub": {"websocket": {"port": 11000}, "https": {"port": 11002}, "advertise": [GATEWAY]},
        }
        self._config.write_text(json.dumps(settings))
        for kind in ("nodeupgradejobs", "configupdatejobs", "imageprepulljobs", "noderebootjobs", "noderollouts"):
            cluster.api.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=self.run("crd", kind))
        daemon = cluster.network.start("beehive", *command, "--mode", "cloud", "--config", self._config)
        daemon.wait_ready(lambda: cluster.network.run("ss", "-Hltn", "sport = :11002").stdout, 180)

    def call(self, *arguments: str) -> CompletedProcess[str]:
        """Run an operator's command."""
        environment = {"KUBECONFIG": str(self._cluster.api.kubeconfig)}
        return self._cluster.network.run(*self._command, *arguments, environment=environment)

    def run(self, *arguments: str) -> str:
        """Run an operator's command, which must succeed, and return its output."""
        done = self.call(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def token(self, node: str) -> str:
        """Return a join token for this node."""
        return self.run("token", "create", "--node", node, "--config", str(self._config))

    def install_agent(self, node: Node, file: Path | None = None) -> None:
        """Install the shipped agent on the host, and join it."""
        node.write("/root/join.token", self.token(node.name))
        file = file or edge_file()
        node.receive(file)
        addresses = f"--cloud https://{GATEWAY}:11002 --hub {GATEWAY}:11000"
        node.type(f"./{file.name} edge install {addresses} --token-file join.token --node {node.name}")
        condition = "--for=condition=BeehiveAgentConnected"
        self._cluster.api.kubectl("wait", condition, f"node/{node.name}", "--timeout=120s")
