"""`make bench NAME=scale [NODES=10000,100000]`: one rollout over a fleet on separate hubs, with three failures in it.

Each fleet size gets a real kube-apiserver, three real NATS servers, two controllers and as many hub and client
processes as the limit on open files requires, with room for one hub to fail. The nodes are simulated as in `wave.py`.
The leader is killed when 30 % of them are done, the busiest NATS server at 50 %, and a hub at 70 %. The nodes
send a keepalive every four minutes, because those of 100,000 nodes every 15 seconds would nearly fill two cores.
Keepalives do not reach the controller.

The controller's CPU time is that of whichever process leads, from the rollout's creation until its last Event is
written. Its memory per Node is the growth of the leaders' peak from the smallest fleet to the largest. A hub's memory
per connection is compared with that of a single process that accepts up to 5,000 of the same nodes beforehand. The
results are written to `.bench/scale.json`.
"""

import math
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path

from benchmarks.measure import table, write
from benchmarks.rollout import until_settled
from benchmarks.wave import WORK, cpu_of, outcome, peak_of, requests
from modules.demo.cloud import Cloud
from tests.support.fakes.edges import Records, names
from tests.support.hub.processes import add_controller, add_hub, busiest_member, metric
from tests.support.noderollouts import REST, ROLLOUTS, install, manifest
from tests.support.rollout import LEASE, EdgeProcess, RolloutEnvironment
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.nats import NatsCluster, nats_cluster

CPU, RSS, PER_CONNECTION = "controller CPU per node, ms", "controller RSS at most, MB", "hub KB per connection"
SINGLE, RESUMED = "single process, KB per connection", "from the new Lease to the next dispatch, s"
_PER_PROCESS, _BASELINE = 15_000, 5000
_STAGES = [{"name": "canary", "size": 10}, {"name": "early", "size": "5%"}, REST]
_TEMPLATE = {"concurrency": 500, "failureTolerate": "0", "timeoutSeconds": 1800, "onOffline": "Skip"}
_LEASE = {"duration": "30s", "renewDeadline": "25s"}
_BEAT, _TIMEOUT = 15.0, 4 * 3600


def main(counts: Iterable[int]) -> None:
    """Run the benchmark, print the results and write them to a file."""
    found = {count: measured(count) for count in sorted(counts)}
    few, many = min(found), max(found)
    small, large = found[few], found[many]
    rows = [(name, *(f"{one[name]:,.2f}".removesuffix(".00") for one in found.values())) for name in small]
    print(table(("", *(f"{count:,} nodes" for count in found)), rows))
    goals = [
        ("memory per connection, hub over single process", large[PER_CONNECTION] / large[SINGLE], 1.2),
        (RESUMED, large[RESUMED], 5),
    ]
    if many > few:
        goals += [
            (f"CPU per node, {many:,} nodes over {few:,}", large[CPU] / small[CPU], 1.3),
            ("controller KB per further Node", 1000 * (large[RSS] - small[RSS]) / (many - few), 12),
        ]
    for name, value, limit in goals:
        print(f"{name}: {value:.2f}  {outcome(value, limit)}")
    print(f"written: {write('scale', found)}", file=sys.stderr)


def measured(count: int) -> dict[str, float]:
    """Run one rollout with new servers and a fleet of `count` nodes."""
    with ExitStack() as stack:
        directory = Path(tempfile.mkdtemp(prefix="beehive-scale-"))
        stack.callback(shutil.rmtree, directory, ignore_errors=True)
        server = ApiServer.started(directory)
        stack.callback(server.remove)
        nats = stack.enter_context(nats_cluster(directory / "nats", 3))
        field = RolloutEnvironment(server, directory, names(count))
        stack.callback(field.end)
        install(server)
        _note(f"{count:,} Nodes exist")
        single = _single_process(field)
        controllers = [add_controller(field, nats, lease=_LEASE, taskmanager={}) for _ in range(2)]
        hubs = [
            add_hub(field, nats, keepalive="10m", maxNodes=_PER_PROCESS)
            for _ in range(max(2, math.ceil(count / _PER_PROCESS)) + 1)
        ]
        _start(*controllers, *hubs)
        empty = sum(map(_resident, hubs))
        shares = (field.nodes[at : at + _PER_PROCESS] for at in range(0, count, _PER_PROCESS))
        edges = [_edges(stack, field, nodes, keepalive_every=16) for nodes in shares]
        for one in edges:
            one.wait_until_ready(_TIMEOUT)
        found = {
            "hubs": len(hubs),
            "connected nodes": sum(metric(hub, "beehive_connected_nodes") for hub in hubs),
            PER_CONNECTION: (sum(map(_resident, hubs)) - empty) / count / 1000,
            SINGLE: single,
            "idle hub, MB": empty / len(hubs) / 1e6,
        }
        _note(f"the fleet is connected: {found}")
        until_settled(server)
        found |= _roll_out(field, nats, edges)
        _note(f"{count:,} nodes: {found}")
        return found


def _start(*processes: Cloud) -> None:
    for process in processes:
        process.start()
    for process in processes:
        process.wait_until_ready(900)


def _edges(stack: ExitStack, field: RolloutEnvironment, nodes: Sequence[str], keepalive_every: int = 1) -> EdgeProcess:
    directory = Path(tempfile.mkdtemp(dir=field.directory))
    more = {"nodes": tuple(nodes), "records": str(directory / "records.json"), "keepalive_every": keepalive_every}
    made = EdgeProcess(directory, field.settings(work=WORK, steps=True, repeat=_BEAT, linger=60.0, **more))
    stack.callback(made.end)
    return made


def _single_process(field: RolloutEnvironment) -> float:
    """Return the KB that a connection costs in a process that is both controller and hub."""
    cloud, nodes = field.add_cloud(lease=_LEASE), field.nodes[:_BASELINE]
    _start(cloud)
    field.wait(lambda: "accepting nodes" in cloud.log.read_text(), "the hub opens", 900)
    with ExitStack() as stack:
        before = _resident(cloud)
        _edges(stack, field, nodes).wait_until_ready(_TIMEOUT)
        grown = _resident(cloud) - before
    cloud.end()
    field.clouds.clear()
    shutil.rmtree(cloud.directory)
    return grown / len(nodes) / 1000


def _roll_out(field: RolloutEnvironment, nats: NatsCluster, edges: Sequence[EdgeProcess]) -> dict[str, float]:
    """Run the rollout with its three failures, and check what each node saw."""
    server, count, first = field.server, len(field.nodes), field.wait_for_leader()
    cpu, begun, load = cpu_of(first), time.monotonic(), os.getloadavg()[0]
    assert server.request("POST", ROLLOUTS, manifest(template=_TEMPLATE, stages=_STAGES)).status == 201
    _until_updated(field, 0.3)
    (second,) = (one for one in field.clouds if one is not first)
    spent, peak = cpu_of(first) - cpu, peak_of(first)
    first.process.kill()
    field.wait(lambda: field.leading() is second, "the standby leads", 300)
    acquired = datetime.fromisoformat(server.request("GET", LEASE).json()["spec"]["acquireTime"]).timestamp()
    cpu, leased = cpu_of(second), acquired - time.time() + time.monotonic()
    _until_updated(field, 0.5)
    nats.members[busiest_member(nats)].kill()
    _until_updated(field, 0.7)
    killed = field.hubs[0]
    on_killed = metric(killed, "beehive_connected_nodes")
    killed.process.kill()
    _until_updated(field, 1.0)
    seconds = time.monotonic() - begun
    _until_quiet(server)
    spent, peak = spent + cpu_of(second) - cpu, max(peak, peak_of(second))
    found = {
        CPU: 1000 * spent / count,
        RSS: peak / 1e6,
        "largest hub RSS, MB": max(map(peak_of, field.hubs[1:])) / 1e6,
        "time until all are updated, s": seconds,
        "Events per node": requests(server)["POST events"] / count,
        "nodes on the killed hub": on_killed,
        "NATS slow consumers": nats.slow_consumers(),
        "load average, before and after": (load + os.getloadavg()[0]) / 2,
    }
    return found | _seen([one.saw() for one in edges], field.nodes, leased, f"127.0.0.1:{killed.websocket_port}")


def _seen(records: Sequence[Records], nodes: Sequence[str], leased: float, killed: str) -> dict[str, float]:
    assert sorted(node for one in records for node, _, _ in one.runs) == sorted(nodes), "every node ran once"
    first_starts = {order.node: order.at for one in records for order in reversed(one.starts())}
    left = [server for one in records for servers in one.connections.values() for server in servers[:-1]]
    return {
        RESUMED: min(at for at in first_starts.values() if at > leased) - leased,
        "reconnects from the killed hub": left.count(killed),
        "other reconnects": len(left) - left.count(killed),
        "results without an acknowledgement": sum(one.unseen for one in records),
    }


def _until_updated(field: RolloutEnvironment, share: float) -> None:
    deadline = time.monotonic() + _TIMEOUT
    while True:
        status = field.server.request("GET", f"{ROLLOUTS}/north").json().get("status", {})
        assert not any((status.get("failure"), status.get("failed"), time.monotonic() > deadline)), status
        if status.get("updated", 0) >= share * len(field.nodes):
            _note(f"{status['updated']:,} nodes are updated")
            return
        time.sleep(0.5)


def _until_quiet(server: ApiServer) -> None:
    """Wait until no Node or Event is written for 5 s. Listing the Nodes would be too expensive at this size."""
    before = None
    while before != (now := [requests(server)[what] for what in ("PATCH nodes", "POST events")]):
        before = now
        time.sleep(5)


def _resident(process: Cloud) -> int:
    return int(Path(f"/proc/{process.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def _note(text: str) -> None:
    print(f"{time.strftime('%X')} {text}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    main(map(int, os.environ.get("NODES", "10000,100000").split(",")))
