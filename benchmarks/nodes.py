"""`make bench NAME=nodes`: compare `beehive node list` and `status` with `kubectl get nodes` for 10,000 Nodes.

A real kube-apiserver holds Nodes with an inventory, five conditions and the other status fields of a kubelet, but
without its list of images. Two finished jobs cover all of them. Each command runs as a process, in alternating order,
and its wall-clock time counts.

Before that, `beehive job list` is compared with `kubectl get nuj` for three jobs, which measures a command's start.
"""

import os
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from beehive.api.crd.upgrade_job_crd import crd_yaml
from beehive.api.nodes.inventory import AGENT_CONNECTED, INVENTORY, Inventory, TargetInfo, encoded
from beehive.api.nodes.node import EDGE_LABEL
from beehive.api.objects.nodeupgradejob import API_VERSION, KIND
from beehive.api.values.limits import MAX_NODES
from beehive_cli.job.client import JOBS, NODES
from beehive_demo.children import COMMAND
from benchmarks.measure import Goal, ratio, spread, table, write
from tests.support.fakes.jobs import AGENT
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.build import KUBECTL, build

COUNT, ROUNDS = 10_000, 5
GOAL = Goal("beehive / kubectl", "beehive node list", "kubectl get nodes", 1.5, at_least=False)
STATUS_GOAL = Goal("beehive / kubectl", "beehive status", "kubectl get nodes", 1.0, at_least=False)
FEW, SMALL_ROUNDS = 3, 21
SMALL_GOAL = Goal("beehive / kubectl", "beehive job list", "kubectl get nuj", 3.5, at_least=False)
_AT = "2027-01-01T00:00:00Z"
_TARGETS = (TargetInfo(name="edgecore", version="v1.23.1", shown_by_node=True), TargetInfo(name="beehive", agent=True))


def a_node(number: int) -> dict[str, Any]:
    """Return a Node as its kubelet and the cloud leave it."""
    inventory = Inventory(
        agent_version=AGENT, architecture="amd64", os="Debian GNU/Linux 12 (bookworm)", targets=_TARGETS,
        default_target="edgecore", trusted_cas=("0" * 64,), certificate_ends=f"2028-01-01T00:{number % 60:02}:00Z",
    )  # fmt: skip
    kinds = ("MemoryPressure", "DiskPressure", "PIDPressure", "Ready", AGENT_CONNECTED)
    times = {"lastHeartbeatTime": _AT, "lastTransitionTime": _AT}
    resources = {"cpu": "4", "memory": "8148188Ki", "pods": "110", "ephemeral-storage": "61202244Ki"}
    return {
        "metadata": {
            "name": f"edge-{number}",
            "labels": {EDGE_LABEL: "", "site": str(number // 2)},
            "annotations": {INVENTORY: encoded(inventory)},
        },
        "status": {
            "conditions": [
                {"type": kind, "status": "True", "reason": kind, "message": kind, **times} for kind in kinds
            ],
            "capacity": resources,
            "allocatable": resources,
            "nodeInfo": {"kubeletVersion": "v1.32.1-kubeedge-v1.23.1", "architecture": "amd64"},
        },
    }


def fill(server: ApiServer) -> None:
    """Create the Nodes and the jobs."""
    server.kubectl("apply", "-f", "-", stdin=crd_yaml())
    server.kubectl("wait", "--for=condition=Established", "crd", "--all")
    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(lambda number: server.request("POST", NODES, a_node(number)).status, range(COUNT))) == {201}
    for first in range(0, COUNT, MAX_NODES):
        spec = {"version": "v1.23.1", "labelSelector": {}}
        job = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": f"from-{first}"}, "spec": spec}
        created = server.request("POST", JOBS, job).json()
        done = {"phase": "Successful", "since": _AT, "historicVersion": "v1.22.2"}
        entries = [{"nodeName": f"edge-{number}", **done} for number in range(first, first + MAX_NODES)]
        status = {"phase": "Completed", "nodeStatus": entries}
        assert server.request("PUT", f"{JOBS}/from-{first}/status", created | {"status": status}).status == 200


def measure(server: ApiServer, goals: list[Goal], rounds: int, rows: int) -> dict[str, list[float]]:
    """Return the seconds of the goals' commands in each round. A first round fills their caches."""
    programs = {"beehive": COMMAND, "kubectl": [str(build(KUBECTL))]}
    environment = {**os.environ, "KUBECONFIG": str(server.kubeconfig), "PYTHONDONTWRITEBYTECODE": ""}
    commands = list(dict.fromkeys(command for goal in goals for command in (goal.over, goal.under)))
    seconds: dict[str, list[float]] = {command: [] for command in commands}
    for _ in range(1 + rounds):
        for command in commands:
            program, *arguments = command.split()
            began = time.monotonic()
            printed = subprocess.check_output([*programs[program], *arguments], env=environment)
            seconds[command].append(time.monotonic() - began)
            if command == STATUS_GOAL.over:
                assert f"{rows:,} at v1.23.1".encode() in printed
            else:
                assert printed.count(b"\n") == rows + 1
        commands.reverse()
    return {command: values[1:] for command, values in seconds.items()}


def measure_small(server: ApiServer) -> dict[str, list[float]]:
    """Install the CRD, and time the listing of a few jobs."""
    server.kubectl("apply", "-f", "-", stdin=crd_yaml())
    server.kubectl("wait", "--for=condition=Established", "crd", "--all")
    for number in range(FEW):
        spec = {"version": "v1.23.1", "nodeNames": ["edge-1"]}
        job = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": f"small-{number}"}, "spec": spec}
        assert server.request("POST", JOBS, job).status == 201
    seconds = measure(server, [SMALL_GOAL], SMALL_ROUNDS, FEW)
    server.kubectl("delete", "nuj", "--all")
    return seconds


def show(title: str, goal: Goal, seconds: dict[str, list[float]]) -> None:
    """Print one comparison."""
    result = ratio(goal, seconds)
    rows = [[f"{case}, seconds", str(spread(seconds[case])), ""] for case in (goal.over, goal.under)]
    rows.append([goal.text, str(result), f"at most {goal.bound}: {'met' if goal.reached(result.median) else 'missed'}"])
    print(table([title, "median [range]", "goal"], rows), end="\n\n", flush=True)


def main() -> None:
    """Measure, and print the tables."""
    with tempfile.TemporaryDirectory(prefix="beehive-bench-") as name:
        server = ApiServer.started(Path(name))
        try:
            show(f"{FEW} jobs", SMALL_GOAL, small := measure_small(server))
            fill(server)
            large = measure(server, [GOAL, STATUS_GOAL], ROUNDS, COUNT)
            for goal in (GOAL, STATUS_GOAL):
                show(f"{COUNT:,} Nodes", goal, large)
        finally:
            server.remove()
    write("nodes", small | large)


if __name__ == "__main__":
    main()
