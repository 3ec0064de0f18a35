"""`make bench NAME=controller [NODES=10000,100000] [UPGRADES=2000] [CONCURRENCY=250]`: equal work in several fleets.

This is the short form of `scale.py`. Each fleet has two real controllers and a real kube-apiserver with the Nodes of
`fleet.py`. The hosts have no connections: their processes stand in for the hubs too, behind real bridges and a real
NATS server. Each rollout begins half done, with the finished jobs for that half, because those cost time too.

The fleets run side by side, in waves. A started host waits until every fleet has started a full wave, and then all of
them upgrade at once. So the leaders do the same work in the same seconds, and a change in the machine's speed affects
them alike. All of a leader's CPU time counts, also while it waits for another fleet. The measurement begins
after the first wave, so it leaves out the first pass over the fleet, which a leader makes once.

Afterwards, in one fleet at a time, the leader is killed and its successor upgrades a few more nodes. The results are
written to `.bench/controller.json`.
"""

import math
import os
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from beehive.api.nodes.rollout_records import JobRelease
from beehive.api.objects import noderollout as api
from beehive.api.objects import rollout_revisions
from beehive.api.objects.noderollout import NodeRollout, RolloutStatus
from beehive.api.objects.nodeupgradejob import COMPLETED, FAILURE, SUCCESSFUL, JobStatus, NodeEntry
from beehive.api.objects.reasons import ReasonCode
from beehive.environment import rfc3339
from beehive_demo.children import wait_until
from benchmarks import fleet, large_run
from benchmarks.large_run import note
from benchmarks.measure import write
from benchmarks.wave import cpu_of, peak_of, watching
from benchmarks.wave_gate import WaveGate
from modules.clients.kube import kinds
from modules.clients.kube.client import MERGE_PATCH
from modules.rollout.plan.jobs import JOB_SIZE, build_job
from tests.support.fakes.edges import names
from tests.support.fakes.jobs import NEW, an_entry
from tests.support.fleets.scripted_agents import JOBS, LEASE
from tests.support.samples.noderollouts import REST, ROLLOUTS, decoded, manifest
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.nats import nats_cluster

_CONCURRENCY = int(os.environ.get("CONCURRENCY", "250"))
_TEMPLATE = {**fleet.TEMPLATE, "concurrency": _CONCURRENCY, "timeoutSeconds": 1800, "onOffline": "Skip"}
_SPARE_WAVES = 6
"""The waves that a fleet needs before the measurement, and after it for the change of leader."""
_FULL_WAVE = math.ceil(0.98 * _CONCURRENCY)
"""How many hosts must wait. A host that has just lost its connection keeps its slot, and joins a later wave."""
_WAVE_TIMEOUT = 600.0
_AGE_OF_FINISHED_JOBS = 7200.0
"""Seconds since the first half of the fleet was upgraded. A rollout looks at a node again five minutes after an upgrade
that its inventory does not mention, and that must not happen to half of the fleet in the middle of the measurement.
"""


class _Cost(NamedTuple):
    """What a leader has spent on one wave."""

    nodes: int
    cpu_seconds: float


class _Cluster:
    """One fleet, with its own servers and controllers."""

    def __init__(self, stack: ExitStack, count: int) -> None:
        """Start the servers, and create the Nodes and the suspended rollout."""
        self.count = count
        self.figures: dict[str, float] = {}
        self._stack = stack
        self._nodes = names(count)
        self._upgraded = fleet.with_fate(self._nodes[::2], fleet.HEALTHY)
        self._finished = fleet.with_fate(self._nodes[::2], fleet.HEALTHY, fleet.FAILING)
        self._offline = set(fleet.with_fate(self._nodes, fleet.OFFLINE))
        self._field = large_run.new_cluster(stack)
        self._server = self._field.server
        self._nats = stack.enter_context(nats_cluster(self._field.directory / "nats"))
        self.gate = WaveGate(self._field.directory / "gate")
        self.gate.close()
        fleet.create_nodes(self._field, self._nodes, set(self._upgraded))
        _create_half_done_rollout(self._server, self._finished)
        note(f"{count:,} Nodes exist")
        self._list_seconds = large_run.time_to_list_nodes(self._server)

    def start_controllers(self) -> None:
        # Several API servers on a small machine are slow. A write that timed out would be work for one fleet only.
        large_run.start_like_the_chart(self._field, self._nats, requestTimeout="25s")
        self.leader = self._field.wait_for_leader()
        self._acquired_at = self._server.get(LEASE)["spec"]["acquireTime"]
        note(f"the leader of {self.count:,} nodes is process {self.leader.process.pid}")

    def start_hosts(self) -> None:
        self._hosts = large_run.start_hosts(
            self._stack,
            self._field,
            [name for name in self._nodes if name not in self._offline],
            realistic=True,
            upgraded=self._upgraded,
            bridge=msgspec.to_builtins(self._nats.config("hub")),
            gate=str(self.gate.directory),
        )

    def resume(self) -> None:
        _patch(self._server, f"{ROLLOUTS}/north", {"spec": {"suspend": False}})

    def require_same_term(self) -> None:
        """Fail if the leader has lost its Lease, even for a moment, because it has then listed everything again."""
        lease = self._server.get(LEASE)["spec"]
        assert lease["acquireTime"] == self._acquired_at, (
            f"the leader has lost its Lease, so the figures are void: {lease}"
        )

    def change_leader(self) -> None:
        """Kill the leader in the middle of the rollout, let its successor upgrade some nodes, and check the results."""
        self.gate.open()
        ended = self._wait_until_ended(self.gate.released + _CONCURRENCY // 5)
        peak = peak_of(self.leader)
        summed_up = large_run.summed_up(self.leader)
        successor, leased_at = large_run.kill_leader(self._field, self.leader)
        self._wait_until_ended(ended + _CONCURRENCY + _CONCURRENCY // 5)  # more than the first leader has started
        _patch(self._server, f"{ROLLOUTS}/north", {"spec": {"suspend": True}})
        large_run.until_quiet(self._server)
        records = [process.saw() for process in self._hosts]
        ran = [node for record in records for node, _, _ in record.runs]
        assert len(set(ran).difference(self._finished)) == len(ran), "no node ran twice"
        warned = large_run.warned_nodes(self._server).union(self._finished)  # The first half's Events have expired.
        self.figures |= {
            large_run.RSS: max(peak, peak_of(successor)) / 1e6,
            "Normal Events that were summed up": summed_up + large_run.summed_up(successor),
            large_run.RESUMED: large_run.resumed_after(leased_at, records),
            large_run.LISTED: self._list_seconds,
            **large_run.count_mistakes(self._server, self._offline, warned),
        }
        note(f"{self.count:,} nodes: {self.figures}")

    def _wait_until_ended(self, count: int) -> int:
        """Wait until at least this many nodes have succeeded or failed since the start, and return their number."""
        ended_by_job: dict[str, int] = {}
        with watching(self._server) as lines:
            for line in lines:
                job = kinds.JOBS.read(kinds.line_of(line).object)
                assert job.status.phase != "Failure", job.status.conditions
                ended_by_job[job.metadata.name] = job.status.successful + job.status.failed
                ended = sum(ended_by_job.values()) - len(self._finished)
                if ended >= count:
                    return ended
        raise AssertionError("the watch of the jobs ended early")


def main(counts: Sequence[int], upgrades: int) -> None:
    """Run the benchmark, print the results and write them to a file."""
    waves = math.ceil(upgrades / _CONCURRENCY)
    least = 2 * _CONCURRENCY * (waves + _SPARE_WAVES)
    if min(counts) < least:
        sys.exit(f"NODES must be at least {least}; raise it, or lower UPGRADES or CONCURRENCY")
    with ExitStack() as stack:
        clusters = [_Cluster(stack, count) for count in sorted(counts)]
        # The largest fleet takes longest to start. With it first, all leaders have watched their hosts for about
        # as long, which decides when they skip the offline ones.
        for cluster in reversed(clusters):
            cluster.start_controllers()
        for cluster in reversed(clusters):
            cluster.start_hosts()
        for cluster in clusters:
            cluster.resume()
        _measure(clusters, waves)
        for cluster in clusters:
            cluster.change_leader()
    figures = {cluster.count: cluster.figures for cluster in clusters}
    large_run.show(figures)
    print(f"written: {write('controller', figures)}", file=sys.stderr)


def _measure(clusters: Sequence[_Cluster], waves: int) -> None:
    """Run the waves, and add each leader's CPU time per node to its cluster's figures."""
    _wait_for_full_waves(clusters)
    _run_wave(clusters)
    note("the measurement begins")
    began = time.monotonic()
    costs = [_run_wave(clusters) for _ in range(waves)]
    seconds = time.monotonic() - began
    note("the measurement has ended")
    for cluster in clusters:
        cluster.require_same_term()
    for cluster in clusters:
        nodes = sum(wave[cluster].nodes for wave in costs)
        cluster.figures |= {
            large_run.CPU: 1000 * sum(wave[cluster].cpu_seconds for wave in costs) / nodes,
            "upgrades per second": nodes / seconds,
            "load average": os.getloadavg()[1],
        }


def _run_wave(clusters: Sequence[_Cluster]) -> dict[_Cluster, _Cost]:
    """Let the waiting hosts upgrade, and return what each leader has spent by the time that the next ones wait."""
    cpu_before = {cluster: cpu_of(cluster.leader) for cluster in clusters}
    released = {cluster: cluster.gate.release() for cluster in clusters}
    _wait_for_full_waves(clusters)
    costs = {cluster: _Cost(released[cluster], cpu_of(cluster.leader) - cpu_before[cluster]) for cluster in clusters}
    note("a wave took " + " and ".join(f"{cost.cpu_seconds:.2f} s for {cost.nodes} nodes" for cost in costs.values()))
    return costs


def _wait_for_full_waves(clusters: Sequence[_Cluster]) -> None:
    def are_full() -> bool:
        return all(len(cluster.gate.list_waiting()) >= _FULL_WAVE for cluster in clusters)

    wait_until(are_full, _WAVE_TIMEOUT, "every fleet has started a full wave")


def _create_half_done_rollout(server: ApiServer, finished: Sequence[str]) -> None:
    created = server.request("POST", ROLLOUTS, manifest(template=_TEMPLATE, stages=[REST], suspend=True))
    assert created.status == 201, created
    for earlier, at in enumerate(range(0, len(finished), JOB_SIZE)):
        _create_finished_job(server, decoded(created.json()), earlier, tuple(finished[at : at + JOB_SIZE]))


def _create_finished_job(server: ApiServer, rollout: NodeRollout, earlier: int, nodes: tuple[str, ...]) -> None:
    spec = replace(rollout.spec.template, node_names=nodes)
    ended_at = rfc3339(time.time() - _AGE_OF_FINISHED_JOBS)
    release = JobRelease(id=rollout_revisions.release_id(rollout.spec.template), version=NEW)
    annotations = {api.RELEASE_ANNOTATION: msgspec.json.encode(release).decode()}
    job = build_job(
        rollout, RolloutStatus(revision=1, attempt=1, last_job=earlier), (), REST["name"], spec, 0, annotations
    )
    created = server.request("POST", JOBS, msgspec.to_builtins(job))
    assert created.status == 201, created
    entries = tuple(_finished_entry(fleet.host_named(name), ended_at) for name in nodes)
    successful = sum(entry.phase == SUCCESSFUL for entry in entries)
    status = JobStatus(
        phase=COMPLETED,
        observed_generation=1,
        total=len(nodes),
        successful=successful,
        failed=len(nodes) - successful,
        completion_time=ended_at,
        node_status=entries,
    )
    _patch(server, f"{JOBS}/{job.metadata.name}/status", {"status": msgspec.to_builtins(status)})


def _finished_entry(host: fleet.Host, ended_at: str) -> NodeEntry:
    entry = an_entry(
        host.name, SUCCESSFUL, since=ended_at, revision=4, historic_version=host.version, current_version=NEW
    )
    if host.fate == fleet.FAILING:
        return replace(entry, phase=FAILURE, reason_code=ReasonCode.ROLLED_BACK, current_version=host.version)
    return entry


def _patch(server: ApiServer, path: str, patch: object) -> None:
    response = server.request("PATCH", path, patch, kind=MERGE_PATCH)
    assert response.status == 200, response


if __name__ == "__main__":
    main(
        [int(count) for count in os.environ.get("NODES", "10000,100000").split(",")],
        int(os.environ.get("UPGRADES", "2000")),
    )
