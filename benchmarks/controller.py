"""`make bench NAME=controller [NODES=10000,100000] [UPGRADES=3000] [CONCURRENCY=250]`: equal work in several fleets.

This is the short form of `scale.py`. Two real controllers run on a real kube-apiserver with the Nodes of `fleet.py`.
The hosts have no connections: their processes stand in for the hubs too, behind real bridges and a real NATS server.

The rollout begins half done, with the finished jobs for that half, because those cost time too. The leader's CPU time
is measured over `UPGRADES` nodes, from when the first nodes have ended, so it leaves out the first pass over the fleet.
Then the leader is killed, and its successor upgrades a few more. The results are written to `.bench/controller.json`.
"""

import os
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack

import msgspec
from msgspec.structs import replace

from beehive.api import noderollout as api
from beehive.api.noderollout import NodeRollout, RolloutStatus
from beehive.api.nodeupgradejob import COMPLETED, SUCCESSFUL, JobStatus
from beehive.api.rollout_records import JobRelease
from beehive.environment import rfc3339
from benchmarks import fleet, large_run
from benchmarks.large_run import note
from benchmarks.measure import write
from benchmarks.wave import cpu_of, peak_of, watching
from modules.clients.kube import kinds
from modules.clients.kube.client import MERGE_PATCH
from modules.rollout.plan.jobs import JOB_SIZE, build_job
from tests.support.fakes.edges import names
from tests.support.fakes.jobs import NEW, an_entry
from tests.support.noderollouts import REST, ROLLOUTS, decoded, manifest
from tests.support.rollout import JOBS, RolloutEnvironment
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.nats import nats_cluster

_CONCURRENCY = int(os.environ.get("CONCURRENCY", "250"))
_TEMPLATE = {**fleet.TEMPLATE, "concurrency": _CONCURRENCY, "timeoutSeconds": 1800, "onOffline": "Skip"}


def main(counts: Sequence[int], upgrades: int) -> None:
    """Run the benchmark, print the results and write them to a file."""
    if min(counts) < (least := 2 * (upgrades + 5 * _CONCURRENCY)):
        sys.exit(f"NODES must be at least {least}; raise it, or lower UPGRADES or CONCURRENCY")
    found = {count: measured(count, upgrades) for count in sorted(counts)}
    large_run.show(found)
    print(f"written: {write('controller', found)}", file=sys.stderr)


def measured(count: int, upgrades: int) -> dict[str, float]:
    """Run the upgrades with new servers and a fleet of `count` nodes."""
    nodes = names(count)
    upgraded, offline = fleet.with_fate(nodes[::2], fleet.HEALTHY), set(fleet.with_fate(nodes, fleet.OFFLINE))
    with ExitStack() as stack:
        field = large_run.new_cluster(stack)
        server, nats = field.server, stack.enter_context(nats_cluster(field.directory / "nats"))
        fleet.create_nodes(field, nodes, set(upgraded))
        _create_half_done_rollout(server, upgraded)
        note(f"{count:,} Nodes exist")
        listed = large_run.time_to_list_nodes(server)
        large_run.start_like_the_chart(field, nats)
        connected, bridge = [name for name in nodes if name not in offline], msgspec.to_builtins(nats.config("hub"))
        hosts = large_run.start_hosts(stack, field, connected, realistic=True, upgraded=upgraded, bridge=bridge)
        found, leased = _upgrade(field, len(upgraded), upgrades)
        records = [one.saw() for one in hosts]
        ran = [node for one in records for node, _, _ in one.runs]
        assert len(set(ran).difference(upgraded)) == len(ran), "no node ran twice"
        found |= {large_run.RESUMED: large_run.resumed_after(leased, records), large_run.LISTED: listed}
        found |= large_run.count_mistakes(server, offline, large_run.warned_nodes(server))
        note(f"{count:,} nodes: {found}")
        return found


def _upgrade(field: RolloutEnvironment, done: int, upgrades: int) -> tuple[dict[str, float], float]:
    """Resume the rollout for a while. Return the figures, and when the second leader acquired the Lease."""
    server, first = field.server, field.wait_for_leader()
    with watching(server) as lines:
        progress = _count_ended(lines)

        def until_ended(count: int) -> int:
            reached = next(ended for ended in progress if ended >= count)
            note(f"{reached:,} nodes have ended")
            return reached

        _patch(server, f"{ROLLOUTS}/north", {"spec": {"suspend": False}})
        before, cpu, begun = until_ended(done + _CONCURRENCY), cpu_of(first), time.monotonic()
        after = until_ended(before + upgrades)
        spent, seconds, peak = cpu_of(first) - cpu, time.monotonic() - begun, peak_of(first)
        summed = large_run.summed_up(first)
        second, leased = large_run.kill_leader(field, first)
        until_ended(after + 2 * _CONCURRENCY)
    _patch(server, f"{ROLLOUTS}/north", {"spec": {"suspend": True}})
    large_run.until_quiet(server)
    found = {
        large_run.CPU: 1000 * spent / (after - before),
        large_run.RSS: max(peak, peak_of(second)) / 1e6,
        "upgrades per second": (after - before) / seconds,
        "Normal Events that were summed up": summed + large_run.summed_up(second),
        "load average": os.getloadavg()[1],
    }
    return found, leased


def _count_ended(lines: Iterable[bytes]) -> Iterator[int]:
    """Yield the number of nodes that have succeeded or failed, after each event of a watch of the jobs."""
    by_job: dict[str, int] = {}
    for line in lines:
        job = kinds.JOBS.read(kinds.line_of(line).object)
        assert job.status.phase != "Failure", job.status.conditions
        by_job[job.metadata.name] = job.status.successful + job.status.failed
        yield sum(by_job.values())
    raise AssertionError("the watch of the jobs ended early")


def _create_half_done_rollout(server: ApiServer, upgraded: Sequence[str]) -> None:
    created = server.request("POST", ROLLOUTS, manifest(template=_TEMPLATE, stages=[REST], suspend=True))
    assert created.status == 201, created
    for earlier, at in enumerate(range(0, len(upgraded), JOB_SIZE)):
        _create_finished_job(server, decoded(created.json()), earlier, tuple(upgraded[at : at + JOB_SIZE]))


def _create_finished_job(server: ApiServer, rollout: NodeRollout, earlier: int, nodes: tuple[str, ...]) -> None:
    spec, now = replace(rollout.spec.template, node_names=nodes), rfc3339(time.time())
    release = JobRelease(id=api.release_id(rollout.spec.template), version=NEW)
    annotations = {api.RELEASE_ANNOTATION: msgspec.json.encode(release).decode()}
    job = build_job(
        rollout, RolloutStatus(revision=1, attempt=1, last_job=earlier), (), REST["name"], spec, 0, annotations
    )
    created = server.request("POST", JOBS, msgspec.to_builtins(job))
    assert created.status == 201, created
    entries = tuple(
        an_entry(
            name, SUCCESSFUL, since=now, revision=4, historic_version=fleet.host(name).version, current_version=NEW
        )
        for name in nodes
    )
    status = JobStatus(
        phase=COMPLETED,
        observed_generation=1,
        total=len(nodes),
        successful=len(nodes),
        completion_time=now,
        node_status=entries,
    )
    _patch(server, f"{JOBS}/{job.metadata.name}/status", {"status": msgspec.to_builtins(status)})


def _patch(server: ApiServer, path: str, patch: object) -> None:
    response = server.request("PATCH", path, patch, kind=MERGE_PATCH)
    assert response.status == 200, response


if __name__ == "__main__":
    main(
        [int(one) for one in os.environ.get("NODES", "10000,100000").split(",")],
        int(os.environ.get("UPGRADES", "3000")),
    )
