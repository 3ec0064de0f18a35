"""A hub uses as many files as it may, and refuses nodes before it runs out of them."""

import pytest

from beehive_demo.children import COMMAND, Child
from tests.support.fakes.edges import names
from tests.support.fleets.scripted_agents import EdgeProcess, RolloutEnvironment
from tests.support.hub.processes import metric

CONNECTED = "beehive_connected_nodes"
FULL = 'beehive_handshakes_refused_total{reason="max_nodes"'


@pytest.mark.exhaustive
def test_hub_raises_its_soft_limit_and_refuses_nodes_below_the_hard_one(own_apiserver, tmp_path):
    field = RolloutEnvironment(own_apiserver, tmp_path, names(301))
    cloud = field.add_cloud(lease={})
    command = ("prlimit", "--nofile=128:400", *COMMAND, "--mode", "cloud", "--config", str(cloud.config))
    cloud.process = Child("the cloud", command, cloud.log)
    try:
        cloud.wait_until_ready(120)
        with field.edges(seconds=120, nodes=field.nodes[:300]):
            last = EdgeProcess(tmp_path, field.settings(nodes=field.nodes[300:]))
            try:
                field.wait(lambda: metric(cloud, FULL) or metric(cloud, CONNECTED) > 300, "it gets a response", 120)
                assert metric(cloud, CONNECTED) == metric(cloud, "beehive_hub_capacity_nodes") == 300
            finally:
                last.end()
        assert "open files allows only 300 nodes" in cloud.log.read_text()
    finally:
        field.end()
