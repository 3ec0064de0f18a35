"""`make bench NAME=wave_counts [NODES=500]`: count what the cloud does for each node of one job.

The job is that of `wave.py`, but the hosts also report inventories, as the healthy ones of `fleet.py` do. The cloud
runs under cProfile, which makes it several times slower, so only the counts mean something. Those of passes and
wake-ups depend on how many messages arrive together, and so vary with the machine's load.
"""

import cProfile
import json
import os
import signal
import sys
import time
from collections import Counter
from pathlib import Path
from types import CodeType
from typing import Any

from beehive.api.nodes import inventory
from beehive.bus.inbox import Inbox
from beehive_cli import main as beehive
from beehive_demo.children import Child
from benchmarks import fleet, wave
from benchmarks.measure import table, write
from modules.clients.kube import kinds
from modules.cloudhub.ports.connection import NodeConnection
from modules.taskmanager.cloud.reconciler import Reconciler
from modules.taskmanager.cloud.rules.node_index import NodeIndex
from tests.support.fakes.edges import names
from tests.support.fakes.jobs import OLD
from tests.support.fleets.scripted_agents import EdgeProcess
from tests.support.tools.waiting import wait_until

_FUNCTIONS: dict[str, Any] = {
    "frames sent to the node": NodeConnection.write,
    "decodings of Nodes": kinds.NODES.read,
    "decodings of inventories": inventory._decoded,
    "updates of the index of Nodes": NodeIndex.put,
}


def serve_counted(result: Path) -> None:
    """Be the cloud. The first SIGUSR2 starts the counting, and the second writes the result."""
    profile, counts, taken = cProfile.Profile(), Counter[str](), dict[Inbox, int]()
    sleep, reconcile = Inbox.sleep, Reconciler.reconcile

    def counted_sleep(inbox: Inbox, seconds: float | None) -> Any:
        taken.setdefault(inbox, 0)
        counts[f"wake-ups of {inbox.owner}"] += not inbox.queue
        return sleep(inbox, seconds)

    def counted_reconcile(reconciler: Reconciler) -> Any:  # cProfile would count each resumption of a coroutine.
        counts["passes of the job controller"] += 1
        return reconcile(reconciler)

    def begin(*_: object) -> None:
        counts.clear()
        taken.update({inbox: inbox.taken for inbox in taken})
        signal.signal(signal.SIGUSR2, end)
        profile.enable()

    def end(*_: object) -> None:
        profile.disable()
        calls: dict[CodeType | str, int] = {entry.code: entry.callcount for entry in profile.getstats()}
        counts.update({name: calls.get(function.__code__, 0) for name, function in _FUNCTIONS.items()})
        counts.update({f"messages to {inbox.owner}": inbox.taken - before for inbox, before in taken.items()})
        counts["function calls"] = sum(calls.values())
        result.write_text(json.dumps(counts))

    Inbox.sleep, Reconciler.reconcile = counted_sleep, counted_reconcile  # type: ignore[method-assign,assignment]
    signal.signal(signal.SIGUSR2, begin)
    beehive()


def count_work(count: int) -> dict[str, float]:
    """Run one job, and return each count for one node."""
    hosts = map(fleet.host_named, fleet.with_fate(names(8 * count), fleet.HEALTHY))
    nodes = [host.name for host in hosts if (host.version, host.architecture) == (OLD, "amd64")][:count]
    with wave.cluster(nodes) as (field, cloud):
        result = field.directory / "counts.json"
        command = (sys.executable, "-m", __spec__.name, str(result), "--mode", "cloud", "--config", str(cloud.config))
        cloud.process = Child("the cloud", command, cloud.log)
        cloud.wait_until_ready(120)
        settings = field.settings(
            work=wave.WORK,
            steps=True,
            repeat=wave.BEAT,
            api_server=(field.server.url, str(field.server.ca_file), str(field.directory / "admin-token")),
            ca_digest=fleet.digest_of_ca(field),
            heartbeats=0.01,
        )
        edges = EdgeProcess(field.directory, settings, "benchmarks.hosts")
        try:
            edges.wait_until_ready(600)
            field.wait_for_connections()
            time.sleep(wave.REST)
            with wave.watching(field.server) as lines:
                os.kill(cloud.process.pid, signal.SIGUSR2)
                wave.create(field.server, {"wave": nodes})
                wave.until_completed(lines, {"wave"})
            wave.until_quiet(field)
            os.kill(cloud.process.pid, signal.SIGUSR2)
            wait_until(lambda: result.exists() and result.stat().st_size, "the cloud writes its counts", 60)
        finally:
            edges.end()
        return {name: total / count for name, total in sorted(json.loads(result.read_text()).items())}


def main(count: int) -> None:
    counts = count_work(count)
    rows = [(name, f"{value:.2f}") for name, value in counts.items() if value >= 0.005]
    print(table((f"{count:,} nodes", "for each node"), rows))
    write("wave_counts", counts)


if __name__ == "__main__":
    if len(sys.argv) > 1:
        serve_counted(Path(sys.argv.pop(1)))
    else:
        main(int(os.environ.get("NODES", "500")))
