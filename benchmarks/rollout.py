"""`make bench NAME=rollout [NODES=1000,10000] [ROUNDS=1]`: one NodeRollout over a fleet on a real kube-apiserver.

It shows whether the cost per node stays flat as the fleet grows. The results are written to `.bench/rollout.json`.

The nodes are simulated as in `wave.py`. Each fleet size gets the same rollout: 10 canaries, then 5 %, then the rest,
250 nodes at a time. The CPU time is that of the whole cloud process, from the rollout's creation until its last Event
is written, so it includes the task manager, the informer and the hub. Object sizes are those of every version of every
job and of the rollout, as a watch delivers them, with their managedFields.
"""

import os
import shutil
import sys
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from beehive.api.objects.noderollout import COMPLETED, NodeRollout
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.api.validation.size import MAX_OBJECT_SIZE
from beehive_demo.cloud import Cloud
from benchmarks.measure import spread, table, write
from benchmarks.wave import WORK, cpu_of, outcome, peak_of, requests, until_quiet
from modules.clients.kube import kinds
from tests.support.fakes.edges import names
from tests.support.fleets.scripted_agents import RolloutEnvironment
from tests.support.samples.noderollouts import REST, ROLLOUTS, manifest
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.rollout_crd import install

CPU, LARGEST = "controller CPU per node, ms", "largest object, KB"
_FLAT = 1.3
_STAGES = [{"name": "canary", "size": 10}, {"name": "early", "size": "5%"}, REST]
_TEMPLATE = {"concurrency": 250, "failureTolerate": "0", "timeoutSeconds": 1800, "onOffline": "Wait"}
_BEAT = 15.0
"""Seconds between a node's keepalives, as in the agent's defaults."""
_TIMEOUT, _QUIET = 3600, 10.0


def main(counts: Iterable[int], rounds: int) -> None:
    """Run the benchmark, print the results and write them to a file."""
    found: dict[int, list[dict[str, float]]] = {count: [] for count in counts}
    for _ in range(rounds):
        for count, results in found.items():
            results.append(measured(count))
    small, large = found[min(found)], found[max(found)]
    rows = [(name, *(str(spread([one[name] for one in results])) for results in found.values())) for name in small[0]]
    print(table((f"{rounds} rounds", *(f"{count:,} nodes" for count in found)), rows))
    grown = spread([many[CPU] / few[CPU] for many, few in zip(large, small, strict=True)])
    largest = max(one[LARGEST] for results in found.values() for one in results)
    print(f"CPU per node, {max(found):,} nodes over {min(found):,}: {grown}  {outcome(grown.median, _FLAT)}")
    print(f"{LARGEST}: {largest:.0f}  {outcome(largest, MAX_OBJECT_SIZE / 1000)}")
    print(f"written: {write('rollout', found)}", file=sys.stderr)


def measured(count: int) -> dict[str, float]:
    """Run one round with a new API server, cloud and fleet of `count` nodes."""
    directory = Path(tempfile.mkdtemp(prefix="beehive-rollout-"))
    server = ApiServer.started(directory)
    try:
        field = RolloutEnvironment(server, directory, names(count))
        install(server)
        cloud = field.add_cloud(lease={"duration": "60s", "renewDeadline": "40s"}, taskmanager={})
        try:
            cloud.start()
            cloud.wait_until_ready(120)
            return roll_out(field, cloud)
        finally:
            field.end()
    finally:
        server.remove()
        shutil.rmtree(directory, ignore_errors=True)


def roll_out(field: RolloutEnvironment, cloud: Cloud) -> dict[str, float]:
    """Create the rollout, wait until it is Completed, and check that each node was upgraded once."""
    server, count, upgraded = field.server, len(field.nodes), dict[str, int]()

    def all_upgraded(job: NodeUpgradeJob) -> bool:
        assert not job.status.failed + job.status.unknown, job.status.conditions
        upgraded[job.metadata.name] = job.status.successful
        return sum(upgraded.values()) == count

    def completed(rollout: NodeRollout) -> bool:
        assert rollout.status.failure is None, rollout.status.failure
        return rollout.status.phase == COMPLETED

    with field.edges(seconds=900, work=WORK, steps=True, repeat=_BEAT) as edges, ThreadPoolExecutor() as pool:
        calls = until_settled(server)
        watches = [
            pool.submit(largest_until, server, kinds.JOBS, all_upgraded),
            pool.submit(largest_until, server, kinds.ROLLOUTS, completed),
        ]
        cpu, begun = cpu_of(cloud), time.monotonic()
        assert server.request("POST", ROLLOUTS, manifest(template=_TEMPLATE, stages=_STAGES)).status == 201
        job_size, rollout_size = (watch.result() for watch in watches)
        seconds = time.monotonic() - begun
        until_quiet(field)
        spent, made, saw = cpu_of(cloud) - cpu, requests(server) - calls, edges.saw()
    assert sorted(node for node, _, _ in saw.runs) == sorted(field.nodes), "every node ran once"
    return {
        CPU: 1000 * spent / count,
        LARGEST: max(job_size, rollout_size) / 1000,
        "largest rollout object, KB": rollout_size / 1000,
        "time until Completed, s": seconds,
        "jobs": len(upgraded),
        "writes of the rollout's status": made["PATCH noderollouts/status"],
        "controller RSS at most, MB": peak_of(cloud) / 1e6,
    }


def until_settled(server: ApiServer) -> Counter[str]:
    """Wait until the cloud has stopped recording the fleet's connections on its Nodes. Return the request counts."""
    before = requests(server)
    while True:
        time.sleep(_QUIET)
        now = requests(server)
        if all(now[what] == before[what] for what in ("PATCH nodes", "PATCH nodes/status")):
            return now
        before = now


def largest_until(server: ApiServer, kind: kinds.Kind[Any], is_last: Callable[[Any], bool]) -> int:
    """Watch the objects of a kind until one is the last, and return the largest size in bytes."""
    url = f"{server.url}{kind.path}?watch=true&resourceVersion=0&timeoutSeconds={_TIMEOUT}"
    request, largest = urllib.request.Request(url, headers={"Authorization": f"Bearer {server.admin_token}"}), 0
    with urllib.request.urlopen(request, timeout=_TIMEOUT, context=server.tls()) as lines:
        for line in lines:
            raw = kinds.line_of(line).object
            largest = max(largest, len(memoryview(raw)))
            if is_last(kind.read(raw)):
                return largest
    raise AssertionError(f"the watch of {kind.title} ended early")


if __name__ == "__main__":
    main(map(int, os.environ.get("NODES", "1000,10000").split(",")), int(os.environ.get("ROUNDS", "1")))
