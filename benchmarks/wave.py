"""`make bench NAME=wave [NODES=1000,5000] [ROUNDS=3]`: upgrade a whole fleet on a real kube-apiserver.

One job is used, or several concurrent jobs above 5,000 nodes. The results are written to `.bench/wave.json`.

The edge nodes are simulated in a separate process. They use the real protocol over TLS and send four reports each, like
real agents. In its last step, each writes the new version to its Node, as a kubelet does. Each round starts a new
API server, cloud and fleet, and ends with the baseline in `wave_floor.py`. The goals are ratios to that baseline. Fleet
sizes are interleaved, so that their CPU times are comparable.

Times are measured from just before the request that creates the first job. The benchmark's own TLS handshake comes
earlier and has its own row. Jobs are watched, because polling would cost the server as much as the controller's writes
do. The controller's CPU time is counted until its last Event is written.

The cloud and the baseline run on the Python that Beehive ships with. `wave_counts.py` counts the work behind the times.

With `WEBHOOKS=1`, the cloud also serves admission and conversion, as in the Helm chart. The API server then has every
version of a job converted to v1alpha1 for its own cache.
"""

import asyncio
import json
import os
import re
import shutil
import sys
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any, NamedTuple

from beehive.api.values.limits import MAX_NODES
from beehive_demo.cloud import Cloud, reserved_port
from benchmarks.measure import cpu_seconds, peak_bytes, spread, table, write
from benchmarks.wave_floor import CLIENT_CPU, PATCHES, floor
from modules.clients.kube import kinds
from tests.support.fakes.edges import names
from tests.support.fleets.scripted_agents import JOBS, TOP, RolloutEnvironment, job_for
from tests.support.servers.apiserver import ApiServer
from tests.support.tools.waiting import wait_until

WORK = 2.3
"""The seconds that a simulated node spends on its upgrade."""
BEAT = 15.0
"""Seconds between a node's keepalives, and between retransmissions of an unacknowledged report."""
REST = 3.0
"""Seconds between the last node's connection and the job's creation. The hub benchmark covers connection cost."""
_WATCHED = 5000
"""The fleet size from which event loop stalls are detected. Detection counts as controller CPU time."""
_BLOCKED, _STARVED = "event loop is blocked", "without a CPU"
_BODIES = re.compile(r"^apiserver_request_body_size_bytes_sum\{.*\} (\S+)$", re.MULTILINE)
_REQUESTS = re.compile(r"apiserver_request_total\{(.*)\} (\S+)")
FIRST, LAST, ENDED = "first dispatch, s", "last dispatch, s", "Completed, minus one node's work, s"
CPU, RSS, STALLS = "controller CPU per node, ms", "controller RSS at most, MB", "loop stalls over 90 ms"
SENT = "KB sent to the API server per node"
CPU_RATIO, TIME_RATIO = "controller CPU over the bare client's", "completion over the bare Node patches"
GOALS: dict[int, dict[str, float]] = {1000: {CPU_RATIO: 1.8, TIME_RATIO: 1.2}, 5000: {STALLS: 0}}
"""The maximum medians by fleet size. For stalls, the limit applies to the worst round."""
_FLAT = 1.5


class Wave(NamedTuple):
    """The results of one round."""

    measurements: dict[str, float]
    calls: Counter[str]
    stalls: list[str]


def main(counts: Iterable[int], rounds: int, webhooks: bool = False) -> None:
    """Run the benchmark, print the results and write them to a file."""
    found: dict[int, list[Wave]] = {count: [] for count in counts}
    for _ in range(rounds):
        for count, waves in found.items():
            waves.append(measured(count, webhooks))
    for count, waves in found.items():
        show(count, waves)
    if 1000 in found and 5000 in found:
        pairs = zip(found[5000], found[1000], strict=True)
        grown = spread([large.measurements[CPU] / small.measurements[CPU] for large, small in pairs])
        print(f"CPU per node, 5,000 nodes over 1,000: {grown}  {outcome(grown.median, _FLAT)}")
    plain = {count: [one._asdict() for one in waves] for count, waves in found.items()}
    print(f"written: {write('wave', plain)}", file=sys.stderr)


def outcome(measurement: float, limit: float) -> str:
    """Say whether a measurement is within its limit."""
    return f"≤ {limit:g}: {'reached' if measurement <= limit else 'NOT REACHED'}"


def show(count: int, waves: list[Wave]) -> None:
    """Print the medians and ranges with their targets, the last round's API calls, and every stall."""
    rows = []
    for name in waves[0].measurements:
        found, limit = spread([one.measurements[name] for one in waves]), GOALS.get(count, {}).get(name)
        goal = "" if limit is None else outcome(found.high if name == STALLS else found.median, limit)
        rows.append((name, str(found), goal))
    print(table((f"{count:,} nodes", f"{len(waves)} rounds", "goal"), rows))
    calls = (f"{n:,} {what}" for what, n in sorted(waves[-1].calls.items()))
    stalled = (f"the event loop was blocked: {stall}" for one in waves for stall in one.stalls)
    print(f"\nAPI calls: {', '.join(calls)}", *stalled, "", sep="\n", flush=True)


def measured(count: int, webhooks: bool = False) -> Wave:
    """Run one round with a fleet of `count` nodes."""
    with cluster(names(count), webhooks, finds_stalls=count >= _WATCHED) as (field, cloud):
        cloud.start()
        cloud.wait_until_ready()
        found = wave(field, cloud)
        cloud.end()
        figures = found.measurements
        figures.update(asyncio.run(floor(field.server, field.nodes)))
        figures.update({CPU_RATIO: figures[CPU] / figures[CLIENT_CPU], TIME_RATIO: figures[ENDED] / figures[PATCHES]})
        return found


@contextmanager
def cluster(
    nodes: Sequence[str], webhooks: bool = False, finds_stalls: bool = False
) -> Iterator[tuple[RolloutEnvironment, Cloud]]:
    """Start an API server with these Nodes, and configure a cloud for the caller to start."""
    directory = Path(tempfile.mkdtemp(prefix="beehive-wave-"))
    server = ApiServer.started(directory)
    field = RolloutEnvironment(server, directory, nodes)
    try:
        cloud = field.add_cloud(lease={}, taskmanager={})
        settings = json.loads(cloud.config.read_text())
        if finds_stalls:
            settings["runtime"]["blockedAfter"] = "90ms"  # sampled every 9 ms, so no 100 ms stall is missed
        if webhooks:
            server.kubectl("apply", "-f", str(TOP / "configs" / "webhooks.yaml"))
            port = reserved_port(cloud)
            settings["admission"] = {"port": port, "register": {"url": f"https://127.0.0.1:{port}"}}
        cloud.config.write_text(json.dumps(settings))
        yield field, cloud
    finally:
        field.end()
        server.remove()
        shutil.rmtree(directory, ignore_errors=True)


def wave(field: RolloutEnvironment, cloud: Cloud) -> Wave:
    """Upgrade the fleet at full concurrency, with as many concurrent jobs as its size requires."""
    count = len(field.nodes)
    jobs = {f"wave-{at}": field.nodes[at : at + MAX_NODES] for at in range(0, count, MAX_NODES)}
    kubelets = field.server.url, str(field.server.ca_file), str(field.directory / "admin-token")
    settings = {"work": WORK, "steps": True, "repeat": BEAT, "api_server": kubelets}
    with field.edges(seconds=600, **settings) as edges, watching(field.server) as lines:
        field.wait_for_connections()  # a fleet that has just joined is still being written
        calls, sent = requests(field.server), bytes_received(field.server)  # /metrics is expensive, so a pause follows
        time.sleep(REST)
        cpu, before = cpu_of(cloud), len(stalls(cloud))
        dialled = time.monotonic()
        begun = create(field.server, jobs)
        created = time.monotonic() - begun
        sizes = until_completed(lines, set(jobs))
        ended = time.monotonic() - begun
        made = until_quiet(field) - calls
        sent = bytes_received(field.server) - sent
        spent, stalled, saw = cpu_of(cloud) - cpu, stalls(cloud)[before:], edges.saw()
    assert sorted(node for node, _, _ in saw.runs) == sorted(field.nodes), "every node ran once"
    assert len(saw.acknowledged) == count, "every final report was acknowledged"
    start_times = [one.at - begun for one in saw.starts()]
    measurements = {
        FIRST: min(start_times),
        "of which the create call, s": created / len(jobs),
        "first dispatch with the benchmark's handshake, s": min(start_times) + begun - dialled,
        LAST: max(start_times),
        ENDED: ended - WORK,
        CPU: 1000 * spent / count,
        RSS: peak_of(cloud) / 1e6,
        SENT: sent / count / 1000,
        "job writes per 1,000 nodes": 1000 * made["PATCH nodeupgradejobs/status"] / count,
        "KB of job rewritten per node": sum(sizes) / count / 1000,
        "patches of each Node": made["PATCH nodes"] / count,
        "reports per node": saw.reports / count,
        "acknowledgements per node": saw.acknowledgements / count,
        "Events per node": made["POST events"] / count,
        "largest job object, KB": max(sizes) / 1000,
    }
    if count >= _WATCHED:
        measurements[STALLS] = sum(_STARVED not in one for one in stalled)
        measurements["of which due to CPU starvation"] = sum(_STARVED in one for one in stalled)
    return Wave(measurements, made, stalled)


def create(server: ApiServer, jobs: Mapping[str, Sequence[str]]) -> float:
    """Create the jobs. Return the monotonic time just before the first request was sent."""
    headers = {"Authorization": f"Bearer {server.admin_token}", "Content-Type": "application/json"}
    with closing(HTTPSConnection(server.url.removeprefix("https://"), timeout=30, context=server.tls())) as line:
        line.connect()
        begun = time.monotonic()
        for name, nodes in jobs.items():
            job = job_for(name, nodes, concurrency=len(nodes), failureTolerate="1", timeoutSeconds=7200)
            line.request("POST", JOBS, json.dumps(job), headers)
            answer = line.getresponse()
            output = answer.read()
            assert answer.status == 201, output
    return begun


def watching(server: ApiServer, silence: float = 600) -> Any:
    """Open a watch of all jobs and return it as a file-like stream of lines, which times out after that silence."""
    # A watch gets status 429 while the API server rebuilds its cache, as after the conversion webhook is registered.
    probe = f"{JOBS}?watch=true&resourceVersion=0&timeoutSeconds=1"
    wait_until(lambda: server.request("GET", probe).status == 200, "jobs can be watched", 60, pause=1)
    admin = {"Authorization": f"Bearer {server.admin_token}"}
    request = urllib.request.Request(
        f"{server.url}{JOBS}?watch=true&resourceVersion=0&timeoutSeconds=7200", headers=admin
    )
    return urllib.request.urlopen(request, timeout=silence, context=server.tls())


def until_completed(lines: Iterable[bytes], left: set[str]) -> list[int]:
    """Wait until the named jobs are Completed. Return the size in bytes of each watch event."""
    sizes = []
    for line in lines:
        job = kinds.JOBS.read(kinds.line_of(line).object)
        sizes.append(len(line))
        assert job.status.phase != "Failure", job.status.conditions
        if job.status.phase == "Completed":
            left.discard(job.metadata.name)
        if not left:
            return sizes
    raise AssertionError(f"the watch ended before {sorted(left)}")


def until_quiet(field: RolloutEnvironment) -> Counter[str]:
    """Wait until all nodes are uncordoned and no Node or Event is written for 2 s. Return the request counts."""
    before = requests(field.server)
    for _ in range(300):
        time.sleep(2)
        now = requests(field.server)
        if all(now[what] == before[what] for what in ("PATCH nodes", "POST events")) and not field.held_nodes():
            return now
        before = now
    raise AssertionError(f"still active after ten minutes; {len(field.held_nodes())} nodes are still cordoned")


# ---- counting ----------------------------------------------------------------------------------------------------


def requests(server: ApiServer) -> Counter[str]:
    """Return the API server's own request counts by verb and resource."""
    found: Counter[str] = Counter()
    for labels, value in _REQUESTS.findall(server.request("GET", "/metrics").body.decode()):
        label = dict(re.findall(r'(\w+)="([^"]*)"', labels))
        sub = f"/{label['subresource']}" if label.get("subresource") else ""
        found[f"{label['verb']} {label['resource']}{sub}"] += int(float(value))
    return found


def bytes_received(server: ApiServer) -> float:
    """Return the API server's own sum of the bodies of all requests that write."""
    sums = _BODIES.findall(server.request("GET", "/metrics").body.decode())
    assert sums, "the API server does not report apiserver_request_body_size_bytes"
    return sum(map(float, sums))


def cpu_of(cloud: Cloud) -> float:
    assert cloud.process
    return cpu_seconds(cloud.process.pid)


def peak_of(cloud: Cloud) -> int:
    assert cloud.process
    return peak_bytes(cloud.process.pid)


def stalls(cloud: Cloud) -> list[str]:
    """Return the stack that the cloud logged each time its event loop was blocked for more than 90 ms."""
    lines = cloud.log.read_text().splitlines()
    return [line[line.index(_BLOCKED) + len(_BLOCKED) :].strip() for line in lines if _BLOCKED in line]


if __name__ == "__main__":
    asked = os.environ.get
    main(map(int, asked("NODES", "1000").split(",")), int(asked("ROUNDS", "3")), asked("WEBHOOKS") == "1")
