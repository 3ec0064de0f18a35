"""A leader change on a real API server writes no Node whose agent returns. BEEHIVE_EDGES sets the number of agents."""

import json
import os
import sys
import time

import pytest

from beehive_demo.children import http_get
from tests.support.fakes.edges import edge_node, names
from tests.support.fleets.scripted_agents import RolloutEnvironment

NODES = names(int(os.environ.get("BEEHIVE_EDGES", "50")))
OFFLINE_AFTER = 60 + len(NODES) // 40
"""Seconds. One process plays all agents, and needs time to connect them again."""


def sessions(cloud):
    address = next(cloud.directory.rglob("admin.address")).read_text().strip()
    lines = http_get(f"http://{address}/metrics", timeout=60).text.splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith("beehive_connected_nodes{"))


@pytest.mark.exhaustive
@pytest.mark.timeout(1200)
def test_only_the_absent_agents_node_is_written(own_apiserver, tmp_path):
    def versions():
        items = own_apiserver.request("GET", "/api/v1/nodes").json()["items"]
        return {one["metadata"]["name"]: one["metadata"]["resourceVersion"] for one in items}

    def is_marked_connected(name):
        (condition,) = own_apiserver.request("GET", f"/api/v1/nodes/{name}").json()["status"]["conditions"]
        return condition["status"] == "True"

    field = RolloutEnvironment(own_apiserver, tmp_path, NODES)
    try:
        settings = {"cloud": {"offlineAfter": f"{OFFLINE_AFTER}s"}}
        first, second = (field.add_cloud(lease={}, taskmanager=settings) for _ in range(2))
        first.start()
        first.wait_until_ready()
        field.wait_for_leader()
        with field.edges(seconds=600):
            field.wait_for_connections()
            second.start()
            second.wait_until_ready()
            before = versions()
            first.end()
            # This Node is marked when the new leader's `offlineAfter` ends, and any other would be by then.
            absent = edge_node("absent")
            absent["status"]["conditions"] = [{"type": "BeehiveAgentConnected", "status": "True"}]
            own_apiserver.kubectl("create", "-f", "-", stdin=json.dumps(absent))
            field.wait_for_leader(first)
            began = time.monotonic()
            while (count := sessions(second)) < len(NODES):
                assert is_marked_connected("absent"), f"only {count:g} agents returned within offlineAfter"
                time.sleep(1)
            sys.stdout.write(f"\nall agents returned after {time.monotonic() - began:.0f} s\n")
            field.wait(lambda: not is_marked_connected("absent"), "the absent agent is marked", 600)
            assert {name: version for name, version in versions().items() if name != "absent"} == before
    finally:
        field.end()
