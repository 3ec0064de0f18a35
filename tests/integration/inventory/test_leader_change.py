"""A leader change on a real API server writes no Node whose agent returns. BEEHIVE_EDGES sets the number of agents."""

import json
import os

import pytest

from tests.support.fakes.edges import edge_node, names
from tests.support.rollout import RolloutEnvironment

NODES = names(int(os.environ.get("BEEHIVE_EDGES", "50")))


@pytest.mark.exhaustive
@pytest.mark.timeout(1200)
def test_only_the_absent_agents_node_is_written(own_apiserver, tmp_path):
    def versions():
        items = own_apiserver.request("GET", "/api/v1/nodes").json()["items"]
        return {one["metadata"]["name"]: one["metadata"]["resourceVersion"] for one in items}

    field = RolloutEnvironment(own_apiserver, tmp_path, NODES)
    try:
        first, second = (field.add_cloud(lease={}, taskmanager={}) for _ in range(2))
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
            field.wait(lambda: "absent" not in field.connected(), "the absent agent is marked", 300)
            assert {name: version for name, version in versions().items() if name != "absent"} == before
    finally:
        field.end()
