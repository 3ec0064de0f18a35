"""`make bench NAME=downtime_kubelet`: compare a real kubelet's downtime in an upgrade and in `systemctl restart`.

It needs root and the programs of the `cluster` test tier. One host with the release tarball alternates between two
kubelet versions, and after each upgrade the same version is restarted. Downtime is the longest gap between two
successful requests to the kubelet's `/healthz`, which is polled every 10 ms.
"""

import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.measure import Goal, ratio, spread, table, write
from tests.support.cluster.cluster import SLEEP, Cluster
from tests.support.cluster.node import Node
from tests.support.hosts.forge import HostFactory
from tests.support.servers.build import build, kubernetes
from tests.support.servers.shipped import tarball

VERSIONS = ("1.33.4", "1.34.3")
ROUNDS = 6
GOAL = Goal("upgrade / restart", "upgrade", "restart", 1.1, at_least=False)
_POLL = """
import http.client, select, sys, time, urllib.request
last, longest = time.monotonic(), 0.0
print(flush=True)
while True:
    try:
        urllib.request.urlopen(sys.argv[1], timeout=0.25).read().index(sys.argv[2].encode())
    except (OSError, ValueError, http.client.HTTPException):
        time.sleep(0.01)
        continue
    now = time.monotonic()
    last, longest = now, max(longest, now - last)
    if select.select([sys.stdin], [], [], 0.01)[0]:
        break
print(longest)
"""


@contextmanager
def temporary_cluster() -> Iterator[Cluster]:
    """Run a control plane without nodes, and remove it with its hosts afterwards."""
    with tempfile.TemporaryDirectory(prefix="beehive-bench-") as name:
        directory = Path(name)
        (directory / "hosts").mkdir()
        cluster = Cluster(directory, HostFactory(directory / "hosts"))
        try:
            cluster.start()
            yield cluster
        finally:
            cluster.close()


def downtime(node: Node, command: str, url: str = "http://127.0.0.1:10248/healthz", expected: str = "ok") -> float:
    """Run a command on the host, and return the seconds for which `url` did not respond with the expected text."""
    poller = [*node.namespace.enter, "env", "-i", sys.executable, "-c", _POLL, url, expected]
    with subprocess.Popen(poller, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as polling:
        assert polling.stdout
        try:
            polling.stdout.readline()
            node.type(command)
            return float(polling.communicate("stop\n", timeout=120)[0])
        finally:
            polling.kill()


def measure(cluster: Cluster) -> dict[str, list[float]]:
    """Return the downtime of each round's upgrade and restart."""
    node = cluster.add_node("edge-7", VERSIONS[0])
    for version in VERSIONS:
        cluster.registry.push(
            f"kubelet:v{version}", [{"/usr/local/bin/kubelet": build(kubernetes("kubelet", version))}], SLEEP
        )
    cluster.wait_for_node(node.name, VERSIONS[0])
    node.receive(tarball())
    node.type("tar xf beehive-*.tar.gz && cd beehive-*/ && ./install.sh")
    settings = "upgrader: {soak: 3s, targets: {kubelet: {allow: [registry.example/kubelet]}}}"
    node.type(f"echo '{settings}' > /etc/beehive/edge.yaml")
    seconds: dict[str, list[float]] = {"upgrade": [], "restart": []}
    for turn in range(1, ROUNDS + 1):
        target = f"--target kubelet --toVersion v{VERSIONS[turn % 2]} --image registry.example/kubelet"
        seconds["upgrade"].append(downtime(node, f"beehive keadm upgrade edge --force {target}"))
        seconds["restart"].append(downtime(node, "systemctl restart kubelet"))
    return seconds


def main() -> None:
    """Measure, and print the table."""
    with temporary_cluster() as cluster:
        seconds = measure(cluster)
    result = ratio(GOAL, seconds)
    rows = [[f"{case}, seconds", str(spread(values)), ""] for case, values in seconds.items()]
    rows.append([GOAL.text, str(result), f"at most {GOAL.bound}: {'met' if GOAL.reached(result.median) else 'missed'}"])
    sys.stdout.write(f"{table(['kubelet downtime', 'median [range]', 'goal'], rows)}\n")
    write("downtime", seconds)


if __name__ == "__main__":
    main()
