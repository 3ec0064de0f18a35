"""The limit that docs/beside-kubeedge.md states for a CloudCore whose task manager is off, and its remedy."""

import json

import pytest

from tests.support.cluster.kubeedge import CloudCore
from tests.support.servers.processes import wait_until

NODES, UPDATES, MEGABYTE = 1000, 100, 1_000_000
QUEUE = 10
"""How many updates in phase Init CloudCore takes before its handler blocks."""


def write_status(cluster, phase, times):
    for number in range(times):
        entries = [{"nodeName": f"edge-{n}", "phase": "Pending", "reason": f"{number:200}"} for n in range(NODES)]
        patch = json.dumps({"status": {"phase": phase, "nodeStatus": entries}})
        words = ("patch", "nodeupgradejob", "large", "--subresource=status", "--type=merge", "--patch-file=/dev/stdin")
        cluster.api.kubectl(*words, stdin=patch)


@pytest.mark.timeout(1200)
def test_cloudcore_retains_updates_after_ten_jobs_until_it_is_restarted(cluster, record_property):
    cloudcore = CloudCore(cluster)
    spec = {"version": "v1.23.1", "nodeNames": ["edge-0"]}
    kind = {"apiVersion": "operations.kubeedge.io/v1alpha2", "kind": "NodeUpgradeJob"}
    cluster.api.apply({**kind, "metadata": {"name": "large"}, "spec": spec})
    before = cloudcore.heap()

    write_status(cluster, "Init", QUEUE)
    write_status(cluster, "InProgress", UPDATES)
    within = cloudcore.heap()
    assert within < before + 10 * MEGABYTE

    write_status(cluster, "Init", 1)
    write_status(cluster, "InProgress", UPDATES)
    wait_until(lambda: cloudcore.heap() > within + 20 * MEGABYTE, 30, "CloudCore has retained the updates", pause=1)
    beyond = cloudcore.heap()

    cloudcore.restart()
    restarted = cloudcore.heap()
    assert restarted < before + 10 * MEGABYTE
    sizes = {"at start": before, "within the limit": within, "beyond it": beyond, "after a restart": restarted}
    record_property("transcript", "CloudCore's heap: " + ", ".join(f"{k} {v // MEGABYTE} MB" for k, v in sizes.items()))
