"""Rollbacks that keep the data, on a real API server, also with a released cloud, CRD or agent."""

import pytest

from beehive_demo.children import COMMAND as TODAY
from tests.compat.released import PREVIOUS, RELEASES, Released
from tests.support.fakes.edge_host import NEW, OLD
from tests.support.fleets.mixed_versions import MixedFleet
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(400)
SUCCESSFUL = ("Successful", "")
DATA, CONFIG = "var/lib/kubeedge/schema", "etc/kubeedge/config/edgecore.yaml"
OUTDATED = "CustomResourceDefinition is not that of this Beehive release"


@pytest.fixture
def released(tmp_path_factory):
    """A release whose CRD lacks `rollbackKeepingData`."""
    return Released(RELEASES[4], tmp_path_factory.mktemp("released")).beehive


@pytest.fixture
def start_fleet(own_apiserver, tmp_path):
    fleets = []

    def start(crd, cloud):
        fleet = MixedFleet(own_apiserver, tmp_path, crd)
        fleets.append(fleet)
        fleet.install_rollouts(crd)
        fleet.offer(NEW)
        fleet.start_cloud(cloud)
        return fleet

    yield start
    for fleet in fleets:
        fleet.end()


def file_of(host, name):
    (path,) = (
        path for path in host.directory.rglob(name) if "backup" not in path.parts and "replaced" not in path.parts
    )
    return path


def serve_for_hours(*hosts):
    for host in hosts:
        file_of(host, DATA).write_text("today's")
        with file_of(host, CONFIG).open("a") as config:
            config.write("# of the new release\n")


def state(host):
    """Return the version that runs, the data, and whether the configuration is the backup's."""
    return host.starts()[-1], file_of(host, DATA).read_text(), "new release" not in file_of(host, CONFIG).read_text()


def test_job_keeps_the_data_also_with_the_previous_releases_agent(start_fleet, tmp_path_factory):
    previous = Released(PREVIOUS, tmp_path_factory.mktemp("previous")).beehive
    fleet = start_fleet(TODAY, TODAY)
    current, older = fleet.add_host("current", TODAY), fleet.add_host("older", previous)
    fleet.apply_job("up", NEW, concurrency=2, failureTolerate="1")
    assert fleet.outcome("up") == [SUCCESSFUL] * 2
    serve_for_hours(current, older)
    fleet.operate(TODAY, "job", "rollback", "up", "--name", "back", "--yes")
    assert fleet.outcome("back") == [SUCCESSFUL] * 2
    assert state(current)[:2] == state(older)[:2] == (OLD, "today's")

    fleet.operate(TODAY, "job", "rollback", "up", "--restore-data", "--name", "data", "--yes")
    assert fleet.outcome("data") == [SUCCESSFUL, ("Skipped", "AgentTooOld")]
    assert state(current)[1] != "today's" == state(older)[1]


@pytest.mark.exhaustive
def test_command_keeps_the_data_under_the_previous_releases_cloud(start_fleet, tmp_path_factory):
    previous = Released(PREVIOUS, tmp_path_factory.mktemp("previous")).beehive
    fleet = start_fleet(previous, previous)
    host = fleet.add_host("older", previous)
    fleet.apply_job("up", NEW)
    assert fleet.outcome("up") == [SUCCESSFUL]
    serve_for_hours(host)

    fleet.operate(TODAY, "job", "rollback", "up", "--name", "back", "--yes")

    assert fleet.outcome("back") == [SUCCESSFUL]
    assert state(host) == (OLD, "today's", True)


@pytest.mark.exhaustive
def test_job_waits_while_its_crd_is_outdated(start_fleet, released):
    fleet = start_fleet(released, released)
    host = fleet.add_host("edge", TODAY)
    fleet.cloud.end()
    fleet.apply_job("up", NEW)
    fleet.start_cloud(TODAY)
    wait_until(lambda: OUTDATED in fleet.cloud.log.read_text(), "The request for the current CRD", 90)
    assert host.starts()[-1] == OLD
    fleet.update_crd(TODAY)
    assert fleet.outcome("up") == [SUCCESSFUL]
