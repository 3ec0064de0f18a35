"""`make bench NAME=kubeedge_fleet [NODES=100,1000]`: run the same NodeUpgradeJob through KubeEdge and through Beehive.

Each side gets a new kube-apiserver and simulated nodes, which all upgrade at once. They run in turn, once for each
size, in a network namespace with no route out. Beehive runs as in `wave.py`, with the chart's webhooks. KubeEdge's side
is CloudCore and the controller manager together, without its optional webhooks.

CloudCore derives its limits on requests from `nodeLimit`, and overwrites any others. The controller manager's limit has
no setting. "KubeEdge at its best" is the lower result in each row, among the runs that finished.

The time ends when the job's phase is Completed. The CPU time and the bytes also include what follows, such as Beehive's
last uncordons and Events. The bytes are the bodies of all requests, as the API server counts them.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from pathlib import Path

import msgspec

from benchmarks import wave
from benchmarks.interpreter import shipped_python
from benchmarks.measure import cpu_seconds, peak_bytes, table, write
from modules.clients.certificates import Pair
from modules.cloudhub.credentials import pki
from tests.support.cluster.kubeedge import NEW, program
from tests.support.cluster.network import GATEWAY, Network
from tests.support.fakes.edges import Settings, edge_node, issue, names
from tests.support.fleets.scripted_agents import EdgeProcess
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import KUBE_APISERVER, KUBECTL, build, default_etcd, default_etcdctl
from tests.support.servers.processes import Daemon

TIME, CPU, BYTES, MEMORY = "time until the job has ended, s", "CPU time, s", "written, MB", "peak memory, MB"
UNFINISHED = "nodes left without their result"
GOALS = {TIME: 1 / 10, CPU: 1 / 20, BYTES: 1 / 20, MEMORY: 1.0}
"""The most that Beehive should need for 1,000 nodes, relative to KubeEdge at its best."""
NODE_LIMITS = {"KubeEdge": 1000, "KubeEdge, limits lifted": 5000}
"""The chart's default allows 5,000 requests a second, and the other value 25,000."""
_SILENCE = 120.0
"""Seconds without a write after which KubeEdge's job counts as stuck."""
_HUB_PORT = 10000


class _Entry(msgspec.Struct):
    phase: str = ""


class _Status(msgspec.Struct, rename="camel"):
    phase: str = ""
    node_status: list[_Entry] = []


class _Job(msgspec.Struct):
    status: _Status = msgspec.field(default_factory=_Status)


class _WatchEvent(msgspec.Struct):
    object: _Job


def through_beehive(count: int) -> dict[str, float]:
    with wave.cluster(names(count), webhooks=True) as (field, cloud):
        cloud.start()
        cloud.wait_until_ready()
        found = wave.wave(field, cloud).measurements
        return {
            TIME: found[wave.ENDED] + wave.WORK,
            CPU: found[wave.CPU] * count / 1000,
            BYTES: found[wave.SENT] * count / 1000,
            MEMORY: found[wave.RSS],
            UNFINISHED: count - field.status("wave-0")["successful"],
        }


def through_kubeedge(count: int, node_limit: int) -> dict[str, float]:
    nodes = names(count)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="beehive-kubeedge-")))
        server = ApiServer.started(directory)
        stack.callback(server.remove)
        server.kubectl("create", "namespace", "kubeedge")
        server.kubectl("apply", "--server-side", "-f", os.environ["KUBEEDGE_CRDS"])
        server.kubectl("create", "-f", "-", stdin="\n".join(json.dumps(edge_node(name)) for name in nodes))
        ca = pki.make_ca(time.time())
        issue(directory / "identities", nodes, ca)
        pids = _start_kubeedge(stack, server, directory, ca, node_limit)
        settings = Settings(
            servers=(f"127.0.0.1:{_HUB_PORT}",),
            identities=str(directory / "identities"),
            nodes=nodes,
            work=wave.WORK,
            repeat=wave.BEAT,
            records=str(directory / "records.json"),
        )
        edges = EdgeProcess(directory, settings, "benchmarks.kubeedge_nodes")
        stack.callback(edges.end)
        edges.wait_until_ready(600)

        sent = _until_nothing_is_written(server)
        cpu = sum(map(cpu_seconds, pids))
        with wave.watching(server, _SILENCE) as lines:
            begun = wave.create(server, {"wave-0": nodes})
            ended, status = _last_status(lines)
        sent = _until_nothing_is_written(server) - sent
        cpu = sum(map(cpu_seconds, pids)) - cpu
        assert sorted(node for node, _, _ in edges.saw().runs) == sorted(nodes), "every node ran once"
        return {
            TIME: ended - begun,
            CPU: cpu,
            BYTES: sent / 1e6,
            MEMORY: sum(map(peak_bytes, pids)) / 1e6,
            UNFINISHED: count - sum(entry.phase == "Successful" for entry in status.node_status),
        }


def _start_kubeedge(stack: ExitStack, server: ApiServer, directory: Path, ca: Pair, node_limit: int) -> list[int]:
    """Start CloudCore and the controller manager with Go's default garbage collection. Return their process IDs."""
    serving = pki.make_server(ca, ["127.0.0.1"], time.time())
    files = {
        "tlsCAFile": pki.to_pem(ca.certificate),
        "tlsCAKeyFile": pki.key_to_pem(ca.key),
        "tlsCertFile": pki.to_pem(serving.certificate),
        "tlsPrivateKeyFile": pki.key_to_pem(serving.key),
    }
    for name, content in files.items():
        (directory / name).write_bytes(content)
    hub = {
        "advertiseAddress": [GATEWAY],
        "nodeLimit": node_limit,
        "unixsocket": {"enable": False, "address": f"unix://{directory}/cloudcore.sock"},
        **{name: str(directory / name) for name in files},
    }
    settings = {
        "apiVersion": "cloudcore.config.kubeedge.io/v1alpha2",
        "kind": "CloudCore",
        "kubeAPIConfig": {"kubeConfig": str(server.kubeconfig)},
        "modules": {
            "cloudHub": hub,
            "iptablesManager": {"enable": False, "mode": "external"},
            "taskManager": {"enable": True},
        },
    }
    config = directory / "cloudcore.yaml"
    config.write_text(json.dumps(settings))
    cloudcore = Daemon("cloudcore", [program(NEW, "cloudcore"), "--config", config], directory, {"GOGC": "100"})
    command = [program(NEW, "controllermanager"), f"--kubeconfig={server.kubeconfig}"]
    manager = Daemon("controllermanager", command, directory, {"GOGC": "100"})
    for daemon, ready in ((cloudcore, "Starting cloudhub websocket server"), (manager, "Starting workers")):
        stack.callback(daemon.kill)
        daemon.start(lambda daemon=daemon, ready=ready: ready in daemon.log.read_text())
    return [cloudcore.pid, manager.pid]


def _until_nothing_is_written(server: ApiServer) -> float:
    """Wait for a pause in the writes, other than the API server's own Lease. Return the bytes written so far."""
    before, now = -float("inf"), wave.bytes_received(server)
    while now - before > 2000:
        time.sleep(wave.REST)
        before, now = now, wave.bytes_received(server)
    return now


def _last_status(lines: Iterable[bytes]) -> tuple[float, _Status]:
    """Follow the job until it has ended or is stuck. Return the time of its last change, and its status."""
    changed, status = time.monotonic(), _Status()
    with suppress(TimeoutError):
        for line in lines:
            changed, status = time.monotonic(), msgspec.json.decode(line, type=_WatchEvent).object.status
            if status.phase in ("Completed", "Failure"):
                return changed, status
        raise AssertionError("the API server ended the watch")
    return changed, status


def compare(counts: Iterable[int]) -> None:
    """Measure each size, and print its table. This runs inside the namespace."""
    results = {}
    for count in counts:
        ours = through_beehive(count)
        theirs = {name: through_kubeedge(count, limit) for name, limit in NODE_LIMITS.items()}
        finished = [side for side in theirs.values() if not side[UNFINISHED]]
        rows = []
        for name, value in ours.items():
            cells = [name, *(f"{side[name]:,.2f}" for side in (*theirs.values(), ours)), "", ""]
            if name in GOALS and finished:
                share = value / min(side[name] for side in finished)
                cells[-2:] = f"{share:.4f}", wave.outcome(share, GOALS[name]) if count == 1000 else ""
            rows.append(cells)
        print(table((f"{count:,} nodes", *theirs, "Beehive", "ratio", "goal"), rows), end="\n\n", flush=True)
        results[count] = {**theirs, "Beehive": ours}
        write("kubeedge_fleet", results)


def main() -> None:
    """Install what needs the network, and then run `compare` in a namespace that has none."""
    program(NEW, "controllermanager")
    default_etcd()
    default_etcdctl()
    for server in (KUBE_APISERVER, KUBECTL):
        build(server)
    command = [*shipped_python(), "-m", "benchmarks.kubeedge_fleet", os.environ.get("NODES", "100,1000")]
    with tempfile.TemporaryDirectory(prefix="beehive-bench-") as directory:
        network = Network(Path(directory))
        try:
            network.shell("ip route add default via 192.0.2.253")  # CloudCore needs one. Nothing has this address.
            subprocess.run([*network.enter, *command], check=True)
        finally:
            network.close()


if __name__ == "__main__":
    if len(sys.argv) > 1:
        compare(map(int, sys.argv[1].split(",")))
    else:
        main()
