"""`make bench NAME=scale [NODES=10000,100000] [FLEET=plain]`: one rollout on separate hubs, with three failures in it.

Each fleet size gets a real kube-apiserver, three real NATS servers, two controllers and as many hub and client
processes as the limit on open files requires, with room for one hub to fail. The nodes are simulated as in `wave.py`.
The leader is killed when 30 % of them are done, the busiest NATS server at 50 %, and a hub at 70 %. The nodes
send a keepalive every four minutes, because those of 100,000 nodes every 15 seconds would nearly fill two cores.
Keepalives do not reach the controller. One plain node in 1,000 fails, so that there are warnings to lose.

`FLEET=realistic` uses the hosts of `fleet.py` and the chart's settings instead.

The controller's CPU time is that of whichever process leads, from the rollout's creation until its last Event is
written. Its memory per Node is the growth of the leaders' peak from the smallest fleet to the largest. A hub's memory
per connection is compared with that of a single process that accepts up to 5,000 of the same nodes beforehand. The
results are written to `.bench/scale-FLEET.json`.
"""

import math
import os
import shutil
import sys
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from beehive_demo.cloud import Cloud
from benchmarks import fleet, large_run
from benchmarks.large_run import PER_HUB, note, start, start_hosts
from benchmarks.measure import write
from benchmarks.rollout import until_settled
from benchmarks.wave import cpu_of, peak_of, requests
from tests.support.fakes.edges import Records, issue, names
from tests.support.fleets.scripted_agents import EdgeProcess, RolloutEnvironment
from tests.support.hub.processes import add_controller, add_hub, busiest_member, metric
from tests.support.samples.noderollouts import REST, ROLLOUTS, manifest
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.nats import NatsCluster, nats_cluster

PER_CONNECTION, SINGLE = "hub KB per connection", "single process, KB per connection"
_BASELINE = 5000
_STAGES = [{"name": "canary", "size": 10}, {"name": "early", "size": "5%"}, REST]
_TEMPLATE = {"concurrency": 500, "failureTolerate": "20%", "timeoutSeconds": 1800, "onOffline": "Skip"}
_LEASE = {"duration": "30s", "renewDeadline": "25s"}
_TIMEOUT, _COLLECT_EVERY = 4 * 3600, 1800.0


class _Hosts(NamedTuple):
    """The hosts of one run. Those that fail or flap are among the connected ones."""

    realistic: bool
    connected: Sequence[str]
    failing: Sequence[str]
    flapping: Sequence[str] = ()


def main(counts: Iterable[int], kind: str) -> None:
    """Run the benchmark, print the results and write them to a file."""
    if kind not in ("plain", "realistic"):
        sys.exit(f"FLEET is {kind!r}; set it to plain or realistic")
    found = {count: measured(count, realistic=kind == "realistic") for count in sorted(counts)}
    large = found[max(found)]
    large_run.show(
        found, ("memory per connection, hub over single process", large[PER_CONNECTION] / large[SINGLE], 1.2)
    )
    print(f"written: {write(f'scale-{kind}', found)}", file=sys.stderr)


def measured(count: int, *, realistic: bool) -> dict[str, float]:
    """Run one rollout with new servers and a fleet of `count` nodes."""
    with ExitStack() as stack:
        field, hosts = _create_fleet(stack, names(count), realistic=realistic)
        nats = stack.enter_context(nats_cluster(field.directory / "nats", 3))
        note(f"{count:,} Nodes exist")
        single = _single_process(field, hosts)
        if realistic:
            large_run.start_like_the_chart(field, nats)
        else:
            start(*(add_controller(field, nats, lease=_LEASE, taskmanager={}) for _ in range(2)))
        hubs = [
            add_hub(field, nats, keepalive="10m", maxNodes=PER_HUB)
            for _ in range(max(2, math.ceil(count / PER_HUB)) + 1)
        ]
        start(*hubs)
        empty = sum(map(_resident, hubs))
        edges = start_hosts(
            stack, field, hosts.connected, realistic=realistic, failing=hosts.failing, keepalive_every=16
        )
        found = {
            "hubs": len(hubs),
            "connected nodes": sum(metric(hub, "beehive_connected_nodes") for hub in hubs),
            PER_CONNECTION: (sum(map(_resident, hubs)) - empty) / len(hosts.connected) / 1000,
            SINGLE: single,
            "idle hub, MB": empty / len(hubs) / 1e6,
        }
        note(f"the fleet is connected: {found}")
        if realistic:  # Its Nodes show their connections already, and their kubelets never stop writing.
            large_run.until_quiet(field.server)
        else:
            until_settled(field.server)
        found[large_run.LISTED] = large_run.time_to_list_nodes(field.server)
        found |= _roll_out(field, nats, hosts, edges)
        note(f"{count:,} nodes: {found}")
        return found


def _create_fleet(stack: ExitStack, nodes: Sequence[str], *, realistic: bool) -> tuple[RolloutEnvironment, _Hosts]:
    if not realistic:
        return large_run.new_cluster(stack, nodes), _Hosts(False, nodes, failing=nodes[::1000])
    field, connected = (
        large_run.new_cluster(stack),
        fleet.with_fate(nodes, fleet.HEALTHY, fleet.FLAPPING, fleet.FAILING),
    )
    fleet.create_nodes(field, nodes)
    issue(field.directory / "identities", connected, field.ca)
    return field, _Hosts(True, connected, fleet.with_fate(nodes, fleet.FAILING), fleet.with_fate(nodes, fleet.FLAPPING))


def _single_process(field: RolloutEnvironment, hosts: _Hosts) -> float:
    """Return the KB that a connection costs in a process that is both controller and hub."""
    cloud, nodes = field.add_cloud(lease=_LEASE, inventory={"offlineAfter": "1h"}), hosts.connected[:_BASELINE]
    start(cloud)
    field.wait(lambda: "accepting nodes" in cloud.log.read_text(), "the hub opens", 900)
    with ExitStack() as stack:
        before = _resident(cloud)
        start_hosts(stack, field, nodes, realistic=hosts.realistic)
        grown = _resident(cloud) - before
    cloud.end()
    field.clouds.clear()
    shutil.rmtree(cloud.directory)
    return grown / len(nodes) / 1000


def _roll_out(
    field: RolloutEnvironment, nats: NatsCluster, hosts: _Hosts, edges: Sequence[EdgeProcess]
) -> dict[str, float]:
    """Run the rollout with its three failures, and check what each node saw."""
    server, count, first = field.server, len(hosts.connected), field.wait_for_leader()
    cpu, begun, load = cpu_of(first), time.monotonic(), os.getloadavg()[0]
    template = {
        **_TEMPLATE,
        "concurrency": min(_TEMPLATE["concurrency"], count // 10),
        **(fleet.TEMPLATE if hosts.realistic else {}),
    }
    assert server.request("POST", ROLLOUTS, manifest(template=template, stages=_STAGES)).status == 201
    progress = _Progress(server, hosts)
    progress.wait_for(0.3)
    spent, peak, summed = cpu_of(first) - cpu, peak_of(first), large_run.summed_up(first)
    second, leased = large_run.kill_leader(field, first)
    cpu = cpu_of(second)
    progress.wait_for(0.5)
    nats.members[busiest_member(nats)].kill()
    progress.wait_for(0.7)
    killed, with_all_hubs = field.hubs[0], spent + cpu_of(second) - cpu
    on_killed = metric(killed, "beehive_connected_nodes")
    killed.process.kill()
    progress.wait_for(1.0)
    seconds = time.monotonic() - begun
    large_run.until_quiet(server)
    found = {
        large_run.CPU: 1000 * (spent + cpu_of(second) - cpu) / count,
        "the same until the leader is killed, ms": 1000 * spent / (0.3 * count),
        "the same until the hub is killed, ms": 1000 * with_all_hubs / (0.7 * count),
        large_run.RSS: max(peak, peak_of(second)) / 1e6,
        "largest hub RSS, MB": max(map(peak_of, field.hubs[1:])) / 1e6,
        "time until all have ended, s": seconds,
        "Events per node": requests(server)["POST events"] / count,
        "Normal Events that were summed up": summed + large_run.summed_up(second),
        "nodes on the killed hub": on_killed,
        "NATS slow consumers": nats.slow_consumers(),
        "load average, before and after": (load + os.getloadavg()[0]) / 2,
    }
    note(f"the rollout has ended: {found}")
    offline = set(field.nodes).difference(hosts.connected)
    found |= large_run.count_mistakes(server, offline, progress.warned | large_run.warned_nodes(server))
    return found | _seen([one.saw() for one in edges], hosts, leased, f"127.0.0.1:{killed.websocket_port}")


def _seen(records: Sequence[Records], hosts: _Hosts, leased: float, killed: str) -> dict[str, float]:
    assert sorted(node for one in records for node, _, _ in one.runs) == sorted(hosts.connected), "every node ran once"
    flapping = set(hosts.flapping)
    steady = (servers for one in records for node, servers in one.connections.items() if node not in flapping)
    left = [server for servers in steady for server in servers[:-1]]
    return {
        large_run.RESUMED: large_run.resumed_after(leased, records),
        "reconnects from the killed hub": left.count(killed),
        "other reconnects": len(left) - left.count(killed),
        "results without an acknowledgement": sum(one.unseen for one in records),
    }


class _Progress:
    """Follows the rollout, and collects the warnings before the API server forgets them."""

    def __init__(self, server: ApiServer, hosts: _Hosts) -> None:
        self._server, self._hosts = server, hosts
        self._deadline, self._collected_at = time.monotonic() + _TIMEOUT, time.monotonic()
        self.warned: set[str] = set()

    def wait_for(self, share: float) -> None:
        """Wait until this share of the connected hosts has succeeded or failed."""
        while True:
            status = self._server.request("GET", f"{ROLLOUTS}/north").json().get("status", {})
            failed, now = status.get("failed", 0), time.monotonic()
            assert not any((status.get("failure"), failed > len(self._hosts.failing), now > self._deadline)), status
            if (ended := status.get("updated", 0) + failed) >= share * len(self._hosts.connected):
                note(f"{ended:,} nodes have ended")
                return
            if now > self._collected_at + _COLLECT_EVERY:
                self.warned, self._collected_at = self.warned | large_run.warned_nodes(self._server), now
            time.sleep(0.5)


def _resident(process: Cloud) -> int:
    return int(Path(f"/proc/{process.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


if __name__ == "__main__":
    main(map(int, os.environ.get("NODES", "10000,100000").split(",")), os.environ.get("FLEET", "plain"))
