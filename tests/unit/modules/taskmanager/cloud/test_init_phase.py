"""Beside CloudCore, no job is ever stored in phase Init."""

import pytest
from msgspec.structs import replace

from beehive.messages.apiserver import CloudCoreDetected
from tests.support.taskmanager.controller import CONFIG, ControllerHarness

pytestmark = pytest.mark.virtual_time


def recording_phases(cluster):
    """Return a list that gets the job's stored phase before each write."""
    seen = []
    cluster.intercept = lambda _: seen.append(cluster.status().phase)
    return seen


@pytest.mark.parametrize(
    ("setting", "detections", "has_init"),
    [
        ("auto", (), True),
        ("auto", (True,), False),
        ("auto", (True, False), True),
        ("always", (True,), True),
        ("never", (), False),
    ],
)
async def test_init_is_stored_unless_cloudcore_is_present(environment, setting, detections, has_init):
    cluster = ControllerHarness(environment, "edge-a")
    cluster.connect("edge-a")
    async with cluster.run_controller(replace(CONFIG, init_phase=setting), leads=False):
        for present in detections:
            cluster.peers.publish(CloudCoreDetected(present=present))
        cluster.lead()
        seen = recording_phases(cluster)
        cluster.apply("edge-a")
        await cluster.advance(5)
        assert ("Init" in seen, cluster.started()) == (has_init, ["edge-a#1"])
        assert cluster.events().count("Started") == 1


@pytest.mark.parametrize(
    ("nodes", "spec", "end"),
    [
        (("edge-a",), {"suspend": True}, "InProgress"),
        (("edge-a",), {"on_offline": "Wait"}, "InProgress"),
        (("edge-a",), {"abort": True}, "Failure"),
        (("missing",), {}, "Failure"),
    ],
)
async def test_job_that_starts_no_node_skips_init_too(environment, nodes, spec, end):
    cluster = ControllerHarness(environment, "edge-a")
    async with cluster.run_controller(replace(CONFIG, init_phase="never")):
        seen = recording_phases(cluster)
        cluster.apply(*nodes, **spec)
        await cluster.advance(30)
        assert "Init" not in seen
        assert (cluster.status().phase, cluster.started()) == (end, [])
