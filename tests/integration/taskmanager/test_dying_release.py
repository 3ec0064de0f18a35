"""A plain job whose release dies after its verification, with a real API server, cloud and agents."""

import pytest

from beehive_demo.children import COMMAND
from tests.support.fakes.edge_host import NEW, OLD
from tests.support.fleets.mixed_versions import MixedFleet
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


@pytest.fixture
def fleet(own_apiserver, tmp_path):
    made = MixedFleet(own_apiserver, tmp_path, COMMAND)
    yield made
    made.end()


def test_job_stops_and_its_rollback_ends_it(fleet, tmp_path):
    fault = tmp_path / "fault"
    fleet.offer(NEW, manner=f"until [ -e {fault} ]; do sleep 0.2; done; exit 1")
    fleet.start_cloud(COMMAND)
    first, second = (fleet.add_host(name, COMMAND) for name in ("edge-1", "edge-2"))
    fleet.apply_job("north", NEW, pauseSeconds=3600)
    wait_until(lambda: fleet.status("north").get("successful"), "The first upgrade", 120)

    fault.touch()
    wait_until(lambda: "unhealthy since the change" in fleet.status("north")["waiting"], "The job's halt", 120)
    described = fleet.operate(COMMAND, "job", "describe", "north")
    fleet.operate(COMMAND, "job", "rollback", "north", "--name", "back", "--yes")

    assert "beehive job rollback north" in described
    assert fleet.outcome("back") == [("Successful", "")]
    assert fleet.outcome("north") == [("Failure", "NodeUnhealthy"), ("Skipped", "BudgetExceeded")]
    assert (first.starts(), second.starts()) == ([OLD, NEW, OLD], [OLD])
